//! Distrusts input after a pause so long that peers may have expired the tombstones of members
//! that died during it.
//!
//! The node then passes on no member in a sync until it has fresh evidence for it. The socket
//! counts as drained once a ping sent after the pause is acknowledged, because that ack was queued
//! behind all buffered datagrams.

use crate::{Config, Member, Status};
use bruit_proto::{Duration, Time};

/// The number of periods without a member's ping after which a resumed node considers its socket
/// drained, even if none of its own pings is acknowledged.
const DRAIN_TIMEOUT_PERIODS: u32 = 60;
/// The number of packets that the agent's socket can buffer.
const MAX_BACKLOG: u16 = 1_000;

pub(crate) struct Staleness {
    /// The time from which input counts as a sign of life. Earlier input may have been buffered
    /// during a long pause.
    fresh_from: Time,
    /// Set from the end of a long pause until a ping sent after it is acknowledged.
    backlog: Option<SocketBacklog>,
}

bruit_data_structures::idle!(Staleness { fresh_from: Time::ZERO, backlog: None });

/// Tracks the datagrams that the socket buffered during a long pause.
#[derive(Clone, Copy)]
struct SocketBacklog {
    /// The sequence number of the last ping sent before the node resumed.
    before: u32,
    /// An upper bound on the peers' pings that are still buffered.
    pings: u16,
}

impl Staleness {
    /// Starts the stale period if a pause was long, and returns whether it was.
    ///
    /// The threshold is an eighth of the tombstone time rather than half: an update may be delayed
    /// by several paused nodes in turn, and the total delay must stay below half.
    pub(super) fn on_pause(
        &mut self,
        config: &Config,
        now: Time,
        lost: Duration,
        last_seq: u32,
    ) -> bool {
        let is_long = lost >= config.tombstone / 8;
        if is_long {
            self.fresh_from = now + drain_timeout(config);
            self.backlog = Some(SocketBacklog { before: last_seq, pings: MAX_BACKLOG });
        }
        is_long
    }

    /// Extends the stale period when a ping arrives by datagram from a member with `status`.
    ///
    /// While pings keep arriving but no ack does, the socket is not drained yet, however long that
    /// takes on a slow CPU. Only pings from live members count, because those members are probed
    /// and their acks end the stale period.
    pub(super) fn on_ping(&mut self, config: &Config, now: Time, status: Option<Status>) {
        if self.is_stale(now)
            && status.is_some_and(Status::is_live)
            && let Some(backlog) = self.backlog.as_mut().filter(|backlog| backlog.pings > 0)
        {
            backlog.pings -= 1;
            self.fresh_from = now + drain_timeout(config);
        }
    }

    /// Ends the stale period if `seq`, acknowledged by datagram, belongs to a ping sent after the
    /// pause.
    pub(super) fn on_ack(&mut self, now: Time, seq: u32, last_seq: u32) {
        let Some(SocketBacklog { before, .. }) = self.backlog else { return };
        if (1..=last_seq.wrapping_sub(before)).contains(&seq.wrapping_sub(before)) {
            // Other input with the same timestamp may also have been buffered.
            self.fresh_from = self.fresh_from.min(now + Duration::from_micros(1));
            self.backlog = None;
        }
    }

    /// Returns whether input may have been buffered in the socket for longer than tombstones are
    /// retained.
    pub(crate) fn is_stale(&self, now: Time) -> bool {
        now < self.fresh_from
    }

    /// Returns whether the last sign of life from `member` may be older than the last long pause of
    /// the local node.
    pub(crate) fn predates_pause(&self, member: &Member) -> bool {
        member.heard < self.fresh_from
    }
}

fn drain_timeout(config: &Config) -> Duration {
    (config.probe_every * DRAIN_TIMEOUT_PERIODS).min(config.tombstone / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, n};
    use bruit_data_structures::Idle;

    const MINUTE: Duration = Duration::from_secs(60);

    fn config(tombstone: Duration) -> Config {
        Config { tombstone, ..Config::of(crate::Profile::Lan) }
    }

    /// Returns the state after a pause that follows the ping with the number 1.
    fn resumed(tombstone: Duration, lost: Duration) -> Staleness {
        let mut staleness = Staleness::FRESH;
        staleness.on_pause(&config(tombstone), Time::ZERO, lost, 1);
        staleness
    }

    fn after(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn ack_to_a_new_ping_ends_the_stale_period() {
        let mut staleness = resumed(MINUTE, MINUTE);
        for stale_seq in [1, 0, 2] {
            staleness.on_ack(after(5), stale_seq, 1);
            assert!(staleness.is_stale(after(5)), "the ping predates the pause or was never sent");
        }
        staleness.on_ack(after(6), 2, 2);
        assert!(staleness.is_stale(after(6)));
        assert!(!staleness.is_stale(after(6) + Duration::from_micros(1)));
    }

    /// All buffered datagrams arrive with the same timestamp as the fresh ack behind them
    /// (simulator seed 7861134).
    #[test]
    fn buffered_input_is_not_a_sign_of_life() {
        let mut view = Rig::with(config(MINUTE), 1).view;
        view.on_pause(Time::ZERO, MINUTE, 1);
        let mut may_sync_at = |at| {
            view.note_heard(n(1), at);
            view.note_ack(2, 2, at);
            view.may_sync(view.members().get(n(1)).unwrap(), at)
        };
        assert!(!may_sync_at(after(6)) && may_sync_at(after(7)));
    }

    #[test]
    fn stale_period_times_out_without_acks() {
        let ends =
            |tombstone| (0..100).find(|s| !resumed(tombstone, tombstone).is_stale(after(*s)));
        assert_eq!([MINUTE, 60 * MINUTE].map(ends), [Some(30), Some(60)]);
    }

    #[test]
    fn short_pause_starts_no_stale_period() {
        assert!(!resumed(MINUTE, MINUTE / 9).is_stale(Time::ZERO));
    }

    /// Regression test for simulator seed 13010432.
    #[test]
    fn pings_from_live_members_extend_the_stale_period() {
        let ends = |status| {
            let mut staleness = resumed(MINUTE, MINUTE);
            (1..2_000).find(|s| {
                staleness.on_ping(&config(MINUTE), after(*s), Some(status));
                !staleness.is_stale(after(*s))
            })
        };
        assert_eq!([Status::Alive, Status::Left].map(ends), [Some(1_030), Some(30)]);
    }
}

//! Keeps anti-entropy from fetching the updates that the broadcast tree is still delivering.
//!
//! A child sees an update begin on its stream. The replicas behind it learn of a slow one from its
//! *notices* (`broadcast/notices.rs`). Otherwise each would fetch a copy of its own over the same
//! link.

use bruit_proto::{Duration, Time};

/// How long a notice is valid, besides two round trips. It outlasts the loss of the next two.
const NOTICE_LIFETIME: Duration = Duration::from_millis(3_500);
/// If updates keep arriving for this long, repairs no longer wait, so that load cannot starve them.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// Updates that keep arriving for this long are a transfer, and not just steady writes.
const LONG_TRANSFER: Duration = Duration::from_secs(20);

/// What the streams from the parents in the tree are bringing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arrival {
    #[default]
    Nothing,
    /// An update has begun on a stream that has made no progress yet.
    Expected,
    Advancing,
}

#[derive(Debug, Default)]
pub(super) struct Inflow {
    arrival: Arrival,
    /// When the last notice expires.
    expected_until: Time,
    /// Since when updates have been on their way without a break, and when that ended, or
    /// [`Time::MAX`].
    busy: Option<(Time, Time)>,
}

impl Inflow {
    pub(super) fn on_notice(&mut self, now: Time, round_trip: Duration) {
        self.expected_until = self.expected_until.max(now + NOTICE_LIFETIME + round_trip * 2);
    }

    /// Records whether an update is arriving on a stream. Returns `true` if repairs should wait.
    pub(super) fn update(&mut self, now: Time, arrival: Arrival) -> bool {
        self.arrival = arrival;
        let is_busy = arrival != Arrival::Nothing || now < self.expected_until;
        // One update ends in the turn before the next begins, at the same instant.
        self.busy.take_if(|(_, last)| *last < now);
        if is_busy {
            self.busy.get_or_insert((now, now)).1 = Time::MAX;
        } else if let Some((_, last)) = &mut self.busy {
            *last = now;
        }
        is_busy && self.has_lasted(now, Duration::ZERO)
    }

    /// Returns `true` if repairs have long been waiting for updates that are advancing, here or at
    /// the sender of a notice.
    pub(super) fn is_long_transfer(&self, now: Time) -> bool {
        (self.arrival == Arrival::Advancing || now < self.expected_until)
            && self.has_lasted(now, LONG_TRANSFER)
    }

    /// Returns `true` if updates have been on their way for `span`, and repairs still wait for them.
    fn has_lasted(&self, now: Time, span: Duration) -> bool {
        self.busy.is_some_and(|(since, _)| (span..MAX_WAIT).contains(&now.since(since)))
    }
}

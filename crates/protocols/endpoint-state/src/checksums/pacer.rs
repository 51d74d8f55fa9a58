//! Decides when a [checksum](crate::checksums) mismatch starts an exchange: at most twice per
//! round, and rarely while a recent update may still be propagating.

use crate::config::Config;
use bruit_proto::{PeerId, Time};

/// The number of rounds for which a steady flow of changes may put off the exchange.
const MAX_POSTPONED_ROUNDS: u32 = 5;
/// A mismatch that outlasts this many exchanges is unlikely to be due to packet loss.
const LASTING_REPEATS: u32 = 4;

/// What a node does about a mismatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    Wait,
    /// Narrow down the difference.
    Reconcile,
    /// Send the local checksum, so that the peer narrows down the difference.
    LeaveToPeer,
}

#[derive(Debug, Default)]
pub(crate) struct Pacer {
    /// The time of the last local or received change.
    last_change: Option<Time>,
    /// The earliest time at which a checksum mismatch may start another exchange.
    next_exchange: Time,
    /// The first mismatch that was ignored since a checksum last arrived in a quiet period, or an
    /// overdue exchange last located a difference.
    postponed_since: Option<Time>,
    /// Whether the last mismatch was left to the peer to narrow down.
    is_reversed: bool,
    /// The number of exchanges that have closely followed each other.
    repeats: u32,
    /// The peer with which a large difference is being narrowed down, and until when.
    partner: Option<(PeerId, Time)>,
}

impl Pacer {
    pub(crate) fn record_change(&mut self, now: Time) {
        self.last_change = Some(now);
    }

    /// Notes the arrival of a peer's checksum, whether or not it matches.
    pub(crate) fn on_checksum(&mut self, now: Time, config: &Config) {
        if !self.is_propagating(now, config) {
            self.postponed_since = None;
        }
    }

    /// Decides what to do about a mismatch. No exchange starts while `is_blocked` is set.
    pub(crate) fn on_mismatch(&mut self, now: Time, config: &Config, is_blocked: bool) -> Reaction {
        let max_delay = config.every * MAX_POSTPONED_ROUNDS;
        let is_propagating = self.is_propagating(now, config);
        let is_postponed =
            is_propagating && now.since(*self.postponed_since.get_or_insert(now)) < max_delay;
        if is_postponed || is_blocked || now < self.next_exchange {
            return Reaction::Wait;
        }
        let is_repeated = now < self.next_exchange + max_delay;
        self.repeats = if is_repeated { self.repeats.saturating_add(1) } else { 0 };
        self.next_exchange = now + config.every / 2;
        // Only the receiver of digests learns what it lacks, so the two directions take turns while
        // a mismatch lasts.
        let is_lasting = is_propagating || self.repeats >= LASTING_REPEATS;
        self.is_reversed = is_lasting && !self.is_reversed;
        if self.is_reversed { Reaction::LeaveToPeer } else { Reaction::Reconcile }
    }

    /// Notes that a SYN has located a difference. Until then an overdue exchange is repeated,
    /// because it may be lost, or reach a peer that is just as stale.
    pub(crate) fn on_difference_found(&mut self, now: Time, config: &Config) {
        let max_delay = config.every * MAX_POSTPONED_ROUNDS;
        self.postponed_since.take_if(|since| now.since(*since) >= max_delay);
    }

    /// Leaves a large difference to `peer` for as long as there is between two exchanges.
    pub(crate) fn set_partner(&mut self, now: Time, config: &Config, peer: Option<PeerId>) {
        self.partner = peer.map(|peer| (peer, now + config.every / 2));
    }

    pub(crate) fn has_other_partner(&self, now: Time, peer: Option<PeerId>) -> bool {
        self.partner.is_some_and(|(partner, until)| Some(partner) != peer && now < until)
    }

    fn is_propagating(&self, now: Time, config: &Config) -> bool {
        config.spread && self.last_change.is_some_and(|at| now.since(at) < config.every / 5)
    }
}

#[cfg(test)]
mod tests {
    use super::Reaction::{LeaveToPeer, Reconcile, Wait};
    use super::*;
    use bruit_proto::Duration;

    fn config() -> Config {
        Config { every: Duration::from_secs(1), spread: true, ..Config::default() }
    }

    fn at(milliseconds: u64) -> Time {
        Time::default() + Duration::from_millis(60_000 + milliseconds)
    }

    fn mismatch(pacer: &mut Pacer, now: Time) -> Reaction {
        pacer.on_checksum(now, &config());
        pacer.on_mismatch(now, &config(), false)
    }

    #[test]
    fn lasting_mismatch_alternates_directions_twice_per_round() {
        let mut pacer = Pacer::default();
        assert_eq!(pacer.on_mismatch(at(0), &config(), true), Wait);
        let reactions =
            [0, 499, 500, 1_000, 1_500, 2_000, 2_500].map(|ms| mismatch(&mut pacer, at(ms)));
        let expected = [Reconcile, Wait, Reconcile, Reconcile, Reconcile, LeaveToPeer, Reconcile];
        assert_eq!(reactions, expected);
    }

    #[test]
    fn steady_changes_postpone_the_exchange_for_five_rounds() {
        let mut pacer = Pacer::default();
        let after_change = |pacer: &mut Pacer, ms| {
            pacer.record_change(at(ms));
            mismatch(pacer, at(ms))
        };
        let reactions = [0, 4_999, 5_000, 5_500].map(|ms| after_change(&mut pacer, ms));
        assert_eq!(reactions, [Wait, Wait, LeaveToPeer, Reconcile]);
        pacer.on_difference_found(at(5_600), &config());
        assert_eq!(after_change(&mut pacer, 6_000), Wait);
        assert_eq!(mismatch(&mut pacer, at(6_200)), Reconcile, "the changes have ended");
    }
}

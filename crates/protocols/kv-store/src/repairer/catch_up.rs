//! Sends and answers the probes of a [catch-up](crate::catch_up).

use super::Repairer;
use crate::catch_up::{CatchUp, Evidence, Freshness};
use crate::compare::{self, PROBE_INTERVAL, Ranges};
use crate::copier::Copier;
use crate::links::ANNOUNCEMENT_GRACE;
use crate::{Cx, Links, Message, Store, SyncState};
use bruit_data_structures::Transfers;
use bruit_proto::{PeerId, Time};

/// The outcome of a turn of the catch-up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CatchUpStep {
    Done,
    /// Nothing before this time, or else before the next input.
    Wait(Option<Time>),
}

impl Repairer {
    /// Forgets the progress of the catch-up, because the sync state has changed.
    pub(crate) fn reset_catch_up(&mut self) {
        self.catch_up = CatchUp::default();
    }

    /// Keeps the node unready until it has caught up.
    pub(crate) fn gate_readiness(&mut self) {
        self.catch_up.gate_readiness();
    }

    pub(crate) fn gates_readiness(&self) -> bool {
        self.catch_up.gates_readiness()
    }

    /// Starts the catch-up of a running replica that has been away.
    pub(crate) fn on_absence(&mut self, store: &Store) {
        if store.state() == SyncState::CatchingUp && !self.catch_up.gates_readiness() {
            self.catch_up = CatchUp::after_absence();
            self.reconciler.resume_full_rate();
        }
    }

    pub(crate) fn unmatched_peers(&self, links: &Links) -> Vec<PeerId> {
        self.catch_up.unmatched().filter(|peer| links.replicas().is_readable(*peer)).collect()
    }

    /// Returns `true` if the catch-up has to ask all replicas, and so needs their handshakes.
    pub(crate) fn asks_all(&self, cx: Cx, store: &Store, links: &Links) -> bool {
        let transfers = self.reconciler.transfers();
        store.state() == SyncState::CatchingUp
            && self.catch_up.asks_all(&self.catch_up_evidence(cx, store, links, transfers))
    }

    fn catch_up_evidence<'a>(
        &self,
        cx: Cx,
        store: &Store,
        links: &'a Links,
        transfers: &'a Transfers,
    ) -> Evidence<'a> {
        let replicas = links.replicas();
        let copying = self.evidence(cx, store);
        Evidence {
            now: cx.now,
            replicas,
            transfers,
            is_coordinator: links.is_coordinator(cx),
            expects_members: !replicas.knows_all_members()
                && self.catch_up.age(cx.now) < ANNOUNCEMENT_GRACE,
            awaits_data: self.copier.awaits_data(&copying),
            is_repairing: self.copier.is_repairing(&copying),
        }
    }

    /// Probes the witnesses until they match. `is_verifying` says whether an audit of the local
    /// deadlines may still succeed.
    pub(crate) fn advance_catch_up(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        is_verifying: bool,
    ) -> CatchUpStep {
        self.catch_up.set_copying(cx.now, self.reconciler.is_fetching());
        if let Some(first) = self.catch_up.choose_witnesses(cx.now, links.replicas(), cx.rng) {
            self.catch_up_with(cx, store, links, first);
        }
        if self.catch_up.witnesses().is_empty() {
            let is_only_replica = links.has_no_catch_up_source()
                && !(links.replicas().outlook().failed_members || self.reconciler.is_fetching());
            return if is_only_replica { CatchUpStep::Done } else { CatchUpStep::Wait(None) };
        }
        // An expired value has the checksum of a live one, so probes would not notice it.
        if store.table().has_provisional_expiries() && is_verifying {
            return CatchUpStep::Wait(Some(cx.now + PROBE_INTERVAL));
        }
        let evidence = self.catch_up_evidence(cx, store, links, self.reconciler.transfers());
        if self.catch_up.is_complete(&evidence) {
            self.comparisons.on_caught_up(cx.now);
            return CatchUpStep::Done;
        }
        let unrepaired = self.catch_up.begin_repairs(&evidence, cx.rng);
        if cx.now >= self.catch_up.next_probe() {
            let round_trips = self.catch_up.witnesses().iter().map(|it| cx.peers.round_trip(*it));
            let round_trip = round_trips.max().unwrap_or_default();
            for peer in self.catch_up.begin_round(&evidence, round_trip, cx.rng) {
                links.send(cx, peer, Message::Probe);
            }
            let donors = self.catch_up.fallback_donors(&evidence);
            if let Some(donor) = Copier::fall_back(&donors, self.catch_up.must_copy(cx.now), cx.rng)
                && links.shares_generation(store, donor)
            {
                self.start_transfer(cx, links, donor);
            }
            if self.catch_up.is_searching() {
                // Matches with stale peers would slow anti-entropy down.
                self.reconciler.resume_full_rate();
            }
        }
        for peer in unrepaired {
            self.run(cx, links, |repair, cx| repair.pull(cx, store.table(), peer));
        }
        CatchUpStep::Wait(Some(self.catch_up.next_probe()))
    }

    fn catch_up_with(&mut self, cx: Cx, store: &Store, links: &mut Links, peer: PeerId) {
        let actions = self.copier.catch_up_with(&self.evidence(cx, store), peer, cx.rng);
        self.carry_out(cx, store, links, actions);
    }

    /// Answers a probe, and reports whether this replica is synced.
    pub(crate) fn answer_probe(&self, cx: Cx, store: &Store, links: &Links, peer: PeerId) {
        let freshness = match store.state() {
            SyncState::Synced => Freshness::Synced,
            _ if self.copier.is_repairing(&self.evidence(cx, store)) => Freshness::Repairing,
            _ => Freshness::Stale,
        };
        let checksums = compare::range_checksums(store.table());
        links.send(cx, peer, Message::ProbeReply { freshness, checksums });
    }

    /// Handles a readable replica's reply to a probe, in which the `matching` ranges are equal.
    pub(crate) fn on_probe_reply(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        peer: PeerId,
        matching: Ranges,
        freshness: Freshness,
    ) {
        let is_stuck = self.reconciler.transfers().is_stuck(peer);
        if store.state() == SyncState::CatchingUp
            && self.catch_up.on_reply(cx.now, peer, matching, freshness, is_stuck)
        {
            self.catch_up_with(cx, store, links, peer);
        }
        if self.progress.on_probe_reply(cx.now, peer, matching) {
            self.close_difference(peer);
        } else {
            self.comparisons.on_mismatch(cx.now, peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn a_catch_up_ends_once_a_synced_witness_has_matched() {
        let mut node = Node::synced(&[2]);
        node.store.change_state(crate::sync::Input::FellBehind, node.now);
        let mut repair = Repairer::new(node.store.config()).unwrap();
        node.turn(0, |cx, store, links| {
            assert_ne!(repair.advance_catch_up(cx, store, links, false), CatchUpStep::Done);
            repair.on_probe_reply(cx, store, links, PeerId(2), Ranges::ALL, Freshness::Synced);
            assert_eq!(repair.advance_catch_up(cx, store, links, false), CatchUpStep::Done);
        });
    }
}

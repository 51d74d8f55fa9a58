//! Sends and answers the probes of a [catch-up](crate::catch_up).

use super::discovery::ANNOUNCEMENT_GRACE;
use super::{Cx, Kv};
use crate::catch_up::{Evidence, Freshness};
use crate::compare::{self, PROBE_INTERVAL, RangeChecksums, Ranges};
use crate::copier::{Action, Copier};
use crate::message::Message;
use crate::replicas::Replicas;
use crate::sync::{Input, SyncState};
use bruit_data_structures::Transfers;
use bruit_proto::{PeerId, Time};

impl Kv {
    /// Returns `true` if no live member can have writes that this node lacks.
    pub(super) fn has_no_catch_up_source(&self) -> bool {
        self.replicas.readable().next().is_none() && self.replicas.knows_all_members()
    }

    /// Returns the peers whose data a replica that is catching up has yet to match or fetch.
    pub fn unmatched_peers(&self) -> Vec<PeerId> {
        self.catch_up.unmatched().filter(|peer| self.replicas.is_readable(*peer)).collect()
    }

    pub(super) fn catch_up_evidence<'a>(
        &self,
        cx: Cx<'_, '_>,
        replicas: &'a Replicas,
        transfers: &'a Transfers,
    ) -> Evidence<'a> {
        let copying = self.evidence(cx);
        Evidence {
            now: cx.now,
            replicas,
            transfers,
            is_coordinator: self.is_coordinator(cx),
            expects_members: !replicas.knows_all_members()
                && self.catch_up.age(cx.now) < ANNOUNCEMENT_GRACE,
            awaits_data: self.copier.awaits_data(&copying),
            is_repairing: self.copier.is_repairing(&copying),
        }
    }

    /// Probes the witnesses and completes the catch-up once they match. Returns the next deadline.
    pub(super) fn advance_catch_up(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        self.catch_up.set_copying(cx.now, self.repair.is_fetching());
        if let Some(first) = self.catch_up.choose_witnesses(cx.now, &self.replicas, cx.rng) {
            self.catch_up_with(cx, first);
        }
        if self.catch_up.witnesses().is_empty() {
            let is_only_replica = self.has_no_catch_up_source()
                && !(self.replicas.outlook().failed_members || self.repair.is_fetching());
            if is_only_replica {
                self.apply(cx, Input::CaughtUp);
            }
            return None;
        }
        // An expired value has the checksum of a live one, so probes would not notice it.
        if self.table().has_provisional_expiries() && self.expiry.expects_verification() {
            return Some(cx.now + PROBE_INTERVAL);
        }
        let evidence = self.catch_up_evidence(cx, &self.replicas, self.repair.transfers());
        if self.catch_up.is_complete(&evidence) {
            self.comparisons.on_caught_up(cx.now);
            self.apply(cx, Input::CaughtUp);
            return None;
        }
        let unrepaired = self.catch_up.begin_repairs(&evidence, cx.rng);
        if cx.now >= self.catch_up.next_probe() {
            let round_trips = self.catch_up.witnesses().iter().map(|it| cx.peers.round_trip(*it));
            let round_trip = round_trips.max().unwrap_or_default();
            for peer in self.catch_up.begin_round(&evidence, round_trip, cx.rng) {
                self.tunnels.send(cx, peer, Message::Probe);
            }
            let donors = self.catch_up.fallback_donors(&evidence);
            if let Some(donor) = Copier::fall_back(&donors, self.catch_up.must_copy(cx.now), cx.rng)
                && self.shares_generation(donor)
            {
                self.carry_out(cx, [Action::StartTransfer(donor)]);
            }
            if self.catch_up.is_searching() {
                // Matches with stale peers would slow anti-entropy down.
                self.repair.resume_full_rate();
            }
        }
        for peer in unrepaired {
            self.in_repair(cx, |repair, cx| repair.pull(cx, peer));
        }
        Some(self.catch_up.next_probe())
    }

    fn catch_up_with(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let actions = self.copier.catch_up_with(&self.evidence(cx), peer, cx.rng);
        self.carry_out(cx, actions);
    }

    /// Answers a probe, and reports whether this replica is synced.
    pub(super) fn answer_probe(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let freshness = match self.state() {
            SyncState::Synced => Freshness::Synced,
            _ if self.copier.is_repairing(&self.evidence(cx)) => Freshness::Repairing,
            _ => Freshness::Stale,
        };
        let checksums = compare::range_checksums(self.table());
        self.tunnels.send(cx, peer, Message::ProbeReply { freshness, checksums });
    }

    /// Handles a readable replica's reply to a probe, whichever mechanism has sent that.
    pub(super) fn on_probe_reply(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        checksums: &RangeChecksums,
        freshness: Freshness,
    ) {
        let matching = Ranges::matching(&compare::range_checksums(self.table()), checksums);
        let is_stuck = self.repair.transfers().is_stuck(peer);
        if self.state() == SyncState::CatchingUp
            && self.catch_up.on_reply(cx.now, peer, matching, freshness, is_stuck)
        {
            self.catch_up_with(cx, peer);
        }
        self.on_handover_match(cx, peer, matching);
        self.note_probe_reply(cx.now, peer, matching);
        if self.protection.on_reply(cx.now, peer) {
            self.saver.on_compared(cx.wall);
        }
    }
}

//! How a readable replica proves that it has received the writes that it missed.
//!
//! Anti-entropy moves the data. This module probes a few readable replicas until every key range
//! has matched each of them.

use super::discovery::{ANNOUNCEMENT_GRACE, WITNESSES};
use super::{Cx, Kv};
use crate::compare::{self, PROBE_INTERVAL, Ranges};
use crate::copier::{Action, Copier};
use crate::replicas::choose;
use crate::sync::Input;
use bruit_proto::{Duration, PeerId, Time};

/// The time after which probing falls back to a full transfer, which always terminates. A key that
/// is rewritten faster than it replicates keeps its range from ever matching.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);

/// Progress of a replica that is catching up.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The peers that are probed, and the ranges that have matched each.
    witnesses: Vec<(PeerId, Ranges)>,
    /// When probing began; `None` while there is no witness.
    probing_since: Option<Time>,
    next_probe: Time,
    /// Whether the node is unready until it has caught up. Set at startup only, so that a serving
    /// node stays in service.
    gates_readiness: bool,
}

impl CatchUp {
    pub(super) fn gate_readiness(&mut self) {
        self.gates_readiness = true;
    }

    pub(super) fn gates_readiness(&self) -> bool {
        self.gates_readiness
    }

    pub(super) fn on_match(&mut self, peer: PeerId, ranges: Ranges) {
        if let Some((_, matched)) = self.witnesses.iter_mut().find(|(witness, _)| *witness == peer)
        {
            matched.add(ranges);
        }
    }
}

impl Kv {
    /// Returns `true` if no live member can have writes that this node lacks.
    pub(super) fn has_no_catch_up_source(&self) -> bool {
        self.replicas.readable().next().is_none() && self.replicas.knows_all_members()
    }

    /// Probes the witnesses and completes the catch-up once they match. Returns the next deadline.
    pub(super) fn advance_catch_up(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        self.choose_witnesses(cx);
        if self.catch_up.witnesses.is_empty() {
            self.catch_up.probing_since = None;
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
        let elapsed = cx.now.since(*self.catch_up.probing_since.get_or_insert(cx.now));
        let witnesses = &self.catch_up.witnesses;
        let matched = witnesses.iter().filter(|(_, ranges)| ranges.is_all()).count();
        let has_enough = witnesses.len() == WITNESSES
            || self.replicas.knows_all_members()
            || elapsed >= ANNOUNCEMENT_GRACE;
        // A witness that never matches may be behind itself, or unreachable from here.
        let is_overdue = elapsed >= PROBE_TIMEOUT
            && !self.repair.is_fetching()
            && !self.copier.holds_back(cx.now);
        let settles_for_fewer = matched > 0 && is_overdue;
        if (matched == witnesses.len() && has_enough) || settles_for_fewer {
            self.comparisons.on_success(cx.now);
            self.apply(cx, Input::CaughtUp);
            return None;
        }
        if cx.now >= self.catch_up.next_probe {
            let round_trips = witnesses.iter().map(|(peer, _)| cx.peers.round_trip(*peer));
            self.catch_up.next_probe = cx.now + round_trips.fold(PROBE_INTERVAL, Duration::max);
            for (peer, _) in witnesses.iter().filter(|(_, ranges)| !ranges.is_all()) {
                self.tunnels.send(cx, *peer, compare::probe(self.repair.ledger()));
            }
            let peers: Vec<PeerId> = witnesses.iter().map(|(peer, _)| *peer).collect();
            if is_overdue
                && let Some(donor) = Copier::fall_back(&self.evidence(cx), &peers, cx.rng)
                && self.shares_generation(donor)
            {
                self.carry_out(cx, [Action::StartTransfer(donor)]);
            }
        }
        Some(self.catch_up.next_probe)
    }

    fn choose_witnesses(&mut self, cx: Cx<'_, '_>) {
        let witnesses = &mut self.catch_up.witnesses;
        let replicas = &self.replicas;
        witnesses.retain(|(peer, _)| replicas.is_readable(*peer));
        let skip = |peer| {
            !replicas.is_readable(peer) || witnesses.iter().any(|(witness, _)| *witness == peer)
        };
        for peer in choose(cx.rng, replicas.active(), WITNESSES - witnesses.len(), skip) {
            if self.catch_up.witnesses.is_empty() {
                let actions = self.copier.catch_up_with(&self.evidence(cx), peer, cx.rng);
                self.carry_out(cx, actions);
            }
            self.catch_up.witnesses.push((peer, Ranges::default()));
            self.catch_up.next_probe = cx.now;
        }
    }
}

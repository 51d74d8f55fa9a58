//! Decides when a readable replica has received the writes that it missed.
//!
//! Anti-entropy moves the data. The replica probes a few readable peers, its *witnesses*, until
//! every key range has matched each of them, or as many other peers.
//!
//! Replicas that restart together lack the same writes, so their matches prove nothing. One that is
//! still catching up therefore says so in its reply to a probe. Announced apart from the checksums,
//! its readiness would make an old match count. A replica that has restarted or
//! [been away](crate::absence) then also needs one of these:
//!
//! 1. A synced peer *vouches* for it: it has matched such peers' replies, or has copied one. The
//!    replica searches for such a peer at random.
//! 2. It has matched all the replicas that it reaches. Only the coordinators ask them all, and
//!    then vouch for the others.
//! 3. It has asked them all, and for [`PROBE_TIMEOUT`] none has been synced or has received bulk
//!    data. Without this escape, one mute member would block a restart of the whole cluster.
//!
//! It gives up only on peers that are mute or [stuck](Transfers). With any other that has replied
//! without matching, it first completes a pull. That also holds if all its vouchers have
//! restarted with it, because they may have given up on a peer that it can reach.

#[cfg(test)]
mod tests;

use crate::compare::{PROBE_INTERVAL, Ranges};
use crate::replicas::{Replicas, WITNESSES, choose};
use bruit_data_structures::Transfers;
use bruit_proto::{Duration, PeerId, Rng, Time, mutant};
use std::collections::BTreeMap;

/// The time after which a replica settles for fewer matches, or falls back to a full transfer. A key
/// that is rewritten faster than it replicates keeps its range from ever matching.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// After this time, other peers may stand in for a witness that has not matched.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the other replicas leave it to the coordinators to ask everyone. It includes their
/// escape.
const COORDINATOR_TIME: Duration = PROBE_TIMEOUT.saturating_add(Duration::from_secs(5));
/// The longest interval between the rounds of a search or during a repair. They slow down, because a
/// whole site may be probing over the link that brings its data.
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of replicas that one round asks. Their replies fit in a socket buffer.
const MAX_SURVEYED: usize = 256;

/// The interval between the attempts at a pull from peers that have not matched. One is incomplete
/// if this replica is busy.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// What a replica reports about itself in the reply to a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It has all writes that are not still being replicated.
    Synced = 0,
    /// It may lack the same writes as the asker.
    Stale = 1,
    /// It is stale, and bulk data is arriving, which the asker may lack too.
    Repairing = 2,
}

/// What a replica knows in a turn.
#[derive(Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) now: Time,
    pub(crate) replicas: &'a Replicas,
    pub(crate) transfers: &'a Transfers,
    pub(crate) is_coordinator: bool,
    /// Whether more witnesses may still announce themselves.
    pub(crate) expects_members: bool,
    /// Whether this node or its zone is waiting for bulk data, which may never come.
    pub(crate) awaits_data: bool,
    /// Whether a long repair is making progress.
    pub(crate) is_repairing: bool,
}

/// The replies of one peer.
#[derive(Debug, Default)]
struct Replies {
    matched: Ranges,
    /// Since when its replies have shown it as synced.
    synced_since: Option<Time>,
    /// Whether it has been catching up too.
    was_stale: bool,
    /// Whether a repair has fetched all that it had. Under steady writes, it may still never match.
    is_repaired: bool,
}

/// The progress of a replica that is catching up.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    witnesses: Vec<PeerId>,
    replies: BTreeMap<PeerId, Replies>,
    /// When probing began; `None` while there is no witness.
    probing_since: Option<Time>,
    /// The last time at which there was a reason to keep waiting.
    waited_at: Time,
    /// When probing began, or a search last saw bulk data arrive, here or at a peer.
    repaired_at: Time,
    next_probe: Time,
    /// When the running full transfer began.
    copying_since: Option<Time>,
    /// Whether the node is unready until it has caught up. Set at startup only, so that a serving
    /// node stays in service.
    gates_readiness: bool,
    /// Whether the node has restarted or been away, as its peers may have too.
    follows_absence: bool,
    /// The ranges that have matched a synced peer.
    vouched: Ranges,
    /// Whether a peer has replied that it is catching up too.
    has_met_stale_peer: bool,
    /// When the next repairs are due. `None` unless they are all that the replica waits for.
    next_repair: Option<Time>,
}

impl CatchUp {
    /// Returns the catch-up of a running replica that has been away.
    pub(crate) fn after_absence() -> CatchUp {
        CatchUp { follows_absence: true, ..CatchUp::default() }
    }

    pub(crate) fn gate_readiness(&mut self) {
        self.gates_readiness = true;
        self.follows_absence = true;
    }

    pub(crate) fn gates_readiness(&self) -> bool {
        self.gates_readiness
    }

    pub(crate) fn needs_voucher(&self) -> bool {
        self.follows_absence
            && !self.vouched.is_all()
            && !mutant("restarted replicas vouch for each other")
    }

    /// Returns `true` if the witnesses may not suffice, so that further peers are probed.
    pub(crate) fn is_searching(&self) -> bool {
        self.needs_voucher() && self.has_met_stale_peer
    }

    pub(crate) fn witnesses(&self) -> &[PeerId] {
        &self.witnesses
    }

    /// Returns the witnesses that have not replied, and the peers that have replied and still differ.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = PeerId> {
        let silent = self.witnesses.iter().filter(|peer| !self.replies.contains_key(peer));
        silent.copied().chain(self.differing())
    }

    fn differing(&self) -> impl Iterator<Item = PeerId> {
        let differs = |replies: &Replies| !replies.matched.is_all() && !replies.is_repaired;
        self.replies.iter().filter(move |(_, replies)| differs(replies)).map(|(peer, _)| *peer)
    }

    /// Replaces the witnesses that are gone. Returns the first to fetch from, if there was none
    /// before. The peers of a running replica that returns start repairs by themselves.
    pub(crate) fn choose_witnesses(
        &mut self,
        now: Time,
        replicas: &Replicas,
        rng: &mut Rng,
    ) -> Option<PeerId> {
        self.witnesses.retain(|peer| replicas.is_readable(*peer));
        let skip = |peer| !replicas.is_readable(peer) || self.witnesses.contains(&peer);
        let new = choose(rng, replicas.active(), WITNESSES - self.witnesses.len(), skip);
        let had_none = self.witnesses.is_empty();
        if !new.is_empty() {
            self.next_probe = now;
        } else if had_none {
            self.probing_since = None;
        }
        self.witnesses.extend(new);
        let has_returned = self.follows_absence && !self.gates_readiness;
        self.witnesses.first().copied().filter(|_| had_none && !has_returned)
    }

    /// Handles the reply to a probe. Returns `true` if the search has just found the peer to fetch
    /// from.
    pub(crate) fn on_reply(
        &mut self,
        now: Time,
        peer: PeerId,
        matching: Ranges,
        mut freshness: Freshness,
        is_stuck: bool,
    ) -> bool {
        // A peer that has restarted too must not keep this one waiting by escaping first.
        if is_stuck && self.replies.get(&peer).is_some_and(|replies| replies.was_stale) {
            freshness = Freshness::Stale;
        }
        let is_synced = freshness == Freshness::Synced;
        let is_first_synced = is_synced && self.is_searching() && self.synced_peers().is_empty();
        let replies = self.replies.entry(peer).or_default();
        replies.matched.add(matching);
        if is_synced {
            replies.synced_since.get_or_insert(now);
            self.vouched.add(matching);
        } else {
            replies.synced_since = None;
            replies.was_stale = true;
            self.has_met_stale_peer = true;
        }
        if freshness != Freshness::Stale && self.needs_voucher() {
            self.waited_at = now;
        }
        if freshness == Freshness::Repairing && self.is_searching() {
            self.repaired_at = now;
        }
        is_first_synced && self.needs_voucher()
    }

    pub(crate) fn set_copying(&mut self, now: Time, is_copying: bool) {
        self.copying_since = is_copying.then(|| self.copying_since.unwrap_or(now));
    }

    /// Handles the end of a full transfer.
    pub(crate) fn on_copied(&mut self, donor: PeerId) {
        let replies = self.replies.entry(donor).or_default();
        replies.matched = Ranges::ALL;
        if replies.synced_since.is_some_and(|since| Some(since) <= self.copying_since) {
            self.vouched = Ranges::ALL;
        }
    }

    /// Handles the end of a repair that has fetched all that `peer` had.
    pub(crate) fn on_repaired(&mut self, now: Time, peer: PeerId) {
        if let Some(replies) = self.replies.get_mut(&peer) {
            replies.is_repaired = true;
            self.next_repair = self.next_repair.map(|_| now);
        }
    }

    /// Returns `true` once the replica has caught up. Call this in every turn with a witness.
    pub(crate) fn is_complete(&mut self, evidence: &Evidence<'_>) -> bool {
        let Evidence { now, replicas, .. } = *evidence;
        let is_first_turn = self.probing_since.is_none();
        self.probing_since.get_or_insert(now);
        // A node that has not found its cluster does not know whom it reaches.
        let is_joining = self.needs_voucher() && replicas.outlook().joining;
        if is_first_turn || evidence.is_repairing || is_joining {
            self.waited_at = now;
        }
        if is_first_turn || evidence.is_repairing {
            self.repaired_at = now;
        }
        let has_enough = self.witnesses.len() == WITNESSES || !evidence.expects_members;
        let has_matched = if self.needs_voucher() {
            replicas.knows_all_members() && replicas.readable().all(|peer| self.has_matched(peer))
        } else {
            (has_enough && self.witnesses.iter().all(|peer| self.has_matched(*peer)))
                || (self.matches() >= WITNESSES && !evidence.is_repairing)
        };
        // A peer that never matches may be behind itself, or unreachable from here.
        let is_overdue = now.since(self.waited_at) >= self.survey_delay(evidence) + PROBE_TIMEOUT;
        let may_end = has_matched || (is_overdue && !evidence.awaits_data && self.matches() > 0);
        self.next_repair = may_end.then(|| self.next_repair.unwrap_or(now));
        may_end && self.unrepaired(evidence).is_empty()
    }

    /// Returns the peers with which to start a repair now, because only they delay the end.
    pub(crate) fn begin_repairs(&mut self, evidence: &Evidence<'_>, rng: &mut Rng) -> Vec<PeerId> {
        if self.next_repair.is_none_or(|due| evidence.now < due) {
            return Vec::new();
        }
        self.next_repair = Some(evidence.now + REPAIR_INTERVAL);
        choose(rng, &self.unrepaired(evidence), WITNESSES, |_| false)
    }

    /// Returns how long the replica has been probing.
    pub(crate) fn age(&self, now: Time) -> Duration {
        self.probing_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns `true` if the replica has to ask all others, and so needs their handshakes.
    pub(crate) fn asks_all(&self, evidence: &Evidence<'_>) -> bool {
        let has_waited = evidence.now.since(self.waited_at) >= self.survey_delay(evidence);
        self.is_searching()
            && (has_waited || evidence.replicas.knows_all_members())
            && self.synced_peers().is_empty()
    }

    pub(crate) fn next_probe(&self) -> Time {
        self.next_probe
    }

    /// Returns the peers to probe now. The next round follows after the witnesses' `round_trip`.
    pub(crate) fn begin_round(
        &mut self,
        evidence: &Evidence<'_>,
        round_trip: Duration,
        rng: &mut Rng,
    ) -> Vec<PeerId> {
        let Evidence { now, replicas, .. } = *evidence;
        let is_slow = self.is_searching() || evidence.awaits_data;
        let backoff = if is_slow { self.age(now) / 4 } else { Duration::ZERO };
        self.next_probe = now + backoff.clamp(PROBE_INTERVAL, MAX_SEARCH_INTERVAL).max(round_trip);
        self.replies.retain(|peer, _| replicas.is_readable(*peer));
        let mut peers = self.witnesses.clone();
        peers.retain(|peer| !self.has_matched(*peer));
        let synced = self.synced_peers();
        if self.needs_voucher() {
            peers.extend(choose(rng, &synced, 1, |_| false));
        }
        let replaces_witness = self.vouched.is_all() && self.age(now) >= WITNESS_TIMEOUT;
        if self.is_searching() || replaces_witness {
            // Any of these may have caught up since its last reply.
            let skip = |peer| {
                !replicas.is_readable(peer) || (self.needs_voucher() && synced.contains(&peer))
            };
            peers.extend(choose(rng, replicas.active(), WITNESSES, skip));
        }
        if self.next_repair.is_some() {
            peers.extend(choose(rng, &self.unrepaired(evidence), WITNESSES, |_| false));
        }
        if self.asks_all(evidence) {
            peers.extend(self.survey(replicas, rng));
        }
        peers.sort_unstable();
        peers.dedup();
        peers
    }

    /// Returns the peers whose full copy would help, if probing takes too long.
    pub(crate) fn fallback_donors(&self, evidence: &Evidence<'_>) -> Vec<PeerId> {
        if evidence.now.since(self.repaired_at) < PROBE_TIMEOUT || evidence.awaits_data {
            return Vec::new();
        }
        let synced = self.synced_peers();
        if self.needs_voucher() && !synced.is_empty() {
            synced
        } else if self.matches() > 0 {
            Vec::new()
        } else {
            self.witnesses.clone()
        }
    }

    /// Returns `true` if a synced peer has failed to vouch for [`PROBE_TIMEOUT`]. Its replies keep
    /// postponing the escape, so under steady writes only a copy ends the wait.
    pub(crate) fn must_copy(&self, now: Time) -> bool {
        let mut synced_since = self.replies.values().filter_map(|replies| replies.synced_since);
        self.needs_voucher() && synced_since.any(|since| now.since(since) >= PROBE_TIMEOUT)
    }

    /// Chooses the replicas that one round asks, those that have not matched first.
    fn survey(&self, replicas: &Replicas, rng: &mut Rng) -> Vec<PeerId> {
        let mut peers = Vec::new();
        for has_matched in [false, true] {
            let skip = |peer| !replicas.is_readable(peer) || self.has_matched(peer) != has_matched;
            peers.extend(choose(rng, replicas.active(), MAX_SURVEYED - peers.len(), skip));
        }
        peers
    }

    /// Returns the peers that may have writes which this replica can fetch, and its vouchers lack.
    fn unrepaired(&self, evidence: &Evidence<'_>) -> Vec<PeerId> {
        let is_running = |replies: &Replies| replies.synced_since.is_some() && !replies.was_stale;
        let trusts_vouchers = !self.needs_voucher() && self.replies.values().any(is_running);
        if !self.follows_absence || trusts_vouchers {
            return Vec::new();
        }
        let is_reachable = |peer: &PeerId| {
            evidence.replicas.is_readable(*peer) && !evidence.transfers.is_stuck(*peer)
        };
        self.differing().filter(is_reachable).collect()
    }

    fn survey_delay(&self, evidence: &Evidence<'_>) -> Duration {
        if self.needs_voucher() && !evidence.is_coordinator {
            COORDINATOR_TIME
        } else {
            Duration::ZERO
        }
    }

    fn has_matched(&self, peer: PeerId) -> bool {
        self.replies.get(&peer).is_some_and(|replies| replies.matched.is_all())
    }

    fn matches(&self) -> usize {
        self.replies.values().filter(|replies| replies.matched.is_all()).count()
    }

    fn synced_peers(&self) -> Vec<PeerId> {
        let synced = self.replies.iter().filter(|(_, replies)| replies.synced_since.is_some());
        synced.map(|(peer, _)| *peer).collect()
    }
}

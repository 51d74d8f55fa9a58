//! Handing data over before a graceful leave.
//!
//! The node stops accepting writes and collects proof that other replicas have persisted everything
//! that it holds, range by range:
//!
//! * A range whose checksum matches a peer's is confirmed by a *barrier*, which the peer answers
//!   once its disk has everything that it holds.
//! * A range that does not match, because other nodes keep writing to it, is confirmed by listing
//!   its versions in acknowledgement requests.
//!
//! Nodes that leave together must not rely on each other in a cycle. A leaving node therefore
//! answers only the barriers of lower ids, and then starts its own handover again.
//!
//! A node with a disk accepts proof only from [disks](crate::Disks), unless it
//! [must leave](crate::Kv::allow_handover_to_memory).
//!
//! Only the last member that runs the store leaves without proof. That a peer once had the same
//! data is no substitute: the peer may have left since, or have failed for good.

use crate::acks::versions_per_request;
use crate::compare::{self, PROBE_INTERVAL, Ranges};
use crate::item::KeyVersion;
use crate::{Cx, Links, Message, Store};
use bruit_data_structures::{Ledger, Order, Set, Span};
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::VecDeque;

/// Probe rounds before versions are listed. Checksums are much cheaper, and usually match in the
/// first round.
const ROUNDS_BEFORE_LISTING: u32 = 4;
/// The maximum number of unanswered barriers that are tracked: six seconds of rounds.
const MAX_BARRIERS: usize = 32;
/// The maximum number of unanswered requests in a listing: about 500 versions per round trip.
const LISTING_WINDOW: usize = 16;

/// The state of a [handover](crate::Kv::hand_over).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HandoverState {
    /// Waiting for other replicas. Writes are refused.
    Running,
    /// The node can leave without losing data. Writes are still refused.
    Complete,
    /// The handover timed out. Writes are accepted again.
    Failed,
}

/// The last handover, if one was started.
#[derive(Debug, Default)]
pub struct Handover {
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Attempt {
    state: HandoverState,
    deadline: Time,
    next_round: Time,
    rounds: u32,
    has_begun_repair: bool,
    /// Halfway to the deadline.
    midpoint: Time,
    allows_memory: bool,
    proof: Proof,
}

#[derive(Debug, Default)]
struct Proof {
    confirmed: Ranges,
    /// Request id, peer, and the ranges that matched it.
    barriers: VecDeque<(u32, PeerId, Ranges)>,
    listing: Option<Listing>,
}

/// A range whose versions are being confirmed one request at a time.
#[derive(Debug)]
struct Listing {
    range: Ranges,
    /// The part that has not been listed yet.
    rest: Option<Span>,
    requests: Vec<(u32, Vec<KeyVersion>)>,
}

impl Handover {
    /// Starts a handover that lasts for at most `timeout`.
    pub(crate) fn start(&mut self, now: Time, timeout: Duration) {
        let timeout = timeout.min(Duration::from_secs(365 * 24 * 3600));
        self.attempt = Some(Attempt {
            state: HandoverState::Running,
            deadline: now + timeout,
            next_round: now,
            rounds: 0,
            has_begun_repair: false,
            midpoint: now + timeout / 2,
            allows_memory: false,
            proof: Proof::default(),
        });
    }

    pub(crate) fn cancel(&mut self) {
        if self.is_leaving() {
            self.attempt = None;
        }
    }

    /// Returns the state of the last handover, if one was started.
    pub fn state(&self) -> Option<HandoverState> {
        self.attempt.as_ref().map(|attempt| attempt.state)
    }

    /// Returns `true` if a handover is running or complete, in which case writes are refused.
    pub fn is_leaving(&self) -> bool {
        matches!(self.state(), Some(HandoverState::Running | HandoverState::Complete))
    }

    pub(crate) fn allow_memory(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.allows_memory = true;
        }
    }

    /// Returns `true` if only a replica with a disk can confirm the handover. Shared keys alone
    /// must not prevent a leave.
    fn needs_disk(&self, store: &Store, links: &Links, now: Time) -> bool {
        let falls_back = self.attempt.as_ref().is_some_and(|attempt| {
            attempt.allows_memory && (now >= attempt.midpoint || links.is_last_disk())
        });
        store.config().disk
            && store.has_data()
            && !falls_back
            && !mutant("disk hands over to memory")
    }

    /// Returns `true` if a handover is running and has probed replicas for `span`, or has none to
    /// probe.
    pub(crate) fn is_stalled(&self, links: &Links, span: Duration) -> bool {
        let running =
            self.attempt.as_ref().filter(|attempt| attempt.state == HandoverState::Running);
        running.is_some_and(|attempt| {
            PROBE_INTERVAL * attempt.rounds > span || links.replicas().readable().next().is_none()
        })
    }

    /// Returns `true` if this node may confirm a peer's barrier, which restarts its own handover.
    pub(crate) fn admit_barrier(&mut self, store: &Store, peer: PeerId) -> bool {
        match &mut self.attempt {
            Some(attempt) if attempt.state == HandoverState::Running && peer < store.me() => {
                attempt.proof = Proof::default();
                true
            }
            _ => !self.is_leaving(),
        }
    }

    /// Discards the proof of a running handover, because the table has gained local entries.
    pub(crate) fn restart(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.proof = Proof::default();
        }
    }

    /// Completes, fails or continues a running handover. Returns a peer with which anti-entropy
    /// should start at once.
    pub(crate) fn run(&mut self, cx: Cx, store: &mut Store, links: &mut Links) -> Option<PeerId> {
        if self.state() != Some(HandoverState::Running) {
            return None;
        }
        // No peer has the entries that a merge holds back.
        let is_holding = store.table().displaced.is_holding();
        let is_unnecessary = !is_holding && has_nothing_to_hand_over(store, links);
        let attempt = self.attempt.as_mut()?;
        if attempt.proof.confirmed.is_all() && !is_holding {
            store.saver_mut().set_unreplicated_writes(false);
        } else if !is_unnecessary {
            if cx.now >= attempt.deadline {
                attempt.state = HandoverState::Failed;
                return None;
            }
            if cx.now < attempt.next_round {
                return None;
            }
            attempt.next_round = cx.now + PROBE_INTERVAL;
            return self.run_round(cx, store, links);
        }
        attempt.state = HandoverState::Complete;
        None
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let running = self.attempt.as_ref().filter(|it| it.state == HandoverState::Running)?;
        Some(running.next_round.min(running.deadline))
    }

    /// Probes the next recipient and repeats the unanswered requests of the listing. Returns the
    /// recipient if it needs a repair.
    fn run_round(&mut self, cx: Cx, store: &Store, links: &mut Links) -> Option<PeerId> {
        let mut peers = recipients(store, links);
        if self.needs_disk(store, links, cx.now) {
            links.search_disks(cx);
            let disks = links.disks().preferred_disks(&peers);
            if !disks.is_empty() {
                peers = disks;
            }
        }
        let can_compare = links.shares_generation(store, *peers.first()?);
        let attempt = self.attempt.as_mut()?;
        // Start after this node's id, so that nodes that leave together spread the load.
        let first = peers.partition_point(|peer| *peer < store.me());
        let peer = peers[(first + attempt.rounds as usize) % peers.len()];
        attempt.rounds += 1;
        let rounds = attempt.rounds;
        let table = store.table();
        if can_compare {
            links.send(cx, peer, compare::probe(table));
        }
        for (id, versions) in
            attempt.proof.listing.iter_mut().flat_map(|listing| &mut listing.requests)
        {
            // An expired entry may have been forgotten on both sides.
            versions.retain(|version| table.has(*version));
            links.send(cx, peer, Message::ack_request(*id, versions.clone()));
        }
        if can_compare && !std::mem::replace(&mut attempt.has_begun_repair, true) {
            return Some(peer);
        }
        if rounds > ROUNDS_BEFORE_LISTING {
            links.test_datagrams(cx, store, peer);
            self.continue_listing(cx, store, links, peer);
        }
        None
    }

    fn continue_listing(&mut self, cx: Cx, store: &Store, links: &mut Links, peer: PeerId) {
        let Some(Attempt { proof, .. }) = &mut self.attempt else { return };
        let per_request = versions_per_request(store.config().repair.packet);
        while let Some((range, span)) = proof.confirmed.first_missing() {
            proof.listing.take_if(|listing| listing.range != range);
            let listing = proof.listing.get_or_insert(Listing {
                range,
                rest: Some(span),
                requests: Vec::new(),
            });
            while listing.requests.len() < LISTING_WINDOW
                && let Some(rest) = listing.rest
            {
                let mut versions: Vec<_> =
                    store.table().versions(Order::KeyHash, rest).take(per_request + 1).collect();
                listing.rest = versions
                    .get(per_request)
                    .map(|next| Span { from: next.key.position(), ..rest });
                versions.truncate(per_request);
                if !versions.is_empty() {
                    let id = links.take_request_ids(1);
                    links.send(cx, peer, Message::AckRequest { id, versions: versions.clone() });
                    listing.requests.push((id, versions));
                }
            }
            if !listing.requests.is_empty() {
                return;
            }
            proof.confirmed.add(range);
        }
    }

    /// Sends a barrier to confirm the ranges whose checksums match the peer's.
    pub(crate) fn on_match(&mut self, cx: Cx, links: &mut Links, peer: PeerId, ranges: Ranges) {
        let Some(Attempt { state: HandoverState::Running, proof, .. }) = &mut self.attempt else {
            return;
        };
        if proof.confirmed.contains(ranges) {
            return;
        }
        if proof.barriers.len() == MAX_BARRIERS {
            proof.barriers.pop_front();
        }
        let id = links.take_request_ids(1);
        proof.barriers.push_back((id, peer, ranges));
        links.send(cx, peer, Message::Barrier { id });
    }

    /// Handles a peer's acknowledgement of a barrier or of a listing request.
    pub(crate) fn on_ack(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        peer: PeerId,
        id: u32,
        is_on_disk: bool,
    ) {
        if !is_on_disk && self.needs_disk(store, links, cx.now) {
            return;
        }
        let Some(Attempt { state: HandoverState::Running, proof, .. }) = &mut self.attempt else {
            return;
        };
        if let Some((.., ranges)) =
            proof.barriers.iter().find(|barrier| (barrier.0, barrier.1) == (id, peer))
        {
            proof.confirmed.add(*ranges);
        } else if let Some(listing) = &mut proof.listing
            && let Some(at) = listing.requests.iter().position(|request| request.0 == id)
        {
            listing.requests.remove(at);
            self.continue_listing(cx, store, links, peer);
        }
    }
}

/// Returns `true` if the node can leave although no replica has confirmed its data.
fn has_nothing_to_hand_over(store: &Store, links: &Links) -> bool {
    let outlook = links.replicas().outlook();
    let has_recipient = links.replicas().readable().next().is_some();
    // An incomplete copy has come from replicas that still have it, unless one has failed.
    let is_spare = !store.state().is_readable()
        && !store.saver().has_unreplicated_writes()
        && !links.lacks_purged_donor(store);
    if !store.has_data() {
        // Shared keys alone are handed over if a replica can take them right away.
        return is_spare || store.table().is_empty() || !has_recipient;
    }
    if has_recipient {
        return is_spare && !outlook.failed_members;
    }
    let is_last = !links.replicas().has_peers()
        && links.replicas().knows_all_members()
        && !outlook.failed_members;
    is_last
        || (mutant("last copy leaves while a replica lacks its data")
            && !store.saver().has_unreplicated_writes())
}

/// Returns the readable replicas of the local generation, because the horizon is data too.
///
/// Replicas cannot compare checksums while one of them follows a purge, but they can confirm a
/// listing. So a leave does not depend on the purge's donors, which may be slow or have failed.
fn recipients(store: &Store, links: &Links) -> Vec<PeerId> {
    let (settled, following): (Vec<_>, Vec<_>) = links
        .replicas()
        .readable()
        .filter(|peer| links.has_same_generation(store, *peer))
        .partition(|peer| links.shares_generation(store, *peer));
    // A follower of this node may not have the horizon on its disk until it has settled.
    if settled.is_empty() && links.awaited_followers(store).is_empty() {
        following
    } else {
        settled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn only_the_last_node_or_a_barrier_on_disk_completes_a_handover() {
        use HandoverState::*;
        for (peers, on_disk, end) in
            [(&[][..], false, Complete), (&[2], false, Failed), (&[2], true, Complete)]
        {
            let mut node = Node::synced(peers);
            let mut handover = Handover::default();
            node.put("a", 1, None);
            handover.start(node.now, Duration::from_secs(8));
            node.turn(0, |cx, store, links| {
                handover.run(cx, store, links);
                handover.on_match(cx, links, PeerId(2), Ranges::ALL);
                handover.on_ack(cx, store, links, PeerId(2), 0, on_disk);
            });
            node.turn(8000, |cx, store, links| _ = handover.run(cx, store, links));
            assert_eq!(handover.state(), Some(end));
        }
    }
}

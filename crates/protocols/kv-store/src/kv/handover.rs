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
//! A node with a disk accepts proof only from [disks](super::disks), unless it
//! [must leave](Kv::allow_handover_to_memory).
//!
//! Only the last member that runs the store leaves without proof. That a peer once had the same
//! data is no substitute: the peer may have left since, or have failed for good.

use super::acks::versions_per_request;
use super::{Cx, Kv};
use crate::compare::{self, PROBE_INTERVAL, Ranges};
use crate::item::KeyVersion;
use crate::message::Message;
use bruit_data_structures::{Ledger, Order, Set, Span};
use bruit_proto::{Context, Duration, PeerId, Time, mutant};
use std::collections::VecDeque;

/// Probe rounds before versions are listed. Checksums are much cheaper, and usually match in the
/// first round.
const ROUNDS_BEFORE_LISTING: u32 = 4;
/// The maximum number of unanswered barriers that are tracked: six seconds of rounds.
const MAX_BARRIERS: usize = 32;
/// The maximum number of unanswered requests in a listing: about 500 versions per round trip.
const LISTING_WINDOW: usize = 16;

/// The state of a [handover](Kv::hand_over).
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

#[derive(Debug)]
pub(super) struct Handover {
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

impl Kv {
    /// Stops accepting writes and starts handing the data over to other replicas, for at most
    /// `timeout`. [`Event::Changed`](crate::Event::Changed) is emitted when
    /// [`handover`](Kv::handover) changes.
    pub fn hand_over(&mut self, cx: &mut Context<'_, Self>, timeout: Duration) {
        self.expire(cx);
        if !self.is_leaving() {
            let state = HandoverState::Running;
            let timeout = timeout.min(Duration::from_secs(365 * 24 * 3600));
            self.handover = Some(Handover {
                state,
                deadline: cx.now + timeout,
                next_round: cx.now,
                rounds: 0,
                has_begun_repair: false,
                midpoint: cx.now + timeout / 2,
                allows_memory: false,
                proof: Proof::default(),
            });
            self.acks.drop_requests();
            self.discovery.reset_backoff();
        }
        self.flush(cx);
    }

    /// Lets the running handover end in the memory of replicas without a disk, because the node
    /// leaves in any case. It does so if no replica has a disk, or none has confirmed the data in
    /// the first half of the timeout.
    pub fn allow_handover_to_memory(&mut self) {
        if let Some(handover) = &mut self.handover {
            handover.allows_memory = true;
        }
    }

    /// Returns `true` if this node has a disk, and no other replica has one.
    pub fn is_last_disk(&self) -> bool {
        self.config.disk && self.replicas().iter().all(|peer| self.disks.lacks_disk(*peer))
    }

    /// Returns `true` if only a replica with a disk can confirm the handover. Shared keys alone
    /// must not prevent a leave.
    fn handover_needs_disk(&self, now: Time) -> bool {
        let falls_back = self.handover.as_ref().is_some_and(|handover| {
            handover.allows_memory && (now >= handover.midpoint || self.is_last_disk())
        });
        self.config.disk && self.has_data() && !falls_back && !mutant("disk hands over to memory")
    }

    /// Accepts writes again after a handover, because the node stays for another reason.
    pub fn cancel_handover(&mut self, cx: &mut Context<'_, Self>) {
        self.expire(cx);
        if self.is_leaving() {
            self.handover = None;
        }
        self.flush(cx);
    }

    /// Returns the state of the last handover, if one was started.
    pub fn handover(&self) -> Option<HandoverState> {
        self.handover.as_ref().map(|handover| handover.state)
    }

    /// Returns `true` if a handover is running or complete, in which case writes are refused.
    pub fn is_leaving(&self) -> bool {
        matches!(self.handover(), Some(HandoverState::Running | HandoverState::Complete))
    }

    /// Returns `true` if a handover is running and has probed replicas for `span`, or has none to
    /// probe.
    pub(super) fn is_handover_stalled(&self, span: Duration) -> bool {
        let running =
            self.handover.as_ref().filter(|handover| handover.state == HandoverState::Running);
        running.is_some_and(|handover| {
            PROBE_INTERVAL * handover.rounds > span || self.replicas.readable().next().is_none()
        })
    }

    /// Records that a writer counts on this replica's copy, although the replica is incomplete and
    /// would otherwise leave without a handover.
    pub(super) fn mark_copy_as_needed(&mut self) {
        if !self.state().is_readable() {
            self.saver.set_unreplicated_writes(true);
        }
    }

    /// Returns `true` if this node may confirm a peer's barrier, which restarts its own handover.
    pub(super) fn admit_barrier(&mut self, peer: PeerId) -> bool {
        match &mut self.handover {
            Some(handover) if handover.state == HandoverState::Running && peer < self.me => {
                handover.proof = Proof::default();
                true
            }
            _ => !self.is_leaving(),
        }
    }

    /// Discards the proof of a running handover, because the table has gained local entries.
    pub(super) fn restart_handover(&mut self) {
        if let Some(handover) = &mut self.handover {
            handover.proof = Proof::default();
        }
    }

    /// Returns `true` if the node can leave although no replica has confirmed its data.
    fn has_nothing_to_hand_over(&self) -> bool {
        let outlook = self.replicas.outlook();
        let has_recipient = self.replicas.readable().next().is_some();
        // An incomplete copy has come from replicas that still have it, unless one has failed.
        let is_spare = !self.state().is_readable()
            && !self.saver.has_unreplicated_writes()
            && !self.lacks_purged_donor();
        if !self.has_data() {
            // Shared keys alone are handed over if a replica can take them right away.
            return is_spare || self.table().is_empty() || !has_recipient;
        }
        if has_recipient {
            return is_spare && !outlook.failed_members;
        }
        let is_last = !self.replicas.has_peers()
            && self.replicas.knows_all_members()
            && !outlook.failed_members;
        is_last
            || (mutant("last copy leaves while a replica lacks its data")
                && !self.saver.has_unreplicated_writes())
    }

    /// Completes, fails or continues a running handover. Returns the next deadline.
    pub(super) fn advance_handover(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        if self.handover() != Some(HandoverState::Running) {
            return None;
        }
        // No peer has the entries that a merge holds back.
        let is_holding = self.table().displaced.is_holding();
        let is_unnecessary = !is_holding && self.has_nothing_to_hand_over();
        let handover = self.handover.as_mut()?;
        if handover.proof.confirmed.is_all() && !is_holding {
            self.saver.set_unreplicated_writes(false);
        } else if !is_unnecessary {
            if cx.now >= handover.deadline {
                handover.state = HandoverState::Failed;
                return None;
            }
            if cx.now >= handover.next_round {
                handover.next_round = cx.now + PROBE_INTERVAL;
                self.handover_round(cx);
            }
            return self
                .handover
                .as_ref()
                .map(|handover| handover.next_round.min(handover.deadline));
        }
        handover.state = HandoverState::Complete;
        None
    }

    /// Returns the readable replicas of the local generation, because the horizon is data too.
    ///
    /// Replicas cannot compare checksums while one of them follows a purge, but they can confirm a
    /// listing. So a leave does not depend on the purge's donors, which may be slow or have failed.
    fn recipients(&self) -> Vec<PeerId> {
        let (settled, following): (Vec<_>, Vec<_>) = self
            .replicas
            .readable()
            .filter(|peer| self.has_same_generation(*peer))
            .partition(|peer| self.shares_generation(*peer));
        // A follower of this node may not have the horizon on its disk until it has settled.
        if settled.is_empty() && self.awaited_followers().is_empty() { following } else { settled }
    }

    /// Probes the next recipient and repeats the unanswered requests of the listing.
    fn handover_round(&mut self, cx: Cx<'_, '_>) {
        let mut peers = self.recipients();
        if self.handover_needs_disk(cx.now) {
            self.search_disks(cx);
            let disks = self.preferred_disks(&peers);
            if !disks.is_empty() {
                peers = disks;
            }
        }
        let Some(can_compare) = peers.first().map(|peer| self.shares_generation(*peer)) else {
            return;
        };
        let Some(handover) = &mut self.handover else { return };
        // Start after this node's id, so that nodes that leave together spread the load.
        let first = peers.partition_point(|peer| *peer < self.me);
        let peer = peers[(first + handover.rounds as usize) % peers.len()];
        handover.rounds += 1;
        let rounds = handover.rounds;
        let table = self.repair.ledger();
        if can_compare {
            self.tunnels.send(cx, peer, compare::probe(table));
        }
        for (id, versions) in
            handover.proof.listing.iter_mut().flat_map(|listing| &mut listing.requests)
        {
            // An expired entry may have been forgotten on both sides.
            versions.retain(|version| table.has(*version));
            self.tunnels.send(cx, peer, Message::ack_request(*id, versions.clone()));
        }
        if can_compare && !std::mem::replace(&mut handover.has_begun_repair, true) {
            self.in_repair(cx, |repair, cx| repair.begin(cx, peer));
        } else if rounds > ROUNDS_BEFORE_LISTING {
            self.test_datagrams(cx, peer);
            self.continue_listing(cx, peer);
        }
    }

    fn continue_listing(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        let Some(Handover { proof, .. }) = &mut self.handover else { return };
        let per_request = versions_per_request(self.config.repair.packet);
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
                let mut versions: Vec<_> = self
                    .repair
                    .ledger()
                    .versions(Order::KeyHash, rest)
                    .take(per_request + 1)
                    .collect();
                listing.rest = versions
                    .get(per_request)
                    .map(|next| Span { from: next.key.position(), ..rest });
                versions.truncate(per_request);
                if !versions.is_empty() {
                    let id = self.acks.take_ids(1);
                    self.tunnels.send(
                        cx,
                        peer,
                        Message::AckRequest { id, versions: versions.clone() },
                    );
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
    pub(super) fn on_handover_match(&mut self, cx: Cx<'_, '_>, peer: PeerId, ranges: Ranges) {
        let Some(Handover { state: HandoverState::Running, proof, .. }) = &mut self.handover else {
            return;
        };
        if proof.confirmed.contains(ranges) {
            return;
        }
        if proof.barriers.len() == MAX_BARRIERS {
            proof.barriers.pop_front();
        }
        let id = self.acks.take_ids(1);
        proof.barriers.push_back((id, peer, ranges));
        self.tunnels.send(cx, peer, Message::Barrier { id });
    }

    /// Handles a peer's acknowledgement of a barrier or of a listing request.
    pub(super) fn on_handover_ack(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        id: u32,
        is_on_disk: bool,
    ) {
        if !is_on_disk && self.handover_needs_disk(cx.now) {
            return;
        }
        let Some(Handover { state: HandoverState::Running, proof, .. }) = &mut self.handover else {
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
            self.continue_listing(cx, peer);
        }
    }
}

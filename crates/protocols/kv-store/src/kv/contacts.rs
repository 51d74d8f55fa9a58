//! Chooses the peers that a node exchanges handshakes with: its *contacts*.
//!
//! In a small cluster, every pair has a handshake. In a large cluster that would dominate the cost
//! of a start, so a node contacts only:
//!
//! * Its two neighbours on the ring of ids. If the members have different databases, so does some
//!   pair of neighbours.
//! * A few random peers, as donors and witnesses.
//! * Any peer that it is about to exchange data with ([`deferred`](crate::deferred)).
//! * All peers, if it has brought a database along, has found a conflicting one, or its contacts do
//!   not suffice for a decision.
//!
//! No decision rests on a peer that has not replied. In particular, a database is created only by a
//! node that all peers have replied to. The [`COORDINATORS`] ask them, and the other new nodes
//! adopt their result.

use super::{Cx, Kv};
use crate::compare;
use crate::deferred::{Deferred, Pending};
use crate::message::Message;
use crate::push::Push;
use crate::replicas::{Role, WITNESSES};
use crate::sync::SyncState;
use bruit_proto::{Duration, Origin, PeerId, Protocol, Time};
use std::collections::BTreeSet;

/// A node with at most this many other members contacts all of them.
const SMALL_CLUSTER: u32 = 8;
/// The number of replies that a node collects: enough for a decision although one peer becomes
/// unresponsive.
const MIN_CONTACTS: usize = WITNESSES + 1;
/// This many nodes with the lowest ids ask all peers while they have no database, or while all
/// that they know have restarted too. They are enough witnesses for the others.
const COORDINATORS: usize = WITNESSES;
/// The delay from a change of the peers to the next review of the contacts, since changes arrive in
/// bursts.
const REVIEW_DELAY: Duration = Duration::from_millis(10);
/// The minimum interval between reviews.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// How long a catch-up or a handover relies on the contacts before it turns to all peers.
const ESCALATION_DELAY: Duration = Duration::from_secs(1);
/// How long a node that is not readable relies on the contacts and coordinators before it gradually
/// turns to all peers.
const SWEEP_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of new contacts per review. Their replies fit in a socket buffer.
const MAX_NEW_CONTACTS: usize = 256;

/// The contacts, and the handshakes under way.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    /// The live peers that have been sent this node's origin, and must be sent its changes.
    peers: BTreeSet<PeerId>,
    deferred: Deferred,
    next_review: Option<Time>,
    /// When the first and the latest review took place.
    reviewed: Option<(Time, Time)>,
}

impl Contacts {
    pub(super) fn contains(&self, peer: PeerId) -> bool {
        self.peers.contains(&peer)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = PeerId> {
        self.peers.iter().copied()
    }

    pub(super) fn add(&mut self, peer: PeerId) {
        self.peers.insert(peer);
    }

    /// Returns the number of messages that wait for the handshake with `peer`.
    pub(super) fn deferred_count(&self, peer: PeerId) -> usize {
        self.deferred.count(peer)
    }

    pub(super) fn drop_deferred(&mut self) {
        self.deferred = Deferred::default();
    }

    pub(super) fn schedule_review(&mut self, now: Time) {
        let earliest = self.reviewed.map_or(Time::ZERO, |(_, latest)| latest + REVIEW_INTERVAL);
        self.next_review.get_or_insert(earliest.max(now + REVIEW_DELAY));
    }
}

/// Returns the peers with the lowest ids, in order.
fn lowest_peers(cx: Cx<'_, '_>) -> Vec<PeerId> {
    let ring = std::iter::successors(cx.peers.next(PeerId(u64::MAX)), |peer| cx.peers.next(*peer));
    ring.take(COORDINATORS.min(cx.peers.len() as usize)).collect()
}

impl Kv {
    /// Returns `true` if handshakes take place only when they are needed.
    pub(super) fn is_large_cluster(&self, cx: Cx<'_, '_>) -> bool {
        self.replicas.outlook().members.max(cx.peers.len()) > SMALL_CLUSTER
    }

    /// Returns the peers before and after this node on the ring of ids.
    pub(super) fn neighbours(&self, cx: Cx<'_, '_>) -> impl Iterator<Item = PeerId> + use<> {
        [cx.peers.previous(self.me), cx.peers.next(self.me)].into_iter().flatten()
    }

    pub(super) fn is_coordinator(&self, cx: Cx<'_, '_>) -> bool {
        lowest_peers(cx).get(COORDINATORS - 1).is_none_or(|last| self.me < *last)
    }

    /// Returns how long the node has had contacts in its current sync state.
    pub(super) fn time_in_state(&self, now: Time) -> Duration {
        self.contacts
            .reviewed
            .map_or(Duration::ZERO, |(first, _)| now.since(first.max(self.sync.since())))
    }

    /// Removes the peers with which an inconclusive handshake need not be repeated.
    pub(super) fn retain_wanted(&self, cx: Cx<'_, '_>, peers: &mut Vec<PeerId>) {
        let is_sweeping = !self.state().is_readable() && self.time_in_state(cx.now) >= SWEEP_DELAY;
        // New nodes that wait for the coordinators have nothing to learn from each other.
        let skips_new = self.state() == SyncState::Discovering && !self.is_coordinator(cx);
        let is_wanted = |peer| {
            self.contacts.contains(peer)
                && !(skips_new && self.replicas.role(peer) == Some(Role::New))
        };
        peers.retain(|peer| is_sweeping || is_wanted(*peer) || !self.is_large_cluster(cx));
    }

    pub(super) fn on_peer_up(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        self.absences.on_peer_up(cx.now, peer);
        self.discovery.reset_backoff();
        self.copier.on_peer_up(&self.evidence(cx), peer);
        if self.is_large_cluster(cx) {
            self.replicas.presume(peer);
            self.contacts.schedule_review(cx.now);
        } else {
            self.send_handshake(cx, peer);
        }
    }

    pub(super) fn on_peer_gone(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        self.replicas.remove(peer);
        self.disks.forget(peer);
        self.absences.on_peer_lost(cx.now, peer);
        self.comparisons.forget(peer);
        self.progress.forget_session(peer);
        self.generations.remove(&peer);
        self.review_sides(cx);
        self.follower.request_review();
        self.tunnels.remove(cx, peer);
        self.dissemination.unconfirmed.forget_peer(peer);
        self.contacts.peers.remove(&peer);
        self.contacts.schedule_review(cx.now);
        self.release(cx, peer);
    }

    /// Handles a peer that may have restarted, and then no longer counts this node among its
    /// contacts. A replica's new state emerges with the next message. Any other role could lead to
    /// a wrong decision, such as that no member has data.
    pub(super) fn on_peer_changed(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if self.replicas.role(peer).is_some_and(|role| !matches!(role, Role::Replica { .. })) {
            self.replicas.forget_role(peer);
            self.request_handshake(cx.now, peer);
        }
    }

    /// Sends a handshake at the end of the turn and repeats it for a while, unless the peer's role
    /// is known.
    pub(super) fn request_handshake(&mut self, now: Time, peer: PeerId) {
        if self.replicas.role(peer).is_none() {
            self.contacts.deferred.request(peer, now);
        }
    }

    /// Sends a message to one of the [replicas](Kv::replicas), after a handshake if it is only
    /// presumed to be one.
    pub(super) fn send_to_replica(&mut self, cx: Cx<'_, '_>, peer: PeerId, message: Message) {
        if self.replicas.is_active(peer) {
            self.send_to_active(cx, peer, message);
        } else {
            self.counters.dropped +=
                u64::from(!self.contacts.deferred.add(peer, cx.now, Pending::Outbound(message)));
        }
    }

    /// Handles a message from a peer of unknown role. It waits for a handshake, unless it only
    /// shows that the data is equal.
    pub(super) fn on_unverified(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        from: Origin,
        message: Message,
    ) {
        match message {
            Message::Repair(check) if compare::is_matching_check(self.table(), &check) => {
                if self.state().is_readable() {
                    self.comparisons.on_match(cx.now, peer);
                    self.saver.set_unreplicated_writes(false);
                }
                self.in_repair(cx, |repair, cx| repair.on_message(cx, from, check));
            }
            message => {
                let is_kept =
                    self.contacts.deferred.add(peer, cx.now, Pending::Inbound(from, message));
                self.counters.strangers += u64::from(!is_kept);
            }
        }
    }

    /// Handles the messages that waited for `peer`, whose role is now known or which is gone.
    pub(super) fn release(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        for pending in self.contacts.deferred.take(peer) {
            match pending {
                Pending::Inbound(from, message) => self.dispatch(cx, from, message),
                Pending::Outbound(message) if self.replicas.is_active(peer) => {
                    self.send_to_active(cx, peer, message)
                }
                // The peer is no longer in the tree, so the updates go to the rest of its segment.
                Pending::Outbound(Message::Update { root, last, items }) => {
                    if let Some(segment) = root.segment(peer, last) {
                        for item in items.iter() {
                            self.bypass(cx, peer, Push { root, segment, version: item.version() });
                        }
                    }
                }
                Pending::Outbound(_) => {}
            }
        }
    }

    /// Reviews the contacts if that is due, and sends the requested handshakes. Returns the next
    /// deadline.
    pub(super) fn advance_contacts(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        self.counters.dropped += self.contacts.deferred.expire(cx.now);
        if self.contacts.next_review.take_if(|at| *at <= cx.now).is_some() {
            self.review_contacts(cx);
        }
        for peer in self
            .contacts
            .deferred
            .take_due(cx.now, |peer| self.dissemination.unconfirmed.timeout(peer, cx.peers))
        {
            self.send_handshake(cx, peer);
        }
        let may_need_more =
            self.is_deciding() && self.contacts.peers.len() < cx.peers.len() as usize;
        if may_need_more {
            self.contacts.schedule_review(cx.now);
        }
        self.contacts.next_review.into_iter().chain(self.contacts.deferred.next_timeout()).min()
    }

    fn needs_all_peers(&self, cx: Cx<'_, '_>) -> bool {
        let waited = self.time_in_state(cx.now);
        let is_undecided = match self.state() {
            SyncState::Discovering => waited >= REVIEW_INTERVAL && self.is_coordinator(cx),
            SyncState::CatchingUp => {
                let lacks_witnesses = self.replicas.readable().nth(WITNESSES - 1).is_none();
                (waited >= ESCALATION_DELAY && lacks_witnesses)
                    || self.catch_up.asks_all(&self.catch_up_evidence(
                        cx,
                        &self.replicas,
                        self.repair.transfers(),
                    ))
            }
            _ => false,
        };
        is_undecided
            || self.awaits_admission()
            || self.is_between_sides
            || self.is_handover_stalled(ESCALATION_DELAY)
            || self.conflicting_peers().next().is_some()
    }

    fn review_contacts(&mut self, cx: Cx<'_, '_>) {
        self.contacts.reviewed =
            Some((self.contacts.reviewed.map_or(cx.now, |(first, _)| first), cx.now));
        if self.contacts.peers.len() >= cx.peers.len() as usize {
            return;
        }
        if cx.peers.len() <= MIN_CONTACTS as u32 || self.needs_all_peers(cx) {
            return self.contact_all(cx);
        }
        let mut new: BTreeSet<PeerId> = self.neighbours(cx).collect();
        if self.state() == SyncState::Discovering && self.time_in_state(cx.now) >= ESCALATION_DELAY
        {
            new.extend(lowest_peers(cx));
        }
        new.retain(|peer| !self.contacts.contains(*peer));
        let mut random = Vec::new();
        let missing = MIN_CONTACTS.saturating_sub(self.replicas.len() + new.len());
        let skip_known = |peer| self.contacts.contains(peer) || new.contains(&peer);
        cx.pick(missing as u32, &skip_known, &mut random);
        if !new.is_empty() {
            // A new neighbour may have been cut off from this node, with other data.
            self.repair.resume_full_rate();
        }
        for peer in new.into_iter().chain(random) {
            self.request_handshake(cx.now, peer);
        }
    }

    fn contact_all(&mut self, cx: Cx<'_, '_>) {
        let others = (0..cx.peers.len())
            .map(|i| cx.peers.get(i))
            .filter(|peer| !self.contacts.contains(*peer));
        let new: Vec<PeerId> = others.take(MAX_NEW_CONTACTS).collect();
        if new.len() == MAX_NEW_CONTACTS {
            self.contacts.schedule_review(cx.now);
        }
        self.repair.resume_full_rate();
        for peer in new {
            self.send_handshake(cx, peer);
        }
    }
}

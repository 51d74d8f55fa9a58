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

use super::Links;
use crate::receipts::Unconfirmed;
use crate::replicas::{Role, WITNESSES};
use crate::{Cx, Store, SyncState};
use bruit_proto::{Duration, PeerId, Time};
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
pub(crate) const ESCALATION_DELAY: Duration = Duration::from_secs(1);
/// How long a node that is not readable relies on the contacts and coordinators before it gradually
/// turns to all peers.
const SWEEP_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of new contacts per review. Their replies fit in a socket buffer.
const MAX_NEW_CONTACTS: usize = 256;

/// Returns the peers with the lowest ids, in order.
fn lowest_peers(cx: Cx) -> Vec<PeerId> {
    let ring = std::iter::successors(cx.peers.next(PeerId(u64::MAX)), |peer| cx.peers.next(*peer));
    ring.take(COORDINATORS.min(cx.peers.len() as usize)).collect()
}

impl Links {
    /// Returns `true` if handshakes take place only when they are needed.
    pub(crate) fn is_large_cluster(&self, cx: Cx) -> bool {
        self.replicas.outlook().members.max(cx.peers.len()) > SMALL_CLUSTER
    }

    /// Returns the peers before and after this node on the ring of ids.
    pub(super) fn neighbours(&self, cx: Cx) -> impl Iterator<Item = PeerId> + use<> {
        [cx.peers.previous(self.me), cx.peers.next(self.me)].into_iter().flatten()
    }

    pub(crate) fn is_coordinator(&self, cx: Cx) -> bool {
        lowest_peers(cx).get(COORDINATORS - 1).is_none_or(|last| self.me < *last)
    }

    /// Returns how long the node has had contacts in its current sync state.
    fn time_in_state(&self, store: &Store, now: Time) -> Duration {
        self.reviewed
            .map_or(Duration::ZERO, |(first, _)| now.since(first.max(store.sync().since())))
    }

    pub(crate) fn add_contact(&mut self, peer: PeerId) {
        self.contacts.insert(peer);
    }

    /// Removes the peers with which an inconclusive handshake need not be repeated.
    pub(super) fn retain_wanted(&self, cx: Cx, store: &Store, peers: &mut Vec<PeerId>) {
        let is_sweeping =
            !store.state().is_readable() && self.time_in_state(store, cx.now) >= SWEEP_DELAY;
        // New nodes that wait for the coordinators have nothing to learn from each other.
        let skips_new = store.state() == SyncState::Discovering && !self.is_coordinator(cx);
        let is_wanted = |peer| {
            self.contacts.contains(&peer)
                && !(skips_new && self.replicas.role(peer) == Some(Role::New))
        };
        peers.retain(|peer| is_sweeping || is_wanted(*peer) || !self.is_large_cluster(cx));
    }

    /// Sends a handshake at the end of the turn and repeats it for a while, unless the peer's role
    /// is known.
    pub(crate) fn request_handshake(&mut self, now: Time, peer: PeerId) {
        if self.replicas.role(peer).is_none() {
            self.deferred.request(peer, now);
        }
    }

    pub(super) fn schedule_review(&mut self, now: Time) {
        let earliest = self.reviewed.map_or(Time::ZERO, |(_, latest)| latest + REVIEW_INTERVAL);
        self.next_review.get_or_insert(earliest.max(now + REVIEW_DELAY));
    }

    /// Ends the waits for handshakes that have timed out. Returns `true` if it is time to
    /// [review the contacts](Links::review_contacts).
    pub(crate) fn take_due_review(&mut self, now: Time) -> bool {
        self.deferred.expire(now);
        self.next_review.take_if(|at| *at <= now).is_some()
    }

    /// Adds the contacts that are missing. `needs_all` says whether another part depends on all
    /// peers. Returns `true` if anti-entropy should resume its full rate.
    pub(crate) fn review_contacts(&mut self, cx: Cx, store: &Store, needs_all: bool) -> bool {
        self.reviewed = Some((self.reviewed.map_or(cx.now, |(first, _)| first), cx.now));
        if self.contacts.len() >= cx.peers.len() as usize {
            return false;
        }
        if cx.peers.len() <= MIN_CONTACTS as u32 || needs_all || self.needs_all_peers(cx, store) {
            self.contact_all(cx, store);
            return true;
        }
        let mut new: BTreeSet<PeerId> = self.neighbours(cx).collect();
        if store.state() == SyncState::Discovering
            && self.time_in_state(store, cx.now) >= ESCALATION_DELAY
        {
            new.extend(lowest_peers(cx));
        }
        new.retain(|peer| !self.contacts.contains(peer));
        let mut random = Vec::new();
        let missing = MIN_CONTACTS.saturating_sub(self.replicas.len() + new.len());
        let skip_known = |peer| self.contacts.contains(&peer) || new.contains(&peer);
        cx.pick(missing as u32, &skip_known, &mut random);
        // A new neighbour may have been cut off from this node, with other data.
        let has_new_neighbour = !new.is_empty();
        for peer in new.into_iter().chain(random) {
            self.request_handshake(cx.now, peer);
        }
        has_new_neighbour
    }

    fn needs_all_peers(&self, cx: Cx, store: &Store) -> bool {
        let waited = self.time_in_state(store, cx.now);
        let is_undecided = match store.state() {
            SyncState::Discovering => waited >= REVIEW_INTERVAL && self.is_coordinator(cx),
            SyncState::CatchingUp => {
                let lacks_witnesses = self.replicas.readable().nth(WITNESSES - 1).is_none();
                waited >= ESCALATION_DELAY && lacks_witnesses
            }
            _ => false,
        };
        is_undecided
            || store.awaits_admission()
            || self.is_between_sides
            || self.conflicting_peers().next().is_some()
    }

    fn contact_all(&mut self, cx: Cx, store: &Store) {
        let others = (0..cx.peers.len())
            .map(|i| cx.peers.get(i))
            .filter(|peer| !self.contacts.contains(peer));
        let new: Vec<PeerId> = others.take(MAX_NEW_CONTACTS).collect();
        if new.len() == MAX_NEW_CONTACTS {
            self.schedule_review(cx.now);
        }

        for peer in new {
            self.send_handshake(cx, store, peer);
        }
    }

    /// Sends the requested handshakes, which are repeated as `updates` are. While the replica
    /// `is_deciding`, it may need more contacts. Returns the next deadline.
    pub(crate) fn advance_contacts(
        &mut self,
        cx: Cx,
        store: &Store,
        is_deciding: bool,
        updates: &Unconfirmed,
    ) -> Option<Time> {
        for peer in self.deferred.take_due(cx.now, |peer| updates.timeout(peer, cx.peers)) {
            self.send_handshake(cx, store, peer);
        }
        if is_deciding && self.contacts.len() < cx.peers.len() as usize {
            self.schedule_review(cx.now);
        }
        self.next_review.into_iter().chain(self.deferred.next_timeout()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn a_large_cluster_is_contacted_in_full_only_if_a_part_needs_it() {
        for (needs_all, expected) in [(false, MIN_CONTACTS), (true, 20)] {
            let sent = Node::new(&Vec::from_iter(2..22)).turn(0, |cx, store, links| {
                links.review_contacts(cx, store, needs_all);
                links.advance_contacts(cx, store, true, &Unconfirmed::default());
            });
            assert_eq!(sent.matches("kv.handshake").count(), expected);
            assert!(sent.contains(">21"), "a neighbour is a contact: {sent}");
        }
    }
}

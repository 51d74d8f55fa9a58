//! The member table under partial membership, where an overlay protocol such as HyParView chooses
//! the node's neighbours.
//!
//! With partial membership alone, the table mirrors the neighbours, so that code that reads the
//! member list keeps working. SWIM then neither gossips nor probes. When the overlay runs alongside
//! full membership, its neighbours count as cluster members even if they are not in the table.

use crate::duplicate_name::DuplicateName;
use crate::member::{Member, Status};
use crate::{Event, Message, Swim, Update};
use bruit_proto::{Change, Context, NoPeers, Origin, PeerId, Peers, Record};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of failed neighbours that remain listed as dead.
const MAX_FAILED: usize = 8;
/// The maximum number of removed neighbours retained. One turn may remove all neighbours of the
/// largest active view.
const MAX_REMOVED: usize = 16;

/// The digest in the acks of a node without a member list.
const NO_DIGEST: u32 = 0;

/// The membership state supplied by the overlay protocol.
#[derive(Debug, Default)]
pub(crate) struct PartialView {
    /// Whether the table contains only neighbours, because full membership is off.
    neighbours_only: bool,
    /// The overlay's neighbours, when it runs alongside full membership, and whether each is known
    /// to run partial membership.
    overlay_neighbours: BTreeMap<PeerId, bool>,
    /// Neighbours removed from the table, newest last. Events that refer to them are processed
    /// after the turn has ended.
    removed: VecDeque<Member>,
    /// The estimated cluster size, excluding the local node.
    peer_estimate: u32,
    /// The name of a peer that was seen to run full membership.
    full_membership_peer: Option<Arc<str>>,
    pub(crate) duplicate_name: DuplicateName,
}

impl Swim {
    /// Switches to partial membership. Must be called before the node starts.
    ///
    /// An overlay protocol then maintains the table with [`add_neighbour`](Swim::add_neighbour) and
    /// [`remove_neighbour`](Swim::remove_neighbour), and SWIM only answers pings. Returns the
    /// records restored from disk, as candidates for neighbours.
    pub fn enable_partial_membership(&mut self) -> Vec<Arc<Record>> {
        self.partial_view =
            Some(Box::new(PartialView { neighbours_only: true, ..PartialView::default() }));
        self.take_loaded_records()
    }

    /// Returns whether the table contains only the node's neighbours rather than the whole cluster.
    pub fn is_partial(&self) -> bool {
        self.partial_view.as_ref().is_some_and(|partial_view| partial_view.neighbours_only)
    }

    /// Returns whether `peer` counts as a cluster member, even if it is not in the table.
    pub(crate) fn is_cluster_member(&self, peer: PeerId) -> bool {
        let Some(partial_view) = &self.partial_view else { return self.contains(peer) };
        // Under partial membership any node may be a member. The cluster label and the encryption
        // keys exclude outsiders.
        let may_be_member = partial_view.neighbours_only
            && peer != self.id()
            && peer != PeerId::NONE
            && !peer.is_contact();
        may_be_member || self.contains(peer) || partial_view.overlay_neighbours.contains_key(&peer)
    }

    /// Adds (`Change::Up`) or removes a neighbour of an overlay that runs alongside full
    /// membership.
    pub fn set_overlay_neighbour(&mut self, peer: PeerId, change: Change) {
        let overlay_neighbours = &mut self.partial_view.get_or_insert_default().overlay_neighbours;
        if change == Change::Up {
            overlay_neighbours.insert(peer, false);
        } else {
            overlay_neighbours.remove(&peer);
        }
    }

    /// Pings the overlay's neighbours that are not in the table. Their acks show whether they run
    /// partial membership, or have merely not been listed yet.
    #[doc(hidden)]
    pub fn ping_unlisted_neighbours(&mut self, cx: &mut Context<'_, Self>) {
        for peer in self.unlisted_neighbours(false).collect::<Vec<_>>() {
            let seq = self.next_seq();
            cx.send(peer, Message::Ping { seq, digest: self.advertised_digest() });
        }
    }

    /// Notes the digest in an ack, if it comes from a neighbour in the overlay.
    pub(crate) fn note_neighbour_digest(&mut self, from: Origin, digest: u32) {
        if let Some((view, peer)) = self.partial_view.as_mut().zip(from.peer)
            && let Some(is_partial) = view.overlay_neighbours.get_mut(&peer)
        {
            *is_partial = digest == NO_DIGEST;
        }
    }

    /// Returns whether a neighbour in the overlay is known to run partial membership.
    #[doc(hidden)]
    pub fn has_partial_neighbours(&self) -> bool {
        self.unlisted_neighbours(true).next().is_some()
    }

    fn unlisted_neighbours(&self, is_partial: bool) -> impl Iterator<Item = PeerId> {
        let neighbours = self.partial_view.iter().flat_map(|view| &view.overlay_neighbours);
        neighbours
            .filter(move |(peer, known)| **known == is_partial && !self.contains(**peer))
            .map(|(peer, _)| *peer)
    }

    /// Returns the peer table for protocols that need the whole member list. It is empty under
    /// partial membership.
    pub fn full_membership(&self) -> &dyn Peers {
        if self.is_partial() { &NoPeers } else { self }
    }

    /// Returns the name of a peer that runs full membership, if the local node runs partial
    /// membership and has met one.
    pub fn full_membership_peer(&self) -> Option<&Arc<str>> {
        self.partial_view.as_ref()?.full_membership_peer.as_ref()
    }

    /// Sets the overlay's estimate of the cluster size, excluding the local node.
    pub fn set_peer_estimate(&mut self, peer_estimate: u32) {
        if let Some(partial_view) = &mut self.partial_view {
            partial_view.peer_estimate = peer_estimate;
        }
    }

    pub(crate) fn peer_estimate(&self) -> Option<u32> {
        self.partial_view
            .as_ref()
            .filter(|partial_view| partial_view.neighbours_only)
            .map(|partial_view| partial_view.peer_estimate)
    }

    /// Adds a neighbour to the table under partial membership, or replaces its record.
    pub fn add_neighbour(&mut self, cx: &mut Context<'_, Self>, record: Arc<Record>) {
        let peer = record.id();
        let has_moved = self
            .member(peer)
            .is_some_and(|old| old.is_live() && old.record.addresses() != record.addresses());
        self.members.remove(peer);
        self.members.insert(record, 0, Status::Alive, cx.now);
        cx.notify(Event::Peer {
            peer,
            change: if has_moved { Change::Changed } else { Change::Up },
        });
        self.flush(cx);
    }

    /// Removes a neighbour under partial membership. After `Change::Down` it stays listed as dead
    /// until later failures evict it; after any other change it is removed immediately.
    pub fn remove_neighbour(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if change == Change::Down {
            self.members.update(peer, |m| (m.status, m.since) = (Status::Dead, cx.now));
            while self.members.tombstone_count() > MAX_FAILED
                && let Some(first) =
                    self.members.tombstones().min_by_key(|m| m.since).map(|m| m.id())
            {
                self.move_to_removed(first);
            }
        } else {
            self.members.update(peer, |m| (m.status, m.since) = (Status::Left, cx.now));
            self.move_to_removed(peer);
        }
        cx.notify(Event::Peer { peer, change });
    }

    fn move_to_removed(&mut self, peer: PeerId) {
        let member = self.member(peer).cloned();
        self.members.remove(peer);
        let removed = &mut self.partial_view.get_or_insert_default().removed;
        if removed.len() == MAX_REMOVED {
            removed.pop_front();
        }
        removed.extend(member);
    }

    /// Returns the member that an event refers to. Unlike [`member`](Swim::member), also finds
    /// recently removed neighbours.
    pub fn last_known(&self, peer: PeerId) -> Option<&Member> {
        self.member(peer).or_else(|| {
            self.partial_view.as_ref()?.removed.iter().rfind(|member| member.id() == peer)
        })
    }

    /// Requests the record of a contact that did not answer an overlay join, to detect whether it
    /// runs full membership.
    pub fn request_identity(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        cx.send(contact, Message::RecordRequest);
    }

    /// Handles a SWIM message under partial membership.
    pub(crate) fn on_partial_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        message: Message,
    ) {
        match message {
            Message::Ping { seq, .. } => cx.reply(from.path, Message::ack(seq, NO_DIGEST)),
            Message::Ack { seq, .. } => {
                self.complete_user_ping(cx, from, seq);
            }
            Message::Update(Update::Alive { record, .. }) if record.id() == self.id() => {
                self.on_own_record(cx.now, &record)
            }
            Message::Update(Update::Alive { record, .. }) => {
                if let Some(partial_view) = &mut self.partial_view {
                    partial_view.full_membership_peer = Some(record.name().into());
                }
            }
            _ => cx.reject(from, "full membership message, but this node uses partial membership"),
        }
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
        }
    }
}

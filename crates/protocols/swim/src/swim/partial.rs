//! The interface to an overlay protocol (`overlay.rs`).

use super::{Active, Swim};
use crate::overlay::{NO_DIGEST, Overlay};
use crate::{Cx, Message, Persistence, Update};
use bruit_proto::{Change, NoPeers, Origin, PeerId, Peers, Record, Time};
use std::net::SocketAddr;
use std::sync::Arc;

/// Partial membership.
impl Swim {
    /// Switches to partial membership. Must be called before the node starts.
    ///
    /// An overlay protocol then maintains the table with [`add_neighbour`](Swim::add_neighbour) and
    /// [`remove_neighbour`](Swim::remove_neighbour), and SWIM only answers pings. Returns the
    /// records restored from disk, as candidates for neighbours.
    pub fn enable_partial_membership(&mut self) -> Vec<Arc<Record>> {
        self.view.make_partial();
        self.overlay = Some(Box::default());
        let persistence = self.active.get_mut().and_then(Active::persistence);
        persistence.map_or(Vec::new(), Persistence::take_records)
    }

    /// Returns whether the table contains only the node's neighbours rather than the whole cluster.
    pub fn is_partial(&self) -> bool {
        self.view.is_partial()
    }

    /// Returns the peer table for protocols that need the whole member list. It is empty under
    /// partial membership.
    pub fn full_membership(&self) -> &dyn Peers {
        if self.is_partial() { &NoPeers } else { self }
    }

    /// Requests the record of a contact that did not answer an overlay join, to detect whether it
    /// runs full membership.
    pub fn request_identity(&mut self, cx: Cx, contact: PeerId) {
        cx.send(contact, Message::RecordRequest);
    }

    /// Returns the name of a peer that runs full membership, if the local node runs partial
    /// membership and has met one.
    pub fn full_membership_peer(&self) -> Option<&Arc<str>> {
        self.overlay.as_ref()?.full_membership_peer()
    }

    /// Sets the overlay's estimate of the cluster size, excluding the local node.
    pub fn set_peer_estimate(&mut self, peer_estimate: u32) {
        if let Some(overlay) = &mut self.overlay {
            overlay.set_peer_estimate(peer_estimate);
        }
    }

    /// Adds a neighbour to the table under partial membership, or replaces its record.
    pub fn add_neighbour(&mut self, cx: Cx, record: Arc<Record>) {
        Overlay::add_neighbour(cx, &mut self.view, record);
        self.flush(cx);
    }

    /// Removes a neighbour under partial membership. After `Change::Down` it stays listed as dead
    /// until later failures evict it; after any other change it is removed immediately.
    pub fn remove_neighbour(&mut self, cx: Cx, peer: PeerId, change: Change) {
        self.overlay.get_or_insert_default().remove_neighbour(cx, &mut self.view, peer, change);
    }

    /// Records the source of a neighbour's datagram, to detect duplicate names. Does nothing unless
    /// membership is partial.
    pub fn note_sender(&mut self, cx: Cx, from: Origin) {
        if self.is_partial()
            && let Some(overlay) = &mut self.overlay
        {
            overlay.duplicate_name_mut().note_sender(cx, self.view.members(), from);
        }
    }

    /// Returns the address of another running process with the local node's name, if a neighbour
    /// has reported one. Applies to partial membership only.
    pub fn duplicate_name(&self, now: Time) -> Option<SocketAddr> {
        self.overlay.as_ref()?.duplicate_name().address(now)
    }

    pub(super) fn on_partial_message(&mut self, cx: Cx, from: Origin, message: Message) {
        match message {
            Message::Ping { seq, .. } => cx.reply(from.path, Message::ack(seq, NO_DIGEST)),
            Message::Ack { seq, .. } => {
                if let Some((active, peer)) = self.active.get_mut().zip(from.peer) {
                    active.user_pings.on_ack(cx, &mut self.view, &mut self.pings, peer, seq);
                }
            }
            Message::Update(Update::Alive { record, .. }) => {
                self.overlay.get_or_insert_default().on_record(cx, &self.view, &record)
            }
            _ => cx.reject(from, "full membership message, but this node uses partial membership"),
        }
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
        }
    }
}

/// An overlay that runs alongside full membership.
impl Swim {
    /// Adds (`Change::Up`) or removes a neighbour of an overlay that runs alongside full
    /// membership.
    pub fn set_overlay_neighbour(&mut self, peer: PeerId, change: Change) {
        self.overlay.get_or_insert_default().set_neighbour(peer, change);
    }

    /// Pings the overlay's neighbours that are not in the table. Their acks show whether they run
    /// partial membership, or have merely not been listed yet.
    #[doc(hidden)]
    pub fn ping_unlisted_neighbours(&mut self, cx: Cx) {
        for peer in self.overlay.iter().flat_map(|overlay| overlay.unlisted(&self.view, false)) {
            cx.send(peer, self.view.ping_message(self.pings.next()));
        }
    }

    /// Returns whether a neighbour in the overlay is known to run partial membership.
    #[doc(hidden)]
    pub fn has_partial_neighbours(&self) -> bool {
        self.overlay.as_ref().is_some_and(|it| it.unlisted(&self.view, true).next().is_some())
    }
}

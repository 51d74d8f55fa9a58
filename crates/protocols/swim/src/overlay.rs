//! The member table under partial membership, where an overlay protocol such as HyParView chooses
//! the node's neighbours.
//!
//! With partial membership alone, the table mirrors the neighbours, so that code that reads the
//! member list keeps working. SWIM then neither gossips nor probes. When the overlay runs alongside
//! full membership, its neighbours count as cluster members even if they are not in the table.

mod duplicate_name;

use crate::view::View;
use crate::{Cx, Event, Member, Status};
use bruit_proto::{Change, PeerId, Record};
use duplicate_name::DuplicateName;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of failed neighbours that remain listed as dead.
const MAX_FAILED: usize = 8;
/// The maximum number of removed neighbours retained. One turn may remove all neighbours of the
/// largest active view.
const MAX_REMOVED: usize = 16;

/// The digest in the acks of a node without a member list.
pub(crate) const NO_DIGEST: u32 = 0;

/// The membership state supplied by the overlay protocol.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    /// The overlay's neighbours, when it runs alongside full membership, and whether each is known
    /// to run partial membership.
    neighbours: BTreeMap<PeerId, bool>,
    /// Neighbours removed from the table, newest last. Events that refer to them are processed
    /// after the turn has ended.
    removed: VecDeque<Member>,
    /// The estimated cluster size, excluding the local node.
    peer_estimate: u32,
    /// The name of a peer that was seen to run full membership.
    full_membership_peer: Option<Arc<str>>,
    duplicate_name: DuplicateName,
}

// Alongside full membership.
impl Overlay {
    pub(crate) fn set_neighbour(&mut self, peer: PeerId, change: Change) {
        if change == Change::Up {
            self.neighbours.insert(peer, false);
        } else {
            self.neighbours.remove(&peer);
        }
    }

    pub(crate) fn has_neighbour(&self, peer: PeerId) -> bool {
        self.neighbours.contains_key(&peer)
    }

    /// Notes the digest in an ack, if it comes from a neighbour.
    pub(crate) fn note_digest(&mut self, peer: PeerId, digest: u32) {
        if let Some(is_partial) = self.neighbours.get_mut(&peer) {
            *is_partial = digest == NO_DIGEST;
        }
    }

    /// Returns the neighbours that are not in the table, and are or are not known to run partial
    /// membership.
    pub(crate) fn unlisted(&self, view: &View, is_partial: bool) -> impl Iterator<Item = PeerId> {
        let neighbours = self.neighbours.iter().filter(move |(_, known)| **known == is_partial);
        neighbours.map(|(peer, _)| *peer).filter(|peer| !view.members().is_live_peer(*peer))
    }
}

// With partial membership alone.
impl Overlay {
    pub(crate) fn add_neighbour(cx: Cx, view: &mut View, record: Arc<Record>) {
        let peer = record.id();
        let has_moved = view
            .listed(peer)
            .is_some_and(|old| old.is_live() && old.record.addresses() != record.addresses());
        view.add_neighbour(record, cx.now);
        let change = if has_moved { Change::Changed } else { Change::Up };
        cx.notify(Event::Peer { peer, change });
    }

    pub(crate) fn remove_neighbour(
        &mut self,
        cx: Cx,
        view: &mut View,
        peer: PeerId,
        change: Change,
    ) {
        if change == Change::Down {
            view.mark_neighbour(peer, Status::Dead, cx.now);
            while view.members().tombstone_count() > MAX_FAILED
                && let Some(first) =
                    view.members().tombstones().min_by_key(|m| m.since).map(Member::id)
            {
                self.move_to_removed(view, first);
            }
        } else {
            view.mark_neighbour(peer, Status::Left, cx.now);
            self.move_to_removed(view, peer);
        }
        cx.notify(Event::Peer { peer, change });
    }

    fn move_to_removed(&mut self, view: &mut View, peer: PeerId) {
        if self.removed.len() == MAX_REMOVED {
            self.removed.pop_front();
        }
        self.removed.extend(view.listed(peer).cloned());
        view.remove_neighbour(peer);
    }

    /// Returns a neighbour that has recently been removed.
    pub(crate) fn removed(&self, peer: PeerId) -> Option<&Member> {
        self.removed.iter().rfind(|member| member.id() == peer)
    }

    /// Handles a record, which only the check for duplicate names and nodes with full membership
    /// send.
    pub(crate) fn on_record(&mut self, cx: Cx, view: &View, record: &Record) {
        if record.id() == view.id() {
            self.duplicate_name.on_own_record(&view.me().record, record, cx.now);
        } else {
            self.full_membership_peer = Some(record.name().into());
        }
    }

    pub(crate) fn full_membership_peer(&self) -> Option<&Arc<str>> {
        self.full_membership_peer.as_ref()
    }

    pub(crate) fn peer_estimate(&self) -> u32 {
        self.peer_estimate
    }

    pub(crate) fn set_peer_estimate(&mut self, peer_estimate: u32) {
        self.peer_estimate = peer_estimate;
    }

    pub(crate) fn duplicate_name(&self) -> &DuplicateName {
        &self.duplicate_name
    }

    pub(crate) fn duplicate_name_mut(&mut self) -> &mut DuplicateName {
        &mut self.duplicate_name
    }
}

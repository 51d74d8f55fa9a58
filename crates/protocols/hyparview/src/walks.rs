//! HyParView: random walks find neighbours for a new node, and replacements for those that fail.
//!
//! Instead of all members, a node tracks a few neighbours, its *active view*, and a longer list of
//! replacements, its *passive view*. Both hold *descriptors*: a node's name and addresses. A *walk*
//! is a message that each node passes on to a random neighbour, so it ends at a random node.
//!
//! 1. **Joins fill the active view.** A new node sends `Join` to a contact, which accepts it as a
//!    neighbour and starts a walk at each of its other neighbours (`on_join`). The last node of
//!    each walk invites the new node to become its neighbour too (`on_forward_join`).
//! 2. **Shuffles fill the passive view.** Periodically, a node sends a sample of both views on a
//!    walk (`start_shuffle`). The last node replies with a sample of its passive view, and each
//!    adds what it receives to its passive view (`on_shuffle`, `on_shuffle_reply`).
//!
//! When a neighbour fails, the node asks a random member of its passive view to take its place
//! (`replacement.rs`). Quotations are from the paper (Leitão, Pereira, Rodrigues 2007).

use crate::config::Config;
use crate::descriptor::PeerDescriptor;
use crate::message::Message;
use crate::sampling::truncate_to_packet;
use crate::{Cx, HyParView};
use bruit_proto::{Origin, PeerId};

// Step 1: the walks of a join.
impl HyParView {
    /// Handles a join as the contact: starts a walk at each neighbour, and accepts the joiner,
    /// "even if it has to drop a random node" from its active view.
    pub(crate) fn on_join(&mut self, cx: Cx<'_, '_>, from: Origin, joiner: PeerDescriptor) {
        if self.may_start_walks(from, joiner.id()) {
            // Among n nodes, walks of fewer than log2(n) hops would all end near the contact.
            let hops_left = self.config.walk.max(self.size().ilog2() as u8);
            for neighbour in self.neighbours() {
                cx.send(neighbour.id(), Message::ForwardJoin { joiner: joiner.clone(), hops_left });
            }
        }
        self.accept_joiner(cx, from, joiner);
    }

    /// Passes a join's walk on. It ends when no hops remain, or at a node with no other neighbour.
    pub(crate) fn on_forward_join(
        &mut self,
        cx: Cx<'_, '_>,
        sender: PeerId,
        joiner: PeerDescriptor,
        hops_left: u8,
    ) {
        if joiner.id() == self.id() {
            return;
        }
        match self.random_neighbour_except(cx, &[sender, joiner.id()]) {
            Some(next) if hops_left > 0 => {
                // One node along the way, at a fixed distance from the end, keeps the joiner.
                if hops_left == self.config.walk_passive {
                    self.add_to_passive_view(cx, joiner.clone());
                }
                let hops_left = hops_left.min(Config::MAX_WALK) - 1;
                cx.send(next.id(), Message::ForwardJoin { joiner, hops_left });
            }
            _ => self.invite_joiner(cx, joiner),
        }
    }
}

// Step 2: the walk of a shuffle.
impl HyParView {
    /// Starts a walk with this node's descriptor and a sample of both views.
    pub(crate) fn start_shuffle(&mut self, cx: Cx<'_, '_>) {
        let Some(first) = self.random_neighbour_except(cx, &[]) else { return };
        let mut descriptors = vec![self.descriptor.clone()];
        let skip = |id| id == first.id();
        descriptors.extend(self.sample_neighbours(cx, self.config.shuffle_active, skip));
        descriptors.extend(self.sample_passive(cx, self.config.shuffle_passive));
        truncate_to_packet(&mut descriptors);
        // If the passive view is full, the entries of the reply will replace these first.
        self.shuffled = descriptors.iter().map(PeerDescriptor::id).collect();
        cx.send(first.id(), Message::Shuffle { descriptors, hops_left: self.config.walk });
    }

    /// Passes a shuffle on. It ends when no hops remain, or at a node with no other neighbour.
    pub(crate) fn on_shuffle(
        &mut self,
        cx: Cx<'_, '_>,
        sender: PeerId,
        descriptors: Vec<PeerDescriptor>,
        hops_left: u8,
    ) {
        let initiator = descriptors[0].id();
        if initiator == self.id() {
            return;
        }
        let hops_left = hops_left.min(self.config.walk) - 1;
        match self.random_neighbour_except(cx, &[sender, initiator]) {
            Some(next) if hops_left > 0 => {
                cx.send(next.id(), Message::Shuffle { descriptors, hops_left })
            }
            _ => self.answer_shuffle(cx, descriptors),
        }
    }

    /// Ends a shuffle: sends the initiator a sample of the same size, and keeps the one `received`.
    fn answer_shuffle(&mut self, cx: Cx<'_, '_>, received: Vec<PeerDescriptor>) {
        let initiator = &received[0];
        let mut descriptors = vec![self.descriptor.clone()];
        descriptors.extend(self.sample_passive(cx, received.len() - 1));
        truncate_to_packet(&mut descriptors);
        let sent: Vec<PeerId> = descriptors.iter().map(PeerDescriptor::id).collect();
        self.add_temporary_address(cx, initiator); // Needed to send to a non-neighbour.
        cx.send(initiator.id(), Message::ShuffleReply { descriptors });
        // If the view is full, the new entries replace those just `sent`, and then random ones.
        self.merge_into_passive_view(cx, received, &sent);
    }

    /// Accepts one reply per shuffle, from any sender, since the last node of the walk is not known
    /// in advance.
    pub(crate) fn on_shuffle_reply(&mut self, cx: Cx<'_, '_>, received: Vec<PeerDescriptor>) {
        let sent = std::mem::take(&mut self.shuffled);
        if !sent.is_empty() {
            self.merge_into_passive_view(cx, received.into_iter().take(sent.len()), &sent);
            self.refill(cx); // The new entries may replace neighbours that have failed.
        }
    }
}

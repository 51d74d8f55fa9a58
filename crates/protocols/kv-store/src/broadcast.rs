//! Sends updates down the broadcast tree.
//!
//! The replicas form a ring in the order of their ids, which starts at the [`Root`], normally the
//! writer. A subtree is a segment of that ring. Each node cuts its segment into `fan_out` equal
//! parts. The first replica of each part is a child, and the rest of that part is the child's
//! subtree.
//!
//! This file chooses the children, and batches small updates for each. [`confirm`] sends and
//! receives them, and repeats the lost ones. Large updates take [streams].

mod confirm;
mod notices;
mod streams;

use self::confirm::{sends_receipts, transmit};
use crate::outbox::Outbox;
use crate::push::{Push, PushStreams};
use crate::reassembly::Reassembly;
use crate::receipts::{Arrivals, Sent, Unconfirmed, WINDOW_BYTES};
use crate::{Counters, Cx, Item, Links, Message, Root, Store};
use bruit_data_structures::Set;
use bruit_proto::{PeerId, Time, Wire};
use std::collections::BTreeMap;

/// The updates that have yet to be passed on to other replicas, and those that are arriving.
#[derive(Debug, Default)]
pub(crate) struct Broadcast {
    outbox: Outbox,
    unconfirmed: Unconfirmed,
    streams: PushStreams,
    arrivals: Arrivals,
    reassembly: Reassembly,
    next_notice: Time,
    /// See [`Counters::told`] and [`Counters::dropped`].
    told: u64,
    dropped: u64,
}

impl Broadcast {
    /// Queues a stored version for the replicas in this node's subtree, which `push` names.
    pub(crate) fn publish(&mut self, cx: Cx, store: &Store, links: &mut Links, push: Push) {
        // If a later write has replaced this version, only that write is sent.
        let Some(item) = store.table().get(push.version) else { return };
        if store.config().fits_in_packet(&item) {
            // The outbox collects small updates for `send_updates`. If full, it drops the oldest.
            self.dropped += self.outbox.add(push.root, push.segment, item);
        } else {
            self.push_large(cx, store, links, store.me(), push);
        }
    }

    /// Sends what is due: repetitions of unconfirmed updates, new ones, and those on streams.
    pub(crate) fn disseminate(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        self.repeat_updates(cx, store, links);
        if self.outbox.is_due(cx.now) {
            self.send_updates(cx, store, links);
        }
        self.advance_push_streams(cx, store, links);
    }

    /// Sends the outbox to this node's children. Each `Message::Update` has a packet's worth of
    /// items, and names the subtree to which the child must relay them.
    fn send_updates(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        let me = store.me();
        let children_of = |root, subtree| links.tree(cx.peers, root).children(subtree, me);
        let max_size = store.config().max_update_size();
        let updates = self.outbox.take(cx.now, max_size, children_of);
        // The updates for one child all take a stream if they exceed its window: datagrams would
        // fill a slow link's queue before the stream for the rest is open.
        let mut bytes = BTreeMap::<PeerId, usize>::new();
        for (child, update) in &updates {
            *bytes.entry(*child).or_default() += update.size();
        }
        for (child, update) in updates {
            if bytes[&child] > WINDOW_BYTES && sends_receipts(links, child) {
                self.push_update(cx, links, child, &update);
                continue;
            }
            if let Message::Update { items, .. } = &update {
                self.told += items.len() as u64;
            }
            self.send(cx, store, links, child, update);
        }
    }

    /// Sends a message to a child, after a handshake if it is only presumed to be a replica. An
    /// update is repeated until it is confirmed. If the window is full, it takes a stream.
    fn send(&mut self, cx: Cx, store: &Store, links: &mut Links, peer: PeerId, message: Message) {
        if !links.replicas().is_active(peer) {
            return links.deferred_mut().add_outbound(peer, cx.now, message);
        }
        let Message::Update { root, last, items } = &message else {
            return links.send(cx, peer, message);
        };
        let size = message.size();
        let versions = items.iter().map(Item::version).collect();
        let sent = Sent { child: peer, root: *root, last: *last, versions, size };
        if sends_receipts(links, peer) && self.can_confirm(store, peer, sent.root, size) {
            let id = self.unconfirmed.add(cx.now, sent, cx.peers);
            transmit(cx, store, peer, id, &message);
        } else if size <= store.config().repair.packet && !sends_receipts(links, peer) {
            links.send(cx, peer, message);
        } else {
            self.push_update(cx, links, peer, &message);
        }
    }

    /// Sends a message that has waited for `peer`, whose role is now known or which is gone.
    pub(crate) fn send_deferred(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        peer: PeerId,
        message: Message,
    ) {
        if links.replicas().is_active(peer) {
            self.send(cx, store, links, peer, message);
        } else if let Message::Update { root, last, items } = message
            && let Some(segment) = root.segment(peer, last)
        {
            // The peer is no longer in the tree, so the updates go to the rest of its segment.
            for item in items.iter() {
                let push = Push { root, segment, version: item.version() };
                if root == Root::Zoned {
                    self.push_large(cx, store, links, peer, push);
                } else {
                    self.publish(cx, store, links, push);
                }
            }
        }
    }

    /// Drops the queued updates. The streams queue only versions, which are skipped once the table
    /// lacks them.
    pub(crate) fn drop_updates(&mut self) {
        self.outbox = Outbox::default();
    }

    /// Returns when the queued updates leave, if there are any.
    pub(crate) fn next_updates(&self) -> Option<Time> {
        self.outbox.next_send()
    }

    pub(crate) fn next_send(&self) -> Option<Time> {
        self.next_updates().into_iter().chain(self.unconfirmed.next_timeout()).min()
    }

    /// Adds the counters of the tree to `counters`.
    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.told += self.told;
        counters.dropped += self.dropped;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn an_update_takes_datagrams_until_it_is_confirmed_or_else_a_stream() {
        for (size, first, later) in
            [(1, "kv.update-piece>2", "kv.update-piece>2"), (9999, "open>2", "")]
        {
            let mut node = Node::synced(&[2]);
            let mut tree = Broadcast::default();
            let version = node.put("a", size, None).unwrap().stored()[0];
            let push = Push::to_all(Root::Writer(PeerId(1)), version);
            node.turn(0, |cx, store, links| tree.publish(cx, store, links, push));
            for (millis, expected) in [(0, first), (1, ""), (10, later)] {
                assert_eq!(node.turn(millis, |cx, it, to| tree.disseminate(cx, it, to)), expected);
            }
        }
    }
}

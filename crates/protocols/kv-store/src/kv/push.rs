//! Sends large updates, and bursts of small ones, down the broadcast tree on
//! [streams](crate::push).

use super::{Cx, Kv};
use crate::channel::ItemPiece;
use crate::message::Message;
use crate::push::Push;
use crate::reassembly::Progress;
use crate::receipts::WINDOW_BYTES;
use crate::tree::{Root, Tree};
use bruit_proto::{Origin, PeerId, Peers, Room, StreamEvent, StreamId, Time, Wire};
use std::collections::BTreeMap;

impl Kv {
    /// Returns the broadcast tree of `root`, which takes zones into account.
    pub(super) fn tree<'a>(&'a self, members: &'a dyn Peers, root: Root) -> Tree<'a> {
        Tree { replicas: self.replicas(), members, me: self.me, root, fan_out: self.config.fan_out }
    }

    /// Sends a batch of updates. All those for one child take a stream if they exceed its window:
    /// datagrams would fill a slow link's queue before the stream for the rest is open.
    pub(super) fn send_batch(&mut self, cx: Cx<'_, '_>, updates: Vec<(PeerId, Message)>) {
        let mut bytes = BTreeMap::<PeerId, usize>::new();
        for (child, update) in &updates {
            *bytes.entry(*child).or_default() += update.size();
        }
        for (child, update) in updates {
            if bytes[&child] > WINDOW_BYTES && self.sends_receipts(child) {
                self.stream_update(cx, child, &update);
                continue;
            }
            if let Message::Update { items, .. } = &update {
                self.counters.told += items.len() as u64;
            }
            self.send_to_replica(cx, child, update);
        }
    }

    /// Queues a large entry for the children of `holder`: this node, or a descendant that cannot
    /// relay it.
    pub(super) fn push_large(&mut self, cx: Cx<'_, '_>, holder: PeerId, push: Push) {
        let children = self.tree(cx.peers, push.root).children(push.segment, holder);
        for (child, segment) in children.into_iter().rev() {
            let push = Push { segment, ..push };
            if !self.send_in_pieces(cx, child, push) {
                self.push_on_stream(cx, child, push);
            }
        }
    }

    pub(super) fn push_on_stream(&mut self, cx: Cx<'_, '_>, child: PeerId, push: Push) {
        if !self.dissemination.streams.add(child, push) {
            self.counters.dropped += 1;
        }
        self.request_handshake(cx.now, child);
    }

    /// Queues the items of an update on the stream to `child`.
    pub(super) fn stream_update(&mut self, cx: Cx<'_, '_>, child: PeerId, update: &Message) {
        if let Message::Update { root, last, items } = update
            && let Some(segment) = root.segment(child, *last)
        {
            for item in items {
                self.push_on_stream(
                    cx,
                    child,
                    Push { root: *root, segment, version: item.version() },
                );
            }
        }
    }

    /// Queues a version for the subtree of a `child` that does not relay it.
    pub(super) fn bypass(&mut self, cx: Cx<'_, '_>, child: PeerId, push: Push) {
        if push.root == Root::Zoned {
            self.push_large(cx, child, push);
        } else {
            self.publish(cx, push.root, push.segment, push.version);
        }
    }

    /// Opens and wakes the streams. This node serves the subtree of a child that is gone.
    pub(super) fn advance_push_streams(&mut self, cx: Cx<'_, '_>) {
        for (child, push) in self.dissemination.streams.take_undeliverable(&self.replicas) {
            self.push_large(cx, child, push);
        }
        self.dissemination.streams.advance(cx, &self.replicas);
    }

    /// Adds a piece to the item on its stream, and handles the update if that completes it.
    pub(super) fn on_item_piece(&mut self, cx: Cx<'_, '_>, from: Origin, piece: ItemPiece) {
        let ItemPiece { stream, at, size, part } = piece;
        match self.dissemination.reassembly.add(stream, at, size, &part, cx.now) {
            Ok(Progress::Incomplete) => {}
            Ok(Progress::Skipped) => self.counters.dropped += 1,
            Ok(Progress::Complete(update, transit)) => {
                self.repair.transfers_mut().on_item(stream);
                self.table_mut().transit = transit.as_millis() as u64;
                self.dispatch(cx, from, update);
            }
            Err(reason) => cx.reject(from, reason),
        }
    }

    /// Handles a change of any stream. If a child's stream fails, this node serves the child's
    /// subtree.
    pub(super) fn on_push_stream(&mut self, cx: Cx<'_, '_>, stream: StreamId, event: StreamEvent) {
        if event == StreamEvent::Opened {
            self.dissemination.streams.on_opened(stream, cx.now);
            return;
        }
        self.dissemination.reassembly.finish(stream);
        for (child, push) in self.dissemination.streams.on_closed(stream) {
            self.push_large(cx, child, push);
        }
    }

    pub(super) fn fill_push_stream(
        &mut self,
        now: Time,
        stream: StreamId,
        room: &mut Room<'_, Message>,
    ) {
        self.counters.told += self.dissemination.streams.fill(
            now,
            stream,
            self.repair.ledger(),
            &self.replicas,
            room,
        );
    }
}

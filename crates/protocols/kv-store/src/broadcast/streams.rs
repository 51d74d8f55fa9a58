//! Sends large updates, and bursts of small ones, down the broadcast tree on
//! [streams](crate::push).

use super::Broadcast;
use crate::channel::ItemPiece;
use crate::push::Push;
use crate::reassembly::{Progress, Reassembly};
use crate::{Cx, Links, Message, Store};
use bruit_proto::{Duration, Origin, PeerId, Room, StreamEvent, StreamId, Time};

impl Broadcast {
    /// Queues a large entry for the children of `holder`: this node, or a descendant that cannot
    /// relay it.
    pub(super) fn push_large(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        holder: PeerId,
        push: Push,
    ) {
        let children = links.tree(cx.peers, push.root).children(push.segment, holder);
        for (child, segment) in children.into_iter().rev() {
            let push = Push { segment, ..push };
            if !self.send_in_pieces(cx, store, links, child, push) {
                self.push_on_stream(cx, links, child, push);
            }
        }
    }

    pub(super) fn push_on_stream(&mut self, cx: Cx, links: &mut Links, child: PeerId, push: Push) {
        if !self.streams.add(child, push) {
            self.dropped += 1;
        }
        links.request_handshake(cx.now, child);
    }

    /// Queues the items of an update on the stream to a child.
    pub(super) fn push_update(&mut self, cx: Cx, links: &mut Links, to: PeerId, update: &Message) {
        if let Message::Update { root, last, items } = update
            && let Some(segment) = root.segment(to, *last)
        {
            for item in items {
                let push = Push { root: *root, segment, version: item.version() };
                self.push_on_stream(cx, links, to, push);
            }
        }
    }

    /// Opens and wakes the streams. This node serves the subtree of a child that is gone.
    pub(super) fn advance_push_streams(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        for (child, push) in self.streams.take_undeliverable(links.replicas()) {
            self.push_large(cx, store, links, child, push);
        }
        self.streams.advance(cx, links.replicas());
    }

    /// Handles a change of any stream. If a child's stream fails, this node serves the child's
    /// subtree.
    pub(crate) fn on_stream(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if event == StreamEvent::Opened {
            self.streams.on_opened(stream, cx.now);
            return;
        }
        self.reassembly.finish(stream);
        for (child, push) in self.streams.on_closed(stream) {
            self.push_large(cx, store, links, child, push);
        }
    }

    pub(crate) fn fill(
        &mut self,
        store: &Store,
        links: &Links,
        now: Time,
        stream: StreamId,
        room: &mut Room<'_, Message>,
    ) {
        self.told += self.streams.fill(now, stream, store.table(), links.replicas(), room);
    }

    /// Returns the updates that are arriving on streams.
    pub(crate) fn reassembly_mut(&mut self) -> &mut Reassembly {
        &mut self.reassembly
    }

    /// Adds a piece to the item on its stream. If that completes the update, returns it with the
    /// time since it began to arrive.
    pub(crate) fn on_item_piece(
        &mut self,
        cx: Cx,
        from: Origin,
        piece: ItemPiece,
    ) -> Option<(Message, Duration)> {
        let ItemPiece { stream, at, size, part } = piece;
        match self.reassembly.add(stream, at, size, &part, cx.now) {
            Ok(Progress::Incomplete) => {}
            Ok(Progress::Skipped) => self.dropped += 1,
            Ok(Progress::Complete(update, transit)) => return Some((update, transit)),
            Err(reason) => cx.reject(from, reason),
        }
        None
    }
}

//! Sends updates to a child in the broadcast tree, and repeats them until it has sent a
//! [receipt](crate::receipts).

use super::Broadcast;
use crate::message::{Header, UPDATE_OVERHEAD, UpdatePiece};
use crate::push::Push;
use crate::receipts::{Arrival, MAX_PIECES, Retry, Sent, Unconfirmed, pieces};
use crate::{Cx, Item, Links, Message, Root, Store};
use bruit_data_structures::{Segment, Set};
use bruit_proto::{Origin, PeerId, Time, Wire};

/// The maximum number of messages that may wait for a child's handshake when an update of several
/// pieces is added.
const MAX_DEFERRED: usize = 8;
/// While more local writes are in flight, updates wait for a full batch despite a receipt. With 64
/// clients, smaller batches cost 7 % more CPU time.
const MAX_UNBATCHED_WRITES: usize = 4;

impl Broadcast {
    /// Returns `true` if an update of this size may be sent in datagrams, if the child sends
    /// receipts. A zoned one is part of a large write.
    pub(super) fn can_confirm(
        &self,
        store: &Store,
        child: PeerId,
        root: Root,
        size: usize,
    ) -> bool {
        root != Root::Zoned
            && size <= MAX_PIECES * store.config().max_update_size()
            && self.unconfirmed.has_room(child, size)
    }

    /// Sends an item that exceeds a packet in several datagrams, which is quicker than a stream,
    /// above all under packet loss. Returns `false` if it needs a stream.
    pub(super) fn send_in_pieces(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        child: PeerId,
        push: Push,
    ) -> bool {
        let Some(item) = store.table().get(push.version) else { return true };
        let is_possible = sends_receipts(links, child)
            && self.can_confirm(store, child, push.root, item.size() + UPDATE_OVERHEAD)
            && links.deferred().count(child) < MAX_DEFERRED;
        if is_possible {
            self.told += 1;
            let last = push.root.last_of(push.segment);
            let update = Message::Update { root: push.root, last, items: vec![item] };
            self.send(cx, store, links, child, update);
        }
        is_possible
    }

    /// Repeats the updates whose receipts are overdue, without the versions that have been
    /// superseded since.
    pub(super) fn repeat_updates(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        if self.unconfirmed.next_timeout().is_none_or(|at| cx.now < at) {
            return;
        }
        for Retry { id, update, bypasses_child, needs_stream } in
            self.unconfirmed.take_due(cx.now, cx.peers)
        {
            let Sent { child, root, last, versions, .. } = update;
            let items: Vec<Item> =
                versions.iter().filter_map(|version| store.table().get(*version)).collect();
            let offset = root.offset(child);
            if !items.is_empty() && links.replicas().is_active(child) {
                if needs_stream && let Some(segment) = Segment::between(offset, offset) {
                    for item in items {
                        let push = Push { root, segment, version: item.version() };
                        self.push_on_stream(cx, links, child, push);
                    }
                } else {
                    transmit(cx, store, child, id, &Message::Update { root, last, items });
                }
            }
            if bypasses_child
                && let Some(first) = offset.checked_add(1)
                && let Some(segment) = Segment::between(first, root.offset(last))
            {
                for version in versions {
                    self.publish(cx, store, links, Push { root, segment, version });
                }
            }
        }
    }

    /// Returns the updates that wait for a receipt, and the round trips to the children.
    pub(crate) fn unconfirmed_mut(&mut self) -> &mut Unconfirmed {
        &mut self.unconfirmed
    }

    /// Handles an active replica's receipt, while this many local `writes` are in flight.
    pub(crate) fn on_receipt(&mut self, now: Time, peer: PeerId, header: Header, writes: usize) {
        if let Some(sent_at) = self.unconfirmed.on_receipt(now, peer, header)
            && writes <= MAX_UNBATCHED_WRITES
        {
            self.outbox.on_confirmed(sent_at);
        }
    }

    /// Adds a piece to its update. A complete update is confirmed each time, and returned only
    /// once.
    pub(crate) fn on_piece(&mut self, cx: Cx, from: Origin, piece: UpdatePiece) -> Option<Message> {
        let peer = from.peer?;
        let header = piece.header;
        match self.arrivals.add(cx.now, peer, piece) {
            Ok(Arrival::Incomplete) => {}
            Ok(Arrival::Duplicate) => cx.send(peer, Message::Receipt { header }),
            Ok(Arrival::Complete(update)) => {
                cx.send(peer, Message::Receipt { header });
                return Some(update);
            }
            Err(reason) => cx.reject(from, reason),
        }
        None
    }
}

/// Returns `true` if `child` confirms datagrams.
pub(super) fn sends_receipts(links: &Links, child: PeerId) -> bool {
    !links.tunnels().has_stream_to(child)
}

pub(super) fn transmit(cx: Cx, store: &Store, child: PeerId, id: u16, update: &Message) {
    for piece in pieces(update, id, cx.now, store.config().max_update_size()) {
        cx.send(child, piece);
    }
}

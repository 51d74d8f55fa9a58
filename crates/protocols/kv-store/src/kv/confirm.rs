//! Sends updates to a child in the broadcast tree, and repeats them until it has sent a
//! [receipt](crate::receipts).

use super::{Cx, Kv};
use crate::item::Item;
use crate::message::{Header, Message, UPDATE_OVERHEAD, UpdatePiece};
use crate::push::Push;
use crate::receipts::{Arrival, MAX_PIECES, Retry, Sent, pieces};
use crate::tree::Root;
use bruit_data_structures::{Segment, Set};
use bruit_proto::{Duration, Origin, PeerId, Time, Wire};

/// The maximum number of messages that may wait for a child's handshake when an update of several
/// pieces is added.
const MAX_DEFERRED: usize = 8;
/// While more local writes are in flight, updates wait for a full batch despite a receipt. With 64
/// clients, smaller batches cost 7 % more CPU time.
const MAX_UNBATCHED_WRITES: usize = 4;

impl Kv {
    /// Sets the round-trip time that is assumed for a replica until it has confirmed an update.
    pub fn set_round_trip(&mut self, estimate: Duration) {
        self.dissemination.unconfirmed.set_round_trip(estimate);
    }

    /// Returns `true` if `child` confirms datagrams.
    pub(super) fn sends_receipts(&self, child: PeerId) -> bool {
        !self.tunnels.has_stream_to(child)
    }

    /// Returns `true` if an update of this size may be sent in datagrams. A zoned one is part of a
    /// large write.
    fn can_confirm(&self, child: PeerId, root: Root, size: usize) -> bool {
        self.sends_receipts(child)
            && root != Root::Zoned
            && size <= MAX_PIECES * self.max_update_size()
            && self.dissemination.unconfirmed.has_room(child, size)
    }

    /// Sends an item that exceeds a packet in several datagrams, which is quicker than a stream,
    /// above all under packet loss. Returns `false` if it needs a stream.
    pub(super) fn send_in_pieces(&mut self, cx: Cx<'_, '_>, child: PeerId, push: Push) -> bool {
        let Some(item) = self.table().get(push.version) else { return true };
        let is_possible = self.can_confirm(child, push.root, item.size() + UPDATE_OVERHEAD)
            && self.contacts.deferred_count(child) < MAX_DEFERRED;
        if is_possible {
            self.counters.told += 1;
            let last = push.root.last_of(push.segment);
            self.send_to_replica(
                cx,
                child,
                Message::Update { root: push.root, last, items: vec![item] },
            );
        }
        is_possible
    }

    /// Sends a message to an active replica. An update is repeated until it is confirmed. If the
    /// window is full, it takes a stream.
    pub(super) fn send_to_active(&mut self, cx: Cx<'_, '_>, peer: PeerId, message: Message) {
        let Message::Update { root, last, items } = &message else {
            return self.tunnels.send(cx, peer, message);
        };
        let size = message.size();
        let versions = items.iter().map(Item::version).collect();
        let sent = Sent { child: peer, root: *root, last: *last, versions, size };
        if self.can_confirm(peer, sent.root, size) {
            let id = self.dissemination.unconfirmed.add(cx.now, sent, cx.peers);
            self.transmit(cx, peer, id, &message);
        } else if size <= self.config.repair.packet && !self.sends_receipts(peer) {
            self.tunnels.send(cx, peer, message);
        } else {
            self.stream_update(cx, peer, &message);
        }
    }

    fn transmit(&self, cx: Cx<'_, '_>, child: PeerId, id: u16, update: &Message) {
        for piece in pieces(update, id, cx.now, self.max_update_size()) {
            cx.send(child, piece);
        }
    }

    /// Repeats the updates whose receipts are overdue, without the versions that have been
    /// superseded since.
    pub(super) fn repeat_updates(&mut self, cx: Cx<'_, '_>) {
        if self.dissemination.unconfirmed.next_timeout().is_none_or(|at| cx.now < at) {
            return;
        }
        for Retry { id, update, bypasses_child, needs_stream } in
            self.dissemination.unconfirmed.take_due(cx.now, cx.peers)
        {
            let Sent { child, root, last, versions, .. } = update;
            let items: Vec<Item> =
                versions.iter().filter_map(|version| self.table().get(*version)).collect();
            let offset = root.offset(child);
            if !items.is_empty() && self.replicas.is_active(child) {
                if needs_stream && let Some(segment) = Segment::between(offset, offset) {
                    for item in items {
                        let push = Push { root, segment, version: item.version() };
                        self.push_on_stream(cx, child, push);
                    }
                } else {
                    self.transmit(cx, child, id, &Message::Update { root, last, items });
                }
            }
            if bypasses_child
                && let Some(first) = offset.checked_add(1)
                && let Some(subtree) = Segment::between(first, root.offset(last))
            {
                for version in versions {
                    self.publish(cx, root, subtree, version);
                }
            }
        }
    }

    pub(super) fn on_receipt(&mut self, now: Time, peer: PeerId, header: Header) {
        if self.replicas.is_active(peer)
            && let Some(sent_at) = self.dissemination.unconfirmed.on_receipt(now, peer, header)
            && self.acks.pending_writes() <= MAX_UNBATCHED_WRITES
        {
            self.dissemination.outbox.on_confirmed(sent_at);
        }
    }

    /// Adds a piece to its update. A complete update is confirmed each time, and handled only once.
    pub(super) fn on_update_piece(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        peer: PeerId,
        piece: UpdatePiece,
    ) {
        let header = piece.header;
        match self.dissemination.arrivals.add(cx.now, peer, piece) {
            Ok(Arrival::Incomplete) => {}
            Ok(Arrival::Duplicate) => cx.send(peer, Message::Receipt { header }),
            Ok(Arrival::Complete(update)) => {
                cx.send(peer, Message::Receipt { header });
                self.dispatch(cx, from, update);
            }
            Err(reason) => cx.reject(from, reason),
        }
    }
}

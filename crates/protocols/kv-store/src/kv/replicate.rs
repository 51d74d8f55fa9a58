//! Replication of the key-value store: how a write reaches every replica.
//!
//! 1. The writer gives the write a version from its hybrid logical clock, and applies it to its own
//!    replica (`accept`). A delete writes a *tombstone*.
//! 2. It sends the update to its children in a broadcast tree (`publish`, `send_to_children`).
//! 3. Each replica stores the update and relays it to its own children (`on_updates`), unless it
//!    has a later version of the key. The last writer therefore wins, in any order of arrival.
//! 4. A writer that wants more than one copy asks replicas to acknowledge the write
//!    (`advance_writes`). They do so once it is on their disks (`answer_requests`).
//! 5. Anti-entropy with random peers repairs what the tree has missed, for example during a
//!    partition (`on_repair_cycle`).
//!
//! A first reading can skip the extensions: [receipts](super::confirm) for lost datagrams,
//! [streams](super::push) for large updates, [early anti-entropy](super::early_sync) and the
//! [audit of TTLs](super::expiry). The [table](crate::table) stores and compares the versions.

use super::acks::PendingWrite;
use super::push::Burst;
use super::{Accepted, Ack, Cx, Event, Kv, Mutation};
use crate::codec::PIECE_OVERHEAD;
use crate::item::{Item, KeyVersion};
use crate::message::{Message, UPDATE_OVERHEAD};
use crate::push::Push;
use crate::refused::Refused;
use crate::tree::Tree;
use crate::version::Version;
use bruit_antientropy as antientropy;
use bruit_kit::{Segment, Set, SpanningTree};
use bruit_proto::{PeerId, Peers, Protocol, Sorted, Time, Wire};

// 1. The writer applies the write.
impl Kv {
    /// Applies a client's write to the local replica, and starts to replicate it.
    pub(super) fn accept(
        &mut self,
        cx: Cx<'_, '_>,
        mutations: &[Mutation],
        ack: Option<Ack>,
    ) -> Result<Accepted, Refused> {
        self.check_write(mutations)?;
        // The clock's timestamp is later than that of every version that the write replaces.
        let replaced = self.latest_replaced(mutations);
        let version = Version { at: self.table_mut().clock.next(replaced), by: self.me };
        let mut write = self.begin_write(cx, version, mutations);
        for mutation in mutations {
            let stored = self.store_value_or_tombstone(&mut write, mutation);
            // The writer is at the top of the tree, so its subtree has all replicas.
            let is_large = self.publish(cx, write.root, Segment::ALL, stored);
            write.is_bulk |= is_large;
        }
        // The client's answer follows in step 4.
        let id = self.await_acks(cx.now, write, ack);
        Ok(Accepted { id, stamp: version })
    }
}

// 2. The update goes down a tree.
//
// The replicas form a ring in the order of their ids, which starts at `root`, normally the writer.
// A subtree is a segment of that ring. A node splits its segment into `fan_out` parts, and the
// first replica of each part is its child, which does the same with that part.
impl Kv {
    /// Queues a stored version for the replicas in this node's `subtree`. Returns `true` if the
    /// update exceeds a packet.
    pub(super) fn publish(
        &mut self,
        cx: Cx<'_, '_>,
        root: PeerId,
        subtree: Segment,
        version: KeyVersion,
    ) -> bool {
        // If a later write has replaced this version, only that write is sent.
        let Some(item) = self.table().get(version) else { return false };
        let is_large = !self.fits_in_packet(&item);
        if is_large {
            // Extension: a large update takes the same tree, in pieces or on streams.
            self.push_large(cx, self.me, Push { root, segment: subtree, version });
        } else {
            // The outbox batches updates for `send_to_children`, and counts what it cannot hold.
            self.counters.dropped += self.dissemination.outbox.add(root, subtree, item);
        }
        is_large
    }

    /// Sends the updates that are due. It runs after every input.
    pub(super) fn send_updates(&mut self, cx: Cx<'_, '_>) {
        // Extension: a datagram is repeated until the child has sent a receipt.
        self.repeat_updates(cx);
        if self.dissemination.outbox.is_due(cx.now) {
            self.send_to_children(cx);
        }
        // Extension: the streams of large updates.
        self.advance_push_streams(cx);
    }

    /// Sends the queued updates to this node's children, batched into `Tell` messages. Each message
    /// also names the subtree to which the child must relay it.
    fn send_to_children(&mut self, cx: Cx<'_, '_>) {
        let replicas = self.replicas.all(self.id());
        let children = |root, subtree| {
            let fan_out = self.config.fan_out;
            let tree = Tree { replicas, members: cx.peers, me: self.me, root, fan_out };
            tree.children(subtree, self.me)
        };
        let packet = self.max_update_size();
        let updates = self.dissemination.outbox.take(cx.now, packet, children);
        let burst = Burst::of(&updates);
        for (child, update) in updates {
            if self.needs_stream(cx, child, &burst) {
                // Extension: many updates at once take a stream.
                self.stream_update(cx, child, &update);
            } else {
                self.count_sent(&update);
                self.send_to_replica(cx, child, update);
            }
        }
    }
}

// 3. Each replica applies the update and relays it.
impl Kv {
    /// Handles a `Tell` from the parent. This node's subtree reaches from itself to the id `last`.
    pub(super) fn on_updates(
        &mut self,
        cx: Cx<'_, '_>,
        root: PeerId,
        last: PeerId,
        items: Vec<Item>,
    ) {
        let subtree = self.subtree(root, last);
        for item in items {
            let version = item.version();
            self.apply_update(cx, item);
            // A duplicate is relayed too, since the subtree may lack it.
            if let Some(subtree) = subtree {
                self.publish(cx, root, subtree, version);
            }
        }
    }

    /// Stores a value or tombstone unless the table has the same or a later version of its key.
    fn apply_update(&mut self, cx: Cx<'_, '_>, item: Item) {
        let version = item.version();
        let has_ttl = item.has_ttl();
        // Extension: a TTL that has waited during a pause is too long. Anti-entropy replaces it.
        if has_ttl && self.expiry.is_backlog(version, cx.now, cx.wall) {
            self.dissemination.early_sync.request_with_any();
            return;
        }
        // Last writer wins: of the update and the stored version, `insert` keeps the one with the
        // greater pair (timestamp, writer id). Every replica therefore keeps the same one.
        let has_won = self.table_mut().insert(item);
        if !has_won {
            self.counters.known += 1;
            return;
        }
        self.counters.heard += 1;
        if has_ttl {
            // Extension: peers verify the TTL of a late update.
            self.audit_if_late(version);
        }
    }
}

// 4. Replicas acknowledge their copies, directly to the writer.
impl Kv {
    /// On the writer: answers the client once a write has enough copies or has timed out, and until
    /// then keeps asking for acknowledgements. A write that times out is not rolled back.
    pub(super) fn advance_writes(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        let mut writes = std::mem::take(&mut self.acks.writes);
        for write in writes.extract_if(.., |write| write.is_done() || now >= write.deadline) {
            let done = write.is_done();
            cx.notify(Event::Written { id: write.id, safe: write.durability, done });
        }
        for write in &mut writes {
            if write.missing_acks() > 0 && now >= write.retry_at {
                self.send_requests(cx, write);
            }
            // Extension: earlier releases get a large write on a stream.
            self.stream_to_old_peers(cx, write);
        }
        self.acks.writes = writes;
    }

    /// On the writer: asks one more replica than it needs whether they have the write's versions.
    fn send_requests(&mut self, cx: Cx<'_, '_>, write: &mut PendingWrite) {
        let peers = self.choose_peers_to_ask(cx, write);
        for peer in &peers {
            for (id, versions) in write.unanswered(*peer) {
                self.send_to_replica(cx, *peer, Message::Have(id, versions));
            }
        }
        self.on_requests_sent(cx, write, peers);
    }

    /// On a replica: keeps a `Have` request, which may have overtaken its data, until it can be
    /// answered.
    pub(super) fn on_ack_request(
        &mut self,
        now: Time,
        writer: PeerId,
        id: u32,
        versions: Vec<KeyVersion>,
    ) {
        // Extension: a replica that is leaving the cluster does not count as a copy.
        if !self.may_acknowledge(writer, versions.is_empty()) {
            return;
        }
        // Extension: a replica that is still bootstrapping must hand this copy over if it leaves.
        self.mark_copy_as_needed();
        self.acks.on_request(now, writer, id, versions);
    }

    /// On a replica: acknowledges each request whose versions have all arrived and been persisted.
    pub(super) fn answer_requests(&mut self, cx: Cx<'_, '_>) {
        // This is `self.table()`: anti-entropy (`repair`) owns the table, and calls it its ledger.
        let table = self.repair.ledger();
        self.acks.take_stored(cx.now, table, self.saver.persisted(), |writer, id| {
            // `Kept` is the acknowledgement. `tunnels` sends it by UDP, unless UDP is blocked.
            self.tunnels.send(cx, writer, Message::Kept(id, self.config.disk));
        });
    }

    /// On the writer: counts a replica's `Kept` towards the copies of its write.
    pub(super) fn on_ack(&mut self, now: Time, replica: PeerId, id: u32, is_on_disk: bool) {
        for write in &mut self.acks.writes {
            write.on_ack(now, replica, id, is_on_disk);
        }
    }
}

// 5. Anti-entropy repairs what the tree has missed.
//
// The tree does not keep an update for a replica that is down or cut off. Anti-entropy needs no
// record of what was lost: two replicas compare their tables, and exchange the entries that differ.
impl Kv {
    /// Starts the periodic comparison with a random replica. `repair` is the protocol of
    /// [`bruit_antientropy`], which inserts the entries that it receives into the same table.
    pub(super) fn on_repair_cycle(&mut self, cx: Cx<'_, '_>) {
        self.in_repair_among(cx, self.repair_candidates(), |repair, cx| {
            // The cycle picks one of the candidates, and the two send each other what they lack.
            repair.on_timer(cx, antientropy::Timer::Cycle);
        });
    }

    /// Handles an entry that anti-entropy has stored. It is not relayed: the other replicas get it
    /// from their own comparisons.
    pub(super) fn on_repaired(&mut self, item: &Item) {
        // Extension: the tree may have missed others too, so a large entry starts comparisons now.
        if !self.fits_in_packet(item) {
            self.dissemination.early_sync.request_with_any();
        }
    }
}

// Helpers.
impl Kv {
    pub(super) fn tree<'a>(&'a self, members: &'a dyn Peers, root: PeerId) -> Tree<'a> {
        Tree { replicas: self.replicas(), members, me: self.me, root, fan_out: self.config.fan_out }
    }

    /// Returns the segment from this node up to `last`, if it has other replicas.
    pub(super) fn subtree(&self, root: PeerId, last: PeerId) -> Option<Segment> {
        let ring = SpanningTree {
            peers: &Sorted(self.replicas()),
            me: self.me,
            root,
            fan_out: self.config.fan_out,
        };
        // A segment is measured in distances from the root, along the ring of ids, which wraps.
        let last_offset = last.0.wrapping_sub(root.0);
        Segment::between(ring.offset(self.me), last_offset)
            .filter(|segment| ring.descendants(*segment, self.me).next().is_some())
    }

    /// Returns the size of the largest update that fits in a packet, and in a piece on a stream.
    pub(super) fn max_update_size(&self) -> usize {
        self.config.repair.packet.min(antientropy::PIECE_SIZE / 4) - PIECE_OVERHEAD
    }

    fn fits_in_packet(&self, item: &Item) -> bool {
        item.size() + UPDATE_OVERHEAD <= self.max_update_size()
    }

    fn count_sent(&mut self, update: &Message) {
        if let Message::Tell(_, _, items) = update {
            self.counters.told += items.len() as u64;
        }
    }
}

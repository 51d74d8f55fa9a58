//! Replication of the key-value store: how a write reaches every replica.
//!
//! 1. The writer gives the write a version from its hybrid logical clock, and applies it to its own
//!    replica (`accept`). A delete writes a *tombstone*.
//! 2. It sends the update to its children in a broadcast tree (`publish`, `send_to_children`).
//! 3. Each replica stores the update unless it has a later version of the key (`on_updates`,
//!    `wins_over`), so the last writer wins in any order of arrival. It relays the update to its
//!    own children, unless a later version has replaced it.
//! 4. Anti-entropy with random peers repairs what the tree has missed, for example during a
//!    partition (`on_repair_cycle`).
//!
//! A first reading can skip the extensions: [acknowledgements](super::acks) of copies,
//! [receipts](super::confirm) for lost datagrams, [streams](super::push) for large updates,
//! [zones](crate::tree), [early anti-entropy](super::early_sync) and the
//! [audit of TTLs](super::expiry).

use super::push::Burst;
use super::{Accepted, Ack, Cx, Kv, Mutation};
use crate::codec::PIECE_OVERHEAD;
use crate::item::{Item, KeyVersion};
use crate::message::{Message, UPDATE_OVERHEAD};
use crate::push::Push;
use crate::refused::Refused;
use crate::tree::Tree;
use crate::version::Version;
use bruit_antientropy as antientropy;
use bruit_data_structures::{Segment, Set, SpanningTree};
use bruit_proto::reserved::KV_ZONED_ROOT;
use bruit_proto::{PeerId, Protocol, Sorted, Wire};

// The node's event loop passes each input to its handler:
//
//   a client's put or delete           -> `accept`           (step 1)
//   the end of every input's handling  -> `send_updates`     (step 2)
//   a `Tell` message, with updates     -> `on_updates`       (step 3)
//   the timer of anti-entropy          -> `on_repair_cycle`  (step 4)
//   an entry from anti-entropy         -> `on_repaired`      (step 4)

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
            // The writer is the root of the tree, so its subtree has all replicas. `write.root` is
            // its id, or else the marker `KV_ZONED_ROOT` that selects the extension for zones.
            self.publish(cx, write.root, Segment::ALL, stored);
        }
        // Extension: the client's answer waits until enough replicas have acknowledged a copy.
        let id = self.await_acks(cx.now, write, ack);
        Ok(Accepted { id, stamp: version })
    }
}

// 2. The update goes down a tree.
//
// The replicas form a ring in the order of their ids, which starts at the writer, `root`. A subtree
// is a segment of that ring. Each node splits its segment among its children, which do the same.
impl Kv {
    /// Queues a stored version for the replicas in this node's `subtree`.
    pub(super) fn publish(
        &mut self,
        cx: Cx<'_, '_>,
        root: PeerId,
        subtree: Segment,
        version: KeyVersion,
    ) {
        // If a later write has replaced this version, only that write is sent.
        let Some(item) = self.table().get(version) else { return };
        if !self.fits_in_packet(&item) {
            // Extension: a large update takes the same tree, in pieces or on streams.
            self.push_large(cx, self.me, Push { root, segment: subtree, version });
        } else {
            // The outbox batches updates for `send_to_children`. If full, it drops the oldest.
            self.counters.dropped += self.dissemination.outbox.add(root, subtree, item);
        }
    }

    /// Sends the queued updates once the outbox has finished collecting a batch.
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
        let me = self.me;
        let fan_out = self.config.fan_out;
        let children_of = |root, subtree| {
            if root == KV_ZONED_ROOT {
                // Extension: a large write enters each zone (data centre) only once.
                let zoned = Tree { replicas, members: cx.peers, me, root, fan_out };
                return zoned.children(subtree, me);
            }
            // Cuts the subtree into `fan_out` equal parts. The first replica of each part is a
            // child, and the rest of that part is the child's subtree.
            SpanningTree { peers: &Sorted(replicas), me, root, fan_out }.children(subtree, me)
        };
        let max_size = self.max_update_size();
        // For each child, this packs the queued items into `Tell(root, last, items)`, where `last`
        // is the id at which that child's subtree ends.
        let updates = self.dissemination.outbox.take(cx.now, max_size, children_of);
        let burst = Burst::of(&updates);
        for (child, update) in updates {
            if self.needs_stream(child, &burst) {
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
            // A leaf has no subtree. Others relay even a duplicate, since the subtree may lack it.
            // `publish` sends nothing if the update has lost, because it is then not in the table.
            if let Some(subtree) = subtree {
                self.publish(cx, root, subtree, version);
            }
        }
    }

    /// Stores a value or tombstone unless the table has the same or a later version of its key.
    fn apply_update(&mut self, cx: Cx<'_, '_>, item: Item) {
        let version = item.version();
        let has_ttl = item.has_ttl();
        // Extension: an update carries its remaining time to live (TTL), which is out of date if
        // the update was queued while this process was suspended. Anti-entropy fetches it again.
        if has_ttl && self.expiry.is_backlog(version, cx.now, cx.wall) {
            self.dissemination.early_sync.request_with_any();
            return;
        }
        let stored = self.table().version_of(version.key);
        let is_latest = stored.is_none_or(|stored| wins_over(version, stored));
        if !is_latest {
            // The update is discarded. Extension: the audit of TTLs may have requested this copy.
            self.table_mut().offer_to_audit(item);
            self.counters.known += 1;
            return;
        }
        // The table may still refuse the update, for example if it is full.
        if !self.table_mut().insert(item) {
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

/// Last writer wins: the later timestamp (`at`), and in a tie the greater writer id (`by`). Every
/// replica applies this rule to every update, so all keep the same one in any order of arrival.
pub(crate) fn wins_over(update: KeyVersion, stored: KeyVersion) -> bool {
    (update.at, update.by) > (stored.at, stored.by)
}

// 4. Anti-entropy repairs what the tree has missed.
//
// The tree does not keep an update for a replica that is down or cut off. Anti-entropy needs no
// record of what was lost: two replicas compare their tables, and exchange the entries that differ.
// It is a protocol of its own, whose algorithm is in `antientropy/src/reconcile.rs`.
impl Kv {
    /// Starts the periodic comparison with a random replica. The entries that it brings enter the
    /// same table as the tree's updates, if they win by the same rule, `wins_over`.
    pub(super) fn on_repair_cycle(&mut self, cx: Cx<'_, '_>) {
        // `repair` is this node's instance of anti-entropy. Its peers, the candidates, are the live
        // members that hold a replica.
        self.in_repair_among(cx, self.repair_candidates(), |repair, cx| {
            // The cycle picks one of the candidates, and the two send each other what they lack.
            repair.on_timer(cx, antientropy::Timer::Cycle);
        });
    }

    /// Handles an entry that anti-entropy has stored. It is not relayed: the other replicas get it
    /// from their own comparisons.
    pub(super) fn on_repaired(&mut self, item: &Item) {
        // Extension: other replicas may lack a large entry too, so a comparison starts early.
        if !self.fits_in_packet(item) {
            self.dissemination.early_sync.request_with_any();
        }
    }
}

// Helpers.
impl Kv {
    /// Returns the segment from this node up to the id `last`, or `None` if this node is a leaf.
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

    /// Returns the size of the largest update that can be sent without splitting it.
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

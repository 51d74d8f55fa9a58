//! Replication of the key-value store: how a write reaches every replica.
//!
//! 1. The writer gives the write a version from its hybrid logical clock, and applies it to its own
//!    replica (`accept` in `write.rs`). A delete writes a *tombstone*.
//! 2. It pushes the update down a broadcast tree (`publish`, `send_updates`): a small one in
//!    datagrams, which children [confirm](super::confirm), and a large one on streams.
//! 3. Each replica stores the update and relays it to its subtree (`on_updates`), unless it has a
//!    later version of the key. The last write therefore wins, in any order of arrival (`store` in
//!    `../table.rs`).
//! 4. Anti-entropy with random peers repairs what the tree has missed, for example during a
//!    partition ([`bruit_antientropy`], `on_repaired`).
//!
//! Peers of wire revision 1 accept no such streams. They are skipped in the tree, and get large
//! entries from an early run of anti-entropy.

use super::{Cx, Kv};
use crate::codec::{ItemPiece, PIECE_OVERHEAD};
use crate::item::{Item, KeyVersion};
use crate::message::{Message, REVISION, UPDATE_OVERHEAD};
use crate::outbox::Outbox;
use crate::push::{Push, PushStreams};
use crate::reassembly::{Progress, Reassembly};
use crate::receipts::{Arrivals, Unconfirmed, WINDOW_BYTES};
use crate::tree::Tree;
use bruit_antientropy as antientropy;
use bruit_kit::{Segment, Set, SpanningTree};
use bruit_proto::reserved::KV_ZONED_ROOT;
use bruit_proto::{
    Duration, Origin, PeerId, Peers, Room, Sorted, StreamEvent, StreamId, Time, Wire,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of replicas that a node with a new large entry compares with.
const SYNC_FAN_OUT: u32 = 3;
/// The minimum interval between such comparisons, so that one of them covers all entries that
/// arrived in the meantime.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// The updates that have yet to be passed on to other replicas.
#[derive(Debug, Default)]
pub(super) struct Dissemination {
    pub(super) outbox: Outbox,
    pub(super) streams: PushStreams,
    pub(super) reassembly: Reassembly,
    early_sync: EarlySync,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) arrivals: Arrivals,
    pub(super) next_notice: Time,
}

impl Dissemination {
    /// Drops the queued updates. The streams queue only versions, which are skipped once the table
    /// lacks them.
    pub(super) fn drop_updates(&mut self) {
        self.outbox = Outbox::default();
    }

    /// Requests anti-entropy with a replica that updates may have bypassed.
    pub(super) fn compare_soon(&mut self, peer: PeerId) {
        self.early_sync.skipped.insert(peer);
    }

    pub(super) fn next_send(&self) -> Option<Time> {
        self.outbox.next_send().into_iter().chain(self.unconfirmed.next_timeout()).min()
    }
}

/// A request for anti-entropy outside its regular cycle.
#[derive(Debug, Default)]
struct EarlySync {
    /// Whether any replica may lack a large entry.
    with_any: bool,
    /// The replicas that an update could not be exchanged with.
    skipped: BTreeSet<PeerId>,
    not_before: Time,
}

impl Kv {
    /// Returns the size of the largest update that fits in one piece.
    pub(super) fn max_update_size(&self) -> usize {
        self.config.repair.packet.min(antientropy::PIECE_SIZE / 4) - PIECE_OVERHEAD
    }

    fn fits_in_packet(&self, item: &Item) -> bool {
        item.size() + UPDATE_OVERHEAD <= self.max_update_size()
    }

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
        Segment::between(ring.offset(self.me), last.0.wrapping_sub(root.0))
            .filter(|segment| ring.descendants(*segment, self.me).next().is_some())
    }

    /// Queues a version for the subtree of a `child` that does not relay it.
    pub(super) fn bypass(&mut self, cx: Cx<'_, '_>, child: PeerId, push: Push) {
        if push.root == KV_ZONED_ROOT {
            self.push_below(cx, child, push);
        } else {
            self.publish(cx, push.root, push.segment, push.version);
        }
    }

    /// Queues a version for the replicas in a segment of the tree. Returns its size, or `None` if
    /// it needs a stream.
    pub(super) fn publish(
        &mut self,
        cx: Cx<'_, '_>,
        root: PeerId,
        segment: Segment,
        version: KeyVersion,
    ) -> Option<usize> {
        let Some(item) = self.table().get(version) else { return Some(0) };
        if !self.fits_in_packet(&item) {
            self.push_below(cx, self.me, Push { root, segment, version });
            return None;
        }
        let size = item.size();
        self.counters.dropped += self.dissemination.outbox.add(root, segment, item);
        Some(size)
    }

    /// Queues a large entry for the children of `holder`: this node, or a descendant that cannot
    /// relay it.
    fn push_below(&mut self, cx: Cx<'_, '_>, holder: PeerId, push: Push) {
        let mut children = self.tree(cx.peers, push.root).children(push.segment, holder);
        while let Some((child, segment)) = children.pop() {
            let push = Push { segment, ..push };
            if !cx.peers.supports(child, REVISION) {
                self.dissemination.early_sync.skipped.insert(child);
                children.extend(self.tree(cx.peers, push.root).children(segment, child));
            } else if !self.send_in_pieces(cx, child, push) {
                self.push_on_stream(cx, child, push);
            }
        }
    }

    pub(super) fn push_on_stream(&mut self, cx: Cx<'_, '_>, child: PeerId, push: Push) {
        self.counters.dropped += u64::from(!self.dissemination.streams.add(child, push));
        self.request_handshake(cx.now, child);
    }

    /// Stores a replica's updates and relays them to the segment from this node up to `last`.
    pub(super) fn on_updates(
        &mut self,
        cx: Cx<'_, '_>,
        root: PeerId,
        last: PeerId,
        items: Vec<Item>,
    ) {
        let below = self.subtree(root, last);
        for item in items {
            let version = item.version();
            let expires = (1..u64::MAX).contains(&item.remaining());
            if expires && self.expiry.is_backlog(version, cx.now, cx.wall) {
                self.dissemination.early_sync.with_any = true;
            } else if self.table_mut().insert(item) {
                if expires {
                    self.audit_if_late(version);
                }
                self.counters.heard += 1;
            } else {
                self.counters.known += 1;
            }
            // A duplicate is relayed too, since the subtree may lack it. A superseded version is
            // not: its successor is.
            if let Some(segment) = below {
                self.publish(cx, root, segment, version);
            }
        }
    }

    /// Adds a piece to the item on its stream, and handles the update if that completes it.
    pub(super) fn on_item_piece(&mut self, cx: Cx<'_, '_>, from: Origin, piece: ItemPiece) {
        let ItemPiece { stream, at, size, part } = piece;
        match self.dissemination.reassembly.add(stream, at, size, &part, cx.now) {
            Ok(Progress::Incomplete) => {}
            Ok(Progress::Skipped) => self.counters.dropped += 1,
            Ok(Progress::Complete(update, transit)) => {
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
            return self.dissemination.streams.on_opened(stream, cx.now);
        }
        self.dissemination.reassembly.finish(stream);
        for (child, push) in self.dissemination.streams.on_closed(stream) {
            self.push_below(cx, child, push);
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

    /// Handles a new entry from anti-entropy. The tree has missed this node, so it may have missed
    /// others.
    pub(super) fn on_repaired(&mut self, item: &Item) {
        self.dissemination.early_sync.with_any |= !self.fits_in_packet(item);
    }

    pub(super) fn send_updates(&mut self, cx: Cx<'_, '_>) {
        self.repeat_updates(cx);
        self.flush_outbox(cx);
        for (child, push) in self.dissemination.streams.take_undeliverable(&self.replicas) {
            self.push_below(cx, child, push);
        }
        self.dissemination.streams.advance(cx, &self.replicas);
    }

    fn flush_outbox(&mut self, cx: Cx<'_, '_>) {
        if self.dissemination.outbox.next_send().is_none_or(|at| cx.now < at) {
            return;
        }
        let tree = Tree {
            replicas: self.replicas.all(self.id()),
            members: cx.peers,
            me: self.me,
            root: self.me,
            fan_out: self.config.fan_out,
        };
        let packet = self.max_update_size();
        let updates = self.dissemination.outbox.take(cx.now, tree, packet);
        let mut sizes = BTreeMap::<PeerId, usize>::new();
        for (peer, update) in &updates {
            *sizes.entry(*peer).or_default() += update.size();
        }
        for (peer, update) in updates {
            // Datagrams would fill a slow link's queue before the stream for the rest is open.
            if sizes[&peer] > WINDOW_BYTES && self.sends_receipts(cx, peer) {
                self.stream_update(cx, peer, &update);
                continue;
            }
            if let Message::Tell(_, _, items) = &update {
                self.counters.told += items.len() as u64;
            }
            self.send_to_replica(cx, peer, update);
        }
    }

    /// Queues the items of an update on the stream to `child`.
    pub(super) fn stream_update(&mut self, cx: Cx<'_, '_>, child: PeerId, update: &Message) {
        if let Message::Tell(root, last, items) = update
            && let Some(segment) =
                Segment::between(child.0.wrapping_sub(root.0), last.0.wrapping_sub(root.0))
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

    /// Gives entries that were just pushed by stream time to arrive, so that a comparison does not
    /// send them again.
    pub(super) fn postpone_sync(&mut self, now: Time) {
        let not_before = &mut self.dissemination.early_sync.not_before;
        if *not_before <= now {
            *not_before = now + MIN_SYNC_INTERVAL;
        }
    }

    /// Starts a requested early sync if the minimum interval has passed. Otherwise returns when it
    /// will have.
    pub(super) fn run_requested_sync(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let sync = &mut self.dissemination.early_sync;
        if !sync.with_any && sync.skipped.is_empty() {
            return None;
        }
        if cx.now < sync.not_before {
            return Some(sync.not_before);
        }
        let sync = std::mem::replace(
            sync,
            EarlySync { not_before: cx.now + MIN_SYNC_INTERVAL, ..EarlySync::default() },
        );
        // Entries that arrive in a full transfer are not new to the other replicas.
        if !self.repair.is_fetching() {
            let is_wanted = |peer: &PeerId| sync.with_any || sync.skipped.contains(peer);
            let candidates: Vec<_> =
                self.replicas.active().iter().copied().filter(is_wanted).collect();
            let mut peers = Vec::new();
            Sorted(&candidates).pick(cx.rng, SYNC_FAN_OUT, &|_| false, &mut peers);
            for peer in peers {
                self.in_repair(cx, |repair, cx| repair.begin(cx, peer));
            }
        }
        None
    }
}

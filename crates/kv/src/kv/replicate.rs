//! Pushing updates: small ones down a broadcast tree, large ones by starting anti-entropy early.

use super::{Cx, Kv};
use crate::item::{Item, KeyVersion};
use crate::message::{Message, UPDATE_OVERHEAD};
use crate::outbox::Outbox;
use bruit_kit::{Segment, Set, SpanningTree};
use bruit_proto::{Duration, PeerId, Peers, Sorted, Time, Wire};

/// The number of replicas that a node with a new large entry compares with.
const SYNC_FAN_OUT: u32 = 3;
/// The minimum interval between such comparisons, so that one of them covers all entries that arrived in the meantime.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// The updates that have yet to be passed on to other replicas.
#[derive(Debug, Default)]
pub(super) struct Dissemination {
    outbox: Outbox,
    early_sync: EarlySync,
}

impl Dissemination {
    pub(super) fn next_send(&self) -> Option<Time> {
        self.outbox.next_send()
    }
}

/// A request for anti-entropy outside its regular cycle.
#[derive(Debug, Default)]
struct EarlySync {
    requested: bool,
    not_before: Time,
}

impl Kv {
    pub(super) fn fits_in_packet(&self, item: &Item) -> bool {
        item.size() + UPDATE_OVERHEAD <= self.config.repair.packet
    }

    /// Queues a version for the replicas in a segment of the tree. Returns its size, or `None` if it needs a stream.
    pub(super) fn publish(&mut self, root: PeerId, segment: Segment, version: KeyVersion) -> Option<usize> {
        let Some(item) = self.table().get(version) else { return Some(0) };
        if !self.fits_in_packet(&item) {
            self.dissemination.early_sync.requested = true;
            return None;
        }
        let size = item.size();
        self.counters.dropped += self.dissemination.outbox.add(root, segment, item);
        Some(size)
    }

    /// Stores a replica's updates and relays them to the segment from this node up to `last`.
    pub(super) fn on_updates(&mut self, root: PeerId, last: PeerId, items: Vec<Item>) {
        let ring = SpanningTree { peers: &Sorted(self.replicas.active()), me: self.me, root, fan_out: self.config.fan_out };
        let below = Segment::between(ring.offset(self.me), last.0.wrapping_sub(root.0));
        let below = below.filter(|segment| ring.descendants(*segment, self.me).next().is_some());
        for item in items {
            let (version, expires) = (item.version(), (1..u64::MAX).contains(&item.remaining()));
            if self.table_mut().insert(item) {
                if expires {
                    self.expiry.on_update(version, self.repair.ledger().clock.wall());
                }
                self.counters.heard += 1;
            } else {
                self.counters.known += 1;
            }
            // A duplicate is relayed too, since the subtree may lack it. A superseded version is not: its successor is.
            if let Some(segment) = below {
                self.publish(root, segment, version);
            }
        }
    }

    /// Handles a new entry from anti-entropy. The tree does not carry large entries, so they are propagated by an early sync.
    pub(super) fn on_repaired(&mut self, item: &Item) {
        self.dissemination.early_sync.requested |= !self.fits_in_packet(item);
    }

    pub(super) fn send_updates(&mut self, cx: Cx<'_, '_>) {
        if self.dissemination.outbox.next_send().is_none_or(|at| cx.now < at) {
            return;
        }
        let (peers, packet) = (Sorted(self.replicas.active()), self.config.repair.packet);
        for (peer, message) in self.dissemination.outbox.take(cx.now, self.me, &peers, self.config.fan_out, packet) {
            if let Message::Tell(_, _, items) = &message {
                self.counters.told += items.len() as u64;
            }
            cx.send(peer, message);
        }
    }

    /// Gives entries that were just pushed by stream time to arrive, so that a comparison does not send them again.
    pub(super) fn postpone_sync(&mut self, now: Time) {
        if self.dissemination.early_sync.not_before <= now {
            self.dissemination.early_sync.not_before = now + MIN_SYNC_INTERVAL;
        }
    }

    /// Starts a requested early sync if the minimum interval has passed. Otherwise returns when it will have.
    pub(super) fn run_requested_sync(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        if !self.dissemination.early_sync.requested {
            return None;
        }
        if cx.now < self.dissemination.early_sync.not_before {
            return Some(self.dissemination.early_sync.not_before);
        }
        self.dissemination.early_sync = EarlySync { requested: false, not_before: cx.now + MIN_SYNC_INTERVAL };
        // Entries that arrive in a full transfer are not new to the other replicas.
        if !self.repair.is_fetching() {
            let mut peers = Vec::new();
            Sorted(self.replicas.active()).pick(cx.rng, SYNC_FAN_OUT, &|_| false, &mut peers);
            for peer in peers {
                self.in_repair(cx, |repair, cx| repair.begin(cx, peer));
            }
        }
        None
    }
}

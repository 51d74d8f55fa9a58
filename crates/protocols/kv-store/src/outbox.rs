use crate::item::Item;
use crate::message::{MAX_ITEMS, Message, UPDATE_OVERHEAD};
use crate::tree::Root;
use bruit_data_structures::Segment;
use bruit_proto::{Duration, PeerId, Time, Wire};
use std::collections::VecDeque;

/// The maximum size of the queued updates: one second at the highest write rate. Anti-entropy
/// repairs dropped updates.
const MAX_QUEUED_BYTES: usize = 4 << 20;
/// The bytes sent in one turn to all recipients together, sized to fit socket buffers.
const MAX_BURST_BYTES: usize = 128 << 10;
/// New updates wait for a child to confirm the last ones, but no longer than this.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// The queue of updates to send down the broadcast tree. Each node derives its children from the
/// ring of replicas that it knows.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<Update>,
    bytes: usize,
    not_before: Time,
    /// When the last burst was sent, if it emptied the queue. A longer queue is sent at the pace of
    /// the timer.
    drained_at: Option<Time>,
}

#[derive(Debug)]
struct Update {
    root: Root,
    segment: Segment,
    item: Item,
    size: usize,
}

impl Outbox {
    /// Queues an item for the other replicas in `segment`. Returns the number of older updates
    /// dropped to make room.
    pub(crate) fn add(&mut self, root: Root, segment: Segment, item: Item) -> u64 {
        let size = item.size();
        self.queue.push_back(Update { root, segment, item, size });
        self.bytes += size;
        let mut dropped = 0;
        while self.bytes > MAX_QUEUED_BYTES {
            let Some(first) = self.queue.pop_front() else { break };
            self.bytes -= first.size;
            dropped += 1;
        }
        dropped
    }

    /// Returns when the next updates are due, if any are queued.
    pub(crate) fn next_send(&self) -> Option<Time> {
        (!self.queue.is_empty()).then_some(self.not_before)
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.next_send().is_some_and(|at| at <= now)
    }

    /// Handles the receipt for an update that was sent at `sent_at`. If that was in the last burst,
    /// the fastest link is idle again.
    pub(crate) fn on_confirmed(&mut self, sent_at: Time) {
        if self.drained_at.is_some_and(|at| at <= sent_at) {
            self.not_before = sent_at;
        }
    }

    /// Dequeues one burst of updates, packed into messages of at most `packet` bytes.
    /// `children_of` returns the local node's children for a root and a segment, each with its own
    /// segment.
    pub(crate) fn take(
        &mut self,
        now: Time,
        packet: usize,
        children_of: impl Fn(Root, Segment) -> Vec<(PeerId, Segment)>,
    ) -> Vec<(PeerId, Message)> {
        self.not_before = now + BATCH_INTERVAL;
        self.drained_at = Some(now);
        let mut out = Vec::new();
        let mut budget = MAX_BURST_BYTES;
        while let Some(Update { root, segment, .. }) = self.queue.front() {
            let root = *root;
            let segment = *segment;
            let children = children_of(root, segment);
            let same = |update: &Update| (update.root, update.segment) == (root, segment);
            while self.queue.front().is_some_and(same) {
                let mut items = Vec::new();
                let mut left = packet - UPDATE_OVERHEAD;
                while let Some(update) = self
                    .queue
                    .front()
                    .filter(|update| same(update) && update.size <= left && items.len() < MAX_ITEMS)
                {
                    left -= update.size;
                    self.bytes -= update.size;
                    items.extend(self.queue.pop_front().map(|update| update.item));
                }
                let size = (packet - left) * children.len();
                for (child, subtree) in &children {
                    out.push((
                        *child,
                        Message::Update {
                            root,
                            last: root.last_of(*subtree),
                            items: items.clone(),
                        },
                    ));
                }
                if size > budget || out.len() > MAX_ITEMS {
                    self.drained_at = None;
                    return out;
                }
                budget -= size;
            }
        }
        out
    }
}

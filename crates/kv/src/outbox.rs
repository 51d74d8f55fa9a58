use crate::item::Item;
use crate::message::{HEAD, MANY, Message};
use bruit_kit::{Ring, Segment};
use bruit_proto::{Duration, PeerId, Peers, Time, Wire};
use std::collections::VecDeque;

/// The most bytes that wait to be passed on: 4 MiB, a second of the fastest writers. What is dropped is found by comparing.
const MOST: usize = 4 << 20;
/// What one turn passes on at most, over all that are told: what sockets have buffers for.
const BURST: usize = 128 << 10;
/// Under load, updates are batched for this long.
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// News on its way down a tree, as each node cuts it from the ring of those that it knows.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    waiting: VecDeque<News>,
    bytes: usize,
    not_before: Time,
}

#[derive(Debug)]
struct News {
    root: PeerId,
    segment: Segment,
    item: Item,
    size: usize,
}

impl Outbox {
    /// Whom else a segment holds hears of this; how many items were dropped for it.
    pub(crate) fn add(&mut self, root: PeerId, segment: Segment, item: Item) -> u64 {
        let size = item.size();
        self.waiting.push_back(News { root, segment, item, size });
        self.bytes += size;
        let mut dropped = 0;
        while self.bytes > MOST {
            let Some(first) = self.waiting.pop_front() else { break };
            self.bytes -= first.size;
            dropped += 1;
        }
        dropped
    }

    /// When the next updates are due, if any are queued.
    pub(crate) fn next_send(&self) -> Option<Time> {
        (!self.waiting.is_empty()).then_some(self.not_before)
    }

    /// What goes out now, packed as tightly as packets of this size allow. `peers` and `fan_out` make the tree.
    pub(crate) fn take(
        &mut self,
        now: Time,
        me: PeerId,
        peers: &dyn Peers,
        fan_out: u32,
        packet: usize,
    ) -> Vec<(PeerId, Message)> {
        self.not_before = now + BATCH_INTERVAL;
        let (mut out, mut room) = (Vec::new(), BURST);
        while let Some(News { root, segment, .. }) = self.waiting.front() {
            let (root, segment) = (*root, *segment);
            let ring = Ring { peers, me, root, fan_out };
            let below = ring.below(segment, me);
            let same = |news: &News| (news.root, news.segment) == (root, segment);
            while self.waiting.front().is_some_and(same) {
                let (mut items, mut left) = (Vec::new(), packet - HEAD);
                while let Some(news) = self.waiting.front().filter(|news| same(news) && news.size <= left && items.len() < MANY) {
                    left -= news.size;
                    self.bytes -= news.size;
                    items.extend(self.waiting.pop_front().map(|news| news.item));
                }
                let size = (packet - left) * below.len();
                for (child, held) in &below {
                    out.push((*child, Message::Tell(root, PeerId(root.0.wrapping_add(held.last())), items.clone())));
                }
                if size > room || out.len() > MANY {
                    return out;
                }
                room -= size;
            }
        }
        out
    }
}

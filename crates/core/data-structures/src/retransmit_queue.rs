use std::collections::BTreeMap;

/// Returns how many times an update is transmitted among `n` peers: `mult` x ceil(log10(`n` + 1)),
/// and at least once.
///
/// This is memberlist's `retransmitLimit` (SWIM section 4.1: a small multiple of log n reaches all
/// nodes with high probability). It is computed in integers, since ceil(log10(n + 1)) is the number
/// of decimal digits of n.
pub const fn transmit_limit(mult: u32, n: u32) -> u32 {
    let digits = if n == 0 { 0 } else { n.ilog10() + 1 };
    let limit = mult.saturating_mul(digits);
    if limit == 0 { 1 } else { limit }
}

/// The result of offering a queued item for transmission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offered {
    /// The item was sent, and counts as one transmission.
    Taken,
    /// The item was not sent to this destination. Offering continues with the next item.
    Skipped,
    /// The item does not fit. Offering stops.
    Full,
}

#[derive(Clone, Debug)]
struct Item<B> {
    body: B,
    sent: u32,
    seq: u64,
}

impl<B> Item<B> {
    /// Returns the sort key: fewest transmissions first, then newest first.
    fn rank(&self) -> (u32, u64) {
        (self.sent, u64::MAX - self.seq)
    }
}

/// A queue of updates to retransmit, ordered by fewest transmissions and then by newest
/// (memberlist's transmit-limited queue).
///
/// A new update replaces a queued one with the same key. Operations cost O(log n), and filling a
/// packet costs that for each item that it visits.
#[derive(Clone, Debug)]
#[doc(alias = "piggyback", alias = "retransmit")]
pub struct RetransmitQueue<K, B> {
    items: BTreeMap<K, Item<B>>,
    order: BTreeMap<(u32, u64), K>,
    capacity: usize,
    seq: u64,
    dropped: u64,
}

impl<K: Copy + Ord, B> RetransmitQueue<K, B> {
    /// Creates a queue that holds at most `capacity` items.
    pub const fn new(capacity: usize) -> Self {
        RetransmitQueue {
            items: BTreeMap::new(),
            order: BTreeMap::new(),
            capacity,
            seq: 0,
            dropped: 0,
        }
    }

    /// Queues an update with no transmissions. If the queue overflows, it drops the most
    /// transmitted item, oldest first.
    pub fn put(&mut self, key: K, body: B) {
        self.remove(&key);
        self.seq += 1;
        let item = Item { body, sent: 0, seq: self.seq };
        self.order.insert(item.rank(), key);
        self.items.insert(key, item);
        if self.items.len() > self.capacity
            && let Some((_, last)) = self.order.pop_last()
        {
            self.items.remove(&last);
            self.dropped += 1;
        }
    }

    /// Removes an item and returns it.
    pub fn remove(&mut self, key: &K) -> Option<B> {
        let item = self.items.remove(key)?;
        self.order.remove(&item.rank());
        Some(item.body)
    }

    /// Counts `times` transmissions made by other means, or duplicates received from peers. Removes
    /// the item at `limit`.
    pub fn count(&mut self, key: &K, times: u32, limit: u32) {
        let Some(item) = self.items.get_mut(key) else { return };
        self.order.remove(&item.rank());
        item.sent = item.sent.saturating_add(times);
        if item.sent >= limit {
            self.items.remove(key);
        } else {
            self.order.insert(item.rank(), *key);
        }
    }

    /// Offers items to `take` in queue order until one does not fit. Removes items that reach
    /// `limit` transmissions.
    pub fn offer(&mut self, limit: u32, mut take: impl FnMut(&B) -> Offered) {
        let mut taken = Vec::new();
        for key in self.order.values() {
            let item = &self.items[key];
            match if item.sent < limit { take(&item.body) } else { Offered::Taken } {
                Offered::Taken => taken.push(*key),
                Offered::Skipped => {}
                Offered::Full => break,
            }
        }
        for key in taken {
            self.count(&key, 1, limit);
        }
    }

    /// Returns whether any queued item has not been sent yet.
    pub fn has_unsent(&self) -> bool {
        self.order.first_key_value().is_some_and(|(rank, _)| rank.0 == 0)
    }

    /// Returns the number of transmissions of a queued item.
    pub fn sent(&self, key: &K) -> Option<u32> {
        self.items.get(key).map(|item| item.sent)
    }

    /// Returns the queued item with this key.
    pub fn get(&self, key: &K) -> Option<&B> {
        self.items.get(key).map(|item| &item.body)
    }

    /// Returns the queued item with this key for modification. Its position in the queue does not
    /// change.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut B> {
        self.items.get_mut(key).map(|item| &mut item.body)
    }

    /// Returns the number of queued items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the total number of items dropped because the queue was full.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue_with(keys: &[u32]) -> RetransmitQueue<u32, u32> {
        let mut queue = RetransmitQueue::new(8);
        keys.iter().for_each(|key| queue.put(*key, *key));
        queue
    }

    fn take(queue: &mut RetransmitQueue<u32, u32>, limit: u32, capacity: usize) -> Vec<u32> {
        let mut out = Vec::new();
        queue.offer(limit, |key| {
            if out.len() == capacity {
                return Offered::Full;
            }
            out.push(*key);
            Offered::Taken
        });
        out
    }

    #[test]
    fn transmit_limit_matches_memberlist() {
        let limits: Vec<u32> =
            [0, 1, 9, 10, 99, 100, 999, 1000].map(|n| transmit_limit(4, n)).to_vec();
        assert_eq!(limits, [1, 4, 4, 8, 8, 12, 12, 16]);
    }

    #[test]
    fn least_sent_first_then_newest() {
        let mut queue = queue_with(&[1, 2, 3]);
        assert_eq!(take(&mut queue, 9, 2), [3, 2]);
        queue.put(4, 4);
        assert_eq!(take(&mut queue, 9, 9), [4, 1, 3, 2]);
        queue.count(&4, 5, 9);
        assert_eq!(take(&mut queue, 9, 9).last(), Some(&4));
        assert!(!queue.has_unsent());
    }

    #[test]
    fn item_is_removed_at_the_transmit_limit() {
        let mut queue = queue_with(&[1]);
        queue.count(&1, 2, 4);
        assert_eq!((queue.sent(&1), queue.sent(&2)), (Some(2), None));
        assert_eq!(take(&mut queue, 4, 9), [1]);
        assert_eq!(take(&mut queue, 4, 9), [1]);
        assert!(queue.is_empty());
        assert_eq!(take(&mut queue_with(&[1, 2]), 0, 9), [], "a limit of zero sends nothing");
    }

    #[test]
    fn skipped_item_stays_queued() {
        let mut queue = queue_with(&[1, 2, 3]);
        let mut out = Vec::new();
        queue.offer(1, |key| {
            out.push(*key);
            if *key == 2 { Offered::Skipped } else { Offered::Taken }
        });
        assert_eq!(out, [3, 2, 1]);
        assert_eq!(take(&mut queue, 1, 9), [2]);
    }

    #[test]
    fn replacing_an_item_resets_its_count() {
        let mut queue = queue_with(&[1]);
        queue.count(&1, 3, 4);
        queue.put(1, 7);
        assert_eq!((queue.len(), queue.get(&1)), (1, Some(&7)));
        assert_eq!((0..9).filter(|_| !take(&mut queue, 4, 9).is_empty()).count(), 4);
    }

    #[test]
    fn overflow_drops_the_most_transmitted_item() {
        let mut queue = RetransmitQueue::new(2);
        queue.put(1, 1);
        queue.put(2, 2);
        queue.count(&2, 1, 4);
        queue.put(3, 3);
        assert_eq!(take(&mut queue, 4, 9), [3, 1]);
        assert_eq!(queue.dropped(), 1);
    }
}

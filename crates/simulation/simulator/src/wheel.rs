//! A calendar queue of future events in virtual time, processed bucket by bucket (Brown 1988,
//! "Calendar queues").
//!
//! A bucket is no wider than the minimum latency between two nodes, so an event cannot cause
//! another in the same bucket at a different node, and a bucket can be processed node by node. Its
//! entries are sorted by (node, time, source, the source's sequence number). That order is total
//! and independent of the insertion order.
//!
//! Buckets are linked lists of chunks from a free list. Memory use follows the peak number of
//! pending entries, and once that peak is reached, nothing is allocated per entry.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The number of buckets in the wheel: 8 seconds at half a millisecond each. Later entries wait in
/// a heap.
const SLOTS: usize = 1 << 14;
/// The number of entries per chunk.
const CHUNK: usize = 32;
const NONE: u32 = u32::MAX;

/// A scheduled event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<T> {
    /// The virtual time of the event, in microseconds.
    pub at: u64,
    /// The destination node.
    pub to: u32,
    /// The source node.
    pub from: u32,
    /// A sequence number that is unique per source node.
    pub count: u32,
    /// The payload.
    pub item: T,
}

impl<T> Entry<T> {
    /// Returns the key by which entries are sorted within a bucket.
    pub fn key(&self) -> (u32, u64, u32, u32) {
        (self.to, self.at, self.from, self.count)
    }
}

/// An entry beyond the wheel's horizon, ordered so that the heap yields the earliest first.
struct Far<T>(Entry<T>);

impl<T> Far<T> {
    fn key(&self) -> (u64, (u32, u64, u32, u32)) {
        (self.0.at, self.0.key())
    }
}

impl<T> PartialEq for Far<T> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<T> Eq for Far<T> {}

impl<T> PartialOrd for Far<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Far<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key().cmp(&self.key())
    }
}

struct Chunk<T> {
    entries: Vec<Entry<T>>,
    next: u32,
}

/// A queue of entries in virtual time.
pub struct Wheel<T> {
    width: u64,
    /// The first bucket not yet taken, counted from time zero.
    cursor: u64,
    heads: Vec<u32>,
    busy: Vec<u64>,
    chunks: Vec<Chunk<T>>,
    free: u32,
    far: BinaryHeap<Far<T>>,
    len: usize,
}

impl<T> Wheel<T> {
    /// Creates an empty queue at time zero, with buckets of `width` microseconds.
    ///
    /// # Panics
    /// If `width` is zero.
    pub fn new(width: u64) -> Self {
        assert!(width > 0, "the bucket width must be positive");
        Wheel {
            width,
            cursor: 0,
            heads: vec![NONE; SLOTS],
            busy: vec![0; SLOTS / 64],
            chunks: Vec::new(),
            free: NONE,
            far: BinaryHeap::new(),
            len: 0,
        }
    }

    /// Returns the bucket width, in microseconds.
    pub fn width(&self) -> u64 {
        self.width
    }

    /// Returns the earliest time that a new entry may have: the end of the last bucket taken.
    pub fn edge(&self) -> u64 {
        self.cursor * self.width
    }

    /// Returns the number of pending entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if no entry is pending.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an entry.
    ///
    /// # Panics
    /// If the entry's bucket has already been taken, which would violate causality.
    pub fn push(&mut self, entry: Entry<T>) {
        let bucket = entry.at / self.width;
        assert!(
            bucket >= self.cursor,
            "cannot schedule an entry at {} µs: the bucket before {} µs was taken",
            entry.at,
            self.cursor * self.width
        );
        self.len += 1;
        if bucket >= self.cursor + SLOTS as u64 {
            self.far.push(Far(entry));
        } else {
            self.place(bucket, entry);
        }
    }

    /// Fills `out` with the sorted entries of the next non-empty bucket that starts before `end`,
    /// and returns its start time.
    ///
    /// If there is no such bucket, the wheel advances to `end`, rounded down to a bucket boundary,
    /// and returns `None`.
    pub fn take(&mut self, end: u64, out: &mut Vec<Entry<T>>) -> Option<u64> {
        out.clear();
        let last = end / self.width;
        self.promote_far(last);
        let Some(bucket) = self.next_busy(last) else {
            self.cursor = self.cursor.max(last);
            return None;
        };
        self.cursor = bucket + 1;
        self.drain_slot((bucket % SLOTS as u64) as usize, out);
        self.len -= out.len();
        out.sort_unstable_by_key(Entry::key);
        Some(bucket * self.width)
    }

    fn place(&mut self, bucket: u64, entry: Entry<T>) {
        let slot = (bucket % SLOTS as u64) as usize;
        let head = self.heads[slot];
        let room = head != NONE && self.chunks[head as usize].entries.len() < CHUNK;
        let chunk = if room { head } else { self.new_chunk(head) };
        self.chunks[chunk as usize].entries.push(entry);
        self.heads[slot] = chunk;
        self.busy[slot / 64] |= 1 << (slot % 64);
    }

    fn new_chunk(&mut self, next: u32) -> u32 {
        if self.free == NONE {
            self.chunks.push(Chunk { entries: Vec::with_capacity(CHUNK), next });
            return self.chunks.len() as u32 - 1;
        }
        let chunk = self.free;
        self.free = std::mem::replace(&mut self.chunks[chunk as usize].next, next);
        chunk
    }

    fn drain_slot(&mut self, slot: usize, out: &mut Vec<Entry<T>>) {
        let mut head = std::mem::replace(&mut self.heads[slot], NONE);
        self.busy[slot / 64] &= !(1 << (slot % 64));
        while head != NONE {
            let chunk = &mut self.chunks[head as usize];
            out.append(&mut chunk.entries);
            let next = std::mem::replace(&mut chunk.next, self.free);
            self.free = head;
            head = next;
        }
    }

    /// Moves entries that are now within the horizon from the heap into the wheel. An empty wheel
    /// first skips ahead to them.
    fn promote_far(&mut self, last: u64) {
        if let Some(first) = self.far.peek()
            && self.far.len() == self.len
        {
            self.cursor = self.cursor.max((first.0.at / self.width).min(last));
        }
        while self.far.peek().is_some_and(|f| f.0.at / self.width < self.cursor + SLOTS as u64) {
            let Far(entry) = self.far.pop().expect("the entry was just peeked");
            self.place(entry.at / self.width, entry);
        }
    }

    /// Returns the first non-empty bucket of the wheel at or after the cursor and before `end`.
    fn next_busy(&self, end: u64) -> Option<u64> {
        let start = (self.cursor % SLOTS as u64) as usize;
        let words = self.busy.len();
        // The engines ask for one bucket at a time, and most buckets of a small cluster are empty.
        let last_word = (end.saturating_sub(self.cursor) / 64 + 1).min(words as u64) as usize;
        // The cursor's word is scanned twice: first the bits from the cursor on, and finally those
        // before it.
        for i in 0..=last_word {
            let word = (start / 64 + i) % words;
            let mask = match i {
                0 => !0 << (start % 64),
                i if i == words => !(!0 << (start % 64)),
                _ => !0,
            };
            let bits = self.busy[word] & mask;
            if bits != 0 {
                let slot = word * 64 + bits.trailing_zeros() as usize;
                let ahead = (slot + SLOTS - start) % SLOTS;
                return Some(self.cursor + ahead as u64).filter(|bucket| *bucket < end);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    const WIDTH: u64 = 500;

    /// However far ahead entries are scheduled, the wheel yields them in the same order as a heap
    /// keyed by (bucket, key).
    #[test]
    fn agrees_with_a_heap() {
        for seed in 0..60 {
            let mut rng = Rng::seeded(seed);
            let mut wheel = Wheel::new(WIDTH);
            let mut heap = BinaryHeap::new();
            let mut count = 0;
            let mut end = 0;
            let mut out = Vec::new();
            for _ in 0..200 {
                for _ in 0..rng.below(40) {
                    let reach = [1_000, 100_000, 20_000_000][rng.below(3) as usize];
                    count += 1;
                    let (at, to) = (end + u64::from(rng.below(reach)), rng.below(5));
                    wheel.push(Entry { at, to, from: rng.below(5), count, item: count });
                    heap.push(std::cmp::Reverse((at / WIDTH, to, at, count)));
                }
                let before = heap.len();
                end += u64::from(rng.below(9_000)) * WIDTH;
                while let Some(start) = wheel.take(end, &mut out) {
                    let mut of_bucket = Vec::new();
                    while heap.peek().is_some_and(|x| x.0.0 == start / WIDTH) {
                        of_bucket.push(heap.pop().unwrap().0);
                    }
                    of_bucket.sort_by_key(|x| {
                        (x.1, x.2, out.iter().find(|e| e.count == x.3).map(|e| e.from), x.3)
                    });
                    assert_eq!(
                        out.drain(..).map(|e| e.count).collect::<Vec<_>>(),
                        of_bucket.iter().map(|x| x.3).collect::<Vec<_>>()
                    );
                }
                assert!(
                    heap.peek().is_none_or(|x| x.0.0 >= end / WIDTH),
                    "seed {seed}: {before} before"
                );
                assert_eq!(wheel.len(), heap.len());
            }
        }
    }

    #[test]
    fn bucket_order_is_independent_of_insertion_order() {
        let entries = [(3, 1, 0), (1, 1, 4), (2, 0, 9), (1, 1, 3)];
        let run = |order: &[usize]| {
            let mut wheel = Wheel::new(WIDTH);
            for i in order {
                let (at, to, count) = entries[*i];
                wheel.push(Entry { at, to, from: 0, count, item: () });
            }
            let mut out = Vec::new();
            wheel.take(WIDTH, &mut out);
            out
        };
        assert_eq!(run(&[0, 1, 2, 3]), run(&[3, 1, 0, 2]));
    }

    #[test]
    fn memory_is_bounded_by_peak_pending_entries() {
        let mut wheel = Wheel::new(WIDTH);
        let mut out = Vec::new();
        for round in 0..10_000u64 {
            for i in 0..40 {
                wheel.push(Entry {
                    at: (round + 1) * WIDTH,
                    to: i,
                    from: i,
                    count: round as u32,
                    item: (),
                });
            }
            wheel.take((round + 2) * WIDTH, &mut out);
            out.clear();
        }
        assert_eq!(wheel.chunks.len(), 2);
    }

    #[test]
    #[should_panic(expected = "was taken")]
    fn scheduling_in_the_past_panics() {
        let mut wheel = Wheel::new(WIDTH);
        wheel.take(10 * WIDTH, &mut Vec::new());
        wheel.push(Entry { at: 0, to: 0, from: 0, count: 0, item: () });
    }
}

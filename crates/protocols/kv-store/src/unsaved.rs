use crate::key_hash::KeyHash;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// The number of keys for which an empty queue keeps its memory: those of the largest write.
const IDLE_CAPACITY: usize = 1024;

/// The keys whose changes are not on disk yet, ordered by log position. Positions are assigned
/// consecutively from one.
///
/// A key that changes again before it is written keeps its position, and is written with its latest
/// value.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    /// The keys at the positions up to `last`.
    queue: VecDeque<DirtyKey>,
    hashes: BTreeMap<KeyHash, u64>,
    last: u64,
}

/// A changed key that is waiting to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DirtyKey {
    pub(crate) hash: KeyHash,
    /// The last position that must be written in the same atomic batch as this key.
    pub(crate) batch_end: u64,
}

impl Unsaved {
    /// Queues a changed key and returns its position. The change is durable once the log has
    /// reached that position.
    pub(crate) fn add(&mut self, hash: KeyHash) -> u64 {
        match self.hashes.entry(hash) {
            Entry::Occupied(position) => *position.get(),
            Entry::Vacant(position) => {
                self.last += 1;
                self.queue.push_back(DirtyKey { hash, batch_end: self.last });
                *position.insert(self.last)
            }
        }
    }

    /// Requires these keys to be written in one atomic batch.
    pub(crate) fn tie(&mut self, hashes: impl Iterator<Item = KeyHash> + Clone) {
        let positions = hashes.filter_map(|hash| self.hashes.get(&hash).copied());
        let (first, last) = positions.fold((u64::MAX, 0), |(first, last), position| {
            (first.min(position), last.max(position))
        });
        if first <= last {
            let index = self.queue.len() - 1 - (self.last - first) as usize;
            let first = &mut self.queue[index];
            first.batch_end = first.batch_end.max(last);
        }
    }

    /// Removes and returns the oldest key and its position. A later change to the key gets a new
    /// position.
    pub(crate) fn pop(&mut self) -> Option<(u64, DirtyKey)> {
        let first = self.queue.pop_front()?;
        self.hashes.remove(&first.hash);
        if self.queue.is_empty() {
            self.queue.shrink_to(IDLE_CAPACITY);
        }
        Some((self.last - self.queue.len() as u64, first))
    }

    /// Returns the last position that was assigned.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_keeps_its_position_until_written() {
        let mut unsaved = Unsaved::default();
        let (a, b) = (KeyHash::of("a"), KeyHash::of("b"));
        assert_eq!([a, b, a].map(|hash| unsaved.add(hash)), [1, 2, 1]);
        assert_eq!(
            (unsaved.pop(), unsaved.add(a), unsaved.len()),
            (Some((1, DirtyKey { hash: a, batch_end: 1 })), 3, 2)
        );
        assert_eq!([(); 3].map(|()| unsaved.pop().map(|first| first.0)), [Some(2), Some(3), None]);
    }

    #[test]
    fn tied_keys_extend_the_batch_to_the_last_of_them() {
        let mut unsaved = Unsaved::default();
        let [a, b, c] = ["a", "b", "c"].map(KeyHash::of);
        [a, b, c].into_iter().for_each(|hash| _ = unsaved.add(hash));
        unsaved.tie([c, a].into_iter());
        unsaved.tie([b, a].into_iter());
        assert_eq!(
            [(); 3].map(|()| unsaved.pop().map(|first| first.1.batch_end)),
            [3, 2, 3].map(Some)
        );
    }
}

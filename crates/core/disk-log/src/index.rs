//! A bounded hash table that maps keys to log offsets during compaction.

use bruit_proto::mix;

/// Maximum number of entries. A full index takes 64 MiB: 16 for slots, 16 for entries and 32 for
/// keys.
const MAX_ENTRIES: usize = 1 << 20;
/// Maximum total size of the keys: 32 MiB, which fits any single key.
const MAX_KEY_BYTES: usize = 32 << 20;
/// The number of log bytes assumed per entry. Rows are rarely shorter, and if they are, compaction
/// uses more windows.
const LOG_BYTES_PER_ENTRY: usize = 32;
/// Beyond [`BASE_ENTRIES`] entries, an index has at most one for every 512 bytes of log. An entry
/// takes about 50 bytes and at most half of a log is obsolete, so compaction needs less than a
/// fifth of the size of the live rows on disk.
const LOG_BYTES_PER_ENTRY_WHEN_LARGE: usize = 512;
/// The number of entries that any index may have: 3 MiB.
const BASE_ENTRIES: usize = 1 << 16;
/// An allocation of 33 MiB gets its own memory mapping, which is returned to the operating system
/// when it is freed. The allocator may keep smaller ones in per-thread caches.
const MMAP_SIZE: usize = 33 << 20;
/// The allocation size from which a separate mapping is worth the system call.
const MMAP_THRESHOLD: usize = 128 << 10;
/// Maximum number of slots probed per key. With a million keys in two million slots, the longest
/// probe sequence is about 70. Keys crafted to collide only fill the index early, and do not slow
/// it down.
const MAX_PROBES: usize = 256;
/// The offset stored for a key that is superseded by a later change.
const SUPERSEDED: usize = usize::MAX;

/// Maps keys to the offset of their last change. It stores complete keys, so hash collisions cannot
/// confuse two of them.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    /// Open addressing with linear probing. A slot holds the upper half of the key's hash and the
    /// entry index plus one, or 0 if it is free.
    slots: Vec<u64>,
    entries: Vec<Entry>,
    /// All keys, concatenated.
    keys: Vec<u8>,
    seed: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    offset: usize,
    /// The end of the key in `Index::keys`. The key starts where the previous entry's key ends.
    end: usize,
}

impl Index {
    /// Creates an index sized for a log of `log` bytes. It may not fit all keys. Unused entry and
    /// key memory is never touched.
    pub(crate) fn new(log: usize) -> Index {
        let max_entries =
            1 << (log / LOG_BYTES_PER_ENTRY_WHEN_LARGE).clamp(BASE_ENTRIES, MAX_ENTRIES).ilog2();
        let entries = (log / LOG_BYTES_PER_ENTRY).next_power_of_two().clamp(64, max_entries);
        let mut slots = allocate(2 * entries);
        slots.resize(2 * entries, 0);
        Index {
            slots,
            entries: allocate(entries),
            keys: allocate(log.min(MAX_KEY_BYTES)),
            // The log length varies between nodes, so crafted keys do not collide on all of them.
            seed: mix(log as u64),
        }
    }

    /// Removes all keys.
    pub(crate) fn clear(&mut self) {
        self.slots.fill(0);
        self.entries.clear();
        self.keys.clear();
    }

    /// Records the offset of a change to `key`. Returns `false` if the index is full. The first key
    /// always fits.
    pub(crate) fn set(&mut self, key: &[u8], offset: usize) -> bool {
        let (slot, tag) = match self.find(key) {
            Found::Entry(entry) => {
                self.entries[entry].offset = offset;
                return true;
            }
            Found::Free(slot, tag) => (slot, tag),
            Found::ProbeLimit => return false,
        };
        let full = self.entries.len() == self.slots.len() / 2
            || self.keys.len() + key.len() > MAX_KEY_BYTES;
        if full && !self.entries.is_empty() {
            return false;
        }
        self.keys.extend_from_slice(key);
        self.entries.push(Entry { offset, end: self.keys.len() });
        self.slots[slot] = tag | self.entries.len() as u64;
        true
    }

    /// Marks a key as superseded by a later change.
    pub(crate) fn supersede(&mut self, key: &[u8]) {
        if let Found::Entry(entry) = self.find(key) {
            self.entries[entry].offset = SUPERSEDED;
        }
    }

    /// Returns whether the last change to `key` is at `offset`.
    pub(crate) fn is_last(&self, key: &[u8], offset: usize) -> bool {
        matches!(self.find(key), Found::Entry(entry) if self.entries[entry].offset == offset)
    }

    fn find(&self, key: &[u8]) -> Found {
        let hash = self.hash(key);
        let tag = hash >> 32 << 32;
        let mask = self.slots.len() - 1;
        for slot in (0..MAX_PROBES).map(|probe| (hash as usize).wrapping_add(probe) & mask) {
            let found = self.slots[slot];
            if found == 0 {
                return Found::Free(slot, tag);
            }
            let entry = (found as u32) as usize - 1;
            if found >> 32 << 32 == tag && self.key(entry) == key {
                return Found::Entry(entry);
            }
        }
        Found::ProbeLimit
    }

    fn key(&self, entry: usize) -> &[u8] {
        let start = entry.checked_sub(1).map_or(0, |before| self.entries[before].end);
        &self.keys[start..self.entries[entry].end]
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let word = |part: &[u8]| part.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        let (words, rest) = key.as_chunks::<8>();
        let hash = words.iter().fold(self.seed, |hash, part| mix(hash ^ u64::from_le_bytes(*part)));
        mix(hash ^ word(rest) ^ (key.len() as u64) << 56)
    }
}

/// Allocates a vector whose memory, if large, returns to the operating system when it is freed.
/// Unused capacity is not touched.
fn allocate<T>(capacity: usize) -> Vec<T> {
    let mapped =
        if capacity * size_of::<T>() < MMAP_THRESHOLD { 0 } else { MMAP_SIZE / size_of::<T>() };
    Vec::with_capacity(capacity.max(mapped))
}

enum Found {
    Entry(usize),
    /// The key is absent. Contains a free slot and the upper half of the key's hash.
    Free(usize, u64),
    /// The key is absent, and no slot within the probe limit is free.
    ProbeLimit,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracks_the_last_offset_of_each_key_until_full() {
        let mut index = Index::new(0);
        let keys: Vec<Vec<u8>> = (0..64u8).map(|n| vec![n; usize::from(n)]).collect();
        for round in 0..3 {
            for (n, key) in keys.iter().enumerate() {
                assert!(index.set(key, 100 * round + n));
            }
        }
        assert!(!index.set(b"one more", 1), "a full index refuses new keys");
        assert!(index.set(&keys[5], 7), "a full index still updates existing keys");
        index.supersede(&keys[6]);
        index.supersede(b"one more");
        for (n, key) in keys.iter().enumerate() {
            assert_eq!(index.is_last(key, 200 + n), n != 5 && n != 6);
        }
        assert!(index.is_last(&keys[5], 7) && !index.is_last(b"one more", 1));
        index.clear();
        assert!(!index.is_last(&keys[5], 7) && index.set(b"one more", 1));
    }

    #[test]
    fn largest_key_fits() {
        let mut index = Index::new(0);
        assert!(
            index.set(&vec![1; crate::MAX_RECORD], 1) && index.set(&vec![2; crate::MAX_RECORD], 2)
        );
        assert!(!index.set(b"k", 3));
    }
}

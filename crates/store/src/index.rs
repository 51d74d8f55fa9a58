use bruit_proto::mix;

/// Keys at most: a million. With [`KEYS`] that is 64 MiB: 16 in slots, 16 in entries, 32 in keys.
const ENTRIES: usize = 1 << 20;
/// Bytes of keys at most: 32 MiB, which has room for any one key.
const KEYS: usize = 32 << 20;
/// Bytes of a log for each entry that there is room for: rows are seldom shorter, and if they are, more windows do.
const PER_ENTRY: usize = 32;
/// Beyond [`SMALL`] entries, an index has at most one for every 512 bytes of log. An entry takes about 50 bytes and at most half
/// of a log is obsolete, so compaction needs less than a fifth of the size of the live rows on disk.
const PER_ENTRY_WHEN_LARGE: usize = 512;
/// The number of entries that any index may have: 3 MiB.
const SMALL: usize = 1 << 16;
/// What is as large as this, 33 MiB, an allocator maps by itself, and the system has it back when it is freed. Of less it may
/// keep some for each thread.
const MAPPED: usize = 33 << 20;
/// From this size on, 128 KiB, that is worth a call to the system.
const LARGE: usize = 128 << 10;
/// Slots that are looked at for one key. Of a million keys in two million slots, the one that lies furthest from its own lies
/// some 70 away; keys that were chosen to collide fill an index early, and cost no more time than others.
const PROBES: usize = 256;
/// The place of a key that is written again later.
const LATER: usize = usize::MAX;

/// Where each of some keys was written last. It holds the keys themselves: no two are ever taken for one.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    /// Open addressing with linear probing: the upper half of a key's hash, and the number of its entry plus one; 0 is free.
    slots: Vec<u64>,
    entries: Vec<Entry>,
    /// All keys, one after another.
    keys: Vec<u8>,
    seed: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    place: usize,
    /// The end of its key, which begins where that of the entry before ends.
    end: usize,
}

impl Index {
    /// For the keys of a log of this many bytes, or some of them. Memory for entries and keys that is not needed is not touched.
    pub(crate) fn new(log: usize) -> Index {
        let most = 1 << (log / PER_ENTRY_WHEN_LARGE).clamp(SMALL, ENTRIES).ilog2();
        let entries = (log / PER_ENTRY).next_power_of_two().clamp(64, most);
        let mut slots = room(2 * entries);
        slots.resize(2 * entries, 0);
        Index {
            slots,
            entries: room(entries),
            keys: room(log.min(KEYS)),
            // Differs from node to node, so that nobody chooses keys that collide on all of them.
            seed: mix(log as u64),
        }
    }

    /// Forgets all.
    pub(crate) fn clear(&mut self) {
        self.slots.fill(0);
        self.entries.clear();
        self.keys.clear();
    }

    /// This key was written there; false if there is no room for it. There always is for the first.
    pub(crate) fn set(&mut self, key: &[u8], place: usize) -> bool {
        let (slot, tag) = match self.find(key) {
            Found::Entry(entry) => {
                self.entries[entry].place = place;
                return true;
            }
            Found::Free(slot, tag) => (slot, tag),
            Found::Crowded => return false,
        };
        let full = self.entries.len() == self.slots.len() / 2 || self.keys.len() + key.len() > KEYS;
        if full && !self.entries.is_empty() {
            return false;
        }
        self.keys.extend_from_slice(key);
        self.entries.push(Entry { place, end: self.keys.len() });
        self.slots[slot] = tag | self.entries.len() as u64;
        true
    }

    /// This key is written again later.
    pub(crate) fn outdate(&mut self, key: &[u8]) {
        if let Found::Entry(entry) = self.find(key) {
            self.entries[entry].place = LATER;
        }
    }

    /// Whether this is where the key was written last.
    pub(crate) fn is_last(&self, key: &[u8], place: usize) -> bool {
        matches!(self.find(key), Found::Entry(entry) if self.entries[entry].place == place)
    }

    fn find(&self, key: &[u8]) -> Found {
        let hash = self.hash(key);
        let (tag, mask) = (hash >> 32 << 32, self.slots.len() - 1);
        for slot in (0..PROBES).map(|probe| (hash as usize).wrapping_add(probe) & mask) {
            let found = self.slots[slot];
            if found == 0 {
                return Found::Free(slot, tag);
            }
            let entry = (found as u32) as usize - 1;
            if found >> 32 << 32 == tag && self.key(entry) == key {
                return Found::Entry(entry);
            }
        }
        Found::Crowded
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

/// Memory for so many that is gone when it is freed; what of it is not needed is not touched.
fn room<T>(many: usize) -> Vec<T> {
    let mapped = if many * size_of::<T>() < LARGE { 0 } else { MAPPED / size_of::<T>() };
    Vec::with_capacity(many.max(mapped))
}

enum Found {
    Entry(usize),
    /// A free slot for it, and the upper half of its hash.
    Free(usize, u64),
    /// It is not there, and no slot is free for it.
    Crowded,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_knows_the_last_place_of_each_key_and_says_when_it_is_full() {
        let mut index = Index::new(0);
        let keys: Vec<Vec<u8>> = (0..64u8).map(|n| vec![n; usize::from(n)]).collect();
        for round in 0..3 {
            for (n, key) in keys.iter().enumerate() {
                assert!(index.set(key, 100 * round + n));
            }
        }
        assert!(!index.set(b"one more", 1), "it is full");
        assert!(index.set(&keys[5], 7), "what is there is no more");
        index.outdate(&keys[6]);
        index.outdate(b"one more");
        for (n, key) in keys.iter().enumerate() {
            assert_eq!(index.is_last(key, 200 + n), n != 5 && n != 6);
        }
        assert!(index.is_last(&keys[5], 7) && !index.is_last(b"one more", 1));
        index.clear();
        assert!(!index.is_last(&keys[5], 7) && index.set(b"one more", 1));
    }

    #[test]
    fn the_largest_key_has_room() {
        let mut index = Index::new(0);
        assert!(index.set(&vec![1; crate::MAX_RECORD], 1) && index.set(&vec![2; crate::MAX_RECORD], 2));
        assert!(!index.set(b"k", 3));
    }
}

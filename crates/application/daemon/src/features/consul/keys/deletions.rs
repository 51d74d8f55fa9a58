//! The indexes of deletions, in bounded memory.

use crate::features::consul::interest::Interest;
use std::collections::BTreeMap;

/// The memory of all records: about 10,000 keys of ordinary length.
const MAX_BYTES: usize = 1 << 20;
/// The memory of a record besides its key.
const RECORD_BYTES: usize = 80;

/// Forgetting a deletion would make an index fall. Records are therefore merged into those of their
/// prefixes instead, which raises only the indexes of similar names.
#[derive(Default)]
pub(super) struct Deletions {
    records: BTreeMap<Vec<u8>, u32>,
    bytes: usize,
}

impl Deletions {
    pub(super) fn record(&mut self, key: &str, index: u32) {
        self.insert(Interest::name(key).bytes(), index);
        if self.bytes > MAX_BYTES {
            while self.bytes > MAX_BYTES / 2 {
                self.shorten();
            }
        }
    }

    fn insert(&mut self, interest: &[u8], index: u32) {
        let latest = self.records.entry(interest.into()).or_insert_with(|| {
            self.bytes += RECORD_BYTES + interest.len();
            index
        });
        *latest = index.max(*latest);
    }

    /// Cuts a quarter off the longest names.
    fn shorten(&mut self) {
        let length = self.records.keys().map(Vec::len).max().unwrap_or(0) * 3 / 4;
        for (interest, index) in std::mem::take(self).records {
            self.insert(&interest[..interest.len().min(length)], index);
        }
    }

    /// Returns the index of the last deletion that may concern the interest.
    pub(super) fn latest(&self, interest: &Interest) -> Option<u32> {
        interest.enclosing(&self.records).chain(interest.enclosed(&self.records)).copied().max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_bounds_the_memory_and_neither_lowers_an_index_nor_raises_a_distant_one() {
        let key = |index: u32| format!("sessions/{:0<500x}", bruit::proto::mix(index.into()));
        let mut deletions = Deletions::default();
        deletions.record("config/a", 1);
        for index in 2..4_000 {
            deletions.record(&key(index), index);
            assert!(deletions.bytes <= MAX_BYTES);
        }
        for index in 2..4_000 {
            assert!(deletions.latest(&Interest::name(&key(index))) >= Some(index));
        }
        assert_eq!(deletions.latest(&Interest::prefix("config/")), Some(1));
        assert_eq!(deletions.latest(&Interest::name("config/ab")), None);
    }
}

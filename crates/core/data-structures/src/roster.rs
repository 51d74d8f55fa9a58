use bruit_proto::PeerId;

/// The average number of ids in a bucket, which fill one cache line.
const BUCKET_SIZE: usize = 8;

/// An immutable sorted set of peer ids with expected O(1) lookup of an id's index, at 8.5 bytes per
/// id.
///
/// Ids are uniform hashes, so an id's value predicts its index (Perl, Itai, Avni 1978,
/// "Interpolation search"). For ids that are not uniform, lookup falls back to binary search.
#[derive(Clone, Debug, Default)]
pub struct Roster {
    ids: Vec<PeerId>,
    /// The start index of each bucket, followed by the end of the last.
    buckets: Vec<u32>,
}

impl Roster {
    /// Creates the set from ids in any order, removing duplicates.
    pub fn new(ids: impl IntoIterator<Item = PeerId>) -> Roster {
        let mut ids: Vec<PeerId> = ids.into_iter().collect();
        ids.sort_unstable();
        ids.dedup();
        let count = ids.len().div_ceil(BUCKET_SIZE);
        let buckets =
            (0..=count).map(|k| ids.partition_point(|id| bucket(*id, count) < k) as u32).collect();
        Roster { ids, buckets }
    }

    /// Returns the number of ids.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns the id at `index`.
    ///
    /// # Panics
    /// If `index` is out of bounds.
    pub fn id(&self, index: usize) -> PeerId {
        self.ids[index]
    }

    /// Returns the index of `id`, if it is in the set.
    pub fn index_of(&self, id: PeerId) -> Option<usize> {
        let index = self.count_below(id);
        (self.ids.get(index) == Some(&id)).then_some(index)
    }

    /// Returns the number of ids less than `id`, which need not be in the set.
    pub fn count_below(&self, id: PeerId) -> usize {
        let Some(last) = self.buckets.len().checked_sub(2) else { return 0 };
        let k = bucket(id, last + 1);
        let first = self.buckets[k] as usize;
        let end = self.buckets[k + 1] as usize;
        first + self.ids[first..end].partition_point(|other| *other < id)
    }

    /// Returns the number of ids less than or equal to `id`.
    pub fn count_up_to(&self, id: PeerId) -> usize {
        let index = self.count_below(id);
        index + usize::from(self.ids.get(index) == Some(&id))
    }
}

/// Returns the bucket of an id. Ids derived from names have 63 bits; larger ids go into the last
/// bucket.
fn bucket(id: PeerId, buckets: usize) -> usize {
    ((u128::from(id.0) * buckets as u128) >> 63).min(buckets as u128 - 1) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Rng, mix};
    use std::collections::BTreeSet;

    /// Covers 63-bit hashes, dense ids, duplicates, and contact ids, which are larger than all
    /// others.
    #[test]
    fn agrees_with_a_sorted_set() {
        let mut rng = Rng::seeded(1);
        for size in [0, 1, 2, 7, 8, 9, 100, 3_000] {
            let ids = |shape: fn(u64) -> u64| (0..size).map(shape).collect::<Vec<_>>();
            for ids in [
                ids(|i| mix(i) >> 1),
                ids(|i| i + 1),
                ids(|i| mix(i % 5)),
                ids(|i| 1 << 63 | mix(i)),
            ] {
                let set: BTreeSet<PeerId> = ids.iter().copied().map(PeerId).collect();
                let roster = Roster::new(ids.iter().copied().map(PeerId));
                assert_eq!((roster.len(), roster.is_empty()), (set.len(), set.is_empty()));
                assert!(
                    set.iter().enumerate().all(|(index, id)| roster.index_of(*id) == Some(index)
                        && roster.id(index) == *id)
                );
                for id in (0..200)
                    .map(|_| PeerId(rng.bits() >> (rng.below(3) * 31)))
                    .chain([PeerId(0), PeerId(u64::MAX)])
                {
                    assert_eq!(roster.count_below(id), set.range(..id).count());
                    assert_eq!(roster.count_up_to(id), set.range(..=id).count());
                    assert_eq!(roster.index_of(id).is_some(), set.contains(&id));
                }
            }
        }
    }
}

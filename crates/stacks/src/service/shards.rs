//! A set of named items whose copies share everything except the shards that differ.

use super::difference::{Pair, difference};
use bruit_proto::mix;
use std::cmp::Ordering;
use std::sync::Arc;

/// With 50,000 items, changing one in a copy clones 128 pointers to shards and the 400 items of its
/// shard.
const SHARDS: usize = 128;

/// An item with a unique name.
pub(super) trait Named: Clone {
    fn name(&self) -> &str;
}

/// Each shard is sorted by name, first ignoring ASCII case. Names that differ only in case are in
/// the same shard.
#[derive(Clone, Debug)]
pub(super) struct Shards<T>(Arc<[Option<Arc<Vec<T>>>; SHARDS]>);

impl<T> Default for Shards<T> {
    fn default() -> Self {
        Shards(Arc::new([const { None }; SHARDS]))
    }
}

fn folded(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().map(|byte| byte.to_ascii_lowercase())
}

fn shard_of(name: &str) -> usize {
    (mix(folded(name).fold(0, |hash: u64, byte| hash.wrapping_mul(257).wrapping_add(byte.into())))
        % SHARDS as u64) as usize
}

fn compare_folded(item: &impl Named, name: &str) -> Ordering {
    folded(item.name()).cmp(folded(name))
}

fn compare(item: &impl Named, name: &str) -> Ordering {
    compare_folded(item, name).then_with(|| item.name().cmp(name))
}

fn position<T: Named>(shard: &[T], name: &str) -> Result<usize, usize> {
    shard.binary_search_by(|item| compare(item, name))
}

impl<T: Named> Shards<T> {
    /// Returns the item with this name, or else one whose name differs only in case.
    pub(super) fn find(&self, name: &str) -> Option<&T> {
        let shard = self.0[shard_of(name)].as_ref()?;
        let at = position(shard, name)
            .or_else(|_| shard.binary_search_by(|item| compare_folded(item, name)));
        Some(&shard[at.ok()?])
    }

    /// Replaces the item with exactly this name by the result of `change`. `None` stands for its
    /// absence.
    pub(super) fn update(&mut self, name: &str, change: impl FnOnce(Option<T>) -> Option<T>) {
        let shard =
            Arc::make_mut(Arc::make_mut(&mut self.0)[shard_of(name)].get_or_insert_default());
        let (at, old) = match position(shard, name) {
            Ok(at) => (at, Some(shard.remove(at))),
            Err(at) => (at, None),
        };
        if let Some(new) = change(old) {
            shard.insert(at, new);
        }
    }

    /// Returns the items that differ from those of an earlier copy. Shared shards are not read.
    pub(super) fn changes_since<'a>(
        &'a self,
        earlier: &'a Shards<T>,
        is_shared: impl Fn(&T, &T) -> bool,
    ) -> Vec<Pair<'a, T>> {
        let compare_shard = |at| {
            difference(earlier.shard(at), self.shard(at), &is_shared, |a, b| compare(a, b.name()))
        };
        (0..SHARDS).flat_map(compare_shard).collect()
    }

    fn shard(&self, at: usize) -> &[T] {
        self.0[at].as_ref().map_or(&[], |shard| shard.as_slice())
    }

    /// Returns all items, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flatten().flat_map(|shard| shard.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Named for &'static str {
        fn name(&self) -> &str {
            self
        }
    }

    impl Named for String {
        fn name(&self) -> &str {
            self
        }
    }

    #[test]
    fn comparison_reads_only_the_changed_shard() {
        let mut set = Shards::default();
        for name in (0..10_000).map(|i| format!("s{i}")) {
            set.update(&name, |_| Some(name.clone()));
        }
        let earlier = set.clone();
        set.update("s7", |_| None);
        let compared = std::cell::Cell::new(0);
        let changes = set.changes_since(&earlier, |a, b| {
            compared.set(compared.get() + 1);
            a == b
        });
        assert_eq!(changes, [(Some(&"s7".to_owned()), None)]);
        assert!(compared.get() < 2 * 10_000 / SHARDS, "{compared:?}");
    }

    #[test]
    fn lookup_prefers_the_exact_name_and_copies_are_independent() {
        let mut set = Shards::default();
        ["db", "Web", "WEB"].into_iter().for_each(|name| set.update(name, |_| Some(name)));
        let copy = set.clone();
        set.update("Web", |_| None);
        assert_eq!(
            ["DB", "Web", "WEB", "we"].map(|name| copy.find(name).copied()),
            [Some("db"), Some("Web"), Some("WEB"), None]
        );
        assert_eq!((set.find("Web"), set.iter().count()), (Some(&"WEB"), 2));
    }
}

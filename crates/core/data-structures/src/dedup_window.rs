use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The status of a key in a [`DedupWindow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The key was not seen before.
    New,
    /// The key is a duplicate of one in the window.
    Again,
    /// The key is at or below the floor: it is either a duplicate or too late to be accepted.
    Old,
}

/// A convergent deduplication window that retains the greatest keys seen, up to a count limit and a
/// cost limit.
///
/// Keys are ordered (Lamport time first), so nodes that receive the same keys in any order retain
/// the same ones. Evicting a key raises the *floor* to it, and keys at or below the floor are
/// refused, so no key is ever [`New`](Seen::New) twice. Two windows that exchange their missing
/// keys and adopt the higher floor become equal, even with different limits: the state is a join
/// semilattice (Shapiro et al. 2011, "Conflict-free replicated data types").
#[derive(Clone, Debug)]
pub struct DedupWindow<K, V> {
    /// Most lookups are for the greatest keys, and the map searches each node from its start.
    entries: BTreeMap<Reverse<K>, (V, usize)>,
    floor: Option<K>,
    cost: usize,
    max_len: usize,
    max_cost: usize,
}

impl<K: Copy + Ord, V> DedupWindow<K, V> {
    /// Creates a window of at most `max_len` keys with a total cost of at most `max_cost`.
    pub fn new(max_len: usize, max_cost: usize) -> Self {
        DedupWindow { entries: BTreeMap::new(), floor: None, cost: 0, max_len, max_cost }
    }

    /// Returns the status of a key without inserting it.
    pub fn seen(&self, key: &K) -> Seen {
        if self.floor.as_ref().is_some_and(|floor| key <= floor) {
            Seen::Old
        } else if self.entries.contains_key(&Reverse(*key)) {
            Seen::Again
        } else {
            Seen::New
        }
    }

    /// Inserts a key if it is new. Afterwards, call [`shrink`](DedupWindow::shrink) until it
    /// returns `None`.
    pub fn insert(&mut self, key: K, value: V, cost: usize) -> Seen {
        let seen = self.seen(&key);
        if seen == Seen::New {
            self.entries.insert(Reverse(key), (value, cost));
            self.cost += cost;
        }
        seen
    }

    /// Evicts and returns the smallest entry if a limit is exceeded or the entry is at or below the
    /// floor.
    pub fn shrink(&mut self) -> Option<(K, V)> {
        let (&Reverse(smallest), _) = self.entries.last_key_value()?;
        let is_below_floor = self.floor.is_some_and(|floor| smallest <= floor);
        if !is_below_floor && self.entries.len() <= self.max_len && self.cost <= self.max_cost {
            return None;
        }
        let (Reverse(key), (value, cost)) = self.entries.pop_last()?;
        self.cost -= cost;
        self.floor = self.floor.max(Some(key));
        Some((key, value))
    }

    /// Raises the floor. Afterwards, call [`shrink`](DedupWindow::shrink) until it returns `None`.
    pub fn raise(&mut self, floor: K) {
        self.floor = self.floor.max(Some(floor));
    }

    /// Returns the floor. Keys at or below it are refused.
    pub fn floor(&self) -> Option<K> {
        self.floor
    }

    /// Returns the value of a key in the window.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(&Reverse(*key)).map(|x| &x.0)
    }

    /// Iterates over the entries in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.entries.iter().rev().map(|(Reverse(k), x)| (k, &x.0))
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the window is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the total cost of all entries.
    pub fn cost(&self) -> usize {
        self.cost
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    fn insert_and_shrink(window: &mut DedupWindow<u32, ()>, key: u32, cost: usize) -> Seen {
        let seen = window.insert(key, (), cost);
        while window.shrink().is_some() {}
        seen
    }

    fn keys(window: &DedupWindow<u32, ()>) -> Vec<u32> {
        window.iter().map(|x| *x.0).collect()
    }

    #[test]
    fn no_key_is_new_twice() {
        let mut rng = Rng::seeded(7);
        let mut window = DedupWindow::new(16, usize::MAX);
        let mut new = [0; 64];
        for _ in 0..2_000 {
            let key = rng.below(64);
            if insert_and_shrink(&mut window, key, 1) == Seen::New {
                new[key as usize] += 1;
            }
        }
        assert!(new.iter().all(|n| *n <= 1), "{new:?}");
        assert_eq!(keys(&window), (48..64).collect::<Vec<_>>());
        assert_eq!(insert_and_shrink(&mut window, 3, 1), Seen::Old);
    }

    /// This holds under the cost limit as well as the count limit.
    #[test]
    fn contents_are_independent_of_arrival_order() {
        for seed in 0..200 {
            let mut rng = Rng::seeded(seed);
            let mut all: Vec<(u32, usize)> =
                (0..40).map(|k| (k, 1 + rng.below(20) as usize)).collect();
            let windows = [(); 2].map(|()| {
                for i in (1..all.len()).rev() {
                    all.swap(i, rng.below(i as u32 + 1) as usize);
                }
                let mut window = DedupWindow::new(20, 100);
                all.iter().for_each(|(key, cost)| {
                    insert_and_shrink(&mut window, *key, *cost);
                });
                assert!(window.cost() <= 100 && window.len() <= 20);
                keys(&window)
            });
            assert_eq!(windows[0], windows[1], "seed {seed}");
        }
    }

    #[test]
    fn windows_with_different_limits_converge_at_the_higher_floor() {
        let (mut small, mut large) = (DedupWindow::new(2, 99), DedupWindow::new(9, 99));
        for key in 1..=5 {
            insert_and_shrink(&mut small, key, 1);
            insert_and_shrink(&mut large, key, 1);
        }
        large.raise(small.floor().unwrap());
        while large.shrink().is_some() {}
        assert_eq!(keys(&small), keys(&large));
    }
}

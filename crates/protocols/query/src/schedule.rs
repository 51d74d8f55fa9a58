use bruit_proto::Time;
use std::collections::{BTreeMap, BTreeSet};

/// A due time for each of many keys, so that they can share one timer.
#[derive(Debug)]
pub(crate) struct Schedule<K> {
    by_key: BTreeMap<K, Time>,
    by_time: BTreeSet<(Time, K)>,
}

impl<K> Default for Schedule<K> {
    fn default() -> Self {
        Schedule { by_key: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> Schedule<K> {
    pub(crate) fn set(&mut self, key: K, due: Time) {
        self.remove(key);
        self.by_key.insert(key, due);
        self.by_time.insert((due, key));
    }

    pub(crate) fn remove(&mut self, key: K) {
        if let Some(due) = self.by_key.remove(&key) {
            self.by_time.remove(&(due, key));
        }
    }

    /// Returns the earliest due time.
    pub(crate) fn next(&self) -> Option<Time> {
        self.by_time.first().map(|(due, _)| *due)
    }

    /// Removes and returns the earliest key if it is due.
    pub(crate) fn take_due(&mut self, now: Time) -> Option<K> {
        let (_, key) = *self.by_time.first().filter(|(due, _)| *due <= now)?;
        self.remove(key);
        Some(key)
    }
}

//! Tracks the time that values may have missed while their replica was away.

use crate::key_hash::KeyHash;
use std::collections::BTreeMap;

/// The values with a TTL that may be older than their deadlines suggest: those from the disk and
/// from anti-entropy.
#[derive(Debug)]
pub(crate) struct Inherited {
    /// The milliseconds that each value may have missed. A value is *in doubt* unless that is zero.
    missed: BTreeMap<KeyHash, u64>,
    /// Whether values are still added.
    is_open: bool,
}

impl Inherited {
    pub(super) fn new() -> Inherited {
        Inherited { missed: BTreeMap::new(), is_open: true }
    }

    pub(super) fn remove(&mut self, hash: KeyHash) {
        self.missed.remove(&hash);
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    pub(super) fn add(&mut self, hash: KeyHash) {
        self.missed.insert(hash, 0);
    }

    /// Adds values again, beginning with these.
    pub(super) fn reopen(&mut self, hashes: Vec<KeyHash>) {
        self.is_open = true;
        for hash in hashes {
            self.missed.entry(hash).or_default();
        }
    }

    /// Returns the milliseconds that a value in doubt may have missed.
    pub(super) fn missed(&self, hash: KeyHash) -> Option<u64> {
        self.missed.get(&hash).copied().filter(|missed| *missed > 0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.missed.is_empty()
    }

    /// Exempts all values, present and future, from [`doubt`](Inherited::doubt).
    /// None may be in doubt.
    pub(crate) fn trust(&mut self) {
        *self = Inherited { missed: BTreeMap::new(), is_open: false };
    }

    /// Puts the inherited values in doubt: peers receive them with `missed` milliseconds less to
    /// live.
    pub(crate) fn doubt(&mut self, missed: u64) {
        for total in self.missed.values_mut() {
            *total = total.saturating_add(missed);
        }
    }

    /// Returns the keys whose values are in doubt.
    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = KeyHash> {
        self.missed.iter().filter(|(_, missed)| **missed > 0).map(|(hash, _)| *hash)
    }

    /// Ends the doubt about a value, because a peer has supplied its deadline.
    pub(crate) fn clear_doubt(&mut self, hash: KeyHash) {
        if let Some(missed) = self.missed.get_mut(&hash) {
            *missed = 0;
        }
    }
}

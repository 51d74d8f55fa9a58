//! The table's part in an audit of TTLs: it collects a peer's copies, and adopts their deadlines.

use super::Table;
use super::entry::Entry;
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::row::Row;
use std::collections::BTreeSet;

impl Table {
    /// Returns a key's remaining TTL in milliseconds, with the conventions of [`Item::remaining`].
    pub(crate) fn remaining(&self, hash: KeyHash) -> u64 {
        self.entry(hash)
            .and_then(Entry::row)
            .map_or(0, |row| self.remaining_ttl(row).unwrap_or(u64::MAX))
    }

    /// Returns the keys whose values have a TTL, ordered by deadline.
    pub(crate) fn expiring(&self) -> impl DoubleEndedIterator<Item = KeyHash> {
        self.deadlines
            .iter()
            .map(|(_, hash)| *hash)
            .filter(|hash| self.entry(*hash).is_some_and(|entry| entry.row().is_some()))
    }

    pub(super) fn has_ttl(&self, hash: KeyHash) -> bool {
        self.entry(hash).and_then(Entry::row).is_some_and(|row| row.lifetime().is_some())
    }

    /// Returns the value to which a peer's lifetime applies, even if it has expired provisionally.
    pub(crate) fn auditable_row(&self, hash: KeyHash) -> Option<&Row> {
        let row = self.entry(hash).and_then(Entry::row).or(self.provisionally_expired.get(&hash));
        row.filter(|row| row.lifetime().is_some())
    }

    /// Starts retaining the first duplicate that arrives of the current version of each of these
    /// keys.
    pub(crate) fn collect_duplicates(&mut self, hashes: BTreeSet<KeyHash>) {
        self.audited = hashes;
    }

    /// Returns whether a duplicate of this version was awaited. It no longer is afterwards.
    pub(super) fn end_wait_for(&mut self, id: KeyVersion) -> bool {
        self.audited.contains(&id.key)
            && self.version_of(id.key) == Some(id)
            && self.audited.remove(&id.key)
    }

    pub(crate) fn take_duplicates(&mut self) -> Vec<Item> {
        std::mem::take(&mut self.duplicates)
    }

    /// Replaces an entry with a peer's copy of the same version, in order to adopt the peer's
    /// deadline. That copy may have been delayed too.
    pub(crate) fn correct(&mut self, item: Item) {
        let hash = item.version().key;
        self.set(hash, Some(self.entry_from_wire(item)));
        if self.has_ttl(hash) {
            self.unconfirmed.add_delayed(hash);
        }
        self.unsaved.add(hash);
    }
}

//! Moves entries between the table and its [displaced](super::displaced) ones.

use super::{Entry, LossCause, LostWrite, Table};
use crate::generation::PURGE_WRITER;
use crate::key_hash::KeyHash;
use crate::row::Row;
use crate::shared::SHARED_PREFIX;
use crate::version::Version;
use bruit_data_structures::{Ledger, Order, Span};

fn is_shared(entry: &Entry) -> bool {
    entry.row().is_some_and(|row| row.key().starts_with(SHARED_PREFIX))
}

impl Table {
    /// Returns the writes that merges and purges have discarded on this node. They are kept, also
    /// across restarts, until [`forget_lost`](crate::Kv::forget_lost) is called.
    pub fn lost(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.displaced.lost()
    }

    /// Returns the version of a key that a running merge holds back.
    pub fn held_version(&self, key: &str) -> Option<Version> {
        self.displaced.held(KeyHash::of(key)).map(Entry::version)
    }

    /// Takes all entries out of the table. Shared keys stay, because endpoint state merges them
    /// anyway.
    pub(crate) fn hold_all(&mut self) {
        self.release_held();
        self.displaced.forget_newcomers();
        let hashes: Vec<KeyHash> =
            self.versions(Order::KeyHash, Span::ALL).map(|version| version.key).collect();
        for hash in hashes {
            if let Some(entry) = self.entry(hash).filter(|entry| !is_shared(entry)).cloned() {
                self.set(hash, None);
                self.displaced.hold(hash, entry, &mut self.unsaved);
            }
        }
        // The keys have not been deleted, so watches must read them again instead.
        self.journal.invalidate();
    }

    /// Removes all tombstones. They leave the disk in one batch.
    pub(crate) fn drop_tombstones(&mut self) {
        let mut hashes: Vec<KeyHash> =
            self.versions(Order::KeyHash, Span::ALL).map(|version| version.key).collect();
        hashes.retain(|hash| self.entry(*hash).is_some_and(|entry| entry.row().is_none()));
        for hash in &hashes {
            self.set(*hash, None);
            self.unsaved.add(*hash);
        }
        self.unsaved.tie(hashes.iter().copied());
    }

    /// Puts back the held entries whose keys the table does not have, and records the others as
    /// lost.
    pub(crate) fn release_held(&mut self) {
        for (hash, held) in self.displaced.take_held() {
            self.displaced.mark_dirty((hash, None), &mut self.unsaved);
            match self.entry(hash).cloned() {
                None if self.horizon.target_generation().covers(held.version().at) => {
                    if let Some(row) = held.row() {
                        self.save_purged(row);
                    }
                }
                None => self.set(hash, Some(held)),
                // A tombstone does not reveal that its key is shared.
                Some(kept) if is_shared(&kept) => {
                    if held.version() > kept.version() {
                        self.set(hash, Some(held));
                    }
                }
                Some(kept) => {
                    let cause = LossCause::Merge;
                    self.displaced.record_loss(
                        hash,
                        &held,
                        &kept,
                        cause,
                        self.now,
                        &mut self.unsaved,
                    )
                }
            }
        }
    }

    /// Records a value that a horizon has dropped as lost, unless it has expired.
    pub(crate) fn save_purged(&mut self, row: &Row) {
        self.displaced.save_purged(row, self.now, &mut self.unsaved);
    }

    /// Records a key's value as lost if `entry`, which is about to replace it, was written in
    /// another database or stands for a horizon.
    pub(super) fn save_overwritten(&mut self, hash: KeyHash, entry: &Entry) {
        if entry.version().by == PURGE_WRITER {
            // An expiring tombstone replaces only what a client has overwritten.
            if let Entry::Tombstone(_) = entry
                && let Some(row) = self.entry(hash).and_then(Entry::row).cloned()
            {
                self.save_purged(&row);
            }
            return;
        }
        if let Some(cause) = self.displaced.cause_to_save(hash, entry.version())
            && let Some(old) = self.entry(hash).filter(|old| !is_shared(old)).cloned()
        {
            self.displaced.record_loss(hash, &old, entry, cause, self.now, &mut self.unsaved);
        }
    }
}

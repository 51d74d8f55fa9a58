//! Finds, copies, drops and sweeps the old entries, as the [`Horizon`] of the table moves.

use super::{Entry, Horizon, Table, tombstone};
use crate::compare::RangeChecksums;
use crate::generation::{Generation, PURGE_WRITER, Refusal, StoredGeneration};
use crate::item::{Item, KeyVersion, key_version};
use crate::key_hash::KeyHash;
use crate::row::{Lifetime, NEVER};
use crate::version::Version;
use bruit_data_structures::{Hlc, Ledger, Order, Span};
use bruit_proto::{PeerId, mutant};
use std::collections::BTreeSet;

/// The number of entries that a scan handles in one turn, which takes a few milliseconds.
pub(crate) const SCAN_STEP: usize = 2000;

/// The tombstones up to some timestamp.
#[derive(Debug, Default)]
pub(crate) struct OldTombstones {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    pub(crate) newest: Option<Hlc>,
}

impl Table {
    /// Returns the generation that the data belongs to.
    pub fn generation(&self) -> &Generation {
        self.horizon.generation()
    }

    pub(crate) fn old_tombstones(&self, up_to: Hlc, spared: &BTreeSet<KeyHash>) -> OldTombstones {
        let mut old = OldTombstones::default();
        for (position, entry) in self.rows.iter(Span::ALL) {
            if entry.row().is_none()
                && entry.version().at <= up_to
                && !spared.contains(&KeyHash::at(position))
            {
                old.count += 1;
                old.bytes += entry.cost();
                old.newest = old.newest.max(Some(entry.version().at));
            }
        }
        old
    }

    /// Returns the positions of the tombstones up to the horizon, unless there are over `limit`.
    pub(crate) fn kept_tombstones(&self, limit: usize) -> Option<Vec<u64>> {
        let kept = self.rows.iter(Span::ALL).filter(|(_, entry)| {
            entry.row().is_none() && self.generation().covers(entry.version().at)
        });
        let positions: Vec<u64> = kept.map(|(position, _)| position.0).take(limit + 1).collect();
        (positions.len() <= limit).then_some(positions)
    }

    /// Returns the checksums of the values up to a timestamp. Writes of new keys do not affect them.
    pub(crate) fn old_value_checksums(&self, up_to: Hlc) -> RangeChecksums {
        let mut checksums = RangeChecksums::default();
        for (position, entry) in self.rows.iter(Span::ALL) {
            if entry.row().is_some() && entry.version().at <= up_to {
                let version = key_version(KeyHash::at(position), entry.version());
                let checksum = &mut checksums[(position.0 >> 60) as usize];
                *checksum = checksum.wrapping_add(version.fingerprint(position.0));
            }
        }
        checksums
    }

    /// Starts a move to `target`. Unless `keeps_all` is set, old entries stay only if the donor has
    /// their keys.
    pub(crate) fn begin_transition(&mut self, target: Generation, keeps_all: bool) {
        self.clock.on_restored(target.horizon());
        self.horizon.begin_transition(target, !keeps_all && self.bytes > 0);
    }

    /// Exempts the tombstones of these keys from the sweep of the transition.
    pub(crate) fn spare(&mut self, keys: &BTreeSet<KeyHash>) {
        for &hash in keys {
            self.horizon.retain(hash);
            if self.retained_in(hash).is_some() {
                self.unsaved.add(hash);
            }
        }
    }

    /// Merges an item of the donor's copy. Returns `true` if it was stored. No value is dropped
    /// yet, because the replica may still refuse the generation.
    pub(super) fn insert_copied(&mut self, item: Item) -> bool {
        if !self.horizon.is_in_transition() {
            return false;
        }
        let id = item.version();
        let may_be_deleted = self.horizon.may_have_deleted(id.at);
        let mut is_stored = false;
        let version = Version { at: id.at, by: id.by };
        let may_drop = self.horizon.retained().is_some();
        match self.entry(id.key) {
            None if may_be_deleted && matches!(item, Item::Value(_)) => {
                self.horizon.on_revived(id.key);
            }
            Some(entry @ Entry::Value(row))
                if may_drop
                    && id.by == PURGE_WRITER
                    && row.version() < version
                    && (item.is_permanent() || entry.horizon() == NEVER) =>
            {
                self.horizon.supersede(id.key, self.entry_from_wire(item));
            }
            // Once the donor's entry is collected, followers sweep their tombstones for this key.
            // One of them may supersede the local value, which therefore must not spread.
            Some(Entry::Value(row))
                if may_drop
                    && !item.is_permanent()
                    && self.horizon.target_generation().covers(row.version().at)
                    && row.version() > version =>
            {
                // The donor's value stays overwritten. The tombstone lasts only as long as that
                // entry would have, so that other followers drop their later values in the same
                // way.
                let version =
                    just_below(row.version().at).max(Version { by: PURGE_WRITER, ..version });
                let horizon = self.entry_from_wire(item).horizon();
                self.horizon.supersede(id.key, tombstone(version, horizon));
            }
            _ => {
                if may_be_deleted && item.is_permanent() {
                    self.make_permanent(id.key);
                }
                is_stored = self.store(item);
            }
        }
        let is_old = self.horizon.target_generation().covers(id.at)
            || mutant("follower drops recent entries");
        if is_old && self.entry(id.key).is_some() {
            self.horizon.retain(id.key);
        }
        is_stored
    }

    /// Drops a value that [`scan_doomed`](Table::scan_doomed) has found, and saves it as lost.
    pub(crate) fn drop_value(&mut self, hash: KeyHash) {
        let Some(dropped) = self.version_of(hash) else { return };
        let below = Entry::Tombstone(just_below(dropped.at));
        let replacement = self.horizon.superseding(hash).cloned().unwrap_or(below);
        // Watches see a delete that is later than the value.
        let horizon = Version { at: self.horizon.target_generation().horizon(), by: PURGE_WRITER };
        let delete = Entry::Tombstone(horizon);
        self.save_overwritten(hash, &delete);
        self.replace(hash, delete);
        self.set(hash, Some(replacement));
    }

    /// Keeps an entry from being collected, because it supersedes a version without a TTL.
    fn make_permanent(&mut self, hash: KeyHash) {
        let Some(entry) = self.entry(hash).filter(|entry| entry.horizon() != NEVER) else { return };
        let permanent = match entry.row() {
            Some(row) => {
                let lifetime = row.lifetime().map(|old| Lifetime { horizon: NEVER, ..old });
                Entry::Value(row.with_lifetime(lifetime))
            }
            None => Entry::Tombstone(entry.version()),
        };
        self.set(hash, Some(permanent));
        self.unsaved.add(hash);
    }

    /// Returns `true` if the local data shows the reason for a refusal.
    pub(crate) fn confirms(&self, Refusal { key, held, .. }: &Refusal) -> bool {
        self.version_of(*key).map(|version| version.at) == *held
            && (held.is_none() || self.remaining(*key) > 0)
            && !self.horizon.is_partial()
    }

    /// Returns the versions that `writer` has written after a timestamp, newest first.
    pub(crate) fn written_after(&self, writer: PeerId, timestamp: Hlc) -> Vec<KeyVersion> {
        let mut versions: Vec<_> = self
            .versions(Order::KeyHash, Span::ALL)
            .filter(|version| version.by == writer && version.at > timestamp)
            .collect();
        versions.sort_by_key(|version| std::cmp::Reverse(version.at));
        versions
    }

    /// Returns the old entries in one step of a scan of `span`, and the span that remains.
    fn scan_old(&self, span: Span) -> (Vec<Scanned>, Option<Span>) {
        let Some(retained) = self.horizon.retained() else { return (Vec::new(), None) };
        let mut entries = self.rows.iter(span);
        let mut old = Vec::new();
        for (position, entry) in entries.by_ref().take(SCAN_STEP) {
            let is_value = entry.row().is_some();
            if self.horizon.target_generation().covers(entry.version().at)
                || (is_value && mutant("follower drops recent entries"))
            {
                let hash = KeyHash::at(position);
                old.push(Scanned { hash, is_value, is_retained: retained.contains(&hash) });
            }
        }
        (old, entries.next().map(|(from, _)| Span { from, ..span }))
    }

    /// Takes one step in finding the old values that cannot stay. Also returns the remaining span.
    pub(crate) fn scan_doomed(&mut self, span: Span) -> (Vec<KeyHash>, Option<Span>) {
        let (old, rest) = self.scan_old(span);
        let mut doomed = Vec::new();
        for Scanned { hash, is_value, is_retained } in old {
            let may_stay = is_retained && self.horizon.superseding(hash).is_none();
            if is_value && !may_stay && !mutant("follower keeps what a purge removed") {
                doomed.push(hash);
            } else if !is_value && is_retained {
                // Its row needs the mark of `retained_in`.
                self.unsaved.add(hash);
            }
        }
        (doomed, rest)
    }

    /// Takes one step in removing the old tombstones. Returns the remaining span.
    pub(crate) fn sweep(&mut self, span: Span) -> Option<Span> {
        let (old, rest) = self.scan_old(span);
        for Scanned { hash, is_value, is_retained } in old {
            if !is_value && !is_retained {
                self.set(hash, None);
                self.unsaved.add(hash);
            }
        }
        rest
    }

    /// Returns the generation whose sweep must spare this key's tombstone, because other replicas
    /// still have an older value. The log records it for a sweep that resumes after a crash.
    pub(crate) fn retained_in(&self, hash: KeyHash) -> Option<u64> {
        let is_spared =
            self.horizon.retained()?.contains(&hash) && self.entry(hash)?.row().is_none();
        is_spared.then(|| self.horizon.target_generation().id())
    }

    /// Restores the generation, after the entries. `marks` are results of
    /// [`retained_in`](Table::retained_in).
    pub(crate) fn restore_generation(
        &mut self,
        stored: StoredGeneration,
        marks: &[(KeyHash, u64)],
    ) {
        self.clock.on_restored(stored.generation.horizon());
        let id = stored.generation.id();
        let marked = marks.iter().filter(|(_, mark)| *mark == id).map(|(hash, _)| *hash);
        // A value that has stayed can still turn into a tombstone.
        self.horizon = Horizon::restore(stored, marked.chain(self.expiring()));
    }
}

/// Returns the version of the tombstone for a dropped value. After a crash before the commit, it
/// can spread to protected replicas. So it keeps only the earlier versions out.
fn just_below(dropped: Hlc) -> Version {
    Version { at: Hlc(dropped.0.saturating_sub(1)), by: PURGE_WRITER }
}

struct Scanned {
    hash: KeyHash,
    is_value: bool,
    is_retained: bool,
}

//! The rules for *old* entries, which are those up to the horizon of a [`Generation`].
//!
//! An old item may have been superseded by a purged tombstone, so the table accepts it only from a
//! replica of the same generation. Newer items flow between generations as usual.

use super::{Entry, Table, tombstone};
use crate::compare::RangeChecksums;
use crate::generation::{Generation, PURGE_WRITER, Refusal, StoredGeneration};
use crate::item::{Item, KeyVersion, key_version};
use crate::key_hash::KeyHash;
use crate::mirror::CopyOrigin;
use crate::row::{Lifetime, NEVER};
use crate::version::Version;
use bruit_data_structures::{Hlc, Ledger, Order, Span};
use bruit_proto::{PeerId, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The number of entries that a scan handles in one turn, which takes a few milliseconds.
pub(crate) const SCAN_STEP: usize = 2000;

#[derive(Debug, Default)]
pub(super) struct Horizon {
    generation: Generation,
    /// Whether the old entries may differ from those of the generation, because the log was damaged
    /// or some did not fit.
    is_partial: bool,
    /// Whether the generation is stored while tombstones remain to be removed.
    is_sweeping: bool,
    transition: Option<Transition>,
    /// Whether the message that is being handled belongs to the transfer of the transition.
    is_receiving_copy: bool,
    /// The lowest timestamp of the mirror's copies that have arrived since a purger last asked.
    oldest_arrival: Option<Hlc>,
}

/// A move to another generation.
#[derive(Debug, Default)]
struct Transition {
    target: Generation,
    /// The keys whose old entries stay, or `None` if all do.
    retained: Option<BTreeSet<KeyHash>>,
    /// Whether the target may have keys that the current generation has purged.
    is_fork: bool,
    /// Such a key, once the copy has had one.
    revived: Option<KeyHash>,
    /// The keys whose values must give way to this tombstone.
    superseded: BTreeMap<KeyHash, Entry>,
}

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
        &self.horizon.generation
    }

    /// Returns the generation that the table is moving to, or else the current one.
    pub(crate) fn target_generation(&self) -> &Generation {
        self.horizon.transition.as_ref().map_or(self.generation(), |transition| &transition.target)
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.horizon.is_partial
    }

    pub(crate) fn set_partial(&mut self, is_partial: bool) {
        self.horizon.is_partial = is_partial;
    }

    pub(crate) fn is_in_transition(&self) -> bool {
        self.horizon.transition.is_some()
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.horizon.is_sweeping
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

    /// Records that a peer's item has been stored.
    pub(super) fn on_arrival(&mut self, version: KeyVersion) {
        if CopyOrigin::of_writer(version.by).is_some() {
            let oldest = self.horizon.oldest_arrival.get_or_insert(version.at);
            *oldest = version.at.min(*oldest);
        }
    }

    /// Returns whether a mirror's copy up to `horizon` has arrived since the last call.
    pub(crate) fn take_old_arrival(&mut self, horizon: Hlc) -> bool {
        self.horizon.oldest_arrival.take().is_some_and(|at| at <= horizon)
    }

    /// Adds the id of the generation to an outgoing item, if it is old.
    pub(super) fn with_generation(&self, item: Item, timestamp: Hlc) -> Item {
        if self.generation().covers(timestamp) && !self.is_partial() {
            item.with_generation(self.generation().id())
        } else {
            item
        }
    }

    /// Returns `true` if a received item cannot undo a purged delete, or disturb a transition.
    pub(super) fn passes_horizon(&self, item: &Item) -> bool {
        let timestamp = match item {
            Item::Value(row) => row.version().at,
            Item::Gone(_, tombstone) => tombstone.stamp.at,
        };
        !self.target_generation().covers(timestamp)
            || (self.horizon.transition.is_none() && item.generation() == self.generation().id())
            || mutant("late item passes the horizon")
    }

    /// Starts a move to `target`. Unless `keeps_all` is set, old entries stay only if the donor has
    /// their keys.
    pub(crate) fn begin_transition(&mut self, target: Generation, keeps_all: bool) {
        self.clock.on_restored(target.horizon());
        // A partial copy cannot tell the keys that it has purged from those that it has lost.
        let is_fork = !target.descends_from(self.generation())
            && !self.is_partial()
            && !mutant("forked purge is forgotten");
        let retained = (!keeps_all && self.bytes > 0).then(BTreeSet::new);
        self.horizon.transition =
            Some(Transition { target, retained, is_fork, ..Transition::default() });
    }

    /// Exempts the tombstones of these keys from the sweep of the transition.
    pub(crate) fn spare(&mut self, keys: &BTreeSet<KeyHash>) {
        if let Some(Transition { retained: Some(retained), .. }) = &mut self.horizon.transition {
            retained.extend(keys);
        }
        for &hash in keys {
            if self.retained_in(hash).is_some() {
                self.unsaved.add(hash);
            }
        }
    }

    pub(crate) fn set_receiving_copy(&mut self, is_receiving: bool) {
        self.horizon.is_receiving_copy = is_receiving;
    }

    pub(super) fn is_receiving_copy(&self) -> bool {
        self.horizon.is_receiving_copy
    }

    /// Merges an item of the donor's copy. Returns `true` if it was stored. No value is dropped
    /// yet, because the replica may still refuse the generation.
    pub(super) fn insert_copied(&mut self, item: Item) -> bool {
        let Some(mut transition) = self.horizon.transition.take() else { return false };
        let id = item.version();
        let may_be_deleted = transition.is_fork && self.generation().covers(id.at);
        let mut is_stored = false;
        let version = Version { at: id.at, by: id.by };
        let may_drop = transition.retained.is_some();
        match self.entry(id.key) {
            None if may_be_deleted && matches!(item, Item::Value(_)) => {
                transition.revived = Some(id.key);
            }
            Some(entry @ Entry::Value(row))
                if may_drop
                    && id.by == PURGE_WRITER
                    && row.version() < version
                    && (item.is_permanent() || entry.horizon() == NEVER) =>
            {
                transition.superseded.insert(id.key, self.entry_from_wire(item));
            }
            // Once the donor's entry is collected, followers sweep their tombstones for this key.
            // One of them may supersede the local value, which therefore must not spread.
            Some(Entry::Value(row))
                if may_drop
                    && !item.is_permanent()
                    && transition.target.covers(row.version().at)
                    && row.version() > version =>
            {
                // The donor's value stays overwritten. The tombstone lasts only as long as that
                // entry would have, so that other followers drop their later values in the same
                // way.
                let version =
                    just_below(row.version().at).max(Version { by: PURGE_WRITER, ..version });
                let horizon = self.entry_from_wire(item).horizon();
                transition.superseded.insert(id.key, tombstone(version, horizon));
            }
            _ => {
                if may_be_deleted && item.is_permanent() {
                    self.make_permanent(id.key);
                }
                is_stored = self.store(item);
            }
        }
        let is_old = transition.target.covers(id.at) || mutant("follower drops recent entries");
        if is_old
            && self.entry(id.key).is_some()
            && let Some(retained) = &mut transition.retained
        {
            retained.insert(id.key);
        }
        self.horizon.transition = Some(transition);
        is_stored
    }

    /// Drops a value that [`scan_doomed`](Table::scan_doomed) has found, and saves it as lost.
    pub(crate) fn drop_value(&mut self, hash: KeyHash) {
        let Some(dropped) = self.version_of(hash) else { return };
        let below = Entry::Tombstone(just_below(dropped.at));
        let replacement = self.superseding(hash).cloned().unwrap_or(below);
        // Watches see a delete that is later than the value.
        let horizon = Version { at: self.target_generation().horizon(), by: PURGE_WRITER };
        let delete = Entry::Tombstone(horizon);
        self.save_overwritten(hash, &delete);
        self.replace(hash, delete);
        self.set(hash, Some(replacement));
    }

    fn superseding(&self, hash: KeyHash) -> Option<&Entry> {
        self.horizon.transition.as_ref()?.superseded.get(&hash)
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

    /// Returns a key of the donor's copy that the current generation counts as deleted.
    pub(crate) fn revived_key(&self) -> Option<KeyHash> {
        self.horizon.transition.as_ref()?.revived
    }

    /// Returns `true` if the local data shows the reason for a refusal.
    pub(crate) fn confirms(&self, Refusal { key, held, .. }: &Refusal) -> bool {
        self.version_of(*key).map(|version| version.at) == *held
            && (held.is_none() || self.remaining(*key) > 0)
            && !self.is_partial()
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

    fn retained(&self) -> Option<&BTreeSet<KeyHash>> {
        self.horizon.transition.as_ref()?.retained.as_ref()
    }

    /// Returns the old entries in one step of a scan of `span`, and the span that remains.
    fn scan_old(&self, span: Span) -> (Vec<Scanned>, Option<Span>) {
        let Some(retained) = self.retained() else { return (Vec::new(), None) };
        let mut entries = self.rows.iter(span);
        let mut old = Vec::new();
        for (position, entry) in entries.by_ref().take(SCAN_STEP) {
            let is_value = entry.row().is_some();
            if self.target_generation().covers(entry.version().at)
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
            let may_stay = is_retained && self.superseding(hash).is_none();
            if is_value && !may_stay && !mutant("follower keeps what a purge removed") {
                doomed.push(hash);
            } else if !is_value && is_retained {
                // Its row needs the mark of `retained_in`.
                self.unsaved.add(hash);
            }
        }
        (doomed, rest)
    }

    /// Makes the target the current generation.
    pub(crate) fn commit_transition(&mut self) {
        self.horizon.generation = self.target_generation().clone();
        self.horizon.is_sweeping = true;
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

    pub(crate) fn end_sweep(&mut self) {
        self.horizon.is_sweeping = false;
    }

    pub(crate) fn end_transition(&mut self) {
        self.horizon.transition = None;
    }

    /// Returns the generation whose sweep must spare this key's tombstone, because other replicas
    /// still have an older value. The log records it for a sweep that resumes after a crash.
    pub(crate) fn retained_in(&self, hash: KeyHash) -> Option<u64> {
        let is_spared = self.retained()?.contains(&hash) && self.entry(hash)?.row().is_none();
        is_spared.then(|| self.target_generation().id())
    }

    /// Returns the generation in its on-disk form, unless the database has never been purged.
    pub(crate) fn stored_generation(&self, database: u64) -> Option<StoredGeneration> {
        self.generation().is_purged().then(|| StoredGeneration {
            database,
            generation: self.generation().clone(),
            is_sweeping: self.is_sweeping() && self.retained().is_some(),
            is_partial: self.is_partial(),
        })
    }

    /// Restores the generation, after the entries. `marks` are results of
    /// [`retained_in`](Table::retained_in).
    pub(crate) fn restore_generation(
        &mut self,
        stored: StoredGeneration,
        marks: &[(KeyHash, u64)],
    ) {
        let StoredGeneration { generation, is_sweeping, is_partial, .. } = stored;
        self.clock.on_restored(generation.horizon());
        let transition = is_sweeping.then(|| {
            let marked = marks.iter().filter(|(_, id)| *id == generation.id());
            // A value that has stayed can still turn into a tombstone.
            let retained = marked.map(|(hash, _)| *hash).chain(self.expiring()).collect();
            Transition {
                target: generation.clone(),
                retained: Some(retained),
                ..Transition::default()
            }
        });
        self.horizon =
            Horizon { generation, is_partial, is_sweeping, transition, ..Horizon::default() };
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

//! The entries that an automatic merge or a purge takes out of the [`Table`].
//!
//! A node of the younger database *holds* its entries outside the table, where no peer can get
//! them, while it copies the established database. Then it puts back those whose keys are free. The
//! others are *lost*, and are kept until the application has saved them, like the values that a
//! [horizon](super::horizon) drops.
//!
//! In the operator's merge the last write wins. The values that lose are kept in the same way, but
//! as *overwritten*: that was asked for, and is no fault.

use super::{Entry, Table};
use crate::generation::PURGE_WRITER;
use crate::item::Item;
use crate::key_hash::KeyHash;
use crate::row::{Lifetime, Row};
use crate::shared::SHARED_PREFIX;
use crate::version::Version;
use bruit_data_structures::{Hlc, Ledger, Order, Span};
use bruit_proto::{Duration, Malformed, PeerId, Reader, Wall, Wire};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of writers in [`Displaced::newcomers`]: as many as join in the minute in
/// which a database is young.
const MAX_NEWCOMERS: usize = 1024;
/// Ends the row of a lost write whose cause is a purge.
const PURGED: u8 = 1;
/// Ends the row of an overwritten value.
const OVERWRITTEN: u8 = 2;

/// The reason why a write was discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossCause {
    /// It gave way in an automatic merge of two databases.
    Merge,
    /// It is older than the horizon of a purge, and the purging node did not have it. It had either
    /// been deleted, or never been replicated to that node.
    Purge,
    /// A later write of the other database has replaced it in a merge that the operator requested.
    ExplicitMerge,
}

/// A put or delete that an automatic merge of two databases or a purge has discarded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostWrite {
    /// The key.
    pub key: String,
    /// The version of the write.
    pub version: Version,
    /// The value, or `None` for a delete.
    pub value: Option<Vec<u8>>,
    /// The TTL that remained when the write was discarded.
    pub ttl: Option<Duration>,
    /// Why the write was discarded.
    pub cause: LossCause,
}

/// Identifies a row of the log: that of a held entry, or with a version that of a lost write.
pub(crate) type RowId = (KeyHash, Option<Version>);

/// A lost write. The lifetime of its row is a remaining duration.
#[derive(Debug)]
struct Lost {
    row: Row,
    is_delete: bool,
    cause: LossCause,
}

#[derive(Debug, Default)]
pub(super) struct Displaced {
    held: BTreeMap<KeyHash, Entry>,
    lost: BTreeMap<(KeyHash, Version), Lost>,
    /// The number of lost writes that this process has recorded or restored.
    lost_total: u64,
    overwritten: BTreeMap<(KeyHash, Version), Lost>,
    /// When this node last learned of an operator's merge. Earlier writes may be of either database.
    merged_at: Option<Hlc>,
    /// The rows that must be written together with the entry of their key.
    dirty: BTreeSet<RowId>,
    /// The writers that have come from a younger database, and when. Their entries can
    /// overwrite a value that their donor lacked.
    newcomers: BTreeMap<PeerId, Hlc>,
}

impl Displaced {
    fn add_lost(&mut self, hash: KeyHash, lost: Lost) {
        if lost.cause == LossCause::ExplicitMerge {
            self.overwritten.insert((hash, lost.row.version()), lost);
        } else {
            self.lost.insert((hash, lost.row.version()), lost);
            self.lost_total += 1;
        }
    }

    fn get(&self, id: (KeyHash, Version)) -> Option<&Lost> {
        self.lost.get(&id).or_else(|| self.overwritten.get(&id))
    }
}

impl Lost {
    fn to_write(&self) -> LostWrite {
        let Lost { row, is_delete, cause } = self;
        LostWrite {
            key: row.key().to_owned(),
            version: row.version(),
            value: (!is_delete).then(|| row.value().to_vec()),
            ttl: row.lifetime().map(|lifetime| Duration::from_millis(lifetime.until)),
            cause: *cause,
        }
    }
}

fn is_shared(entry: &Entry) -> bool {
    entry.row().is_some_and(|row| row.key().starts_with(SHARED_PREFIX))
}

impl Table {
    /// Returns the writes that automatic merges and purges have discarded on this node.
    pub fn lost(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.displaced.lost.values().map(Lost::to_write)
    }

    pub(crate) fn overwritten(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.displaced.overwritten.values().map(Lost::to_write)
    }

    pub(crate) fn begin_explicit_merge(&mut self) {
        self.set_merged_at(Hlc::at(self.clock.wall()));
    }

    pub(crate) fn set_merged_at(&mut self, at: Hlc) {
        self.displaced.merged_at = Some(at);
    }

    pub(crate) fn merged_at(&self) -> Option<Hlc> {
        self.displaced.merged_at
    }

    /// Returns the version of a key that a running merge holds back.
    pub fn held_version(&self, key: &str) -> Option<Version> {
        self.displaced.held.get(&KeyHash::of(key)).map(Entry::version)
    }

    pub(crate) fn lost_total(&self) -> u64 {
        self.displaced.lost_total
    }

    pub(crate) fn is_holding(&self) -> bool {
        !self.displaced.held.is_empty()
    }

    pub(crate) fn forget_lost(&mut self, key: &str, version: Version) {
        let hash = KeyHash::of(key);
        let Displaced { lost, overwritten, .. } = &mut self.displaced;
        if lost.remove(&(hash, version)).or(overwritten.remove(&(hash, version))).is_some() {
            self.mark_dirty((hash, Some(version)));
        }
    }

    /// Takes all entries out of the table. Shared keys stay, because endpoint state merges them
    /// anyway.
    pub(crate) fn hold_all(&mut self) {
        self.release_held();
        self.displaced.newcomers.clear();
        let hashes: Vec<KeyHash> =
            self.versions(Order::KeyHash, Span::ALL).map(|version| version.key).collect();
        for hash in hashes {
            if let Some(entry) = self.entry(hash).filter(|entry| !is_shared(entry)).cloned() {
                self.set(hash, None);
                self.displaced.held.insert(hash, entry);
                self.mark_dirty((hash, None));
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
        for (hash, held) in std::mem::take(&mut self.displaced.held) {
            self.mark_dirty((hash, None));
            match self.entry(hash).cloned() {
                None if self.target_generation().covers(held.version().at) => {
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
                Some(kept) => self.record_loss(hash, &held, &kept, LossCause::Merge),
            }
        }
    }

    /// Records `loser` as lost, unless `winner` has the same effect or it has expired.
    fn record_loss(&mut self, hash: KeyHash, loser: &Entry, winner: &Entry, cause: LossCause) {
        let version = loser.version();
        if version == winner.version()
            || loser.row().map(Row::value) == winner.row().map(Row::value)
        {
            return;
        }
        let lost = match (loser, winner) {
            (Entry::Value(row), _) if self.remaining_ttl(row) != Some(0) => {
                let lifetime = self.remaining_ttl(row).map(|until| Lifetime { until, horizon: 0 });
                Lost { row: row.with_lifetime(lifetime), is_delete: false, cause }
            }
            (Entry::Tombstone(_), Entry::Value(row)) => {
                Lost { row: Row::new(version, None, row.key(), &[]), is_delete: true, cause }
            }
            _ => return,
        };
        self.displaced.add_lost(hash, lost);
        self.mark_dirty((hash, Some(version)));
    }

    /// Records a value that a horizon has dropped as lost, unless it has expired.
    pub(crate) fn save_purged(&mut self, row: &Row) {
        let hash = row.key_hash();
        let ttl = self.remaining_ttl(row);
        if ttl == Some(0) || self.displaced.lost.contains_key(&(hash, row.version())) {
            return;
        }
        self.mark_dirty((hash, Some(row.version())));
        let row = row.with_lifetime(ttl.map(|until| Lifetime { until, horizon: 0 }));
        self.displaced.add_lost(hash, Lost { row, is_delete: false, cause: LossCause::Purge });
    }

    /// Records that the writes that `writer` has made so far may belong to a younger database.
    pub(crate) fn add_newcomer(&mut self, writer: PeerId) {
        if self.displaced.newcomers.len() < MAX_NEWCOMERS || self.is_newcomer(writer) {
            self.displaced.newcomers.insert(writer, Hlc::at(Wall(self.clock.wall().0 + 1)));
        }
    }

    pub(crate) fn is_newcomer(&self, writer: PeerId) -> bool {
        self.displaced.newcomers.contains_key(&writer)
    }

    /// Records a key's value as lost if `entry`, which is about to replace it, was written in
    /// another database or stands for a horizon.
    pub(super) fn save_overwritten(&mut self, hash: KeyHash, entry: &Entry) {
        let Version { at, by } = entry.version();
        if by == PURGE_WRITER {
            // An expiring tombstone replaces only what a client has overwritten.
            if let Entry::Tombstone(_) = entry
                && let Some(row) = self.entry(hash).and_then(Entry::row).cloned()
            {
                self.save_purged(&row);
            }
            return;
        }
        let Displaced { newcomers, merged_at, lost, overwritten, .. } = &self.displaced;
        let (cause, saved) = if newcomers.get(&by).is_some_and(|joined| at < *joined) {
            (LossCause::Merge, lost)
        } else if Some(at) < *merged_at {
            (LossCause::ExplicitMerge, overwritten)
        } else {
            return;
        };
        // Only the first value was that of the local database, which also bounds what a peer can
        // cause to be kept.
        let is_first =
            saved.range((hash, Version::default())..).next().is_none_or(|(id, _)| id.0 != hash);
        if let Some(old) = self.entry(hash).filter(|old| is_first && !is_shared(old)).cloned() {
            self.record_loss(hash, &old, entry, cause);
        }
    }

    /// Queues a row for the disk.
    pub(crate) fn mark_dirty(&mut self, id: RowId) {
        self.displaced.dirty.insert(id);
        self.unsaved.add(id.0);
    }

    /// Takes the next changed row of a key, with its contents or `None` if it must be deleted.
    pub(crate) fn take_dirty(&mut self, hash: KeyHash) -> Option<(RowId, Option<Vec<u8>>)> {
        let id = *self.displaced.dirty.range((hash, None)..).next().filter(|id| id.0 == hash)?;
        self.displaced.dirty.remove(&id);
        let encode = |item: Item, is_delete: bool| {
            let mut out = vec![u8::from(is_delete)];
            item.encode(&mut out);
            out
        };
        let contents = match id.1 {
            None => self.displaced.held.get(&hash).map(|entry| encode(entry.to_disk(hash), false)),
            Some(version) => self.displaced.get((hash, version)).map(|lost| {
                let mut out = encode(Item::Value(lost.row.clone()), lost.is_delete);
                out.extend((lost.cause == LossCause::Purge).then_some(PURGED));
                out.extend((lost.cause == LossCause::ExplicitMerge).then_some(OVERWRITTEN));
                out
            }),
        };
        Some((id, contents))
    }

    /// Loads a row that [`take_dirty`](Table::take_dirty) has produced.
    pub(crate) fn restore_displaced(
        &mut self,
        is_lost: bool,
        input: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let is_delete = input.u8()? != 0;
        let item = Item::decode(input)?;
        let hash = item.version().key;
        let cause = match input.u8() {
            Ok(PURGED) => LossCause::Purge,
            Ok(OVERWRITTEN) => LossCause::ExplicitMerge,
            _ => LossCause::Merge,
        };
        match item {
            Item::Value(row) if is_lost => {
                self.displaced.add_lost(hash, Lost { row, is_delete, cause })
            }
            Item::Gone(..) if is_lost => return Err(Malformed("lost write without a key")),
            item => _ = self.displaced.held.insert(hash, Entry::from_disk(item)),
        }
        Ok(())
    }
}

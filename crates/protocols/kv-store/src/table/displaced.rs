//! The entries that an automatic merge or a purge takes out of the [`Table`](super::Table).
//!
//! A node of the younger database *holds* its entries outside the table, where no peer can get
//! them, while it copies the established database. Then it puts back those whose keys are free. The
//! others are *lost*, and are kept until the application has saved them, like the values that a
//! [horizon](super::horizon) drops.
//!
//! In the operator's merge the last write wins. The values that lose are kept in the same way, but
//! as *overwritten*: that was asked for, and is no fault.

use super::Entry;
use crate::item::Item;
use crate::key_hash::KeyHash;
use crate::row::{Lifetime, Row};
use crate::unsaved::Unsaved;
use crate::version::Version;
use bruit_data_structures::Hlc;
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

/// The held, lost and overwritten entries.
#[derive(Debug, Default)]
pub(crate) struct Displaced {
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
    pub(crate) fn overwritten(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.overwritten.values().map(Lost::to_write)
    }

    pub(crate) fn begin_explicit_merge(&mut self, now: Wall) {
        self.set_merged_at(Hlc::at(now));
    }

    pub(crate) fn set_merged_at(&mut self, at: Hlc) {
        self.merged_at = Some(at);
    }

    pub(crate) fn merged_at(&self) -> Option<Hlc> {
        self.merged_at
    }

    pub(crate) fn lost_total(&self) -> u64 {
        self.lost_total
    }

    pub(crate) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    pub(crate) fn forget_lost(&mut self, key: &str, version: Version, unsaved: &mut Unsaved) {
        let hash = KeyHash::of(key);
        let Displaced { lost, overwritten, .. } = self;
        if lost.remove(&(hash, version)).or(overwritten.remove(&(hash, version))).is_some() {
            self.mark_dirty((hash, Some(version)), unsaved);
        }
    }

    /// Records `loser` as lost, unless `winner` has the same effect or it has expired.
    pub(super) fn record_loss(
        &mut self,
        hash: KeyHash,
        loser: &Entry,
        winner: &Entry,
        cause: LossCause,
        now: u64,
        unsaved: &mut Unsaved,
    ) {
        let version = loser.version();
        if version == winner.version()
            || loser.row().map(Row::value) == winner.row().map(Row::value)
        {
            return;
        }
        let lost = match (loser, winner) {
            (Entry::Value(row), _) if remaining_ttl(row, now) != Some(0) => {
                let lifetime = remaining_ttl(row, now).map(|until| Lifetime { until, horizon: 0 });
                Lost { row: row.with_lifetime(lifetime), is_delete: false, cause }
            }
            (Entry::Tombstone(_), Entry::Value(row)) => {
                Lost { row: Row::new(version, None, row.key(), &[]), is_delete: true, cause }
            }
            _ => return,
        };
        self.add_lost(hash, lost);
        self.mark_dirty((hash, Some(version)), unsaved);
    }

    /// Records that the writes that `writer` has made so far may belong to a younger database.
    pub(crate) fn add_newcomer(&mut self, writer: PeerId, now: Wall) {
        if self.newcomers.len() < MAX_NEWCOMERS || self.is_newcomer(writer) {
            self.newcomers.insert(writer, Hlc::at(Wall(now.0 + 1)));
        }
    }

    pub(crate) fn is_newcomer(&self, writer: PeerId) -> bool {
        self.newcomers.contains_key(&writer)
    }

    /// Queues a row for the disk.
    pub(crate) fn mark_dirty(&mut self, id: RowId, unsaved: &mut Unsaved) {
        self.dirty.insert(id);
        unsaved.add(id.0);
    }

    /// Takes the next changed row of a key, with its contents or `None` if it must be deleted.
    pub(crate) fn take_dirty(&mut self, hash: KeyHash) -> Option<(RowId, Option<Vec<u8>>)> {
        let id = *self.dirty.range((hash, None)..).next().filter(|id| id.0 == hash)?;
        self.dirty.remove(&id);
        let encode = |item: Item, is_delete: bool| {
            let mut out = vec![u8::from(is_delete)];
            item.encode(&mut out);
            out
        };
        let contents = match id.1 {
            None => self.held.get(&hash).map(|entry| encode(entry.to_disk(hash), false)),
            Some(version) => self.get((hash, version)).map(|lost| {
                let mut out = encode(Item::Value(lost.row.clone()), lost.is_delete);
                out.extend((lost.cause == LossCause::Purge).then_some(PURGED));
                out.extend((lost.cause == LossCause::ExplicitMerge).then_some(OVERWRITTEN));
                out
            }),
        };
        Some((id, contents))
    }

    /// Loads a row that [`take_dirty`](Displaced::take_dirty) has produced.
    pub(crate) fn restore(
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
            Item::Value(row) if is_lost => self.add_lost(hash, Lost { row, is_delete, cause }),
            Item::Gone(..) if is_lost => return Err(Malformed("lost write without a key")),
            item => _ = self.held.insert(hash, Entry::from_disk(item)),
        }
        Ok(())
    }

    /// Returns the writes that automatic merges and purges have discarded on this node.
    pub(crate) fn lost(&self) -> impl ExactSizeIterator<Item = LostWrite> {
        self.lost.values().map(Lost::to_write)
    }

    /// Records a value that a horizon has dropped as lost, unless it has expired.
    pub(super) fn save_purged(&mut self, row: &Row, now: u64, unsaved: &mut Unsaved) {
        let hash = row.key_hash();
        let ttl = remaining_ttl(row, now);
        if ttl == Some(0) || self.lost.contains_key(&(hash, row.version())) {
            return;
        }
        self.mark_dirty((hash, Some(row.version())), unsaved);
        let row = row.with_lifetime(ttl.map(|until| Lifetime { until, horizon: 0 }));
        self.add_lost(hash, Lost { row, is_delete: false, cause: LossCause::Purge });
    }

    pub(super) fn held(&self, hash: KeyHash) -> Option<&Entry> {
        self.held.get(&hash)
    }

    pub(super) fn hold(&mut self, hash: KeyHash, entry: Entry, unsaved: &mut Unsaved) {
        self.held.insert(hash, entry);
        self.mark_dirty((hash, None), unsaved);
    }

    pub(super) fn take_held(&mut self) -> BTreeMap<KeyHash, Entry> {
        std::mem::take(&mut self.held)
    }

    pub(super) fn forget_newcomers(&mut self) {
        self.newcomers.clear();
    }

    /// Returns why the value of a key must be saved before `version` replaces it, if it must.
    pub(super) fn cause_to_save(&self, hash: KeyHash, version: Version) -> Option<LossCause> {
        let Version { at, by } = version;
        let (cause, saved) = if self.newcomers.get(&by).is_some_and(|joined| at < *joined) {
            (LossCause::Merge, &self.lost)
        } else if Some(at) < self.merged_at {
            (LossCause::ExplicitMerge, &self.overwritten)
        } else {
            return None;
        };
        // Only the first value was that of the local database, which also bounds what a peer can
        // cause to be kept.
        let is_first =
            saved.range((hash, Version::default())..).next().is_none_or(|(id, _)| id.0 != hash);
        is_first.then_some(cause)
    }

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

fn remaining_ttl(row: &Row, now: u64) -> Option<u64> {
    row.lifetime().map(|lifetime| lifetime.until.saturating_sub(now))
}

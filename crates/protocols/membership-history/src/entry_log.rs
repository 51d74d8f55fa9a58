use crate::checkpoint::Checkpoint;
use crate::entry::{Entry, EntryId};
use crate::message::Checksum;
use bruit_data_structures::Seen;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The retained entries of the history, and a checkpoint that summarises the older ones.
///
/// The log retains the `limit` highest entries that it has received. When it overflows, the lowest
/// entry is *folded* into the checkpoint. Entries at or below the checkpoint are discarded from
/// then on.
///
/// **Convergence.** A checkpoint always has `limit` entries above it in its log, so it never
/// excludes one of the `limit` highest entries in the cluster. Logs that exchange their missing
/// entries therefore converge on exactly those, in any order of arrival. Once two logs are full and
/// equal, both adopt the higher checkpoint, which does not depend on order either.
///
/// **Faulty peers.** A peer's checkpoint is adopted only if the log is full and all of its entries
/// are above that checkpoint. So no checkpoint, however wrong, can remove an entry.
#[derive(Debug)]
pub struct EntryLog {
    entries: BTreeMap<EntryId, Arc<Entry>>,
    checkpoint: Option<Checkpoint>,
    /// The wrapping sum of the fingerprints of all entries.
    sum: u64,
    limit: usize,
}

impl EntryLog {
    pub(crate) fn new(limit: usize) -> EntryLog {
        EntryLog { entries: BTreeMap::new(), checkpoint: None, sum: 0, limit }
    }

    /// Creates a log with a restored checkpoint. The caller must then insert at least `limit`
    /// entries above the checkpoint.
    pub(crate) fn with_checkpoint(limit: usize, checkpoint: Checkpoint) -> EntryLog {
        EntryLog { checkpoint: Some(checkpoint), ..EntryLog::new(limit) }
    }

    /// Inserts an entry if it is new. Also returns the entry that was folded to make space, which
    /// may be the inserted one.
    pub(crate) fn insert(&mut self, entry: Arc<Entry>) -> (Seen, Option<EntryId>) {
        let seen = self.seen(&entry.id);
        if seen != Seen::New {
            return (seen, None);
        }
        self.sum = self.sum.wrapping_add(entry.id.fingerprint());
        self.entries.insert(entry.id, entry);
        if self.entries.len() <= self.limit {
            return (Seen::New, None);
        }
        let folded = self.entries.pop_first().map(|(id, _)| id);
        if let Some(id) = folded {
            self.sum = self.sum.wrapping_sub(id.fingerprint());
            self.checkpoint = Some(Checkpoint::fold(self.checkpoint, id));
        }
        (Seen::New, folded)
    }

    /// Adopts a peer's checkpoint if it is higher than the local one and below a full log. Returns
    /// whether it was adopted.
    pub(crate) fn adopt(&mut self, remote: Checkpoint) -> bool {
        let full = self.entries.len() == self.limit;
        let below = self.entries.first_key_value().is_some_and(|(lowest, _)| remote.upto < *lowest);
        let adopted = full && below && self.checkpoint < Some(remote);
        if adopted {
            self.checkpoint = Some(remote);
        }
        adopted
    }

    /// Returns whether an entry is new, retained, or at or below the checkpoint.
    pub fn seen(&self, id: &EntryId) -> Seen {
        if self.floor().is_some_and(|floor| *id <= floor) {
            Seen::Old
        } else if self.entries.contains_key(id) {
            Seen::Again
        } else {
            Seen::New
        }
    }

    /// Returns a digest of the entries and the checkpoint. Equal logs have equal digests, and an
    /// empty log has digest zero.
    pub fn digest(&self) -> u64 {
        self.sum.wrapping_add(self.checkpoint.map_or(0, |checkpoint| checkpoint.fingerprint()))
    }

    /// Returns the summary of the folded entries, if there are any.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.checkpoint
    }

    /// Returns the end of the checkpoint. Entries at or below this id are discarded.
    pub fn floor(&self) -> Option<EntryId> {
        self.checkpoint.map(|checkpoint| checkpoint.upto)
    }

    /// Iterates over the retained entries, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    /// Returns the entry with this id, if it is retained.
    pub fn get(&self, id: &EntryId) -> Option<&Arc<Entry>> {
        self.entries.get(id)
    }

    /// Returns the number of retained entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the log has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Iterates over the ids in the range from `from` (exclusive) to `upto` (inclusive).
    pub(crate) fn ids(
        &self,
        from: Option<EntryId>,
        upto: EntryId,
    ) -> impl DoubleEndedIterator<Item = EntryId> {
        let above = from.map_or(Bound::Unbounded, Bound::Excluded);
        let ids = (from < Some(upto)).then(|| self.entries.range((above, Bound::Included(upto))));
        ids.into_iter().flatten().map(|(id, _)| *id)
    }

    /// Returns the checksum of the entries in the range from `from` (exclusive) to `upto`
    /// (inclusive).
    pub(crate) fn checksum(&self, from: Option<EntryId>, upto: EntryId) -> Checksum {
        self.ids(from, upto).fold(Checksum::default(), |sum, id| sum.with(&id))
    }
}

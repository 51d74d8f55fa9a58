//! Persists received entries and the checkpoint in the background, and restores them at startup.

use crate::checkpoint::Checkpoint;
use crate::entry::{Entry, EntryId};
use crate::entry_log::EntryLog;
use bruit_proto::{Batch, Malformed, Reader, Receipt, Restored};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The first byte of an entry's key.
const ENTRY_PREFIX: u8 = b'e';
/// The key of the checkpoint.
const CHECKPOINT_KEY: &[u8] = b"c";

/// Maximum number of entries per batch. At up to 22 + 1 + 10 + 2 x 130 bytes of value and 21 of key
/// each, that is 320 KB.
const MAX_BATCH: usize = 1_024;
/// Maximum number of pending deletions, the size of a full log. Rows beyond this limit are deleted
/// at the next startup.
const MAX_PENDING_DELETES: usize = 10_000;

/// The changes to the log that are not persisted yet. At most one batch is in flight, and later
/// changes accumulate for the next.
///
/// The checkpoint is written, and the folded entries are deleted, only in a batch that leaves no
/// entry unwritten. So a persisted checkpoint always has a full log above it.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pending: Changes,
    in_flight: Option<(Receipt, Changes)>,
}

#[derive(Debug, Default)]
struct Changes {
    put: BTreeSet<EntryId>,
    delete: BTreeSet<EntryId>,
    checkpoint: bool,
}

impl Journal {
    /// Schedules an entry to be written.
    pub(crate) fn put(&mut self, id: EntryId) {
        self.pending.put.insert(id);
    }

    /// Schedules the deletion of a folded entry, and a write of the checkpoint.
    pub(crate) fn on_folded(&mut self, id: EntryId) {
        self.pending.checkpoint = true;
        if !self.pending.put.remove(&id) && self.pending.delete.len() < MAX_PENDING_DELETES {
            self.pending.delete.insert(id);
        }
    }

    /// Schedules a write of the checkpoint.
    pub(crate) fn checkpoint_changed(&mut self) {
        self.pending.checkpoint = true;
    }

    /// Returns whether no changes are pending, not counting the batch in flight.
    pub(crate) fn is_quiet(&self) -> bool {
        self.pending_len() == 0 && !self.pending.checkpoint
    }

    /// Returns the number of pending writes and deletions, not counting the batch in flight.
    fn pending_len(&self) -> usize {
        self.pending.put.len() + self.pending.delete.len()
    }

    /// Writes the next batch, unless nothing is pending or a batch is in flight.
    pub(crate) fn flush(&mut self, log: &EntryLog, persist: impl FnOnce(Batch) -> Receipt) {
        if self.in_flight.is_some() || self.is_quiet() {
            return;
        }
        let mut changes = Changes::default();
        while let Some(id) = self.pending.put.pop_first() {
            changes.put.insert(id);
            if changes.put.len() == MAX_BATCH {
                break;
            }
        }
        if self.pending.put.is_empty() {
            changes.delete = std::mem::take(&mut self.pending.delete);
            changes.checkpoint = std::mem::take(&mut self.pending.checkpoint);
        }
        let mut batch: Batch =
            changes.put.iter().filter_map(|id| Some(record(log.get(id)?))).collect();
        batch.extend(changes.delete.iter().map(|id| (key(id), None)));
        if changes.checkpoint {
            batch.push((
                CHECKPOINT_KEY.to_vec(),
                log.checkpoint().map(|checkpoint| bytes(|out| checkpoint.encode(out))),
            ));
        }
        self.in_flight = Some((persist(batch), changes));
    }

    /// Handles the outcome of the batch in flight, and queues its changes again if it failed.
    /// Returns the number of entries in the batch, or `None` if the receipt belongs to another
    /// write.
    pub(crate) fn stored(
        &mut self,
        log: &EntryLog,
        receipt: Receipt,
        succeeded: bool,
    ) -> Option<usize> {
        let (_, changes) = self.in_flight.take_if(|(in_flight, _)| *in_flight == receipt)?;
        let entries = changes.put.len();
        if !succeeded {
            self.pending.put.extend(changes.put.into_iter().filter(|id| log.get(id).is_some()));
            let room = MAX_PENDING_DELETES.saturating_sub(self.pending.delete.len());
            self.pending.delete.extend(changes.delete.into_iter().take(room));
            self.pending.checkpoint |= changes.checkpoint;
        }
        Some(entries)
    }
}

/// Returns the key and value under which an entry is persisted.
pub(crate) fn record(entry: &Arc<Entry>) -> (Vec<u8>, Option<Vec<u8>>) {
    (key(&entry.id), Some(bytes(|out| entry.encode(out))))
}

/// Decodes the persisted state. Returns the entries, the checkpoint, and the number of damaged
/// records.
pub(crate) fn restore(restored: &Restored) -> (Vec<Arc<Entry>>, Option<Checkpoint>, u64) {
    let mut entries = Vec::new();
    let mut checkpoint = None;
    let mut damaged = 0;
    for (name, value) in restored.iter() {
        let mut value = Reader::new(value);
        if name == CHECKPOINT_KEY {
            match require_end(Checkpoint::decode(&mut value), value) {
                Ok(found) => checkpoint = Some(found),
                Err(_) => damaged += 1,
            }
        } else {
            match require_end(Entry::decode(&mut value), value) {
                Ok(entry) if key(&entry.id) == name => entries.push(Arc::new(entry)),
                _ => damaged += 1,
            }
        }
    }
    (entries, checkpoint, damaged)
}

fn require_end<T>(decoded: Result<T, Malformed>, rest: Reader<'_>) -> Result<T, Malformed> {
    decoded.and_then(|value| {
        if rest.is_empty() {
            Ok(value)
        } else {
            Err(Malformed("trailing bytes after a stored record"))
        }
    })
}

/// Returns the key of an entry. Keys sort in the same order as entries.
fn key(id: &EntryId) -> Vec<u8> {
    let fields =
        [&id.ltime.to_be_bytes()[..], &id.origin.0.to_be_bytes(), &id.serial.to_be_bytes()]
            .concat();
    [&[ENTRY_PREFIX], &fields[..]].concat()
}

fn bytes(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Operation;
    use bruit_proto::{PeerId, Rng, Wall};
    use std::collections::BTreeMap;

    const LIMIT: usize = 2_000;

    fn entry(ltime: u64) -> Arc<Entry> {
        let id = EntryId { ltime, origin: PeerId(1), serial: 1 };
        Arc::new(Entry { id, what: Operation::Join, node: "n".into(), by: "b".into(), at: Wall(1) })
    }

    /// Batches fail at random while entries arrive, sometimes more than fit in one batch. The disk
    /// must hold a valid history after every batch, and exactly the log at the end.
    #[test]
    fn disk_holds_a_valid_history_after_every_batch() {
        let (mut log, mut journal, mut rng) =
            (EntryLog::new(LIMIT), Journal::default(), Rng::seeded(1));
        let mut disk: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        let (mut next, mut receipts) = (1, 0);
        while next <= 9_000 || journal.in_flight.is_some() || journal.pending_len() > 0 {
            for _ in 0..rng.below(900) {
                if next <= 9_000 {
                    let (_, folded) = log.insert(entry(next));
                    journal.put(entry(next).id);
                    if let Some(id) = folded {
                        journal.on_folded(id);
                    }
                    next += 1;
                }
            }
            let mut batch = Batch::new();
            journal.flush(&log, |changes| {
                batch = changes;
                receipts += 1;
                Receipt(receipts)
            });
            let succeeded = rng.chance(700_000);
            for (key, value) in batch.into_iter().filter(|_| succeeded) {
                match value {
                    Some(value) => drop(disk.insert(key, value)),
                    None => drop(disk.remove(&key)),
                }
            }
            journal.stored(&log, Receipt(receipts), succeeded);
            let (entries, checkpoint, damaged) = restore(&Restored::new(disk.clone()));
            let above =
                entries.iter().filter(|entry| Some(entry.id) > checkpoint.map(|c| c.upto)).count();
            assert!(
                damaged == 0 && (checkpoint.is_none() || above >= LIMIT),
                "{above} entries above a checkpoint"
            );
        }
        let (entries, checkpoint, _) = restore(&Restored::new(disk));
        assert!(entries.iter().eq(log.iter()) && checkpoint == log.checkpoint());
    }
}

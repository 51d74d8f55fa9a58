//! Raises the format of the key-value store's log at its first purge, and compacts it after each.
//!
//! A table compacts by itself only when its log has doubled, which the deletions of a purge do not
//! cause.

use bruit_disk_log::{MIN_COMPACTION_SIZE, Medium, Table};
use bruit_proto::{Batch, SortedRows};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// A run of deletions has ended after this time without one.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// The longest run of deletions. Keys that keep expiring would otherwise prolong it forever.
const MAX_RUN: Duration = Duration::from_secs(60);
/// A run continues an interrupted purge if its keys are at least 1/32 of the log. A tombstone and
/// its deletion take four times the size of their key, so compaction then frees an eighth.
const LARGE_RUN_DIVISOR: usize = 32;

/// Recognises purges in the batches of a log. The default is for a log that has none.
#[derive(Default)]
pub(super) struct PurgeTracker {
    generation_row: Option<&'static [u8]>,
    /// The value of that row, or `None` before the first purge.
    generation: Option<Vec<u8>>,
    /// Whether the generation has changed since the last run ended.
    is_new_generation: bool,
    run: Option<DeletionRun>,
}

struct DeletionRun {
    began: Instant,
    ends: Instant,
    key_bytes: usize,
}

impl PurgeTracker {
    pub(super) fn new(generation_row: &'static [u8], rows: &SortedRows) -> PurgeTracker {
        let stored = rows.iter().find(|(key, _)| *key >= generation_row);
        PurgeTracker {
            generation_row: Some(generation_row),
            generation: stored
                .filter(|(key, _)| *key == generation_row)
                .map(|(_, value)| value.to_vec()),
            ..PurgeTracker::default()
        }
    }

    /// Prepares the table for `batches`, which must not be written if this fails.
    pub(super) fn prepare(
        &mut self,
        table: &mut Table<impl Medium>,
        batches: &[Batch],
    ) -> io::Result<()> {
        let Some(generation_row) = self.generation_row else { return Ok(()) };
        let mut deleted = 0;
        for (key, value) in batches.iter().flatten() {
            if value.is_none() {
                deleted += key.len();
            } else if key == generation_row && *value != self.generation {
                self.generation.clone_from(value);
                self.is_new_generation = true;
            }
        }
        if self.generation.is_none() {
            return Ok(());
        }
        if deleted > 0 {
            let now = Instant::now();
            let run = self.run.get_or_insert(DeletionRun { began: now, ends: now, key_bytes: 0 });
            run.ends = (now + QUIET_PERIOD).min(run.began + MAX_RUN);
            run.key_bytes += deleted;
        }
        table.raise_format()
    }

    /// Returns when [`compact_if_due`](PurgeTracker::compact_if_due) must be called next.
    pub(super) fn compaction_due(&self) -> Option<Instant> {
        self.run.as_ref().map(|run| run.ends)
    }

    /// Requests a compaction if the deletions of a purge have ended.
    pub(super) fn compact_if_due(&mut self, table: &mut Table<impl Medium>, now: Instant) {
        let Some(run) = self.run.take_if(|run| run.ends <= now) else { return };
        let is_large = run.key_bytes >= table.length().max(MIN_COMPACTION_SIZE) / LARGE_RUN_DIVISOR;
        if std::mem::take(&mut self.is_new_generation) || is_large {
            table.request_compaction();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_disk_log::Memory;

    /// Stores 2,000 rows beside `generation`, restarts, and deletes `count`. Returns whether
    /// the log has shrunk.
    fn shrinks_after_restart(generation: Option<Vec<u8>>, count: u128) -> bool {
        let key = |i: u128| i.to_be_bytes().to_vec();
        let mut table = Table::open(Memory::default()).unwrap().0;
        let rows = (0..2000).map(|i| (key(i), Some(vec![0; 30]))).collect();
        table.commit(&[rows, vec![(b"g".to_vec(), generation)]]).unwrap();
        let (mut table, rows, _) =
            Table::open_with(table.medium().clone(), Default::default()).unwrap();
        let before = table.length();
        let mut tracker = PurgeTracker::new(b"g", &rows);
        let deletions = [(0..count).map(|i| (key(i), None)).collect()];
        tracker.prepare(&mut table, &deletions).unwrap();
        table.commit(&deletions).unwrap();
        tracker.compact_if_due(&mut table, Instant::now() + QUIET_PERIOD);
        while table.step() {}
        table.length() < before
    }

    #[test]
    fn resumed_purge_is_compacted_and_other_deletions_are_not() {
        assert!(shrinks_after_restart(Some(vec![1]), 1000));
        assert!(!shrinks_after_restart(Some(vec![1]), 10));
        assert!(!shrinks_after_restart(None, 1000));
    }
}

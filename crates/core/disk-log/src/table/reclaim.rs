//! Regains space on a full medium.
//!
//! A deletion is an append and compaction writes a second log, so both need free space. The reserve
//! provides it. It is released only after a dry run has shown that the log will end up smaller, so
//! ordinary writes can never use it up.
//!
//! If the live rows do not fit into the free space, the log is compacted in place, a step at a
//! time:
//!
//! ```text
//! | magic | start record |  hole  | records ...               | live rows from the hole |
//!               '-----------------^
//! ```
//! 1. The live rows of the first records are appended to the log again, which changes no value.
//! 2. The start record, which overwrites the first bytes after the magic, is pointed past those
//!    records.
//! 3. Their space is freed by punching a hole.
//!
//! The log is valid after each of these, so a crash or an error can interrupt the work anywhere.
//! The next ordinary compaction removes the start record and the hole.

use super::{Table, encode};
use crate::compact::{Compaction, Sink};
use crate::index::Index;
use crate::log_entry::{CHUNK, HEAD, HEADER, MAGIC, TAG, record, start_record};
use crate::medium::Medium;
use bruit_proto::{Batch, Flush, mix};
use std::io;

/// The reserve grows and shrinks in multiples of 64 KiB.
const RESERVE_STEP: usize = 64 << 10;
/// Maximum size of the reserve beyond the largest record: 8 MiB, several times the largest write of
/// the key-value store.
const MAX_SPARE: usize = 8 << 20;
/// Rewriting a log must gain an eighth of its size, or 64 KiB if that is less, and at least one
/// disk block.
const MIN_GAIN: usize = 64 << 10;
const BLOCK: usize = 4 << 10;
/// The number of futile attempts that are remembered. Callers retry a few batches in turn.
const MAX_FUTILE_ATTEMPTS: usize = 8;

impl<M: Medium> Table<M> {
    /// Sizes the reserve for a log that is about to grow by a record with this many bytes of
    /// changes.
    pub(super) fn fill_reserve(&mut self, growth: usize) -> io::Result<()> {
        if !self.options.reserve {
            return Ok(());
        }
        let spare = ((self.size() + growth) / 4).clamp(RESERVE_STEP, MAX_SPARE);
        self.medium.reserve((self.largest.max(growth) + spare) / RESERVE_STEP * RESERVE_STEP)
    }

    /// Appends batches that [`commit`](Table::commit) had no space for and compacts the log,
    /// provided that the log ends up smaller than it is now. Without batches it only compacts.
    /// Returns whether it succeeded. If not, no batch is stored.
    ///
    /// This reads the whole log and blocks until it is done, so the caller should limit how often
    /// it is called. A repeated call with the same keys and sizes on an unchanged log returns at
    /// once if there was nothing to gain.
    pub fn reclaim(&mut self, batches: &[Batch]) -> bool {
        let Ok(changes) = encode(batches) else { return false };
        let attempt = fingerprint(self.length, batches);
        let can_begin = self.options.reserve && self.repair.is_none() && self.is_flushed();
        if !can_begin || self.futile_attempts.contains(&attempt) {
            return false;
        }
        self.postpone_compaction();
        while self.medium.release() {}
        let mut live = Measure { pending: batches, bytes: changes.len() };
        if Compaction::new(self.start..self.length)
            .run(&mut self.medium, &mut live, self.length)
            .is_err()
        {
            return false;
        }
        if self.size() < live.bytes + (self.size() / 8).clamp(BLOCK, MIN_GAIN) {
            self.futile_attempts.truncate(MAX_FUTILE_ATTEMPTS - 1);
            self.futile_attempts.push_front(attempt);
            return false;
        }
        let reserved = self.medium.reserved().unwrap_or(0);
        let shrunk = self.medium.reserve(0).is_ok() && self.append_and_shrink(&changes, reserved);
        if self.fill_reserve(0).is_err() {
            let _ = self.medium.reserve(reserved);
        }
        shrunk
    }

    /// Appends `changes` and frees space, given that about `free` bytes are available. Undoes the
    /// append if it frees nothing.
    fn append_and_shrink(&mut self, changes: &[u8], free: usize) -> bool {
        let start = self.start;
        let length = self.length;
        if !changes.is_empty() && self.append(changes, Flush::Now).is_err() {
            return false;
        }
        if self.compact_now().is_ok() {
            return true;
        }
        self.postpone_compaction();
        // Space freed before an error stays free, and the next attempt continues from there.
        let _ = self.compact_in_place((free / 8).clamp(BLOCK, 16 * CHUNK));
        if self.start == start {
            self.truncate(length);
            return false;
        }
        // There may be enough space for an ordinary compaction now.
        self.compact_at = 0;
        true
    }

    fn compact_now(&mut self) -> io::Result<()> {
        while self.compact()? {}
        while self.medium.release() {}
        Ok(())
    }

    /// Compacts in place, freeing at least `step` bytes of the log at a time.
    fn compact_in_place(&mut self, step: usize) -> io::Result<()> {
        let end = self.length;
        // A range beyond the end holds no data, so this only checks that the medium supports holes.
        self.medium.punch_hole(end..end + 1)?;
        let mut tail = Tail {
            start: self.start,
            length: end,
            end,
            step,
            marker: self.marker(),
            marked: false,
        };
        let mut compaction = Compaction::new(self.start..end);
        let outcome = loop {
            match compaction.step(&mut self.medium, &mut tail, end, CHUNK, 0) {
                Ok(false) => {}
                done => break done.map(drop),
            }
        };
        self.start = tail.start;
        self.length = tail.length;
        if outcome.is_err() {
            self.truncate(tail.length);
        }
        if tail.marked
            && let Some(damage) = compaction.into_damage()
        {
            self.damage = Some(damage);
        }
        outcome
    }
}

/// Identifies an attempt by everything that its gain depends on.
fn fingerprint(length: usize, batches: &[Batch]) -> u64 {
    let change = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        mix(u64::from(crc32c::crc32c(key)) << 32
            | value.as_ref().map_or(0, |value| value.len() as u64 + 1))
    };
    batches.iter().flatten().map(change).fold(mix(length as u64), u64::wrapping_add)
}

/// Adds up the size that a log would have after appending `pending` and compacting it.
struct Measure<'a> {
    pending: &'a [Batch],
    bytes: usize,
}

impl<M> Sink<M> for Measure<'_> {
    fn write(&mut self, _: &mut M, changes: &[u8]) -> io::Result<()> {
        self.bytes += HEADER + TAG + changes.len();
        Ok(())
    }

    fn supersede(&self, index: &mut Index) {
        for (key, _) in self.pending.iter().flatten() {
            index.supersede(key);
        }
    }
}

/// Moves live rows from the start of the log to its end.
struct Tail {
    start: usize,
    length: usize,
    /// The length of the log before any row was moved.
    end: usize,
    step: usize,
    /// The encoded marker row, and whether the point was reached at which it is appended.
    marker: Option<Vec<u8>>,
    marked: bool,
}

impl<M: Medium> Sink<M> for Tail {
    fn write(&mut self, medium: &mut M, changes: &[u8]) -> io::Result<()> {
        let record = record(self.length, changes);
        medium.append(&record)?;
        self.length += record.len();
        Ok(())
    }

    fn wants_checkpoint(&self, at: usize) -> bool {
        at >= self.start + self.step || (at == self.end && at > self.start)
    }

    fn checkpoint(&mut self, medium: &mut M, at: usize, damaged: bool) -> io::Result<()> {
        // The marker must be durable before the evidence of the damage is gone.
        if damaged && !self.marked {
            if let Some(marker) = self.marker.take() {
                self.write(medium, &marker)?;
            }
            self.marked = true;
        }
        // Set first: the moved rows must stay, even if the start record is written and then
        // reported as failed.
        self.start = at;
        medium.overwrite(MAGIC.len(), &start_record(at))?;
        medium.punch_hole(HEAD..at)
    }
}

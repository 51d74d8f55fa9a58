//! Incremental compaction: copies the live rows of a log into a new log, without loading the rows
//! into memory.
//!
//! The log is processed in windows, each with as many keys as fit in an [`Index`].
//!
//! ```text
//!  from         to                    end            length
//!   | window     |  later records      |  appended since |
//!   1 index  ---->
//!                2 supersede --------->
//!   3 write  ---->                          repeat from `to`, until `to` is `end`
//!                                      4 copy ---------->
//! ```
//! 1. Index the offset of the last change to each key in the window.
//! 2. Mark the keys that are changed again after the window as superseded.
//! 3. Write the remaining rows, which are live. Deletions are dropped: the rows that they delete
//!    are in this window or an earlier one, where they were found to be superseded.
//! 4. Copy the records appended since compaction started, including deletions, until none are left.
//!
//! The new log thus contains a snapshot from the start of compaction, followed by all later changes
//! in order. With `n` windows, the log is read `n / 2` times: twice for a million keys, five times
//! for ten million.

use crate::damage::Damage;
use crate::index::Index;
use crate::log_entry::{CHUNK, changes, put_change, record};
use crate::medium::{LogFile, Medium};
use crate::scan::{Found, Scan};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// The new log is synced after every 1 MiB. A write to any log on the same disk may have to wait
/// for that much data.
const SYNC_INTERVAL: usize = 1 << 20;

/// Receives the live rows of a log.
pub(crate) trait Sink<M> {
    /// Writes encoded changes as one record.
    fn write(&mut self, medium: &mut M, changes: &[u8]) -> io::Result<()>;

    /// Marks the keys of a window that are superseded by changes outside the log.
    fn supersede(&self, _index: &mut Index) {}

    /// Returns whether [`checkpoint`](Sink::checkpoint) should be called for offset `at`.
    fn wants_checkpoint(&self, _at: usize) -> bool {
        false
    }

    /// Called when all live rows before offset `at` have been written, except for those of damaged
    /// records.
    fn checkpoint(&mut self, _medium: &mut M, _at: usize, _damaged: bool) -> io::Result<()> {
        Ok(())
    }
}

/// A new log that is being written to replace the current one.
#[derive(Clone, Debug)]
pub(crate) struct NextLog {
    length: usize,
    unsynced: usize,
}

impl NextLog {
    pub(crate) fn begin(medium: &mut impl Medium, head: &[u8]) -> io::Result<NextLog> {
        medium.discard();
        medium.write_next(head)?;
        Ok(NextLog { length: head.len(), unsynced: 0 })
    }

    pub(crate) fn length(&self) -> usize {
        self.length
    }
}

impl<M: Medium> Sink<M> for NextLog {
    fn write(&mut self, medium: &mut M, changes: &[u8]) -> io::Result<()> {
        let record = record(self.length, changes);
        medium.write_next(&record)?;
        self.length += record.len();
        self.unsynced += record.len();
        if self.unsynced >= SYNC_INTERVAL {
            medium.sync_next()?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Index,
    Supersede,
    Write,
    Copy,
}

/// The position of a change in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    at: usize,
    /// The offset of the record that contains the change.
    record: usize,
}

/// A compaction in progress.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    pass: Pass,
    scan: Scan,
    index: Index,
    from: Position,
    to: Position,
    end: usize,
    /// Encoded changes that the sink has not received yet.
    out: Vec<u8>,
    damage: Option<Damage>,
    /// The offsets of the records that `damage` counts. A record is read in several passes, and may
    /// look damaged in only some.
    damaged_offsets: BTreeSet<usize>,
}

impl Compaction {
    /// Compacts the records in this range of the log.
    pub(crate) fn new(records: Range<usize>) -> Compaction {
        let position = |at| Position { at, record: at };
        Compaction {
            pass: Pass::Index,
            scan: Scan::new(LogFile::Log, records.start),
            index: Index::new(records.len()),
            from: position(records.start),
            to: position(records.end),
            end: records.end,
            out: Vec::new(),
            damage: None,
            damaged_offsets: BTreeSet::new(),
        }
    }

    /// Copies the intact records from offset `start` on, including obsolete changes.
    pub(crate) fn copy(file: LogFile, start: usize) -> Compaction {
        Compaction {
            pass: Pass::Copy,
            scan: Scan::new(file, start),
            ..Compaction::new(start..start)
        }
    }

    /// Returns a report of the damaged records that were skipped.
    pub(crate) fn into_damage(self) -> Option<Damage> {
        self.damage
    }

    /// Does all of the work on a log of this length, and returns the damage that it found.
    pub(crate) fn run<M: Medium>(
        mut self,
        medium: &mut M,
        sink: &mut impl Sink<M>,
        length: usize,
    ) -> io::Result<Option<Damage>> {
        while !self.step(medium, sink, length, CHUNK, 0)? {}
        Ok(self.damage)
    }

    /// Processes about `slice` bytes of the log, whose current length is `length` and which has
    /// grown by `appended` bytes since the last step. Returns `true` when the compaction is
    /// complete.
    ///
    /// # Errors
    /// Returns the medium's I/O error. The compaction cannot continue.
    pub(crate) fn step<M: Medium>(
        &mut self,
        medium: &mut M,
        sink: &mut impl Sink<M>,
        length: usize,
        slice: usize,
        appended: usize,
    ) -> io::Result<bool> {
        // Copying must outpace appending, or it would never end.
        let slice = if self.pass == Pass::Copy { slice + 2 * appended } else { slice };
        let mut done = 0;
        while done < slice {
            let record = self.scan.at();
            let end = if self.pass == Pass::Copy { length } else { self.end };
            let past_window = self.pass == Pass::Write && record >= self.to.at;
            let found = if past_window { None } else { self.scan.next(medium, end)? };
            let continues = match found {
                None => false,
                // Every record here was acknowledged, so damage that looks like a torn append is
                // corruption too.
                Some(Found::Damaged { why, length, .. }) => {
                    if self.damaged_offsets.insert(record) {
                        Damage::add(&mut self.damage, why, record, length);
                    }
                    true
                }
                Some(Found::Record { changes: encoded, at }) => {
                    let positions = changes(encoded).map_while(Result::ok);
                    let mut positions =
                        positions.map(|change| (Position { at: at + change.at, record }, change));
                    match self.pass {
                        Pass::Index => {
                            let full = positions.find(|(position, change)| {
                                position.at >= self.from.at
                                    && !self.index.set(change.key, position.at)
                            });
                            self.to = full.as_ref().map_or(self.to, |(position, _)| *position);
                            full.is_none()
                        }
                        Pass::Supersede => {
                            let later = positions.filter(|(position, _)| position.at >= self.to.at);
                            for (_, change) in later {
                                self.index.supersede(change.key);
                            }
                            true
                        }
                        Pass::Write => {
                            for (position, change) in positions {
                                if change.value.is_some()
                                    && self.index.is_last(change.key, position.at)
                                {
                                    put_change(&mut self.out, change.key, change.value);
                                    if self.out.len() >= CHUNK {
                                        flush(&mut self.out, medium, sink)?;
                                    }
                                }
                            }
                            true
                        }
                        Pass::Copy => {
                            sink.write(medium, encoded)?;
                            true
                        }
                    }
                }
            };
            let at = self.scan.at();
            done += at - record;
            if self.pass == Pass::Write && at <= self.to.at && sink.wants_checkpoint(at) {
                flush(&mut self.out, medium, sink)?;
                sink.checkpoint(medium, at, self.damage.is_some())?;
            }
            if !continues && self.next_pass(medium, sink)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Advances to the next pass. Returns `true` if the last pass has finished.
    fn next_pass<M: Medium>(
        &mut self,
        medium: &mut M,
        sink: &mut impl Sink<M>,
    ) -> io::Result<bool> {
        let is_last = self.to.at == self.end;
        let (pass, at) = match self.pass {
            Pass::Index if !is_last => (Pass::Supersede, self.to.record),
            Pass::Index | Pass::Supersede => {
                sink.supersede(&mut self.index);
                (Pass::Write, self.from.record)
            }
            Pass::Write => {
                flush(&mut self.out, medium, sink)?;
                if is_last {
                    self.index = Index::new(0);
                    (Pass::Copy, self.end)
                } else {
                    self.index.clear();
                    self.from = std::mem::replace(
                        &mut self.to,
                        Position { at: self.end, record: self.end },
                    );
                    (Pass::Index, self.from.record)
                }
            }
            Pass::Copy => return Ok(true),
        };
        self.pass = pass;
        self.scan.seek(at);
        Ok(false)
    }
}

fn flush<M>(out: &mut Vec<u8>, medium: &mut M, sink: &mut impl Sink<M>) -> io::Result<()> {
    if !out.is_empty() {
        sink.write(medium, out)?;
        out.clear();
    }
    Ok(())
}

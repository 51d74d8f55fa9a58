//! Writes a log anew without its past, a slice at a time, from the log itself: no rows are in memory.
//!
//! ```text
//!  from         to                    end            length
//!   | window     |  what comes later   |  appended since |
//!   1 index  ---->
//!                2 outdate ----------->
//!   3 write  ---->                          and again from `to` on, until `to` is `end`
//!                                      4 copy ---------->
//! ```
//! 1. The keys of a window, as many as an [`Index`] takes, and where in the window each was written last.
//! 2. Those that are written again behind the window are out of date.
//! 3. The rest of the window is live, and written. Deletes are not: what they delete lies in this window or in one before, where
//!    it was found to be out of date.
//! 4. What was appended since this began is copied as it is, deletes included, until nothing is left.
//!
//! So the next log says at each moment what the log said when this began, and then in the same order what it says since. `n`
//! windows read the log `n / 2` times over: twice for a million keys, five times for ten.

use crate::damage::Damage;
use crate::index::Index;
use crate::log_entry::{CHUNK, MAGIC, changes, put_change, record};
use crate::medium::{Medium, Which};
use crate::scan::{Found, Scan};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// Bytes of the next log that are written before they are synchronised: 1 MiB. A write to any log on the same disk may have to
/// wait for as much.
const UNSYNCED: usize = 1 << 20;

/// Receives the live rows of a log.
pub(crate) trait Sink<M> {
    /// Takes encoded changes, to be written as one record.
    fn write(&mut self, medium: &mut M, changes: &[u8]) -> io::Result<()>;

    /// Marks the keys of a window that are superseded by changes outside the log.
    fn outdate(&self, _index: &mut Index) {}

    /// Whether [`checkpoint`](Sink::checkpoint) should be called for offset `at`.
    fn wants_checkpoint(&self, _at: usize) -> bool {
        false
    }

    /// All live rows before offset `at` were written, except for those of damaged records.
    fn checkpoint(&mut self, _medium: &mut M, _at: usize, _damaged: bool) -> io::Result<()> {
        Ok(())
    }
}

/// A log that is being written to take the old one's place.
#[derive(Clone, Debug)]
pub(crate) struct Next {
    length: usize,
    unsynced: usize,
}

impl Next {
    pub(crate) fn begin(medium: &mut impl Medium) -> io::Result<Next> {
        medium.discard();
        medium.write_next(MAGIC)?;
        Ok(Next { length: MAGIC.len(), unsynced: 0 })
    }

    pub(crate) fn length(&self) -> usize {
        self.length
    }
}

impl<M: Medium> Sink<M> for Next {
    fn write(&mut self, medium: &mut M, changes: &[u8]) -> io::Result<()> {
        let record = record(self.length, changes);
        medium.write_next(&record)?;
        self.length += record.len();
        self.unsynced += record.len();
        if self.unsynced >= UNSYNCED {
            medium.sync_next()?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Index,
    Outdate,
    Write,
    Copy,
}

/// The place of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    at: usize,
    /// Where its record begins.
    record: usize,
}

/// A compaction in progress.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    work: Work,
    scan: Scan,
    index: Index,
    from: Place,
    to: Place,
    end: usize,
    /// Encoded changes that the sink has not received yet.
    out: Vec<u8>,
    damage: Option<Damage>,
    /// The offsets of the records that `damage` counts. A record is read in several passes, and may look damaged in only some.
    holes: BTreeSet<usize>,
}

impl Compaction {
    /// Compacts the records in this range of the log.
    pub(crate) fn new(records: Range<usize>) -> Compaction {
        let place = |at| Place { at, record: at };
        Compaction {
            work: Work::Index,
            scan: Scan::new(Which::Log, records.start),
            index: Index::new(records.len()),
            from: place(records.start),
            to: place(records.end),
            end: records.end,
            out: Vec::new(),
            damage: None,
            holes: BTreeSet::new(),
        }
    }

    /// Copies the intact records from offset `start` on, including obsolete changes.
    pub(crate) fn copy(which: Which, start: usize) -> Compaction {
        Compaction { work: Work::Copy, scan: Scan::new(which, start), ..Compaction::new(start..start) }
    }

    /// The damaged records that were left out.
    pub(crate) fn into_damage(self) -> Option<Damage> {
        self.damage
    }

    /// Does all of the work on a log of this length, and returns the damage that it found.
    pub(crate) fn run<M: Medium>(mut self, medium: &mut M, sink: &mut impl Sink<M>, length: usize) -> io::Result<Option<Damage>> {
        while !self.step(medium, sink, length, CHUNK, 0)? {}
        Ok(self.damage)
    }

    /// Processes about `slice` bytes of the log, which has this `length` now and has grown by `appended` since the last step.
    /// Returns true when nothing is left.
    ///
    /// # Errors
    /// The medium's: the compaction cannot continue.
    pub(crate) fn step<M: Medium>(
        &mut self,
        medium: &mut M,
        sink: &mut impl Sink<M>,
        length: usize,
        slice: usize,
        appended: usize,
    ) -> io::Result<bool> {
        // Copying must outpace appending, or it would never end.
        let slice = if self.work == Work::Copy { slice + 2 * appended } else { slice };
        let mut done = 0;
        while done < slice {
            let record = self.scan.at();
            let end = if self.work == Work::Copy { length } else { self.end };
            let behind = self.work == Work::Write && record >= self.to.at;
            let found = if behind { None } else { self.scan.next(medium, end)? };
            let goes_on = match found {
                None => false,
                // Every record here was acknowledged, so damage that looks like a torn append is corruption too.
                Some(Found::Damaged { why, length, .. }) => {
                    if self.holes.insert(record) {
                        Damage::add(&mut self.damage, why, record, length);
                    }
                    true
                }
                Some(Found::Record { changes: encoded, at }) => {
                    let places = changes(encoded).map_while(Result::ok);
                    let mut places = places.map(|change| (Place { at: at + change.at, record }, change));
                    match self.work {
                        Work::Index => {
                            let full =
                                places.find(|(place, change)| place.at >= self.from.at && !self.index.set(change.key, place.at));
                            self.to = full.as_ref().map_or(self.to, |(place, _)| *place);
                            full.is_none()
                        }
                        Work::Outdate => {
                            let later = places.filter(|(place, _)| place.at >= self.to.at);
                            later.for_each(|(_, change)| self.index.outdate(change.key));
                            true
                        }
                        Work::Write => {
                            for (place, change) in places {
                                if change.value.is_some() && self.index.is_last(change.key, place.at) {
                                    put_change(&mut self.out, change.key, change.value);
                                    if self.out.len() >= CHUNK {
                                        flush(&mut self.out, medium, sink)?;
                                    }
                                }
                            }
                            true
                        }
                        Work::Copy => {
                            sink.write(medium, encoded)?;
                            true
                        }
                    }
                }
            };
            let at = self.scan.at();
            done += at - record;
            if self.work == Work::Write && at <= self.to.at && sink.wants_checkpoint(at) {
                flush(&mut self.out, medium, sink)?;
                sink.checkpoint(medium, at, self.damage.is_some())?;
            }
            if !goes_on && self.turn(medium, sink)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves on to the next pass. Returns true if there is none.
    fn turn<M: Medium>(&mut self, medium: &mut M, sink: &mut impl Sink<M>) -> io::Result<bool> {
        let is_last = self.to.at == self.end;
        let (work, at) = match self.work {
            Work::Index if !is_last => (Work::Outdate, self.to.record),
            Work::Index | Work::Outdate => {
                sink.outdate(&mut self.index);
                (Work::Write, self.from.record)
            }
            Work::Write => {
                flush(&mut self.out, medium, sink)?;
                if is_last {
                    self.index = Index::new(0);
                    (Work::Copy, self.end)
                } else {
                    self.index.clear();
                    self.from = std::mem::replace(&mut self.to, Place { at: self.end, record: self.end });
                    (Work::Index, self.from.record)
                }
            }
            Work::Copy => return Ok(true),
        };
        self.work = work;
        self.scan.go(at);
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

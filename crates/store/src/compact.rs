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
//! windows read the log `n / 2` times over: once for a million keys, five times for ten.

use crate::index::Index;
use crate::log_entry::{CHUNK, HEADER, MAGIC, begin, changes, finish, put_change};
use crate::medium::{Medium, Which};
use crate::scan::Scan;
use bruit_proto::Malformed;
use std::io;

/// Bytes of the next log that are written before they are synchronised: 1 MiB. A write to any log on the same disk may have to
/// wait for as much.
const UNSYNCED: usize = 1 << 20;
/// What a byte at which a record is sought costs, in bytes of a slice: it may be taken for the length of a record of 16 MiB.
const SOUGHT: usize = 4 << 10;

/// A log that is being written to take the old one's place.
#[derive(Clone, Debug)]
pub(crate) struct Next {
    length: usize,
    unsynced: usize,
}

impl Next {
    pub(crate) fn begin(medium: &mut impl Medium) -> io::Result<Next> {
        medium.discard();
        let mut next = Next { length: 0, unsynced: 0 };
        next.write(medium, MAGIC)?;
        Ok(next)
    }

    pub(crate) fn write(&mut self, medium: &mut impl Medium, bytes: &[u8]) -> io::Result<()> {
        medium.write_next(bytes)?;
        self.length += bytes.len();
        self.unsynced += bytes.len();
        if self.unsynced >= UNSYNCED {
            medium.sync_next()?;
            self.unsynced = 0;
        }
        Ok(())
    }

    /// It takes the old one's place. Its length.
    pub(crate) fn replace(self, medium: &mut impl Medium) -> io::Result<usize> {
        medium.sync_next()?;
        medium.replace()?;
        Ok(self.length)
    }
}

/// What of a log was damaged when it was read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) why: &'static str,
    /// Its first byte.
    pub(crate) at: usize,
    /// Bytes that were left out, there and further on.
    pub(crate) lost: usize,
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

/// A log that is being written anew.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    work: Work,
    scan: Scan,
    index: Index,
    from: Place,
    to: Place,
    end: usize,
    next: Next,
    /// What of the next log is not written yet.
    out: Vec<u8>,
    hole: Option<Hole>,
}

impl Compaction {
    /// Of a log of this length.
    ///
    /// # Errors
    /// The medium's: the next log is to be discarded.
    pub(crate) fn begin(medium: &mut impl Medium, length: usize) -> io::Result<Compaction> {
        let place = |at| Place { at, record: at };
        Ok(Compaction {
            work: Work::Index,
            scan: Scan::new(Which::Log, MAGIC.len()),
            index: Index::new(length),
            from: place(MAGIC.len()),
            to: place(length),
            end: length,
            next: Next::begin(medium)?,
            out: Vec::new(),
            hole: None,
        })
    }

    /// Does a slice of the work, of about so many bytes of the log, which has this length now, so many of them `appended` since the
    /// last slice. True when nothing is left.
    ///
    /// # Errors
    /// The medium's: the next log is to be discarded.
    pub(crate) fn step(&mut self, medium: &mut impl Medium, length: usize, slice: usize, appended: usize) -> io::Result<bool> {
        // To copy is faster than to append. Were it less than what is appended, this would never end.
        let slice = if self.work == Work::Copy { slice + 2 * appended } else { slice };
        let mut done = 0;
        while done < slice {
            let begins = self.scan.at();
            let end = if self.work == Work::Copy { length } else { self.end };
            let behind = self.work == Work::Write && begins >= self.to.at;
            let record = if behind { None } else { self.scan.next(medium, end)? };
            let goes_on = match record {
                None => false,
                Some((_, Err(Malformed(why)))) => {
                    self.scan.skip(medium, end)?;
                    done += SOUGHT;
                    // Of all that is read this comes but once.
                    if matches!(self.work, Work::Write | Work::Copy) {
                        self.hole.get_or_insert(Hole { why, at: begins, lost: 0 }).lost += self.scan.at() - begins;
                    }
                    true
                }
                Some((at, Ok(record))) => {
                    done += record.len();
                    let places = changes(&record[HEADER..]).map_while(Result::ok);
                    let mut places = places.map(|change| (Place { at: at + HEADER + change.at, record: at }, change));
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
                                    if self.out.is_empty() {
                                        begin(&mut self.out);
                                    }
                                    put_change(&mut self.out, change.key, change.value);
                                }
                            }
                            if self.out.len() >= CHUNK {
                                self.write(medium)?;
                            }
                            true
                        }
                        Work::Copy => {
                            self.next.write(medium, record)?;
                            true
                        }
                    }
                }
            };
            if !goes_on && self.turn(medium)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The next log takes the old one's place. Its length, and what of the old one was damaged.
    ///
    /// # Errors
    /// The medium's: the old one is there, and the next is to be discarded.
    pub(crate) fn finish(self, medium: &mut impl Medium) -> io::Result<(usize, Option<(Hole, String)>)> {
        let hole = self.hole.map(|hole| medium.set_aside().map(|aside| (hole, aside))).transpose()?;
        Ok((self.next.replace(medium)?, hole))
    }

    /// One work is done, and the next begins; true if there is none.
    fn turn(&mut self, medium: &mut impl Medium) -> io::Result<bool> {
        let is_last = self.to.at == self.end;
        let (work, at) = match self.work {
            Work::Index if !is_last => (Work::Outdate, self.to.record),
            Work::Index | Work::Outdate => (Work::Write, self.from.record),
            Work::Write => {
                self.write(medium)?;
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

    /// Writes the record that was begun.
    fn write(&mut self, medium: &mut impl Medium) -> io::Result<()> {
        if !self.out.is_empty() {
            finish(&mut self.out, 0);
            self.next.write(medium, &self.out)?;
            self.out.clear();
        }
        Ok(())
    }
}

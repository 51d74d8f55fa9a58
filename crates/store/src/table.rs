use crate::compact::{Compaction, Next};
use crate::load::Load;
use crate::log_entry::{self, Later, MAGIC, MAX_RECORD};
use crate::medium::{Medium, Memory, Which};
use crate::scan::Scan;
use bruit_proto::{Batch, Malformed, Rng};
use std::collections::BTreeMap;
use std::{fmt, io};

/// What is kept, by key.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A log no longer than this is not written anew: 256 KiB, which a disk reads in a few milliseconds.
pub const SHORT: usize = 256 << 10;
/// Bytes of the log that one [step](Table::step) works on: 64 KiB. That is 500 rows of a hundred bytes, or 10,000 of the
/// smallest, at a tenth of a microsecond each.
const SLICE: usize = 64 << 10;
/// The room that a medium must have for [`has_room`](Table::has_room): 1 MiB, as much as the largest batch.
const ROOM: usize = 1 << 20;

/// What of a log could not be read. The table goes on without it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "corruption")]
pub struct Damage {
    /// What is wrong with the first byte that is not good.
    pub why: &'static str,
    /// How many bytes are good before it.
    pub good: usize,
    /// How many are lost.
    pub lost: usize,
    /// What the whole log is called now.
    pub aside: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage { why, good, lost, aside } = self;
        write!(f, "{why} at byte {good}: {lost} bytes are lost, and the others know what they said; all of it is in {aside}")
    }
}

/// A log on a medium, to which batches are added. It holds no rows.
#[derive(Clone, Debug)]
pub struct Table<M> {
    medium: M,
    /// Bytes of the log.
    length: usize,
    /// From this length on the log is to be written anew.
    long: usize,
    /// Nothing can be appended to the log as it is: what is to be kept are the first `length` bytes of this one.
    broken: Option<Which>,
    compaction: Option<Box<Compaction>>,
    /// Bytes that were appended since the last step.
    since: usize,
    damage: Option<Damage>,
}

impl<M: Medium> Table<M> {
    /// The table on this medium, its rows, and what of it was damaged. Without a log there is none until something is
    /// [kept](Table::keep). One that is there and cannot be mended, for want of room, is one to start with: see
    /// [`settle`](Table::settle).
    ///
    /// # Errors
    /// The medium's: it cannot be read, or what is damaged cannot be set aside. Or [`Later`] within. The log was not changed.
    pub fn open(mut medium: M) -> io::Result<(Table<M>, Rows, Option<Damage>)> {
        let log = medium.length(Which::Log)?;
        // Earlier versions moved a damaged log aside before they had another. If that failed it is all that there is.
        let which = if log.is_some() { Which::Log } else { Which::Aside };
        let there = if log.is_some() { log } else { medium.length(which)? };
        let (mut rows, mut good, mut damage) = (Rows::new(), 0, None);
        if let Some(there) = there {
            let wrong;
            (rows, wrong) = read(&mut medium, which)?;
            good = wrong.map_or(there, |(good, _)| good);
            if let Some((good, why)) = wrong {
                damage = Some(Damage { why, good, lost: there - good, aside: medium.set_aside()? });
            }
        }
        let broken = (log.is_none() || damage.is_some()).then_some(which);
        let live = rows.iter().map(|(key, value)| key.len() + value.len() + log_entry::HEADER).sum::<usize>();
        let long = SHORT.max(2 * live);
        let mut table = Table { medium, length: good, long, broken, compaction: None, since: 0, damage: None };
        // What a process left that ended while it wrote the log anew takes room.
        table.medium.discard();
        if there.is_some() {
            // Without room it is tried again when something is kept.
            let _ = table.settle();
        }
        Ok((table, rows, damage))
    }

    /// Sees to it that there is a log to which something can be appended. Each [`keep`](Table::keep) tries that, too. Of a log
    /// that is damaged all that is good is copied, which takes as long as the disk does.
    ///
    /// # Errors
    /// The medium's: nothing can be kept now. What was kept is where it was.
    pub fn settle(&mut self) -> io::Result<()> {
        let Some(which) = self.broken else { return Ok(()) };
        match self.copy(which) {
            Ok(length) => (self.length, self.broken) = (length, None),
            Err(why) => {
                self.medium.discard();
                return Err(why);
            }
        }
        Ok(())
    }

    /// The medium, to look at.
    pub fn medium(&self) -> &M {
        &self.medium
    }

    /// The medium, to do something to it.
    pub fn medium_mut(&mut self) -> &mut M {
        &mut self.medium
    }

    /// Bytes of the log.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Keeps batches, in order, each as a whole.
    ///
    /// # Errors
    /// The medium's, or that one is larger than [`MAX_RECORD`]: none of them is kept.
    pub fn keep(&mut self, batches: &[Batch]) -> io::Result<()> {
        if batches.iter().any(|batch| log_entry::size(batch) > MAX_RECORD) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a batch of more than 16 MiB"));
        }
        let mut bytes = Vec::new();
        batches.iter().for_each(|batch| log_entry::put(&mut bytes, batch));
        match self.append(&bytes) {
            // The next log may have taken the room.
            Err(_) if self.compaction.is_some() => {
                self.put_off();
                self.append(&bytes)
            }
            kept => kept,
        }
    }

    /// When the log is twice as long as its rows needed when it was last read or written anew, writes it anew, a slice with each
    /// call: a fraction of a millisecond, and what was kept meanwhile is copied. Whether there is more to do; if so it is to be
    /// called again, at the latest after the next [`keep`](Table::keep).
    ///
    /// How many bytes rows need now is not known without keeping account of all keys. Of a table that only grows, a log is written
    /// anew each time that it has doubled: once more for each byte of it, in all.
    ///
    /// Without room for another log the old one stays, and it is tried again when that is half as long again.
    pub fn step(&mut self) -> bool {
        if self.medium.release() {
            return true;
        }
        if self.compaction.is_none() && (self.broken.is_some() || self.length < self.long) {
            return false;
        }
        match self.compact() {
            Ok(goes_on) => goes_on,
            Err(_) => {
                self.put_off();
                false
            }
        }
    }

    /// What was found to be damaged when the log was written anew, once. The records in question were left out, and their keys
    /// are as they were before; what follows them is there.
    pub fn damage(&mut self) -> Option<Damage> {
        self.damage.take()
    }

    /// Whether the medium takes a mebibyte, more than any batch of ours has.
    ///
    /// # Errors
    /// The medium's: it does not.
    pub fn has_room(&mut self) -> io::Result<()> {
        self.settle()?;
        if self.compaction.is_none() {
            let written = self.medium.write_next(&vec![0; ROOM]).and_then(|()| self.medium.sync_next());
            self.medium.discard();
            written?;
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.settle()?;
        if let Err(why) = self.medium.append(bytes) {
            // Lost is lost: whatever was written of it goes at once.
            if self.medium.cut(self.length).is_err() {
                self.put_off();
                self.broken = Some(Which::Log);
            }
            return Err(why);
        }
        self.length += bytes.len();
        self.since += bytes.len();
        Ok(())
    }

    fn compact(&mut self) -> io::Result<bool> {
        let compaction = match &mut self.compaction {
            Some(compaction) => compaction,
            none => {
                self.since = 0;
                none.insert(Box::new(Compaction::begin(&mut self.medium, self.length)?))
            }
        };
        let appended = std::mem::take(&mut self.since);
        if !compaction.step(&mut self.medium, self.length, SLICE, appended)? {
            return Ok(true);
        }
        let Some(compaction) = self.compaction.take() else { return Ok(false) };
        let (length, hole) = compaction.finish(&mut self.medium)?;
        self.damage = hole.map(|(hole, aside)| Damage { why: hole.why, good: hole.at, lost: hole.lost, aside });
        (self.length, self.long) = (length, SHORT.max(2 * length));
        Ok(false)
    }

    /// Writes the log anew some other time.
    fn put_off(&mut self) {
        self.compaction = None;
        self.medium.discard();
        self.long = self.length + self.length / 2;
    }

    /// Copies what is good of a log, and the copy takes the log's place. Its length.
    fn copy(&mut self, which: Which) -> io::Result<usize> {
        let mut next = Next::begin(&mut self.medium)?;
        let (mut at, mut piece) = (MAGIC.len(), vec![0; SLICE]);
        while at < self.length {
            let wanted = SLICE.min(self.length - at);
            let read = self.medium.read(which, at, &mut piece[..wanted])?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            next.write(&mut self.medium, &piece[..read])?;
            at += read;
        }
        next.replace(&mut self.medium)
    }
}

/// The rows of a log; where the first byte is that is not good, and what is wrong with it.
fn read(medium: &mut impl Medium, which: Which) -> io::Result<(Rows, Option<(usize, &'static str)>)> {
    let mut beginning = [0; 64];
    let length = medium.read(which, 0, &mut beginning)?;
    log_entry::check(&beginning[..length])?;
    if !beginning.starts_with(MAGIC) {
        return Ok((Rows::new(), Some((0, "not the beginning of a table"))));
    }
    let (mut load, mut scan, mut wrong) = (Load::default(), Scan::new(which, MAGIC.len()), None);
    while let Some((at, record)) = scan.next(medium, usize::MAX)? {
        let record = match record {
            Ok(record) => record,
            Err(Malformed(why)) => {
                wrong = Some((at, why));
                break;
            }
        };
        for change in log_entry::changes(&record[log_entry::HEADER..]) {
            // Its checksum is right: this is what was written, and no damage.
            load.add(&change.map_err(|_| Later::record(at))?);
        }
    }
    Ok((load.rows(), wrong))
}

impl Table<Memory> {
    /// The rows, as the log has them.
    pub fn rows(&self) -> Rows {
        // Whatever is damaged ends it.
        read(&mut self.medium.clone(), Which::Log).map_or_else(|_| Rows::new(), |(rows, _)| rows)
    }

    /// The process ended while this was being written: some of its bytes are there, none or all of them as well.
    pub fn tear(&mut self, batch: &Batch, dice: &mut Rng) {
        let mut bytes = Vec::new();
        log_entry::put(&mut bytes, batch);
        bytes.truncate(dice.below(bytes.len() as u32 + 1) as usize);
        self.broken = Some(Which::Log);
        // A full medium takes none of it.
        let _ = self.medium.append(&bytes);
    }
}

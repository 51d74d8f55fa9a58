mod reclaim;

use crate::compact::{Compaction, Next, Sink};
use crate::damage::Damage;
use crate::load::{self, Contents};
use crate::log_entry::{self, MAGIC, MAX_RECORD, START_RECORD};
use crate::medium::{Medium, Memory, Which};
use bruit_proto::{Batch, Rng, SortedRows};
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// What is kept, by key.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A log no longer than this is not compacted: 256 KiB, which a disk reads in a few milliseconds.
pub const SHORT: usize = 256 << 10;
/// Bytes of the log that one [step](Table::step) works on: 64 KiB. That is 500 rows of a hundred bytes, or 10,000 of the
/// smallest, at a tenth of a microsecond each.
const SLICE: usize = 64 << 10;
/// The room that a medium must have for [`has_room`](Table::has_room): 1 MiB, as much as the largest batch.
const ROOM: usize = 1 << 20;

/// How a table deals with corruption and with a full medium.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The key of a row, with an empty value, that the table adds whenever acknowledged records may have been lost. The row is
    /// written atomically with the repair and stays until the caller deletes it. A torn tail does not add it.
    pub damage_marker: Option<Vec<u8>>,
    /// Whether to hold back space for [`Table::reclaim`]: the size of the largest record plus a quarter of the log, the latter
    /// between 64 KiB and 8 MiB. The reserve also shows that a log existed, so a missing log counts as corruption.
    pub reserve: bool,
}

/// A log on a medium, to which batches are added. It holds no rows.
#[derive(Clone, Debug)]
pub struct Table<M> {
    medium: M,
    options: Options,
    /// The offset of the first record. It follows the magic, unless the log was compacted in place.
    start: usize,
    /// The offset at which the log ends.
    length: usize,
    /// The [size](Table::size) at which the log is compacted.
    long: usize,
    /// The size of the changes of the largest record.
    largest: usize,
    /// Set while nothing can be appended.
    repair: Option<Repair>,
    compaction: Option<Box<(Compaction, Next)>>,
    /// Bytes that were appended since the last step.
    since: usize,
    damage: Option<Damage>,
    /// Fingerprints of the latest calls to [`reclaim`](Table::reclaim) that could not gain any space.
    futile: VecDeque<u64>,
}

/// The intact records of `source` must be copied into a new log before anything can be appended.
#[derive(Clone, Copy, Debug)]
struct Repair {
    source: Which,
    /// Whether the source is already known to have lost acknowledged records.
    corrupt: bool,
}

impl<M: Medium> Table<M> {
    /// As [`open_with`](Table::open_with), with default options and the rows in a map.
    ///
    /// # Errors
    /// As for [`open_with`](Table::open_with).
    pub fn open(medium: M) -> io::Result<(Table<M>, Rows, Option<Damage>)> {
        let (table, rows, damage) = Table::open_with(medium, Options::default())?;
        Ok((table, to_map(rows), damage))
    }

    /// Opens the table on this medium, and returns it with its rows and the damage that was found. If there is no log, one is
    /// created by the first [`keep`](Table::keep). A log that cannot be repaired for lack of space is opened all the same: see
    /// [`settle`](Table::settle).
    ///
    /// # Errors
    /// The medium's, if the log cannot be read, or [`Later`](crate::Later) within. The log was not changed.
    pub fn open_with(mut medium: M, options: Options) -> io::Result<(Table<M>, SortedRows, Option<Damage>)> {
        let log = medium.length(Which::Log)?;
        // Earlier versions moved a damaged log aside before they had another. If that failed it is all that there is.
        let source = if log.is_some() { Which::Log } else { Which::Aside };
        let length = if log.is_some() { log } else { medium.length(source)? };
        let found = length.map(|length| load::read(&mut medium, source, length)).transpose()?;
        let Contents { mut rows, start, length: intact, largest, live, untagged, mut damage, mut corrupt } =
            found.unwrap_or_default();
        if log.is_none() && options.damage_marker.is_some() && (length.is_some() || medium.reserved().is_some()) {
            Damage::add(&mut damage, "a missing log", 0, 0);
            corrupt = true;
        }
        if let Some(marker) = options.damage_marker.as_deref().filter(|_| corrupt) {
            rows.apply([(marker, Some(&[][..]))].into_iter());
        }
        // A compaction that was interrupted may have left a file.
        medium.discard();
        // After a process crash the last record may be in the page cache only, and the caller is about to treat it as durable.
        let is_durable = log.is_some() && medium.sync().is_ok();
        let mut table = Table {
            medium,
            options,
            start,
            length: intact,
            // Compaction adds the position tags that recovery depends on, and removes a hole that earlier versions refuse.
            long: if untagged || start > MAGIC.len() { 0 } else { SHORT.max(2 * live) },
            largest,
            repair: (!is_durable || damage.is_some()).then_some(Repair { source, corrupt }),
            compaction: None,
            since: 0,
            damage: None,
            futile: VecDeque::new(),
        };
        if length.is_some() || corrupt {
            table.recover(damage.as_mut());
        }
        Ok((table, rows, damage))
    }

    /// Makes a log that was just read writable, as far as space allows. Each later append tries again what fails here.
    fn recover(&mut self, damage: Option<&mut Damage>) {
        match (self.repair, damage) {
            (Some(repair), Some(damage)) => match self.rebuild(repair, true) {
                Ok(aside) => damage.aside = aside,
                // A torn tail can be dropped without any free space.
                Err(_) if !repair.corrupt && repair.source == Which::Log && self.medium.cut(self.length).is_ok() => {
                    self.repair = None;
                }
                Err(_) => damage.aside = self.medium.set_aside().unwrap_or_default(),
            },
            _ => _ = self.settle(),
        }
        if self.repair.is_none() {
            if self.start > MAGIC.len() {
                let _ = self.medium.punch_hole(MAGIC.len() + START_RECORD..self.start);
            }
            let _ = self.fill_reserve(0);
        }
    }

    /// Ensures that there is a log to append to, as each [`keep`](Table::keep) does. The intact records of a damaged log are
    /// copied into a new one, which needs as much free space and blocks until it is done.
    ///
    /// # Errors
    /// The medium's: nothing can be kept now. The log is unchanged.
    pub fn settle(&mut self) -> io::Result<()> {
        self.repair.map_or(Ok(()), |repair| self.rebuild(repair, false).map(drop))
    }

    /// The medium, to look at.
    pub fn medium(&self) -> &M {
        &self.medium
    }

    /// The medium, to do something to it.
    pub fn medium_mut(&mut self) -> &mut M {
        &mut self.medium
    }

    /// The options that the table was opened with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Bytes of the log.
    pub fn length(&self) -> usize {
        self.length
    }

    /// The space that the log takes: its length without the part that was freed in place.
    fn size(&self) -> usize {
        self.length - self.start.saturating_sub(MAGIC.len())
    }

    /// Appends batches, in order and atomically.
    ///
    /// # Errors
    /// The medium's, or that together they are larger than [`MAX_RECORD`]: none of them is kept.
    pub fn keep(&mut self, batches: &[Batch]) -> io::Result<()> {
        let changes = encode(batches)?;
        let append = |table: &mut Table<M>| {
            table.settle()?;
            table.fill_reserve(changes.len())?;
            table.append(&changes)
        };
        match append(self) {
            // The compaction may have taken the space.
            Err(_) if self.compaction.is_some() => {
                self.put_off();
                append(self)
            }
            kept => kept,
        }
    }

    /// Compacts the log, a slice with each call, once it is twice as long as its rows needed when it was last read or compacted.
    /// Returns whether there is more to do; if so, call it again no later than after the next [`keep`](Table::keep).
    ///
    /// The current size of the live rows is not known without an index of all keys. So a log that only grows is compacted each
    /// time that it has doubled, which in total writes every byte once more.
    ///
    /// If there is no space for a second log, the next attempt is made when the log has grown by half.
    pub fn step(&mut self) -> bool {
        if self.medium.release() {
            return true;
        }
        if self.compaction.is_none() && (self.repair.is_some() || self.size() < self.long) {
            return false;
        }
        self.compact().unwrap_or_else(|_| {
            self.put_off();
            false
        })
    }

    /// Takes the report of corruption that was found since the table was opened. The damaged records were dropped, so their keys
    /// have reverted to earlier values, and the [marker row](Options::damage_marker) was added.
    pub fn damage(&mut self) -> Option<Damage> {
        self.damage.take()
    }

    /// Checks that the medium has space for the reserve and 1 MiB more.
    ///
    /// # Errors
    /// The medium's: it does not.
    pub fn has_room(&mut self) -> io::Result<()> {
        self.settle()?;
        self.fill_reserve(0)?;
        if self.compaction.is_none() {
            let written = self.medium.write_next(&vec![0; ROOM]).and_then(|()| self.medium.sync_next());
            self.medium.discard();
            written?;
        }
        Ok(())
    }

    fn append(&mut self, changes: &[u8]) -> io::Result<()> {
        let record = log_entry::record(self.length, changes);
        if let Err(why) = self.medium.append(&record) {
            self.cut(self.length);
            return Err(why);
        }
        self.length += record.len();
        self.since += record.len();
        self.largest = self.largest.max(changes.len());
        Ok(())
    }

    /// Drops whatever follows the first `length` bytes of the log.
    fn cut(&mut self, length: usize) {
        self.length = length;
        if self.medium.cut(length).is_err() {
            self.put_off();
            self.repair = Some(Repair { source: Which::Log, corrupt: false });
        }
    }

    /// Runs one step of a compaction. Returns whether there is more to do.
    fn compact(&mut self) -> io::Result<bool> {
        let mut running = match self.compaction.take() {
            Some(running) => running,
            None => {
                self.since = 0;
                Box::new((Compaction::new(self.start..self.length), Next::begin(&mut self.medium)?))
            }
        };
        let (compaction, next) = &mut *running;
        if !compaction.step(&mut self.medium, next, self.length, SLICE, std::mem::take(&mut self.since))? {
            self.compaction = Some(running);
            return Ok(true);
        }
        let (compaction, next) = *running;
        let damage = compaction.into_damage();
        let aside = self.replace(next, damage.is_some(), damage.is_some())?;
        self.damage = damage.map(|damage| Damage { aside, ..damage }).or(self.damage.take());
        self.long = SHORT.max(2 * self.length);
        Ok(false)
    }

    /// Abandons a running compaction, and postpones the next.
    fn put_off(&mut self) {
        self.compaction = None;
        self.medium.discard();
        self.long = SHORT.max(self.size() + self.size() / 2);
    }

    /// Replaces the log by a copy of its intact records. Returns the name of the old log, if that was set aside.
    fn rebuild(&mut self, repair: Repair, set_aside: bool) -> io::Result<String> {
        let mut copy = || {
            let mut next = Next::begin(&mut self.medium)?;
            let damage = Compaction::copy(repair.source, self.start).run(&mut self.medium, &mut next, self.length)?;
            let new = damage.filter(|_| !repair.corrupt);
            let aside = self.replace(next, repair.corrupt || new.is_some(), set_aside || new.is_some())?;
            self.damage = new.map(|damage| Damage { aside: aside.clone(), ..damage }).or(self.damage.take());
            self.repair = None;
            Ok(aside)
        };
        copy().inspect_err(|_| self.medium.discard())
    }

    /// Puts `next` in the place of the log. Returns the name of the old log, if that was set aside.
    fn replace(&mut self, mut next: Next, corrupt: bool, set_aside: bool) -> io::Result<String> {
        if let Some(marker) = self.marker().filter(|_| corrupt) {
            next.write(&mut self.medium, &marker)?;
        }
        self.medium.sync_next()?;
        let aside = if set_aside { self.medium.set_aside()? } else { String::new() };
        self.medium.replace()?;
        (self.start, self.length) = (MAGIC.len(), next.length());
        self.largest = self.largest.min(self.length);
        Ok(aside)
    }

    /// The encoded change that adds the marker row.
    fn marker(&self) -> Option<Vec<u8>> {
        let mut change = Vec::new();
        log_entry::put_change(&mut change, self.options.damage_marker.as_ref()?, Some(&[]));
        Some(change)
    }
}

/// Encodes batches as the changes of one record.
fn encode(batches: &[Batch]) -> io::Result<Vec<u8>> {
    let size: usize = batches.iter().map(log_entry::size).sum();
    if size > MAX_RECORD {
        let why = format!("a write of {size} bytes exceeds the limit of {MAX_RECORD} bytes; split it into smaller batches");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    let mut changes = Vec::with_capacity(size);
    batches.iter().for_each(|batch| log_entry::put_batch(&mut changes, batch));
    Ok(changes)
}

fn to_map(rows: SortedRows) -> Rows {
    rows.into_map(|key, value| (key.to_vec(), value.to_vec())).collect()
}

impl Table<Memory> {
    /// The rows of the log's intact records.
    pub fn rows(&self) -> Rows {
        let Some(log) = &self.medium.log else { return Rows::new() };
        let Ok(found) = load::read(&mut self.medium.clone(), Which::Log, log.len()) else { return Rows::new() };
        let mut rows = to_map(found.rows);
        rows.extend(self.options.damage_marker.clone().filter(|_| found.corrupt).map(|marker| (marker, Vec::new())));
        rows
    }

    /// Simulates a crash while this batch is appended: a random prefix of its record, possibly all of it, reaches the log.
    pub fn tear(&mut self, batch: &Batch, rng: &mut Rng) {
        let mut changes = Vec::new();
        log_entry::put_batch(&mut changes, batch);
        let settled = self.settle();
        let mut record = log_entry::record(self.length, &changes);
        record.truncate(rng.below(record.len() as u32 + 1) as usize);
        if settled.is_ok() {
            self.repair = Some(Repair { source: Which::Log, corrupt: false });
            // A full medium takes none of it.
            let _ = self.medium.append(&record);
        }
    }
}

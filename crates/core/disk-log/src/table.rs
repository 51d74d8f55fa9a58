mod reclaim;

use crate::compact::{Compaction, NextLog, Sink};
use crate::damage::Damage;
use crate::load::{self, Contents};
use crate::log_entry::{self, BEGINS_RUN, CONTINUES_RUN, HEAD, MAGIC, MAX_RECORD, RAISED_MAGIC};
use crate::medium::{LogFile, Medium, Memory};
use bruit_proto::{Batch, Flush, Rng, SortedRows};
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// The rows of a table, by key.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The log size below which compaction does not run: 256 KiB, which a disk reads in a few
/// milliseconds.
pub const MIN_COMPACTION_SIZE: usize = 256 << 10;
/// The number of log bytes that one [step](Table::step) processes: 64 KiB. That is 500 rows of a
/// hundred bytes, or 10,000 of the smallest rows, at a tenth of a microsecond each.
const SLICE: usize = 64 << 10;
/// The free space that [`check_space`](Table::check_space) requires: 1 MiB, the size of the largest
/// batch.
const REQUIRED_SPACE: usize = 1 << 20;

/// Options for the handling of corruption and of a full medium.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The key of a row, with an empty value, that the table adds whenever acknowledged records may
    /// have been lost. The row is written atomically with the repair and stays until the caller
    /// deletes it. A torn tail does not add it. Such a log also
    /// [records its length](Table::record_length).
    pub damage_marker: Option<Vec<u8>>,
    /// Whether to hold back space for [`Table::reclaim`]: the size of the largest record plus a
    /// quarter of the log, the latter between 64 KiB and 8 MiB. The reserve also shows that a log
    /// existed, so a missing log counts as corruption.
    pub reserve: bool,
}

/// A key-value table stored as a log of batches on a [`Medium`]. It does not hold the rows in
/// memory.
#[derive(Clone, Debug)]
pub struct Table<M> {
    medium: M,
    options: Options,
    /// The first bytes of the log, and of any that replaces it.
    magic: &'static [u8],
    /// The offset of the first record. It follows the magic and any length record, unless the log
    /// was compacted in place.
    start: usize,
    /// The offset at which the log ends.
    length: usize,
    /// The bytes at the end of the log that are not synced. Nothing else changes the log while
    /// there are any.
    unsynced: usize,
    /// The [size](Table::size) at which the log is compacted.
    compact_at: usize,
    /// The size of the changes of the largest record.
    largest: usize,
    /// Set while nothing can be appended.
    repair: Option<Repair>,
    compaction: Option<Box<(Compaction, NextLog)>>,
    /// Bytes that were appended since the last step.
    appended: usize,
    damage: Option<Damage>,
    /// Fingerprints of the latest calls to [`reclaim`](Table::reclaim) that could not gain any
    /// space.
    futile_attempts: VecDeque<u64>,
}

/// The intact records of `source` must be copied into a new log before anything can be appended.
#[derive(Clone, Copy, Debug)]
struct Repair {
    source: LogFile,
    /// Whether the source is already known to have lost acknowledged records.
    corrupt: bool,
}

impl<M: Medium> Table<M> {
    /// Opens the table like [`open_with`](Table::open_with), with default options, and returns the
    /// rows as a map.
    ///
    /// # Errors
    /// Fails in the same cases as [`open_with`](Table::open_with).
    pub fn open(medium: M) -> io::Result<(Table<M>, Rows, Option<Damage>)> {
        let (table, rows, damage) = Table::open_with(medium, Options::default())?;
        Ok((table, to_map(rows), damage))
    }

    /// Opens the table on this medium, and returns it with its rows and the damage that was found.
    ///
    /// If there is no log, the first [`commit`](Table::commit) creates one. A log that cannot be
    /// repaired for lack of space is still opened, and [`ensure_writable`](Table::ensure_writable)
    /// retries the repair.
    ///
    /// # Errors
    /// Returns an I/O error if the log cannot be read. It wraps
    /// [`UnsupportedFormat`](crate::UnsupportedFormat) if a later version wrote the log. The log is
    /// unchanged.
    pub fn open_with(
        mut medium: M,
        options: Options,
    ) -> io::Result<(Table<M>, SortedRows, Option<Damage>)> {
        let log = medium.length(LogFile::Log)?;
        // Earlier versions moved a damaged log aside before writing its replacement. If that write
        // failed, no other log exists.
        let source = if log.is_some() { LogFile::Log } else { LogFile::Aside };
        let length = if log.is_some() { log } else { medium.length(source)? };
        let found = length.map(|length| load::read(&mut medium, source, length)).transpose()?;
        let Contents {
            mut rows,
            is_raised,
            start,
            length: intact,
            largest,
            live,
            untagged,
            mut damage,
            mut corrupt,
        } = found.unwrap_or_default();
        if log.is_none()
            && options.damage_marker.is_some()
            && (length.is_some() || medium.reserved().is_some())
        {
            Damage::add(&mut damage, "a missing log", 0, 0);
            corrupt = true;
        }
        if corrupt && let Some(marker) = options.damage_marker.as_deref() {
            rows.apply([(marker, Some(&[][..]))].into_iter());
        }
        // A compaction that was interrupted may have left a file.
        medium.discard();
        // After a process crash the last record may be in the page cache only, and the caller is
        // about to treat it as durable.
        let is_durable = log.is_some() && medium.sync().is_ok();
        let lacks_length = log.is_some() && options.damage_marker.is_some() && start < HEAD;
        let mut table = Table {
            medium,
            options,
            magic: if is_raised { RAISED_MAGIC } else { MAGIC },
            start,
            length: intact,
            unsynced: 0,
            // Compaction adds the position tags and the length that recovery depends on, and removes
            // a hole that earlier versions refuse.
            compact_at: if untagged || lacks_length || start > HEAD {
                0
            } else {
                MIN_COMPACTION_SIZE.max(2 * live)
            },
            largest,
            repair: (!is_durable || damage.is_some()).then_some(Repair { source, corrupt }),
            compaction: None,
            appended: 0,
            damage: None,
            futile_attempts: VecDeque::new(),
        };
        if length.is_some() || corrupt {
            table.recover(damage.as_mut());
        }
        Ok((table, rows, damage))
    }

    /// Makes a log that was just read writable, as far as space allows. Each later append retries
    /// any step that fails here.
    fn recover(&mut self, damage: Option<&mut Damage>) {
        match (self.repair, damage) {
            (Some(repair), Some(damage)) => match self.rebuild(repair, true) {
                Ok(aside) => damage.aside = aside,
                // A torn tail can be dropped without any free space.
                Err(_)
                    if !repair.corrupt
                        && repair.source == LogFile::Log
                        && self.medium.truncate(self.length).is_ok() =>
                {
                    self.repair = None;
                }
                Err(_) => damage.aside = self.medium.set_aside().unwrap_or_default(),
            },
            _ => _ = self.ensure_writable(),
        }
        if self.repair.is_none() {
            if self.start > HEAD {
                let _ = self.medium.punch_hole(HEAD..self.start);
            }
            let _ = self.fill_reserve(0);
        }
    }

    /// Ensures that there is a log to append to, as each [`commit`](Table::commit) does. The intact
    /// records of a damaged log are copied into a new one, which needs as much free space and
    /// blocks until it is done.
    ///
    /// # Errors
    /// Returns the medium's I/O error. The log is unchanged, and cannot be written to yet.
    pub fn ensure_writable(&mut self) -> io::Result<()> {
        self.repair.map_or(Ok(()), |repair| self.rebuild(repair, false).map(drop))
    }

    /// Durably raises the log to [`MAX_FORMAT`](crate::MAX_FORMAT), so that earlier versions refuse
    /// it and its directory. Compactions and repairs keep the format, unless the magic is damaged.
    ///
    /// # Errors
    /// Returns the medium's I/O error. The log then has either format, and its rows are unchanged.
    pub fn raise_format(&mut self) -> io::Result<()> {
        if self.magic == RAISED_MAGIC {
            return Ok(());
        }
        self.flush()?;
        self.ensure_writable()?;
        // A running compaction has written the old magic.
        self.abandon_compaction();
        self.medium.overwrite(0, RAISED_MAGIC)?;
        self.magic = RAISED_MAGIC;
        Ok(())
    }

    /// Writes the log's length into its head, so that a shorter copy counts as corrupt. Each
    /// compaction does so too. Call this before a clean stop.
    ///
    /// The length is in the log itself, because a copy of a directory in use can pair one file with
    /// a later state of another. If the write fails, the earlier length still holds.
    pub fn record_length(&mut self) {
        if self.start == HEAD && self.repair.is_none() {
            let record = log_entry::length_record(self.length - self.unsynced);
            let _ = self.medium.overwrite(MAGIC.len(), &record);
        }
    }

    /// Returns the first bytes of a log that replaces this one.
    fn head(&self) -> Vec<u8> {
        let length = self.options.damage_marker.as_ref().map(|_| log_entry::length_record(HEAD));
        [self.magic, &length.unwrap_or_default()].concat()
    }

    /// Makes the next [steps](Table::step) compact the log, whatever its size. A running compaction
    /// starts again, because it would keep the rows that were deleted since it began.
    pub fn request_compaction(&mut self) {
        self.abandon_compaction();
        self.compact_at = 0;
    }

    /// Returns a reference to the medium.
    pub fn medium(&self) -> &M {
        &self.medium
    }

    /// Returns a mutable reference to the medium.
    pub fn medium_mut(&mut self) -> &mut M {
        &mut self.medium
    }

    /// Returns the options that the table was opened with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the length of the log in bytes.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns the space that the log takes: its length without the part that was freed in place.
    fn size(&self) -> usize {
        self.length - self.start.saturating_sub(MAGIC.len())
    }

    /// Appends batches in order, atomically and durably.
    ///
    /// # Errors
    /// Fails in the same cases as [`write`](Table::write).
    pub fn commit(&mut self, batches: &[Batch]) -> io::Result<()> {
        self.write(batches, Flush::Now)
    }

    /// Appends batches in order and atomically. With [`Flush::Later`], they may stay
    /// [unflushed](Table::is_flushed), and then share the outcome of the next write.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the batches together exceed [`MAX_RECORD`]. None of them is
    /// stored, and the unflushed ones are dropped.
    pub fn write(&mut self, batches: &[Batch], flush: Flush) -> io::Result<()> {
        // A compaction must not copy records that may still be dropped.
        let flush = if self.compaction.is_some() { Flush::Now } else { flush };
        let append = |table: &mut Table<M>, changes: &[u8]| {
            table.ensure_writable()?;
            table.fill_reserve(changes.len())?;
            table.append(changes, flush)
        };
        let result = encode(batches).and_then(|changes| match append(self, &changes) {
            // The compaction may have taken the space.
            Err(_) if self.compaction.is_some() => {
                self.postpone_compaction();
                append(self, &changes)
            }
            result => result,
        });
        if result.is_err() && !self.is_flushed() {
            self.drop_unsynced();
        }
        result
    }

    /// Returns whether all batches that have been written are durable.
    pub fn is_flushed(&self) -> bool {
        self.unsynced == 0
    }

    /// Makes all batches durable.
    ///
    /// # Errors
    /// Returns the medium's I/O error. The unflushed batches are dropped.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.is_flushed() { Ok(()) } else { self.commit(&[]) }
    }

    /// Compacts the log, one slice per call, once it is twice the size that its live rows had when
    /// it was last read or compacted. Returns whether there is more to do; if so, call it again no
    /// later than after the next [`commit`](Table::commit).
    ///
    /// The current size of the live rows is not known without an index of all keys. So a log that
    /// only grows is compacted each time that it has doubled, which in total writes every byte once
    /// more.
    ///
    /// If there is no space for a second log, the next attempt is made when the log has grown by
    /// half.
    pub fn step(&mut self) -> bool {
        if self.medium.release() {
            return true;
        }
        let can_begin = self.repair.is_none() && self.is_flushed();
        if self.compaction.is_none() && (!can_begin || self.size() < self.compact_at) {
            return false;
        }
        self.compact().unwrap_or_else(|_| {
            self.postpone_compaction();
            false
        })
    }

    /// Takes the report of corruption that was found since the table was opened. The damaged
    /// records were dropped, so their keys have reverted to earlier values, and the [marker
    /// row](Options::damage_marker) was added.
    pub fn damage(&mut self) -> Option<Damage> {
        self.damage.take()
    }

    /// Checks that the medium has space for the reserve and 1 MiB more.
    ///
    /// # Errors
    /// Returns the medium's I/O error if there is not enough space.
    pub fn check_space(&mut self) -> io::Result<()> {
        self.ensure_writable()?;
        self.fill_reserve(0)?;
        if self.compaction.is_none() {
            let written = self
                .medium
                .write_next(&vec![0; REQUIRED_SPACE])
                .and_then(|()| self.medium.sync_next());
            self.medium.discard();
            written?;
        }
        Ok(())
    }

    fn next_record(&self, changes: &[u8], flush: Flush) -> Vec<u8> {
        let mark = match flush {
            _ if !self.is_flushed() => CONTINUES_RUN,
            Flush::Later => BEGINS_RUN,
            Flush::Now => return log_entry::record(self.length, changes),
        };
        log_entry::record(self.length, &[mark, changes].concat())
    }

    fn append(&mut self, changes: &[u8], flush: Flush) -> io::Result<()> {
        let record = self.next_record(changes, flush);
        let unsynced = match flush {
            Flush::Now => self.medium.append(&record).map(|()| 0),
            Flush::Later => {
                self.medium.append_unsynced(&record).map(|()| self.unsynced + record.len())
            }
        };
        self.unsynced = unsynced.inspect_err(|_| self.drop_unsynced())?;
        self.length += record.len();
        self.appended += record.len();
        self.largest = self.largest.max(changes.len());
        Ok(())
    }

    /// After a failed sync, the operating system may have discarded any of the unsynced bytes, and
    /// yet report the next sync as a success.
    fn drop_unsynced(&mut self) {
        let unsynced = std::mem::take(&mut self.unsynced);
        self.truncate(self.length - unsynced);
    }

    /// Drops whatever follows the first `length` bytes of the log.
    fn truncate(&mut self, length: usize) {
        self.length = length;
        if self.medium.truncate(length).is_err() {
            self.postpone_compaction();
            self.repair = Some(Repair { source: LogFile::Log, corrupt: false });
        }
    }

    /// Runs one step of a compaction. Returns whether there is more to do.
    fn compact(&mut self) -> io::Result<bool> {
        let mut running = match self.compaction.take() {
            Some(running) => running,
            None => {
                self.appended = 0;
                let head = self.head();
                Box::new((
                    Compaction::new(self.start..self.length),
                    NextLog::begin(&mut self.medium, &head)?,
                ))
            }
        };
        let (compaction, next) = &mut *running;
        if !compaction.step(
            &mut self.medium,
            next,
            self.length,
            SLICE,
            std::mem::take(&mut self.appended),
        )? {
            self.compaction = Some(running);
            return Ok(true);
        }
        let (compaction, next) = *running;
        let damage = compaction.into_damage();
        let aside = self.replace(next, damage.is_some(), damage.is_some())?;
        self.damage = damage.map(|damage| Damage { aside, ..damage }).or(self.damage.take());
        self.compact_at = MIN_COMPACTION_SIZE.max(2 * self.length);
        Ok(false)
    }

    fn abandon_compaction(&mut self) {
        self.compaction = None;
        self.medium.discard();
    }

    /// Abandons a running compaction, and postpones the next.
    fn postpone_compaction(&mut self) {
        self.abandon_compaction();
        self.compact_at = MIN_COMPACTION_SIZE.max(self.size() + self.size() / 2);
    }

    /// Replaces the log by a copy of its intact records. Returns the name of the old log, if that
    /// was set aside.
    fn rebuild(&mut self, repair: Repair, set_aside: bool) -> io::Result<String> {
        let head = self.head();
        let mut copy = || {
            let mut next = NextLog::begin(&mut self.medium, &head)?;
            let damage = Compaction::copy(repair.source, self.start).run(
                &mut self.medium,
                &mut next,
                self.length,
            )?;
            let new = if repair.corrupt { None } else { damage };
            let aside =
                self.replace(next, repair.corrupt || new.is_some(), set_aside || new.is_some())?;
            self.damage =
                new.map(|damage| Damage { aside: aside.clone(), ..damage }).or(self.damage.take());
            Ok(aside)
        };
        copy().inspect_err(|_| self.medium.discard())
    }

    /// Replaces the log with `next`. Returns the name of the old log, if that was set aside.
    fn replace(&mut self, mut next: NextLog, corrupt: bool, set_aside: bool) -> io::Result<String> {
        if corrupt && let Some(marker) = self.marker() {
            next.write(&mut self.medium, &marker)?;
        }
        self.medium.sync_next()?;
        let aside = if set_aside { self.medium.set_aside()? } else { String::new() };
        self.medium.replace()?;
        self.start = self.head().len();
        self.length = next.length();
        self.largest = self.largest.min(self.length);
        self.repair = None;
        if self.length > HEAD {
            self.record_length();
        }
        Ok(aside)
    }

    /// Returns the encoded change that adds the marker row.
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
        let error = format!(
            "a write of {size} bytes exceeds the limit of {MAX_RECORD} bytes; split it into \
             smaller batches"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, error));
    }
    let mut changes = Vec::with_capacity(size);
    for batch in batches.iter() {
        log_entry::put_batch(&mut changes, batch);
    }
    Ok(changes)
}

fn to_map(rows: SortedRows) -> Rows {
    rows.into_map(|key, value| (key.to_vec(), value.to_vec())).collect()
}

impl Table<Memory> {
    /// Returns the rows of the log's intact records that would survive a power cut.
    pub fn rows(&self) -> Rows {
        let Some(log) = &self.medium.log else { return Rows::new() };
        let synced = log.len() - self.medium.unsynced;
        let Ok(found) = load::read(&mut self.medium.clone(), LogFile::Log, synced) else {
            return Rows::new();
        };
        let mut rows = to_map(found.rows);
        if found.corrupt
            && let Some(marker) = &self.options.damage_marker
        {
            rows.insert(marker.clone(), Vec::new());
        }
        rows
    }

    /// Simulates a crash while this batch is appended: a random prefix of its record, possibly all
    /// of it, reaches the log.
    pub fn tear(&mut self, batch: &Batch, rng: &mut Rng) {
        let mut changes = Vec::new();
        log_entry::put_batch(&mut changes, batch);
        let settled = self.ensure_writable();
        let mut record = self.next_record(&changes, Flush::Now);
        record.truncate(rng.below(record.len() as u32 + 1) as usize);
        if settled.is_ok() {
            self.repair = Some(Repair { source: LogFile::Log, corrupt: false });
            // A full medium may store only part of the prefix, or none.
            let _ = self.medium.append_unsynced(&record);
        }
    }
}

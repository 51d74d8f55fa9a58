//! Reads the rows of a log, in little more memory than the live rows take on disk.

use crate::damage::Damage;
use crate::log_entry::{self, Change, HEAD, HEADER, MAGIC, RAISED_MAGIC, UnsupportedFormat};
use crate::medium::{LogFile, Medium};
use crate::read_buffer::ReadBuffer;
use crate::scan::{Found, Scan, TORN};
use bruit_proto::{SortedRows, mutant};
use std::io;

/// Changes are merged into the rows when they take an eighth of the rows' memory, or 1 MiB if that
/// is more.
const MIN_PENDING: usize = 1 << 20;
/// A value of up to this size is loaded right away. A longer one is loaded in a second pass, and
/// only if it is live.
const MAX_INLINE_VALUE: usize = 256;
/// The last byte of a value under construction: whether the bytes before it are the value, or its
/// offset and length in the log.
const IS_VALUE: u8 = 0;
const IS_REFERENCE: u8 = 1;

/// The contents of a log.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) rows: SortedRows,
    /// Whether the log has format 2.
    pub(crate) is_raised: bool,
    /// The offset of the first record after the head.
    pub(crate) start: usize,
    /// The length of the log without a torn tail.
    pub(crate) length: usize,
    /// The size of the changes of the largest record.
    pub(crate) largest: usize,
    /// The approximate size of the rows in a log.
    pub(crate) live: usize,
    /// Whether some records have no position tag.
    pub(crate) untagged: bool,
    pub(crate) damage: Option<Damage>,
    /// Whether the damage is more than a torn tail.
    pub(crate) corrupt: bool,
}

/// Reads a log of `length` bytes.
pub(crate) fn read(medium: &mut impl Medium, file: LogFile, length: usize) -> io::Result<Contents> {
    let mut prefix = [0; 64];
    let read = medium.read(file, 0, &mut prefix)?;
    log_entry::check_format(&prefix[..read])?;
    let recorded = log_entry::recorded_length(&prefix[..read]);
    let start = if recorded.is_some() { HEAD } else { log_entry::start(&prefix[..read]) };
    let mut found = Contents { start, length, ..Contents::default() };
    found.is_raised = prefix.starts_with(RAISED_MAGIC);
    if !(found.is_raised || prefix.starts_with(MAGIC)) || found.start > length {
        Damage::add(&mut found.damage, "an invalid log header", 0, length.min(MAGIC.len()));
        found.start = found.start.min(length);
        found.corrupt = true;
    }
    let mut load = Load::default();
    let mut scan = Scan::new(file, found.start).with_tags(recorded.is_some());
    loop {
        let record = scan.at();
        match scan.next(medium, length)? {
            None => break,
            Some(Found::Damaged { why, length: lost, torn }) => {
                if torn || scan.is_torn_run(medium, record, length)? {
                    Damage::add(&mut found.damage, TORN, record, length - record);
                    found.length = record;
                    break;
                }
                Damage::add(&mut found.damage, why, record, lost);
                found.corrupt = true;
            }
            Some(Found::Record { changes, at }) => {
                found.largest = found.largest.max(changes.len());
                for change in log_entry::changes(changes) {
                    // The checksum is correct, so this is what was written.
                    load.add(&change.map_err(|_| UnsupportedFormat::record(record))?, at);
                }
                found.untagged |= !scan.is_tagged();
            }
        }
    }
    drop(scan);
    if let Some(recorded) = recorded.filter(|recorded| found.length < *recorded)
        && !mutant("truncated log passes as torn")
    {
        // What remains of the last record is not a torn append.
        found.damage = found.damage.filter(|damage| damage.good < found.length);
        Damage::add(&mut found.damage, "a missing end", found.length, recorded - found.length);
        found.corrupt = true;
    }
    (found.rows, found.live) = load.finish(medium, file, length)?;
    Ok(found)
}

/// Turns changes into rows. Changes are sorted and merged in bulk, which moves a row about nine
/// times, always sequentially.
#[derive(Default)]
struct Load {
    rows: SortedRows,
    /// The size of `rows`.
    size: usize,
    pending: Vec<Pending>,
    /// The keys and values of `pending`.
    bytes: Vec<u8>,
}

struct Pending {
    /// The first bytes of the key as a number, which decides most comparisons.
    prefix: u64,
    /// The offset of the key in [`Load::bytes`]. The value follows it.
    at: usize,
    key: u32,
    /// The length of the value with its last byte; zero for a deletion.
    value: u32,
}

impl Load {
    /// Adds a change from the changes at offset `record` of the log.
    fn add(&mut self, change: &Change<'_>, record: usize) {
        let mut prefix = [0; 8];
        let length = change.key.len().min(8);
        prefix[..length].copy_from_slice(&change.key[..length]);
        // The separator gives every change its own offset, which orders the changes of one key.
        self.bytes.push(0);
        let at = self.bytes.len();
        self.bytes.extend_from_slice(change.key);
        match change.value {
            None => {}
            Some(value) if value.len() <= MAX_INLINE_VALUE => {
                self.bytes.extend_from_slice(value);
                self.bytes.push(IS_VALUE);
            }
            Some(value) => {
                self.bytes.extend_from_slice(&(record + change.end - value.len()).to_ne_bytes());
                self.bytes.extend_from_slice(&value.len().to_ne_bytes());
                self.bytes.push(IS_REFERENCE);
            }
        }
        let key = change.key.len() as u32;
        let value = (self.bytes.len() - at - change.key.len()) as u32;
        self.pending.push(Pending { prefix: u64::from_be_bytes(prefix), at, key, value });
        if self.bytes.len() + self.pending.len() * size_of::<Pending>()
            >= MIN_PENDING.max(self.size / 8)
        {
            self.merge();
        }
    }

    fn merge(&mut self) {
        let Load { rows, size, pending, bytes } = self;
        let key = |change: &Pending| &bytes[change.at..change.at + change.key as usize];
        let value =
            |change: &Pending| &bytes[change.at + change.key as usize..][..change.value as usize];
        // The last change of each key sorts first, and is the one that is kept.
        pending.sort_unstable_by(|a, b| {
            a.prefix.cmp(&b.prefix).then_with(|| key(a).cmp(key(b))).then(b.at.cmp(&a.at))
        });
        pending
            .dedup_by(|earlier, last| earlier.prefix == last.prefix && key(earlier) == key(last));
        rows.apply(
            pending.iter().map(|change| (key(change), (change.value > 0).then(|| value(change)))),
        );
        *size = rows.size();
        pending.clear();
        bytes.clear();
    }

    /// Returns the rows with all their values, and their approximate size in a log.
    fn finish(
        mut self,
        medium: &mut impl Medium,
        file: LogFile,
        end: usize,
    ) -> io::Result<(SortedRows, usize)> {
        self.merge();
        drop((self.pending, self.bytes));
        let number = |bytes: &[u8]| {
            usize::from_ne_bytes(*bytes.first_chunk().expect("a reference has two numbers"))
        };
        let mut rows = SortedRows::default();
        let mut placeholder = Vec::new();
        let expand = |key: &[u8], value: &[u8]| {
            let value = match value.split_last() {
                Some((&IS_VALUE, value)) => value,
                // Until it is read, a long value begins with its offset.
                _ => {
                    let (offset, length) = value.split_at(size_of::<usize>());
                    placeholder.resize(placeholder.len().max(number(length)), 0);
                    placeholder[..offset.len()].copy_from_slice(offset);
                    &placeholder[..number(length)]
                }
            };
            rows.push(key, value);
            key.len() + value.len() + HEADER
        };
        let live = self.rows.into_map(expand).sum();
        let mut long: Vec<_> = rows
            .values_mut()
            .filter(|value| value.len() > MAX_INLINE_VALUE)
            .map(|value| (number(value), value))
            .collect();
        long.sort_unstable_by_key(|(offset, _)| *offset);
        let mut read_buffer = ReadBuffer::new(file);
        for (offset, value) in long {
            let stored = read_buffer.get(medium, offset, value.len(), end)?;
            if stored.len() < value.len() {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the log was truncated while it was being read",
                ));
            }
            value.copy_from_slice(stored);
        }
        Ok((rows, live))
    }
}

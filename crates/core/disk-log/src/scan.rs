use crate::log_entry::{CONTINUES_RUN, HEADER, TAG, declared_size, syndrome, tag};
use crate::medium::{LogFile, Medium};
use crate::read_buffer::ReadBuffer;
use crate::salvage::Salvage;
use std::io;

/// Once a log has shown damage, the structure of a record above this size is checked before its
/// checksum. Otherwise every corrupt length field could cost a checksum over 16 MiB.
const STRUCTURE_CHECK_THRESHOLD: usize = 4 << 10;

/// The description of damage that a crash can have caused.
pub(crate) const TORN: &str = "a torn record";

/// The result of reading a log at one offset.
pub(crate) enum Found<'a> {
    /// An intact record: its encoded changes without the position tag, and their offset in the log.
    Record { changes: &'a [u8], at: usize },
    /// Bytes that are not an intact record. `torn` if they can be an append that a crash
    /// interrupted.
    Damaged { why: &'static str, length: usize, torn: bool },
}

/// Reads a log record by record, and continues after damage.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    read_buffer: ReadBuffer,
    at: usize,
    /// Whether the last intact record had a position tag.
    tagged: bool,
    seen_damage: bool,
}

impl Scan {
    /// Starts at the record at offset `at`.
    pub(crate) fn new(file: LogFile, at: usize) -> Scan {
        Scan { read_buffer: ReadBuffer::new(file), at, tagged: false, seen_damage: false }
    }

    /// States whether the first record is known to have a position tag.
    pub(crate) fn with_tags(self, tagged: bool) -> Scan {
        Scan { tagged, ..self }
    }

    /// Returns the offset of the next record.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Returns whether the last intact record had a position tag.
    pub(crate) fn is_tagged(&self) -> bool {
        self.tagged
    }

    /// Continues at the record at offset `at`.
    pub(crate) fn seek(&mut self, at: usize) {
        self.at = at;
        self.tagged = false;
    }

    /// Returns whether the log from offset `at` on is a run of unsynced records that a power cut
    /// has left with gaps. Intact records behind a gap were never acknowledged either.
    pub(crate) fn is_torn_run(
        &self,
        medium: &mut impl Medium,
        at: usize,
        end: usize,
    ) -> io::Result<bool> {
        let mut run = Scan { at, ..self.clone() };
        loop {
            let at = run.at;
            let is_unsynced = match run.next(medium, end)? {
                None | Some(Found::Damaged { torn: true, .. }) => return Ok(true),
                Some(Found::Record { changes, .. }) => changes.starts_with(CONTINUES_RUN),
                Some(Found::Damaged { length, .. }) => {
                    let mut record = Salvage::new(&mut run.read_buffer, medium, at..end, true);
                    run.tagged
                        && record.may_be_in_run()?
                        && record.has_unwritten_sector(at + length)?
                }
            };
            if !is_unsynced {
                return Ok(false);
            }
        }
    }

    /// Returns the next record or damaged range of a log that should be `end` bytes long.
    pub(crate) fn next(
        &mut self,
        medium: &mut impl Medium,
        end: usize,
    ) -> io::Result<Option<Found<'_>>> {
        let at = self.at;
        if at >= end {
            return Ok(None);
        }
        let size = declared_size(self.read_buffer.get(medium, at, HEADER, end)?)
            .filter(|size| at + size <= end);
        let mut salvage = Salvage::new(&mut self.read_buffer, medium, at..end, self.tagged);
        let intact = match size {
            Some(size)
                if self.seen_damage
                    && size > STRUCTURE_CHECK_THRESHOLD
                    && salvage.ends_before(at + size)? =>
            {
                None
            }
            Some(size) => {
                let record = salvage.get(at, size)?;
                (record.len() == size && syndrome(record) == 0).then_some(size)
            }
            None => None,
        };
        let Some(size) = intact else {
            let (next, torn) = salvage.diagnose()?;
            self.at = next;
            self.seen_damage = true;
            let why = match (torn, size) {
                (true, _) => TORN,
                (false, Some(_)) => "a record with a wrong checksum",
                (false, None) => "a record with a wrong length",
            };
            return Ok(Some(Found::Damaged { why, length: next - at, torn }));
        };
        let body = self.read_buffer.get(medium, at + HEADER, size - HEADER, end)?;
        self.at = at + size;
        self.tagged = body.starts_with(&tag(at));
        let skipped = if self.tagged { TAG } else { 0 };
        Ok(Some(Found::Record { changes: &body[skipped..], at: at + HEADER + skipped }))
    }
}

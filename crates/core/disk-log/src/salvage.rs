//! Finds the end of a damaged record, and distinguishes a torn append from corruption.
//!
//! A value may contain anything, even a copy of a log, so a correct checksum does not prove that a
//! record starts somewhere. The end of a damaged record is taken from its length field and from the
//! structure of its changes, of which one survives a flipped bit. If both are destroyed, the log
//! continues at the next position tag that matches its own offset. That search is linear, and
//! passes over records without a tag.
//!
//! Only what was appended since the last sync can be torn: the last record, or the last *run* of
//! records, which are marked as such. It is torn in only two ways: it is cut short, or some of its
//! sectors were never written and read as zeros.

use crate::log_entry::{
    BEGINS_RUN, CONTINUES_RUN, DELETE, HEADER, MAX_BODY, TAG, VALUE, declared_size, syndrome, tag,
};
use crate::medium::Medium;
use crate::read_buffer::{READ_SIZE, ReadBuffer};
use bruit_proto::Reader;
use std::io;
use std::ops::Range;

/// The unit that a disk writes atomically.
pub(crate) const SECTOR: usize = 512;
/// The longest encoding of a length within a record.
const VARINT: usize = 4;
/// The polynomial of CRC-32C, bit-reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Examines the record at `at` in a log that ends at `end`.
pub(crate) struct Salvage<'a, M> {
    read_buffer: &'a mut ReadBuffer,
    medium: &'a mut M,
    at: usize,
    end: usize,
    /// Whether the log is known to have position tags here.
    tagged: bool,
}

/// The result of following the changes of a record.
#[derive(Default)]
struct Walk {
    /// The first boundary between changes at which the record evidently ends.
    next: Option<usize>,
    /// Whether the length field points at a boundary between changes.
    confirms_length: bool,
    /// Whether the changes are well-formed up to the end of the log.
    reaches_end: bool,
}

impl<'a, M: Medium> Salvage<'a, M> {
    pub(crate) fn new(
        read_buffer: &'a mut ReadBuffer,
        medium: &'a mut M,
        rest: Range<usize>,
        tagged: bool,
    ) -> Self {
        Salvage { read_buffer, medium, at: rest.start, end: rest.end, tagged }
    }

    pub(crate) fn get(&mut self, at: usize, length: usize) -> io::Result<&[u8]> {
        self.read_buffer.get(self.medium, at, length, self.end)
    }

    /// Returns whether the structure of the record shows that it ends before offset `stated`.
    pub(crate) fn ends_before(&mut self, stated: usize) -> io::Result<bool> {
        self.tagged |= self.has_tag(self.at)?;
        Ok(self.walk(stated)?.next.is_some_and(|next| next < stated))
    }

    /// Examines a damaged record. Returns the offset at which the log continues, and whether the
    /// record is a torn append.
    pub(crate) fn diagnose(&mut self) -> io::Result<(usize, bool)> {
        let at = self.at;
        let end = self.end;
        if self.get(at, HEADER)?.len() < HEADER {
            return Ok((end, true));
        }
        let has_tag = self.has_tag(at)?;
        self.tagged |= has_tag;
        let blank_length = self.is_blank(at)? || self.is_blank(at + 3)?;
        let header = self.get(at, HEADER)?;
        let stated = if blank_length { None } else { declared_size(header).map(|size| at + size) };
        let walk = self.walk(at + HEADER + MAX_BODY)?;
        let next = match (walk.next, stated) {
            // Only the length field is wrong. If its sector was never written, that is a torn
            // append.
            (Some(next), _) if self.matches_checksum(next)? => {
                return Ok((next, next == end && blank_length));
            }
            (_, Some(stated))
                if stated == end || walk.confirms_length || self.starts_record(stated)? =>
            {
                stated
            }
            (Some(next), _) if next < end => next,
            (_, Some(stated)) if stated > end && has_tag && walk.reaches_end => end,
            _ => self.find_tag()?,
        };
        let torn = match stated {
            _ if next < end => false,
            Some(stated) if stated > end => {
                self.tagged || walk.reaches_end || self.blank_sectors(end)?.0
            }
            Some(stated) => stated == end && self.has_unwritten_sector(end)?,
            // Without position tags, whatever follows the zeros may be acknowledged records.
            None => {
                blank_length
                    && end - at <= HEADER + MAX_BODY
                    && (self.tagged || self.blank_sectors(end)?.1)
            }
        };
        Ok((next, torn))
    }

    /// Returns whether the record is marked as part of a run, or its mark was never written.
    pub(crate) fn may_be_in_run(&mut self) -> io::Result<bool> {
        let mark = self.at + HEADER + TAG;
        Ok([BEGINS_RUN, CONTINUES_RUN].contains(&self.get(mark, BEGINS_RUN.len())?)
            || self.is_blank(mark)?
            || self.is_blank(mark + BEGINS_RUN.len() - 1)?)
    }

    /// Returns whether sectors that were never written explain the damage up to offset `end`.
    pub(crate) fn has_unwritten_sector(&mut self, end: usize) -> io::Result<bool> {
        let at = self.at;
        // A value may contain a sector of zeros, which must not hide a flipped bit.
        Ok(end - at <= HEADER + MAX_BODY
            && self.blank_sectors(end)?.0
            && !has_one_flipped_bit(self.get(at, end - at)?))
    }

    /// Follows the changes of the record, up to offset `limit`.
    fn walk(&mut self, limit: usize) -> io::Result<Walk> {
        let mut walk = Walk::default();
        let body = self.at + HEADER;
        let length = self
            .get(self.at, HEADER)?
            .first_chunk()
            .map_or(0, |length| u32::from_le_bytes(*length) as usize);
        let mut boundary = body;
        while let Some(next) = self.change_end(boundary)? {
            boundary = next;
            walk.reaches_end = boundary >= self.end;
            if boundary > limit.min(self.end) {
                break;
            }
            let difference = (boundary - body) ^ length;
            walk.confirms_length |= difference == 0;
            if walk.reaches_end
                || self.starts_record(boundary)?
                || (difference.is_power_of_two() && self.matches_checksum(boundary)?)
            {
                walk.next = Some(boundary);
                break;
            }
        }
        Ok(walk)
    }

    /// Returns the end of the change at offset `at`, or `None` if it is malformed. A truncated
    /// change ends beyond the log.
    fn change_end(&mut self, at: usize) -> io::Result<Option<usize>> {
        // Zeros decode as deletions of the empty key.
        if self.get(at, HEADER)? == [0; HEADER] {
            return Ok(None);
        }
        let Some(kind) = self.field_end(at)? else { return Ok(None) };
        match self.get(kind, 1)?.first().copied() {
            None | Some(DELETE) => Ok(Some(kind + 1)),
            Some(VALUE) => self.field_end(kind + 1),
            Some(_) => Ok(None),
        }
    }

    /// Returns the end of the length-prefixed key or value at offset `at`, like
    /// [`change_end`](Self::change_end).
    fn field_end(&mut self, at: usize) -> io::Result<Option<usize>> {
        let prefix = self.get(at, VARINT)?;
        let mut input = Reader::new(prefix);
        Ok(match input.varint() {
            Ok(length) => (length <= MAX_BODY as u64)
                .then(|| at + prefix.len() - input.rest().len() + length as usize),
            Err(_) => (prefix.len() < VARINT).then_some(at + VARINT),
        })
    }

    fn has_tag(&mut self, at: usize) -> io::Result<bool> {
        Ok(self.get(at, HEADER + TAG)?.get(HEADER..) == Some(&tag(at)))
    }

    fn starts_record(&mut self, at: usize) -> io::Result<bool> {
        let has_tag = self.has_tag(at)?;
        if has_tag || self.tagged {
            return Ok(has_tag);
        }
        let end = self.end;
        let Some(size) = declared_size(self.get(at, HEADER)?).filter(|size| at + size <= end)
        else {
            return Ok(false);
        };
        let record = self.get(at, size)?;
        Ok(record.len() == size && syndrome(record) == 0)
    }

    /// Returns whether the record's checksum is correct if the record ends at offset `end`.
    fn matches_checksum(&mut self, end: usize) -> io::Result<bool> {
        let record = self.get(self.at, end - self.at)?;
        Ok(record.len() >= HEADER && syndrome(record) == 0)
    }

    /// Returns the offset of the next record that has a position tag, or the end of the log.
    fn find_tag(&mut self) -> io::Result<usize> {
        let mut from = self.at + 1;
        let first = tag(0)[0];
        loop {
            let bytes = self.get(from, READ_SIZE / 4)?;
            if bytes.len() < HEADER + TAG {
                return Ok(self.end);
            }
            let mut candidates = bytes[HEADER..].windows(TAG).zip(from..);
            match candidates.find(|(bytes, at)| bytes[0] == first && **bytes == tag(*at)) {
                Some((_, at)) => return Ok(at),
                None => from += bytes.len() + 1 - HEADER - TAG,
            }
        }
    }

    /// Returns whether the sector that holds offset `at` has only zeros from the start of the
    /// record on.
    fn is_blank(&mut self, at: usize) -> io::Result<bool> {
        let sector = at - at % SECTOR;
        let from = sector.max(self.at);
        Ok(self.get(from, sector + SECTOR - from)?.iter().all(|byte| *byte == 0))
    }

    /// Returns whether any, and whether all, of the sectors from the record to offset `end` are
    /// blank.
    fn blank_sectors(&mut self, end: usize) -> io::Result<(bool, bool)> {
        (self.at / SECTOR..end.div_ceil(SECTOR)).try_fold((false, true), |(any, all), sector| {
            let blank = self.is_blank(sector * SECTOR)?;
            Ok((any || blank, all && blank))
        })
    }
}

/// Returns whether flipping one bit would make the record's checksum correct. For other damage this
/// holds by chance, once in 500 records of 1 MiB and proportionally less often for smaller ones,
/// which errs on the side of reporting corruption.
fn has_one_flipped_bit(record: &[u8]) -> bool {
    if record.len() < HEADER {
        return false;
    }
    let syndrome = syndrome(record);
    if syndrome == 0 {
        // Only the length field is wrong.
        let stated = record.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        return (stated ^ (record.len() - HEADER) as u32).is_power_of_two();
    }
    let shift =
        |register: &u32| Some(register >> 1 ^ if register & 1 == 1 { POLYNOMIAL } else { 0 });
    syndrome.is_power_of_two()
        || std::iter::successors(Some(1), shift).take(8 * record.len()).any(|flip| flip == syndrome)
}

use crate::log_entry::{HEADER, body, stated};
use crate::medium::{Medium, Which};
use bruit_proto::Malformed;
use std::io;

/// Bytes that are read at once: 256 KiB, so that a call costs little beside what it brings.
const PIECE: usize = 256 << 10;

/// A record, header and body, or what is wrong with it, and where it begins.
pub(crate) type Found<'a> = (usize, Result<&'a [u8], Malformed>);

/// Reads a log record by record, a piece at a time.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    which: Which,
    /// A piece of the log, and where in the log it begins.
    piece: Vec<u8>,
    begins: usize,
    /// The next record, in the piece.
    next: usize,
    /// Whether what is next is behind damage, and may be no record.
    seeks: bool,
}

impl Scan {
    /// From the record on that begins there.
    pub(crate) fn new(which: Which, at: usize) -> Scan {
        Scan { which, piece: Vec::new(), begins: at, next: 0, seeks: false }
    }

    /// Where the next record begins.
    pub(crate) fn at(&self) -> usize {
        self.begins + self.next
    }

    /// Goes to the record that begins there.
    pub(crate) fn go(&mut self, at: usize) {
        self.seeks = false;
        match at.checked_sub(self.begins) {
            Some(next) if next <= self.piece.len() => self.next = next,
            _ => {
                self.piece.clear();
                (self.begins, self.next) = (at, 0);
            }
        }
    }

    /// The next record before byte `end`. What is damaged is next again, until it is [skipped](Scan::skip).
    pub(crate) fn next(&mut self, medium: &mut impl Medium, end: usize) -> io::Result<Option<Found<'_>>> {
        self.fill(medium, HEADER, end)?;
        let at = self.at();
        if self.next == self.piece.len() {
            return Ok(None);
        }
        let Some(size) = stated(&self.piece[self.next..]) else {
            let torn = self.piece.len() - self.next < HEADER;
            return Ok(Some((at, Err(Malformed(if torn { "a torn record" } else { "a record with a wrong length" })))));
        };
        self.fill(medium, size, end)?;
        if let Err(why) = body(&self.piece[self.next..]) {
            return Ok(Some((at, Err(why))));
        }
        let record = self.next..self.next + size;
        (self.next, self.seeks) = (record.end, false);
        Ok(Some((at, Ok(&self.piece[record]))))
    }

    /// Goes on behind a damaged record: where it says that it ends, if the log goes on there, and otherwise to the next byte.
    pub(crate) fn skip(&mut self, medium: &mut impl Medium, end: usize) -> io::Result<()> {
        if !std::mem::replace(&mut self.seeks, true) {
            let behind = stated(&self.piece[self.next..]).map(|size| self.at() + size).filter(|behind| *behind <= end);
            if let Some(behind) = behind {
                let follows = Scan::new(self.which, behind).next(medium, end)?.is_none_or(|(_, record)| record.is_ok());
                if follows {
                    self.go(behind);
                    return Ok(());
                }
            }
        }
        self.next += 1;
        Ok(())
    }

    /// Sees to it that this many bytes from the next record on are in the piece, if the log has them before `end`.
    fn fill(&mut self, medium: &mut impl Medium, bytes: usize, end: usize) -> io::Result<()> {
        if self.piece.len() - self.next >= bytes {
            return Ok(());
        }
        self.piece.drain(..self.next);
        self.begins += std::mem::take(&mut self.next);
        let mut filled = self.piece.len();
        let wanted = bytes.max(PIECE).min(end.saturating_sub(self.begins)).max(filled);
        self.piece.resize(wanted, 0);
        while filled < wanted {
            match medium.read(self.which, self.begins + filled, &mut self.piece[filled..])? {
                0 => break,
                more => filled += more,
            }
        }
        self.piece.truncate(filled);
        Ok(())
    }
}

//! Reads the entries of an import, and checks each against the limits of the store.

use super::formats::Converter;
use super::scanner::{Position, Scanner};
use crate::cli::Conversions;
use crate::client::Failure;
use crate::exit;
use bruit::kv::{MAX_WRITE, Refused};
use bruit::stacks::{Stack, kv};
use bruit::text;
use bruit_api::duration;
use bruit_api::kv::Change;
use std::io::{BufReader, Read};
use std::time::SystemTime;

/// A valid change, and the size of its value in bytes.
pub(super) struct Entry {
    pub(super) change: Change,
    pub(super) value_bytes: usize,
}

pub(super) struct Entries<R> {
    scanner: Scanner<BufReader<text::Reader<BufReader<R>>>>,
    converter: Converter,
    /// The numbers of entries that were skipped.
    reserved: u64,
    expired: u64,
}

impl<R: Read> Entries<R> {
    pub(super) fn new(input: R, conversions: Conversions) -> Entries<R> {
        let scanner = Scanner::new(BufReader::new(text::Reader::new(BufReader::new(input))));
        Entries { scanner, converter: Converter::new(conversions), reserved: 0, expired: 0 }
    }

    /// Returns the next entry that is to be written.
    pub(super) fn next(&mut self) -> Result<Option<Entry>, Failure> {
        let malformed = |why: String| Failure::new(exit::BAD_CONFIG, why);
        while let Some((container, text)) = self.scanner.next().map_err(malformed)? {
            let line = self.converter.line(container, text).map_err(malformed)?;
            let change = line.change();
            let _valid =
                bruit_daemon::kv::write(std::slice::from_ref(change)).map_err(malformed)?;
            let value_bytes = change.value().map_err(malformed)?.map_or(0, |value| value.len());
            check_limits(change, value_bytes)
                .map_err(|refused| Failure::new(exit::CONFLICT, refused.to_string()))?;
            match line.at(SystemTime::now()).map_err(malformed)? {
                None => self.expired += 1,
                Some(change) if Stack::is_reserved_in_kv(&change.key) => self.reserved += 1,
                Some(change) => return Ok(Some(Entry { change, value_bytes })),
            }
        }
        Ok(None)
    }

    /// Returns the position of the last entry or error.
    pub(super) fn position(&self) -> Position {
        self.scanner.position()
    }

    pub(super) fn expired(&self) -> u64 {
        self.expired
    }

    /// Returns warnings about the entries so far.
    pub(super) fn warnings(&self) -> Vec<String> {
        let Entries { reserved, expired, .. } = *self;
        let mut warnings = self.converter.warnings(self.scanner.etcd_count);
        if reserved > 0 {
            warnings.push(format!(
                "only agents write the ring's keys; lines that were skipped: {reserved}"
            ));
        }
        if expired > 0 {
            warnings.push(format!(
                "keys that have expired since the export, and were skipped: {expired}; if a clock \
                 is wrong, pass --restart-ttls"
            ));
        }
        warnings
    }
}

fn check_limits(change: &Change, value_bytes: usize) -> Result<(), Refused> {
    let ttl = change.ttl.as_deref().and_then(|ttl| duration::parse(ttl).ok());
    kv::check_entry(&change.key, ttl)?;
    if value_bytes > MAX_WRITE { Err(Refused::TooLarge(value_bytes)) } else { Ok(()) }
}

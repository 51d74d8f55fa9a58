use crate::name::Name;
use crate::row::Row;
use crate::stamp::Stamp;
use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;

/// The most changes that are remembered, for who watches: 64 Ki, some seconds of the fastest writers and 3 MB.
const MOST: usize = 1 << 16;
/// The most bytes that keys which are gone may have among them.
const KEYS: usize = 8 << 20;

/// Bytes of values after which an answer ends: 1 MiB, so that who reads them is not given the whole database at once.
const ANSWER: usize = 1 << 20;

/// A place in the order in which this process saw its data change. Another process has an order of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub(crate) process: u32,
    pub(crate) number: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.process, self.number)
    }
}

/// This text is no place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadPlace;

impl fmt::Display for BadPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a place is as a watch shows it, such as 5f3a-12")
    }
}

impl std::error::Error for BadPlace {}

impl FromStr for Place {
    type Err = BadPlace;

    fn from_str(text: &str) -> Result<Place, BadPlace> {
        let (process, number) = text.trim().split_once('-').ok_or(BadPlace)?;
        let process = u32::from_str_radix(process, 16).map_err(|_| BadPlace)?;
        Ok(Place { process, number: number.parse().map_err(|_| BadPlace)? })
    }
}

/// What became of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It has this value now.
    Put(Row),
    /// It is gone: deleted, or expired.
    Gone(Box<str>, Stamp),
}

impl Change {
    /// Which key.
    pub fn key(&self) -> &str {
        match self {
            Change::Put(row) => row.key(),
            Change::Gone(key, _) => key,
        }
    }

    fn size(&self) -> usize {
        match self {
            Change::Put(row) => row.value().len(),
            Change::Gone(..) => 0,
        }
    }
}

/// What changed since a place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// In order; of a key that changed several times maybe only the last.
    pub changes: Vec<Change>,
    /// Where to go on.
    pub next: Place,
    /// Whether more are there already.
    pub more: bool,
    /// Whether some before them are not known any more: read all that you watch again.
    pub gap: bool,
}

#[derive(Debug)]
enum JournalEntry {
    Put(Name, Stamp),
    Gone(Box<str>, Stamp),
}

/// The last changes, in order.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    process: u32,
    seen: VecDeque<JournalEntry>,
    /// The number of the first of them.
    first: u64,
    keys: usize,
}

impl Journal {
    /// Of this process.
    pub(crate) fn begin(&mut self, process: u32) {
        self.process = process;
    }

    pub(crate) fn put(&mut self, name: Name, stamp: Stamp) {
        self.push(JournalEntry::Put(name, stamp));
    }

    pub(crate) fn gone(&mut self, key: &str, stamp: Stamp) {
        self.keys += key.len();
        self.push(JournalEntry::Gone(key.into(), stamp));
    }

    fn push(&mut self, seen: JournalEntry) {
        // First there is room: one more than there may be would double the memory.
        while self.seen.len() >= MOST || self.keys > KEYS {
            match self.seen.pop_front() {
                Some(JournalEntry::Gone(key, _)) => self.keys -= key.len(),
                Some(JournalEntry::Put(..)) => {}
                None => break,
            }
            self.first += 1;
        }
        self.seen.push_back(seen);
    }

    /// The place after all.
    pub(crate) fn end(&self) -> Place {
        Place { process: self.process, number: self.first + self.seen.len() as u64 }
    }

    /// Up to `most` changes from a place on of keys that begin like this; `row`: what a key has now.
    pub(crate) fn since(&self, from: Place, prefix: &str, most: usize, row: impl Fn(Name) -> Option<Row>) -> Changes {
        let end = self.end();
        if from.process != self.process || from.number < self.first || from.number > end.number {
            return Changes { next: end, gap: true, ..Changes::default() };
        }
        let (mut changes, mut next, mut bytes) = (Vec::new(), from, 0);
        for seen in self.seen.range((from.number - self.first) as usize..) {
            if changes.len() == most || bytes >= ANSWER {
                break;
            }
            next.number += 1;
            let change = match seen {
                // Another value has come since, and has its own line.
                JournalEntry::Put(name, stamp) => row(*name).filter(|row| row.stamp() == *stamp).map(Change::Put),
                JournalEntry::Gone(key, stamp) => Some(Change::Gone(key.clone(), *stamp)),
            };
            let change = change.filter(|change| change.key().starts_with(prefix));
            bytes += change.as_ref().map_or(0, Change::size);
            changes.extend(change);
        }
        Changes { changes, next, more: next != end, gap: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_remembered_is_a_gap() {
        let mut journal = Journal::default();
        journal.begin(7);
        let start = journal.end();
        assert_eq!(start.to_string().parse(), Ok(start));
        journal.gone("a", Stamp::default());
        let none = |_| None;
        let since = journal.since(start, "", 10, none);
        assert_eq!((since.changes.len(), since.next.number, since.more, since.gap), (1, 1, false, false));
        (0..MOST).for_each(|_| journal.gone("b", Stamp::default()));
        assert!(journal.since(start, "", 10, none).gap && !journal.since(since.next, "", 10, none).gap);
        assert!(journal.since(Place { process: 6, number: 1 }, "", 10, none).gap, "another process");
        assert!(journal.since(Place { number: 1 << 40, ..start }, "", 10, none).gap, "not yet");
        let some = journal.since(since.next, "", 10, none);
        assert_eq!((some.changes.len(), some.more), (10, true));
        assert!(journal.since(since.next, "a", 10, none).changes.is_empty());
    }
}

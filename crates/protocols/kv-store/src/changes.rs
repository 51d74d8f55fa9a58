use crate::key_hash::KeyHash;
use crate::row::Row;
use crate::version::Version;
use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;

/// The maximum number of changes retained for watches: a few seconds at the highest write rate, or
/// 3 MB.
const MAX_ENTRIES: usize = 1 << 16;
/// The maximum total length of the deleted keys in the journal, in bytes.
const MAX_KEY_BYTES: usize = 8 << 20;

/// The total size of values, in bytes, at which a page of changes ends, so that a reader never gets
/// the whole database at once.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// A position in a replica's sequence of changes, from which a watch can resume.
///
/// A cursor is valid only in the process that issued it: other nodes, and the same node after a
/// restart, number their changes differently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) process: u32,
    pub(crate) sequence: u64,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.process, self.sequence)
    }
}

/// The error returned when a string is not a valid [`Cursor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid cursor: expected a value reported by a watch, such as 5f3a-12")]
pub struct ParseCursorError;

impl FromStr for Cursor {
    type Err = ParseCursorError;

    fn from_str(text: &str) -> Result<Cursor, ParseCursorError> {
        let (process, sequence) = text.trim().split_once('-').ok_or(ParseCursorError)?;
        let process = u32::from_str_radix(process, 16).map_err(|_| ParseCursorError)?;
        Ok(Cursor { process, sequence: sequence.parse().map_err(|_| ParseCursorError)? })
    }
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The key was set to this row.
    Put(Row),
    /// The key was deleted or has expired. Holds the key and the version of its tombstone.
    Gone(Box<str>, Version),
}

impl Change {
    /// Returns the key that changed.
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

/// One page of the changes after a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The changes, oldest first. Intermediate values of a key that changed several times may be
    /// omitted.
    pub changes: Vec<Change>,
    /// The cursor to resume from.
    pub next: Cursor,
    /// Whether more changes are already available.
    pub more: bool,
    /// Whether changes after the requested cursor are no longer available. The caller must then
    /// read all watched keys again.
    pub gap: bool,
}

#[derive(Debug)]
enum JournalEntry {
    Put(KeyHash, Version),
    Delete(Box<str>, Version),
}

/// A bounded log of the most recent changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    process: u32,
    entries: VecDeque<JournalEntry>,
    /// The sequence number of the oldest entry.
    first: u64,
    /// The total length of the deleted keys in `entries`, in bytes.
    key_bytes: usize,
}

impl Journal {
    /// Sets the random id that distinguishes this process's cursors.
    pub(crate) fn begin(&mut self, process: u32) {
        self.process = process;
    }

    pub(crate) fn put(&mut self, hash: KeyHash, version: Version) {
        self.push(JournalEntry::Put(hash, version));
    }

    pub(crate) fn delete(&mut self, key: &str, version: Version) {
        self.key_bytes += key.len();
        self.push(JournalEntry::Delete(key.into(), version));
    }

    fn push(&mut self, entry: JournalEntry) {
        // Evict before pushing: exceeding the limit by one would double the deque's capacity.
        while self.entries.len() >= MAX_ENTRIES || self.key_bytes > MAX_KEY_BYTES {
            match self.entries.pop_front() {
                Some(JournalEntry::Delete(key, _)) => self.key_bytes -= key.len(),
                Some(JournalEntry::Put(..)) => {}
                None => break,
            }
            self.first += 1;
        }
        self.entries.push_back(entry);
    }

    /// Drops all entries, so that every earlier cursor reports a gap.
    pub(crate) fn invalidate(&mut self) {
        *self =
            Journal { process: self.process, first: self.end().sequence + 1, ..Journal::default() };
    }

    /// Returns the cursor just after the newest entry.
    pub(crate) fn end(&self) -> Cursor {
        Cursor { process: self.process, sequence: self.first + self.entries.len() as u64 }
    }

    /// Returns up to `limit` changes after `from` to keys that start with `prefix`. `row` looks up
    /// a key's current row.
    pub(crate) fn since(
        &self,
        from: Cursor,
        prefix: &str,
        limit: usize,
        row: impl Fn(KeyHash) -> Option<Row>,
    ) -> Changes {
        let end = self.end();
        if from.process != self.process
            || from.sequence < self.first
            || from.sequence > end.sequence
        {
            return Changes { next: end, gap: true, ..Changes::default() };
        }
        let mut changes = Vec::new();
        let mut next = from;
        let mut bytes = 0;
        for entry in self.entries.range((from.sequence - self.first) as usize..) {
            if changes.len() == limit || bytes >= MAX_PAGE_BYTES {
                break;
            }
            next.sequence += 1;
            let change = match entry {
                // Skip a superseded put: its successor has its own journal entry.
                JournalEntry::Put(hash, version) => {
                    row(*hash).filter(|row| row.version() == *version).map(Change::Put)
                }
                JournalEntry::Delete(key, version) => Some(Change::Gone(key.clone(), *version)),
            };
            let change = change.filter(|change| change.key().starts_with(prefix));
            bytes += change.as_ref().map_or(0, Change::size);
            changes.extend(change);
        }
        Changes { changes, next, more: next != end, gap: false }
    }
}

#[cfg(feature = "serde")]
bruit_proto::serde_as_text!(Cursor);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_or_foreign_cursor_reports_a_gap() {
        let mut journal = Journal::default();
        journal.begin(7);
        let start = journal.end();
        assert_eq!(start.to_string().parse(), Ok(start));
        journal.delete("a", Version::default());
        let none = |_| None;
        let since = journal.since(start, "", 10, none);
        assert_eq!(
            (since.changes.len(), since.next.sequence, since.more, since.gap),
            (1, 1, false, false)
        );
        (0..MAX_ENTRIES).for_each(|_| journal.delete("b", Version::default()));
        assert!(
            journal.since(start, "", 10, none).gap && !journal.since(since.next, "", 10, none).gap
        );
        assert!(
            journal.since(Cursor { process: 6, sequence: 1 }, "", 10, none).gap,
            "another process"
        );
        assert!(
            journal.since(Cursor { sequence: 1 << 40, ..start }, "", 10, none).gap,
            "a cursor in the future"
        );
        let page = journal.since(since.next, "", 10, none);
        assert_eq!((page.changes.len(), page.more), (10, true));
        assert!(journal.since(since.next, "a", 10, none).changes.is_empty());
    }
}

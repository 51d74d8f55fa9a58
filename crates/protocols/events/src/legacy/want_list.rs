//! The request for events in a repair session, which also carries the runs that have left the
//! sender's window. Both share one list of 32-bit words:
//!
//! ```text
//! list    fingerprint ... | [marker 2 words | entry ...]
//! entry   origin 2 words | first ltime 2 | first serial 1 | last ltime 2 | last serial 1
//!         | age of first 1, in ms
//! ```

use super::message::MAX_LIST;
use crate::id::{EventId, Stamp, is_node};
use crate::run::{Run, Runs};
use bruit_proto::PeerId;
use std::cmp::Reverse;

/// The words that start the ledger.
const LEDGER_MARKER: [u32; 2] = [0xffff_ffff, 0];
/// The age that stands for an unknown age.
const UNKNOWN_AGE: u32 = 0xffff_ffff;
/// The number of words in a [`LedgerEntry`].
const ENTRY_WORDS: usize = 9;

/// The events that a node requests in a repair session, and those that it knows to exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantList {
    /// The fingerprints of the events that the sender lacks. They are in ascending order, so they
    /// never contain the marker of the ledger.
    pub fingerprints: Vec<u32>,
    /// The runs of the sender's ledger, newest first. If there is room, the last event of each run
    /// follows as an entry of its own, to give its age.
    pub ledger: Vec<LedgerEntry>,
}

/// Consecutive events of one process, from `first` to `last` inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerEntry {
    /// The first event.
    pub first: Stamp,
    /// The last event, which has the same origin.
    pub last: Stamp,
    /// The age of the first event in milliseconds, if it is known.
    pub age: Option<u32>,
}

impl WantList {
    /// Returns a list without a ledger.
    pub fn new(fingerprints: Vec<u32>) -> WantList {
        WantList { fingerprints, ledger: Vec::new() }
    }

    /// Adds as many of the newest runs as fit within [`MAX_LIST`] words.
    pub(super) fn with_ledger(self, runs: &Runs) -> WantList {
        let room =
            MAX_LIST.saturating_sub(self.fingerprints.len() + LEDGER_MARKER.len()) / ENTRY_WORDS;
        let mut runs: Vec<Run> = runs.iter().collect();
        runs.sort_unstable_by_key(|run| Reverse(run.last));
        let entry = |Run { first, last }| LedgerEntry { first, last, age: None };
        WantList { ledger: runs.into_iter().take(room).map(entry).collect(), ..self }
    }

    /// Iterates over the runs of the ledger that one process can have sent.
    pub(super) fn runs(&self) -> impl Iterator<Item = Run> {
        let runs = self.ledger.iter().map(|entry| Run { first: entry.first, last: entry.last });
        let is_valid = |Run { first, last }: &Run| {
            is_node(first.id.origin) && (first == last || last.serials_since(first).is_some())
        };
        runs.filter(is_valid).map(Run::in_last_segment)
    }

    pub(super) fn to_words(&self) -> Vec<u32> {
        let split = |n: u64| [(n >> 32) as u32, n as u32];
        let mut words = self.fingerprints.clone();
        if !self.ledger.is_empty() {
            words.extend(LEDGER_MARKER);
        }
        for entry in &self.ledger {
            words.extend(split(entry.first.id.origin.0));
            for stamp in [entry.first, entry.last] {
                words.extend(split(stamp.ltime));
                words.push(stamp.id.serial);
            }
            words.push(entry.age.unwrap_or(UNKNOWN_AGE));
        }
        words
    }

    /// A marker that is not followed by complete entries counts as two fingerprints.
    pub(super) fn from_words(mut words: Vec<u32>) -> WantList {
        let marker = words.windows(LEDGER_MARKER.len()).position(|pair| pair == LEDGER_MARKER);
        let Some(start) = marker else { return WantList::new(words) };
        let (entries @ [_, ..], []) = words[start + LEDGER_MARKER.len()..].as_chunks() else {
            return WantList::new(words);
        };
        let ledger = entries.iter().map(decode_entry).collect();
        words.truncate(start);
        WantList { fingerprints: words, ledger }
    }
}

fn decode_entry(words: &[u32; ENTRY_WORDS]) -> LedgerEntry {
    let number = |at: usize| u64::from(words[at]) << 32 | u64::from(words[at + 1]);
    let origin = PeerId(number(0));
    let stamp =
        |at: usize| Stamp { ltime: number(at), id: EventId { origin, serial: words[at + 2] } };
    let age = (words[8] != UNKNOWN_AGE).then_some(words[8]);
    LedgerEntry { first: stamp(2), last: stamp(5), age }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(ltime: u64, origin: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    fn encode(fingerprints: &[u32], runs: impl IntoIterator<Item = Run>) -> Vec<u32> {
        WantList::new(fingerprints.to_vec()).with_ledger(&runs.into_iter().collect()).to_words()
    }

    fn decode(words: &[u32]) -> (Vec<u32>, Vec<Run>) {
        let list = WantList::from_words(words.to_vec());
        assert_eq!(list.to_words(), words);
        (list.fingerprints.clone(), list.runs().collect())
    }

    #[test]
    fn ledger_follows_the_wanted_fingerprints() {
        let run = Run { first: stamp(20, 3, 8), last: stamp((1 << 32) + 30, 3, 9) };
        let words = [5, 0xffff_ffff, 0, 0, 3, 0, 20, 8, 1, 30, 9, 0xffff_ffff];
        assert_eq!(encode(&[5], [run]), words);
        assert_eq!(decode(&words), (vec![5], vec![run]));
        assert_eq!(encode(&[5], []), [5]);
    }

    #[test]
    fn newest_runs_fill_the_list() {
        let runs: Vec<Run> = (1..=1_000).rev().map(|n| Run::single(stamp(n, n, 7))).collect();
        for (wanted, count) in [(3, 454), (4_085, 1), (4_096, 0)] {
            let wanted: Vec<u32> = (0..wanted).collect();
            let words = encode(&wanted, runs.clone());
            assert!(words.len() <= MAX_LIST);
            assert_eq!(decode(&words), (wanted, runs[..count].to_vec()));
        }
    }

    #[test]
    fn invalid_runs_are_skipped() {
        let no_node = [0, 0, 0, 1, 1, 0, 2, 2, 0];
        let backwards = [0, 1, 0, 2, 2, 0, 1, 1, 0];
        assert_eq!(decode(&[&LEDGER_MARKER[..], &no_node, &backwards].concat()), (vec![], vec![]));
        for incomplete in [&[][..], &[1, 2, 3]] {
            assert_eq!(decode(&[&LEDGER_MARKER[..], incomplete].concat()).1, []);
        }
    }
}

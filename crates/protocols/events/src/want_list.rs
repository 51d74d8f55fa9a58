//! The request for events in a repair session, which also carries the sender's
//! [ledger](crate::ledger). Both share one list of 32-bit words:
//!
//! ```text
//! list    fingerprint ... | [marker 2 words | entry ...]
//! entry   origin 2 words | first ltime 2 | first serial 1 | last ltime 2 | last serial 1
//!         | age of first 1, in ms
//! ```

use crate::id::{EventId, Stamp};
use crate::ledger::{Moment, Run};
use crate::store::millis;
use crate::wire::MAX_LIST;
use bruit_proto::{Duration, PeerId, Time};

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

    /// Adds as many runs as fit within [`MAX_LIST`] words.
    pub(crate) fn with_ledger(self, runs: &[Run], now: Time) -> WantList {
        let room =
            MAX_LIST.saturating_sub(self.fingerprints.len() + LEDGER_MARKER.len()) / ENTRY_WORDS;
        let ends = runs.iter().filter(|run| run.ended > run.began);
        let ends = ends.map(|run| Run::single(run.last, run.ended));
        let entry = |Run { first, last, began, .. }| LedgerEntry {
            first,
            last,
            age: began.map(|began| millis(began.age(now))),
        };
        WantList {
            ledger: runs.iter().copied().chain(ends).take(room).map(entry).collect(),
            ..self
        }
    }

    /// Returns the valid runs of the ledger.
    pub(crate) fn runs(&self, now: Time) -> Vec<Run> {
        let listed = self.ledger.iter().map(|&LedgerEntry { first, last, age }| {
            let began = age.map(|age| Moment::ago(Duration::from_millis(age.into()), now));
            Run { first, last, began, ended: began }
        });
        let mut runs: Vec<Run> = Vec::new();
        for run in listed.filter(Run::is_valid) {
            match runs.iter_mut().find(|known| known.last == run.last) {
                Some(known) => known.ended = run.ended,
                None => runs.push(run),
            }
        }
        runs
    }

    /// Returns the length of the encoding, in words.
    pub(crate) fn words(&self) -> usize {
        let marker = if self.ledger.is_empty() { 0 } else { LEDGER_MARKER.len() };
        self.fingerprints.len() + marker + ENTRY_WORDS * self.ledger.len()
    }

    pub(crate) fn to_words(&self) -> Vec<u32> {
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
    pub(crate) fn from_words(mut words: Vec<u32>) -> WantList {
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
    use crate::config::Config;
    use crate::ledger::Ledger;

    const NOW: Time = Time(9_000);

    fn stamp(ltime: u64, origin: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    fn millis_ago(age: u64) -> Moment {
        Moment::ago(Duration::from_millis(age), NOW)
    }

    fn encode(fingerprints: &[u32], runs: &[Run]) -> Vec<u32> {
        WantList::new(fingerprints.to_vec()).with_ledger(runs, NOW).to_words()
    }

    fn decode(words: &[u32]) -> (Vec<u32>, Vec<Run>) {
        let list = WantList::from_words(words.to_vec());
        assert_eq!((&list.to_words()[..], list.words()), (words, words.len()));
        (list.fingerprints.clone(), list.runs(NOW))
    }

    #[test]
    fn age_of_the_last_event_follows_as_a_run() {
        let end = Run::single(stamp(30, 3, 9), Some(millis_ago(7)));
        let run = Run { first: stamp(20, 3, 8), began: Some(millis_ago(500)), ..end };
        let words = encode(&[], &[run]);
        assert_eq!(words[2..], [0, 3, 0, 20, 8, 0, 30, 9, 500, 0, 3, 0, 30, 9, 0, 30, 9, 7]);
        assert_eq!(decode(&words), (vec![], vec![run]));
    }

    #[test]
    fn ledger_follows_the_wanted_fingerprints() {
        for (began, age) in [(Some(millis_ago(7)), 7), (None, 0xffff_ffff)] {
            let last = stamp((1 << 32) + 30, 3, 9);
            let run = Run { first: stamp(20, 3, 8), last, began, ended: began };
            let words = [5, 0xffff_ffff, 0, 0, 3, 0, 20, 8, 1, 30, 9, age];
            assert_eq!(encode(&[5], &[run]), words);
            assert_eq!(decode(&words), (vec![5], vec![run]));
        }
        assert_eq!(encode(&[5], &[]), [5]);
    }

    #[test]
    fn ledger_round_trips_within_the_list_limit() {
        let mut ledger = Ledger::default();
        for origin in 1..=1_000 {
            ledger.insert(
                stamp(origin, origin, 7),
                origin.is_multiple_of(2).then_some(millis_ago(7)),
            );
            ledger.insert(stamp(origin + (1 << 33), origin, 9), None);
        }
        let runs = ledger.newest_first();
        for (wanted, count) in [
            (vec![], 454),
            (vec![0, 5, u32::MAX], 454),
            ((0..4_085).collect(), 1),
            ((0..4_096).collect(), 0),
        ] {
            let words = encode(&wanted, &runs);
            assert!(words.len() <= Config::MAX_WINDOW);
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

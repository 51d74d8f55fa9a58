//! A compact record of which events exist: for each sending process, the range of serials that it
//! is known to have used.
//!
//! The ledger outlives the window, so a peer can learn from it how many events it lacks after they
//! have been evicted.

use crate::config::Config;
use crate::id::{EventId, Stamp, is_node};
use crate::store::millis;
use bruit_proto::{Duration, PeerId, Time};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of runs: one for each process that has published an event, about 400 kB in total.
const MAX_RUNS: usize = Config::MAX_WINDOW;

/// Consecutive events of one process, from `first` to `last` inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Stamp,
    pub(crate) last: Stamp,
    /// When `first` was sent. `None` if that is unknown, or before this process started.
    pub(crate) began: Option<Time>,
}

/// Returns the time at which something of this age happened, unless that was before this process
/// started.
pub(crate) fn time_of(age: Duration, now: Time) -> Option<Time> {
    (age <= now.since(Time::ZERO)).then(|| now - age)
}

/// The events of one process that lie strictly between two known ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) events: u64,
    /// The Lamport times that they can have.
    pub(crate) times: Range<u64>,
}

impl Gap {
    /// Returns `None` if the two stamps are not successive events of one process.
    fn between(earlier: &Stamp, later: &Stamp) -> Option<Gap> {
        let serials = later.serials_since(earlier)?;
        Some(Gap { events: u64::from(serials) - 1, times: earlier.ltime + 1..later.ltime })
    }
}

impl Run {
    fn contains(&self, stamp: &Stamp) -> bool {
        let offset = |stamp: &Stamp| stamp.id.serial.wrapping_sub(self.first.id.serial);
        (self.first.ltime..=self.last.ltime).contains(&stamp.ltime)
            && offset(stamp) <= offset(&self.last)
    }

    /// Extends the run to a stamp of the same process, and returns the events that this skips.
    fn extend(&mut self, stamp: Stamp, sent: Option<Time>) -> Option<Gap> {
        if let Some(gap) = Gap::between(&self.last, &stamp) {
            self.last = stamp;
            return Some(gap);
        }
        let gap = Gap::between(&stamp, &self.first)?;
        self.first = stamp;
        self.began = sent;
        Some(gap)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// An origin has one run for each of its processes.
    runs: BTreeMap<PeerId, Vec<Run>>,
    len: usize,
}

impl Ledger {
    pub(crate) fn contains(&self, stamp: &Stamp) -> bool {
        self.runs
            .get(&stamp.id.origin)
            .is_some_and(|runs| runs.iter().rev().any(|run| run.contains(stamp)))
    }

    /// Adds an event, and returns the other events that were added because they lie between it and
    /// its run. Returns `None` if the ledger already contains the event.
    pub(crate) fn insert(&mut self, stamp: Stamp, sent: Option<Time>) -> Option<Gap> {
        let runs = self.runs.entry(stamp.id.origin).or_default();
        if runs.iter().rev().any(|run| run.contains(&stamp)) {
            return None;
        }
        runs.iter_mut().rev().find_map(|run| run.extend(stamp, sent)).or_else(|| {
            runs.push(Run { first: stamp, last: stamp, began: sent });
            self.len += 1;
            Some(Gap::default())
        })
    }

    /// If the ledger is over its limit, drops the older half of the runs and returns the greatest
    /// Lamport time in them.
    pub(crate) fn shrink(&mut self) -> Option<u64> {
        if self.len <= MAX_RUNS {
            return None;
        }
        let cutoff = self.newest_first()[MAX_RUNS / 2].last;
        self.runs.retain(|_, runs| {
            runs.retain(|run| run.last > cutoff);
            !runs.is_empty()
        });
        self.len = self.runs.values().map(Vec::len).sum();
        Some(cutoff.ltime)
    }

    fn newest_first(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = self.runs.values().flatten().copied().collect();
        runs.sort_unstable_by_key(|run| Reverse(run.last));
        runs
    }

    /// Appends the newest runs to a list of wanted fingerprints, as many as fit within the list's
    /// limit.
    ///
    /// Earlier releases read this trailer as fingerprints that match no event, and ignore it.
    ///
    /// ```text
    /// trailer   TRAILER 2 words | run ...
    /// run       origin 2 words | first ltime 2 | first serial 1 | last ltime 2 | last serial 1
    ///           | age of first 1, in ms
    /// ```
    pub(crate) fn append_to(&self, wanted: &mut Vec<u32>, now: Time) {
        let room = Config::MAX_WINDOW.saturating_sub(wanted.len() + TRAILER.len()) / RUN_WORDS;
        if room == 0 || self.len == 0 {
            return;
        }
        wanted.extend(TRAILER);
        let words = |n: u64| [(n >> 32) as u32, n as u32];
        for Run { first, last, began } in self.newest_first().into_iter().take(room) {
            wanted.extend(words(first.id.origin.0));
            for stamp in [first, last] {
                wanted.extend(words(stamp.ltime));
                wanted.push(stamp.id.serial);
            }
            wanted.push(began.map_or(UNKNOWN_AGE, |began| millis(now.since(began))));
        }
    }
}

/// Starts the trailer. Wanted fingerprints are in ascending order, so they never contain this pair.
const TRAILER: [u32; 2] = [u32::MAX, 0];
const RUN_WORDS: usize = 9;
const UNKNOWN_AGE: u32 = u32::MAX;

/// Splits a received list into the wanted fingerprints and the runs of its
/// [trailer](Ledger::append_to). Invalid runs are skipped.
pub(crate) fn split_trailer(list: &[u32], now: Time) -> (&[u32], impl Iterator<Item = Run>) {
    let (wanted, trailer) = match list.windows(TRAILER.len()).position(|pair| pair == TRAILER) {
        Some(start) => (&list[..start], &list[start + TRAILER.len()..]),
        None => (list, &[][..]),
    };
    let runs = trailer.chunks_exact(RUN_WORDS).filter_map(move |words| {
        let number = |at: usize| u64::from(words[at]) << 32 | u64::from(words[at + 1]);
        let origin = PeerId(number(0));
        let [first, last] = [2, 5]
            .map(|at| Stamp { ltime: number(at), id: EventId { origin, serial: words[at + 2] } });
        let began = match words[8] {
            UNKNOWN_AGE => None,
            age => time_of(Duration::from_millis(age.into()), now),
        };
        (is_node(origin) && (first == last || Gap::between(&first, &last).is_some()))
            .then_some(Run { first, last, began })
    });
    (wanted, runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(ltime: u64, origin: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    #[test]
    fn run_grows_at_both_ends_and_across_serial_wraparound() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.insert(stamp(20, 1, u32::MAX), None), Some(Gap::default()));
        assert_eq!(ledger.insert(stamp(30, 1, 3), None), Some(Gap { events: 3, times: 21..30 }));
        assert_eq!(
            ledger.insert(stamp(10, 1, u32::MAX - 5), None),
            Some(Gap { events: 4, times: 11..20 })
        );
        assert_eq!(ledger.insert(stamp(25, 1, 1), None), None);
        assert_eq!(
            ledger.insert(stamp(31, 1, 9), None),
            Some(Gap::default()),
            "six serials in one tick: another process"
        );
        assert_eq!(ledger.len, 2);
    }

    #[test]
    fn trailer_round_trips_within_the_list_limit() {
        let mut ledger = Ledger::default();
        for origin in 1..=1_000 {
            ledger
                .insert(stamp(origin, origin, 7), origin.is_multiple_of(2).then_some(Time(2_000)));
            ledger.insert(stamp(origin + (1 << 33), origin, 9), None);
        }
        for (wanted, runs) in [
            (vec![], 454),
            (vec![0, 5, u32::MAX], 454),
            ((0..4_085).collect(), 1),
            ((0..4_096).collect(), 0),
        ] {
            let mut list = wanted.clone();
            ledger.append_to(&mut list, Time(9_000));
            assert!(list.len() <= Config::MAX_WINDOW);
            let (received, received_runs) = split_trailer(&list, Time(9_000));
            assert_eq!(
                (received, &received_runs.collect::<Vec<_>>()[..]),
                (&wanted[..], &ledger.newest_first()[..runs])
            );
        }
    }

    #[test]
    fn invalid_runs_are_skipped() {
        let no_node = [0, 0, 0, 1, 1, 0, 2, 2, 0];
        let backwards = [0, 1, 0, 2, 2, 0, 1, 1, 0];
        let list = [&TRAILER[..], &no_node, &backwards, &[1, 2, 3]].concat();
        assert_eq!(split_trailer(&list, Time::ZERO).1.count(), 0);
    }

    #[test]
    fn ledger_is_bounded() {
        let mut ledger = Ledger::default();
        for origin in 1..=3 * MAX_RUNS as u64 {
            ledger.insert(stamp(origin, origin, 0), None);
            let cutoff = ledger.shrink();
            assert!(
                ledger.len <= MAX_RUNS
                    && cutoff < Some(origin)
                    && ledger.contains(&stamp(origin, origin, 0))
            );
        }
    }
}

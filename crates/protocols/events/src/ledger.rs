//! A compact record of which events exist: for each sending process, the range of serials that it
//! is known to have used.
//!
//! The ledger outlives the window, so a peer can learn from it how many events it lacks after they
//! have been evicted.

use crate::config::Config;
use crate::id::{Stamp, is_node};
use bruit_proto::{Duration, PeerId, Time};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of runs: one for each process that has published an event, about 500 kB in total.
const MAX_RUNS: usize = Config::MAX_WINDOW;

/// Consecutive events of one process, from `first` to `last` inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Stamp,
    pub(crate) last: Stamp,
    /// When `first` was sent, if known.
    pub(crate) began: Option<Moment>,
    /// When `last` was sent, or else the latest event of the run for which that is known.
    pub(crate) ended: Option<Moment>,
}

/// A time on the local clock, in microseconds. Unlike a [`Time`], it can precede the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(i64);

impl Moment {
    /// Returns the time at which something of this age happened.
    pub(crate) fn ago(age: Duration, now: Time) -> Moment {
        let age = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
        Moment((now.0 as i64).saturating_sub(age))
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        Duration::from_micros((now.0 as i64).saturating_sub(self.0).try_into().unwrap_or(0))
    }
}

/// The events of one process that lie strictly between two known ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) events: u64,
    /// The Lamport times that they can have.
    pub(crate) times: Range<u64>,
    /// A time before which none of them was sent.
    pub(crate) since: Option<Moment>,
}

impl Gap {
    /// Returns `None` if the two stamps are not successive events of one process.
    fn between(earlier: &Stamp, later: &Stamp) -> Option<Gap> {
        let serials = later.serials_since(earlier)?;
        Some(Gap {
            events: u64::from(serials) - 1,
            times: earlier.ltime + 1..later.ltime,
            since: None,
        })
    }
}

impl Run {
    pub(crate) fn single(stamp: Stamp, sent: Option<Moment>) -> Run {
        Run { first: stamp, last: stamp, began: sent, ended: sent }
    }

    /// Returns whether one process can have sent both ends, in this order.
    pub(crate) fn is_valid(&self) -> bool {
        is_node(self.first.id.origin)
            && (self.first == self.last || Gap::between(&self.first, &self.last).is_some())
    }

    fn contains(&self, stamp: &Stamp) -> bool {
        let offset = |stamp: &Stamp| stamp.id.serial.wrapping_sub(self.first.id.serial);
        (self.first.ltime..=self.last.ltime).contains(&stamp.ltime)
            && offset(stamp) <= offset(&self.last)
    }

    /// Extends the run to a stamp of the same process, and returns the events that this skips.
    fn extend(&mut self, stamp: Stamp, sent: Option<Moment>) -> Option<Gap> {
        if let Some(gap) = Gap::between(&self.last, &stamp) {
            let since = self.ended;
            self.last = stamp;
            self.ended = sent.or(since);
            return Some(Gap { since, ..gap });
        }
        let gap = Gap::between(&stamp, &self.first)?;
        self.first = stamp;
        self.began = sent;
        Some(Gap { since: sent, ..gap })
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

    /// Returns whether the ledger has any event of the process that sent `stamp`.
    pub(crate) fn has_process(&self, stamp: &Stamp) -> bool {
        let mut runs = self.runs.get(&stamp.id.origin).into_iter().flatten().copied();
        runs.any(|mut run| run.contains(stamp) || run.extend(*stamp, None).is_some())
    }

    /// Returns the last event of the run that a later `stamp` would extend.
    pub(crate) fn end_of_run_before(&self, stamp: &Stamp) -> Option<Stamp> {
        let mut ends = self.runs.get(&stamp.id.origin)?.iter().rev().map(|run| run.last);
        ends.find(|last| stamp.serials_since(last).is_some()).filter(|_| !self.contains(stamp))
    }

    /// Adds an event, and returns the other events that were added because they lie between it and
    /// its run. Returns `None` if the ledger already contains the event.
    pub(crate) fn insert(&mut self, stamp: Stamp, sent: Option<Moment>) -> Option<Gap> {
        let runs = self.runs.entry(stamp.id.origin).or_default();
        if runs.iter().rev().any(|run| run.contains(&stamp)) {
            return None;
        }
        runs.iter_mut().rev().find_map(|run| run.extend(stamp, sent)).or_else(|| {
            runs.push(Run::single(stamp, sent));
            self.len += 1;
            Some(Gap::default())
        })
    }

    /// Adds the time at which the last event of a run was sent, unless that is known.
    pub(crate) fn restore_end(&mut self, last: Stamp, sent: Moment) {
        let mut runs = self.runs.get_mut(&last.id.origin).into_iter().flatten();
        if let Some(run) = runs.find(|run| run.last == last) {
            run.ended.get_or_insert(sent);
        }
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

    pub(crate) fn newest_first(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = self.runs.values().flatten().copied().collect();
        runs.sort_unstable_by_key(|run| Reverse(run.last));
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EventId;

    fn stamp(ltime: u64, origin: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    #[test]
    fn run_grows_at_both_ends_and_across_serial_wraparound() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.insert(stamp(20, 1, u32::MAX), None), Some(Gap::default()));
        assert_eq!(
            ledger.insert(stamp(30, 1, 3), None),
            Some(Gap { events: 3, times: 21..30, since: None })
        );
        assert_eq!(
            ledger.insert(stamp(10, 1, u32::MAX - 5), None),
            Some(Gap { events: 4, times: 11..20, since: None })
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

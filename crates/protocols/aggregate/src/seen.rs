//! The waves that have passed this node. A node that forgot one too early would be counted twice.
//!
//! An origin numbers its waves consecutively, so any number of queries in a row takes one entry.

use crate::message::Wave;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;

/// The maximum number of runs, at 48 bytes each. Each recent origin takes one, and another for
/// each gap in the numbers that have reached this node.
const MAX_RUNS: usize = 1024;

/// How long a wave is remembered after its end. Its remaining time is relative, so a copy that was
/// delayed looks current.
const LINGER: Duration = Duration::from_secs(10);

/// Runs of wave numbers, by origin and first number.
#[derive(Debug, Default)]
pub(crate) struct SeenWaves(BTreeMap<(PeerId, u32), Run>);

#[derive(Clone, Copy, Debug)]
struct Run {
    last: u32,
    /// When all waves in the run have ended.
    end: Time,
    /// The highest number whose report was dropped before the wave ended.
    forgotten: Option<u32>,
}

/// Whether a wave has passed this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    No,
    Yes,
    /// The wave has passed, and its report may have been dropped.
    Forgotten,
}

impl SeenWaves {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= MAX_RUNS
    }

    /// Drops the waves that ended long ago, or all that have ended if there is no room.
    pub(crate) fn prune(&mut self, now: Time) {
        self.0.retain(|_, run| run.end + LINGER > now);
        if self.is_full() {
            self.expire(now);
        }
    }

    fn expire(&mut self, now: Time) {
        self.0.retain(|_, run| run.end > now);
    }

    /// Returns the key of the run that contains a wave number.
    fn find(&self, origin: PeerId, number: u32) -> Option<(PeerId, u32)> {
        let (key, run) = self.0.range((origin, 0)..=(origin, number)).next_back()?;
        (number <= run.last).then_some(*key)
    }

    pub(crate) fn get(&self, wave: &Wave) -> Seen {
        match self.find(wave.origin, wave.number) {
            None => Seen::No,
            Some(key) if self.0[&key].forgotten >= Some(wave.number) => Seen::Forgotten,
            Some(_) => Seen::Yes,
        }
    }

    /// Records a new wave, and joins it to the runs before and after it.
    pub(crate) fn insert(&mut self, wave: &Wave, end: Time) {
        let Wave { origin, number, .. } = *wave;
        let before = number.checked_sub(1).and_then(|number| self.find(origin, number));
        let after = number.checked_add(1).map(|number| (origin, number));
        let mut run = Run { last: number, end, forgotten: None };
        for other in before.iter().chain(&after).filter_map(|key| self.0.remove(key)) {
            run = Run {
                last: run.last.max(other.last),
                end: run.end.max(other.end),
                forgotten: run.forgotten.max(other.forgotten),
            };
        }
        self.0.insert(before.unwrap_or((origin, number)), run);
    }

    /// Records that the report for a wave is no longer available.
    pub(crate) fn forget(&mut self, wave: &Wave) {
        if let Some(run) = self.find(wave.origin, wave.number).and_then(|key| self.0.get_mut(&key))
        {
            run.forgotten = run.forgotten.max(Some(wave.number));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wave(number: u32) -> Wave {
        Wave { origin: PeerId(1), number, left: 0 }
    }

    #[test]
    fn consecutive_waves_share_an_entry_in_any_order() {
        let mut seen = SeenWaves::default();
        for number in [5, 7, 4, 6, 9, u32::MAX, 0] {
            assert_eq!(seen.get(&wave(number)), Seen::No);
            seen.insert(&wave(number), Time(number.into()));
        }
        seen.forget(&wave(5));
        let states = [3, 4, 5, 6, 7, 8, 9].map(|number| seen.get(&wave(number)));
        assert_eq!(
            states,
            [Seen::No, Seen::Forgotten, Seen::Forgotten, Seen::Yes, Seen::Yes, Seen::No, Seen::Yes]
        );
        assert_eq!((seen.len(), seen.get(&Wave { origin: PeerId(2), ..wave(6) })), (4, Seen::No));
        seen.expire(Time(6));
        assert_eq!((seen.len(), seen.get(&wave(6))), (3, Seen::Yes));
    }
}

//! Finds out whether a follower has the old values of its donors already, and so needs no copy.
//!
//! The transition has begun, so the follower gains no old value meanwhile. A key range that has
//! matched once therefore stays valid, although later writes make its checksums differ.
//!
//! A match says nothing about a key that the donor has overwritten since the purge. The follower
//! may have deleted that key, while a third replica still has its old value. Only the purger's check
//! rules this out, so a follower that had no part in it copies.

use super::purger::ROUND_INTERVAL;
use crate::compare::Ranges;
use bruit_proto::Time;
use std::collections::VecDeque;

/// After this many reports in a row without a new match, the difference is not a write in flight.
const MAX_MISMATCHES: u32 = 3;
/// The number of rounds after which the follower copies, whether or not it has had reports.
const MAX_ROUNDS: u32 = 30;
/// The number of checks that a replica remembers. Many hosts may start a purge at once, and
/// forgetting the one that wins costs a copy.
const MAX_CHECKED: usize = 256;

/// The ids of the latest generations in whose checks this process has taken part.
#[derive(Debug, Default)]
pub(super) struct CheckedGenerations(VecDeque<u64>);

impl CheckedGenerations {
    pub(super) fn insert(&mut self, id: u64) {
        if !self.contains(id) {
            self.0.push_front(id);
            self.0.truncate(MAX_CHECKED);
        }
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.0.contains(&id)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Survey {
    matched: Ranges,
    mismatches: u32,
    rounds: u32,
    next_round: Time,
}

pub(super) enum Step {
    Wait(Time),
    Ask,
    Equal,
    Different,
}

impl Survey {
    pub(super) fn next(&mut self, now: Time) -> Step {
        if self.matched.is_all() {
            Step::Equal
        } else if self.mismatches >= MAX_MISMATCHES || self.rounds >= MAX_ROUNDS {
            Step::Different
        } else if now < self.next_round {
            Step::Wait(self.next_round)
        } else {
            self.rounds += 1;
            self.next_round = now + ROUND_INTERVAL;
            Step::Ask
        }
    }

    pub(super) fn on_report(&mut self, matching: Ranges) {
        self.mismatches = if self.matched.contains(matching) { self.mismatches + 1 } else { 0 };
        self.matched.add(matching);
    }
}

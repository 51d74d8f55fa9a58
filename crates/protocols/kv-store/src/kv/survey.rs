//! Finds out whether a follower has the old values of its donors already, and so needs no copy.
//!
//! The transition has begun, so the follower gains no old value meanwhile. A key range that has
//! matched once therefore stays valid, although later writes make its checksums differ.

use super::purger::ROUND_INTERVAL;
use crate::compare::Ranges;
use bruit_proto::Time;

/// After this many reports in a row without a new match, the difference is not a write in flight.
const MAX_MISMATCHES: u32 = 3;
/// The number of rounds after which the follower copies, whether or not it has had reports.
const MAX_ROUNDS: u32 = 30;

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

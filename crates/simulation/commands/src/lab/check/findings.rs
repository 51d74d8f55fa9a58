//! How all reports tell safety failures from timing misses.

use crate::output;
use bruit_checker::check::Violation;
use serde_json::{Value, json};
use std::fmt;

/// The number of runs with a safety failure, and of those with only timing misses.
#[derive(Default)]
pub(super) struct Tally {
    safety_failures: u64,
    timing_misses: u64,
}

impl Tally {
    /// Counts runs, given the most serious violation of each.
    pub(super) fn of<'a>(violations: impl Iterator<Item = &'a Violation>) -> Tally {
        let mut tally = Tally::default();
        for violation in violations {
            if violation.is_timing_miss() {
                tally.timing_misses += 1;
            } else {
                tally.safety_failures += 1;
            }
        }
        tally
    }

    /// Prints a JSON report with the counts added.
    pub(super) fn print_json(&self, mut report: Value) {
        report["safety_failures"] = self.safety_failures.into();
        report["timing_misses"] = self.timing_misses.into();
        output::json(&report);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failures = if self.safety_failures == 1 { "failure" } else { "failures" };
        let misses = if self.timing_misses == 1 { "miss" } else { "misses" };
        write!(
            f,
            "{} safety {failures}, {} timing {misses}",
            self.safety_failures, self.timing_misses
        )
    }
}

/// Adds the kind and the size of a run's violation to its JSON object.
pub(super) fn classified(mut run: Value, violation: Option<&Violation>) -> Value {
    run["kind"] = json!(violation.map(|it| if it.is_timing_miss() { "timing" } else { "safety" }));
    run["overrun"] = json!(violation.and_then(|it| it.overrun));
    run
}

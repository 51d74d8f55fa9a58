//! Timing misses: violations of a bound on time or traffic, after which a run continues. Cases,
//! scenarios and fleets share these rules.

use super::violation::{Invariant, Violation};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// What has not happened this long after its deadline counts as never happening. This is longer
/// than the deadlines, so a miss can reach twice its bound before it becomes a safety failure.
pub(super) const MAX_OVERTIME: Duration = Duration::from_secs(180);

/// The size of a timing miss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Overrun {
    /// The rate, or the time until the last check that failed.
    pub measured: u64,
    /// The limit that applied.
    pub bound: u64,
    /// The unit of both: `ms`, `packets/s` or `bytes/s`.
    pub unit: &'static str,
}

impl Overrun {
    /// Returns the measurement as a multiple of its bound.
    pub fn ratio(self) -> f64 {
        self.measured as f64 / self.bound as f64
    }
}

impl fmt::Display for Overrun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Overrun { measured, bound, unit } = self;
        write!(f, "{measured} {unit}, {:.2} times the bound of {bound} {unit}", self.ratio())
    }
}

/// A wait for something that has not happened by its deadline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    /// The virtual time at which the wait began.
    pub(crate) since: Duration,
    /// How long it may take.
    pub(crate) bound: Duration,
}

/// A node that is late.
pub(super) struct Overdue {
    pub(super) node: u32,
    pub(super) message: String,
    pub(super) wait: Wait,
}

/// The largest timing miss of each invariant in a run.
#[derive(Debug, Default)]
pub(crate) struct Misses(BTreeMap<Invariant, Violation>);

impl Misses {
    /// Records `violation` as a timing miss of this size.
    pub(super) fn record(&mut self, violation: Violation, overrun: Overrun) {
        if self.0.get(&violation.invariant).is_none_or(|known| ratio(known) < overrun.ratio()) {
            self.0.insert(violation.invariant, Violation { overrun: Some(overrun), ..violation });
        }
    }

    /// Records that a wait continues past its deadline. Call this at every check until it ends.
    /// Returns a safety failure after [`MAX_OVERTIME`].
    pub(crate) fn record_wait(
        &mut self,
        violation: Violation,
        wait: Wait,
    ) -> Result<(), Violation> {
        let elapsed = violation.at - wait.since;
        if elapsed >= wait.bound + MAX_OVERTIME {
            self.0.remove(&violation.invariant);
            let message = format!("{}, even after {elapsed:.0?}", violation.message);
            return Err(Violation { message, ..violation });
        }
        let overrun = Overrun {
            measured: elapsed.as_millis() as u64,
            bound: wait.bound.as_millis() as u64,
            unit: "ms",
        };
        self.record(violation, overrun);
        Ok(())
    }

    /// Ends a run. Returns its safety `failure` or else its largest miss, and the other misses.
    pub(crate) fn conclude(
        &mut self,
        failure: Option<Violation>,
    ) -> (Option<Violation>, Vec<Violation>) {
        let mut misses: Vec<Violation> = std::mem::take(&mut self.0).into_values().collect();
        misses.sort_by(|a, b| ratio(a).total_cmp(&ratio(b)));
        (failure.or_else(|| misses.pop()), misses)
    }
}

fn ratio(miss: &Violation) -> f64 {
    miss.overrun.map_or(0.0, Overrun::ratio)
}

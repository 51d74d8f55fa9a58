use super::violation::{Invariant, Violation};
use bruit_sim::Traffic;
use std::collections::BTreeSet;
use std::time::Duration;

/// The result of running a case.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The safety failure that ended the run, or else its largest timing miss.
    pub violation: Option<Violation>,
    /// The remaining timing misses, at most one for each invariant.
    pub other_misses: Vec<Violation>,
    /// The time from the end of the faults until all views first converged.
    pub converged_after: Option<Duration>,
    /// The trace hash of the run.
    pub trace: u64,
    /// The elapsed virtual time.
    pub passed: Duration,
    /// The total traffic of all nodes.
    pub traffic: Traffic,
    /// The highest datagram rate of any node, per second, averaged over ten seconds.
    pub peak_packet_rate: u64,
    /// The coverage [`marks`](super::marks) that the run hit.
    pub marks: BTreeSet<&'static str>,
    /// The names of the excuses that the run needed.
    pub excused: BTreeSet<&'static str>,
}

impl Verdict {
    /// Returns all violations, with the most serious one last.
    pub fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.other_misses.iter().chain(&self.violation)
    }

    /// Returns the verdict for a run that panicked with `message`.
    pub(super) fn panicked(message: String) -> Verdict {
        let violation = Violation {
            at: Duration::ZERO,
            invariant: Invariant::P1,
            node: None,
            message,
            overrun: None,
        };
        Verdict {
            violation: Some(violation),
            other_misses: Vec::new(),
            converged_after: None,
            trace: 0,
            passed: Duration::ZERO,
            traffic: Traffic::default(),
            peak_packet_rate: 0,
            marks: BTreeSet::new(),
            excused: BTreeSet::new(),
        }
    }
}

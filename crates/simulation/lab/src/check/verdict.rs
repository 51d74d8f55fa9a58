use super::violation::{Invariant, Violation};
use bruit_sim::Traffic;
use std::collections::BTreeSet;
use std::time::Duration;

/// The result of running a case.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The first invariant violation, if any.
    pub violation: Option<Violation>,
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
    /// Returns the verdict for a run that panicked with `message`.
    pub(super) fn panicked(message: String) -> Verdict {
        let violation =
            Violation { at: Duration::ZERO, invariant: Invariant::P1, node: None, message };
        Verdict {
            violation: Some(violation),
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

//! Decides the health checks of the lifecycle and the failure detector.

use bruit_proto::Time;
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::{Phase, Unready};

/// Whether each check passes. The metrics export this, and the agent adds causes and remedies.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Verdicts {
    /// The node has not begun to leave.
    pub running: bool,
    /// The node has found its cluster.
    pub joined: bool,
    /// The node is in contact with its cluster, or has yet to find it.
    pub connected: bool,
    /// Neither stalls nor failed probes disturb failure detection.
    pub responsive: bool,
}

impl Verdicts {
    /// Runs the checks.
    pub fn of(stack: &Stack, now: Time) -> Verdicts {
        let joined = stack.lifecycle().status().phase != Phase::Searching;
        let is_apart = stack.missing_contact().is_some() || stack.is_alone_without_seed();
        Verdicts {
            running: !stack.unready(now).contains(&Unready::Leaving),
            joined,
            connected: !joined || !is_apart,
            responsive: stack.swim().health() == 0
                && stack.swim().diagnostics().harmful_stalls(now).is_none(),
        }
    }
}

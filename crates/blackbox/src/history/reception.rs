//! What the nodes received from each other, and reported about themselves, while a firewall or a
//! wrong MTU affected one of them.

use crate::node::Node;
use std::fmt;

/// The health check that fails while repair is stalled.
pub(crate) const PROGRESS_CHECK: &str = "progress";

/// What stands between a node and its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Firewall,
    WrongMtu,
}

/// A value or an event that its origin accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Publication {
    pub(crate) origin: Node,
    pub(crate) kind: &'static str,
    pub(crate) serial: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Receiver {
    pub(crate) node: Node,
    /// The failed checks of `/v1/health`.
    pub(crate) failed_checks: Vec<String>,
    pub(crate) is_ready: bool,
    pub(crate) lacks: Vec<Publication>,
}

impl Receiver {
    /// Whether a check fails that can explain missing data. A wrong clock, which may remain from an
    /// earlier episode, cannot.
    pub(crate) fn reports_a_problem(&self) -> bool {
        self.failed_checks.iter().any(|check| check != "clock")
    }
}

/// The state of all nodes, once it was acceptable or at the deadline.
#[derive(Clone, Debug)]
pub(crate) struct Reception {
    /// The node behind the obstacle.
    pub(crate) blocked: Node,
    pub(crate) obstacle: Obstacle,
    pub(crate) receivers: Vec<Receiver>,
}

impl fmt::Display for Publication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} #{} of {}", self.kind, self.serial, self.origin)
    }
}

impl fmt::Display for Reception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reception with {} behind {:?}", self.blocked, self.obstacle)?;
        self.receivers.iter().try_for_each(|Receiver { node, failed_checks, is_ready, lacks }| {
            let lacks: Vec<String> = lacks.iter().map(Publication::to_string).collect();
            write!(
                f,
                "\n        {node}: fails: {failed_checks:?}, ready: {is_ready}, lacks: [{}]",
                lacks.join(", ")
            )
        })
    }
}

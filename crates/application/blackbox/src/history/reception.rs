//! What the nodes received from each other, and reported about themselves, while a firewall
//! affected one of them.

use crate::node::Node;
use std::fmt;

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
    /// The failed checks of `/v1/health`, or `None` if the node does not report a problem.
    pub(crate) complaint: Option<String>,
    pub(crate) is_ready: bool,
    pub(crate) lacks: Vec<Publication>,
}

/// The state of all nodes, once it was acceptable or at the deadline.
#[derive(Clone, Debug)]
pub(crate) struct Reception {
    /// The node behind the firewall.
    pub(crate) blocked: Node,
    pub(crate) receivers: Vec<Receiver>,
}

impl fmt::Display for Publication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} #{} of {}", self.kind, self.serial, self.origin)
    }
}

impl fmt::Display for Reception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reception with {} behind a firewall", self.blocked)?;
        self.receivers.iter().try_for_each(|Receiver { node, complaint, is_ready, lacks }| {
            let health = complaint
                .as_ref()
                .map_or_else(|| "healthy".into(), |checks| format!("unhealthy ({checks})"));
            let lacks: Vec<String> = lacks.iter().map(Publication::to_string).collect();
            write!(
                f,
                "\n        {node}: {health}, ready: {is_ready}, lacks: [{}]",
                lacks.join(", ")
            )
        })
    }
}

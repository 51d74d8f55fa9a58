//! What clients of aggregates saw.
//!
//! All nodes set the same gauge, each in a byte of its own, so a sum shows what each node
//! contributed.

use super::Outcome;
use crate::node::{Node, NodeSet};

/// The value of the gauge that has `level` in the byte of `node`.
pub(crate) fn gauge(node: Node, level: u8) -> u64 {
    u64::from(level) << (8 * node.0)
}

/// The level that a node contributed to a sum.
pub(crate) fn level(node: Node, sum: u64) -> Option<u8> {
    Some(sum.to_le_bytes()[node.0]).filter(|level| *level > 0)
}

#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) count: usize,
    pub(crate) sum: f64,
    pub(crate) min: Option<(Node, f64)>,
    pub(crate) max: Option<(Node, f64)>,
    pub(crate) answered: usize,
    /// The number of members that should have answered.
    pub(crate) of: usize,
    pub(crate) missing: NodeSet,
    /// The number of missing members that the answer does not name.
    pub(crate) unnamed: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// Sets a node's gauge to a level above 0, or removes it.
    Set { node: Node, level: Option<u8>, outcome: Outcome },
    /// `is_settled` marks the query that was complete after the faults had ended, or the last
    /// attempt at the deadline.
    Query { node: Node, is_settled: bool, answer: Result<Summary, String> },
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        Some(match self {
            Event::Set { .. } => "gauge write",
            Event::Query { answer: Ok(summary), .. } if summary.answered == summary.of => {
                "aggregate query, complete"
            }
            Event::Query { answer: Ok(_), .. } => "aggregate query, partial",
            Event::Query { answer: Err(_), .. } => "aggregate query, no answer",
        })
    }
}

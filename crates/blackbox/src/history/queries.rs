//! What the clients of queries saw, and which commands the handlers ran.

use crate::node::{Node, NodeSet};
use std::time::Duration;

/// A query, which is recorded after every run that contributed to its results.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    /// Identifies the query in its payload and in its runs.
    pub(crate) serial: u64,
    pub(crate) timeout: Duration,
    /// Whether the nodes take turns, each with its own deadline.
    pub(crate) is_rolling: bool,
    /// When the agent reported the start of the query, and the nodes that it addressed.
    pub(crate) start: Option<(Duration, NodeSet)>,
    pub(crate) results: Vec<NodeResult>,
    /// Whether the summary arrived.
    pub(crate) is_complete: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct NodeResult {
    pub(crate) node: Node,
    pub(crate) received: Duration,
    pub(crate) outcome: String,
    pub(crate) output: String,
}

/// One run of a handler's command.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) node: Node,
    pub(crate) serial: u64,
    /// When the kernel created the process.
    pub(crate) started: Duration,
    /// What the command prints, which differs for each run.
    pub(crate) output: String,
    /// Whether the command exits with 0.
    pub(crate) succeeds: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// `is_settled` marks the query that succeeded everywhere after the faults had ended, or the
    /// last attempt at the deadline.
    Query {
        node: Node,
        is_settled: bool,
        query: Query,
    },
    Run(Run),
}

impl Query {
    pub(crate) fn has_succeeded_on(&self, nodes: NodeSet) -> bool {
        let succeeded =
            self.results.iter().filter(|result| result.outcome == "ok").map(|result| result.node);
        self.is_complete && succeeded.collect::<NodeSet>() == nodes
    }
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        Some(match self {
            Event::Query { query, .. } if !query.is_complete => "query, no summary",
            Event::Query { query, .. }
                if query.results.iter().all(|result| result.outcome == "ok") =>
            {
                "query, all succeeded"
            }
            Event::Query { query, .. }
                if query.results.iter().any(|result| result.outcome == "silent") =>
            {
                "query, some silent"
            }
            Event::Query { .. } => "query, some failed",
            Event::Run(_) => "query handler run",
        })
    }
}

//! What purges reported, and what they left behind.

use super::kv::ValueId;
use crate::node::Node;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// Tombstones were added for the next purge. Holds the number that each node then reported.
    Prepared(Vec<Option<usize>>),
    /// A purge has passed its checks, and is about to be interrupted.
    Started(Purge),
    /// `bruit kv purge` has succeeded.
    Completed(Purge),
    /// `bruit kv merge` has succeeded on replicas that had diverged.
    Reunited,
    /// A purge still failed at the deadline.
    Failed { node: Node, detail: String },
    /// The state after the replicas have converged.
    Settled {
        /// The number of tombstones at each node.
        tombstones: Vec<Option<usize>>,
        /// The keys and values in the `kv-lost.jsonl` files of all nodes.
        saved: BTreeSet<(String, ValueId)>,
    },
}

/// Times are in milliseconds since the Unix epoch, by the agents' clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Purge {
    pub(crate) node: Node,
    /// The time of the newest purged tombstone, or `None` if none was old enough.
    pub(crate) horizon_ms: Option<u64>,
    /// The latest horizon that the requested age permits.
    pub(crate) cutoff_ms: u64,
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Started(_) => Some("kv purge, interrupted"),
            Event::Completed(Purge { horizon_ms: Some(_), .. }) => Some("kv purge, completed"),
            Event::Reunited => Some("kv merge of diverged replicas"),
            _ => None,
        }
    }
}

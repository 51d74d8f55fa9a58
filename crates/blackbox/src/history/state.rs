//! What clients of endpoint state saw.

use super::Outcome;
use crate::node::Node;
use std::collections::BTreeMap;
use std::fmt;

/// The prefix of the workload's keys. Agents publish other keys by themselves.
pub(crate) const PREFIX: &str = "test-";

/// A change to a key that a node publishes about itself.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: Node,
    pub(crate) key: String,
    /// `None` removes the key.
    pub(crate) value: Option<String>,
    pub(crate) outcome: Outcome,
}

/// The state of one node, as some node lists it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoint {
    pub(crate) generation: u64,
    pub(crate) version: u64,
    pub(crate) values: BTreeMap<String, String>,
}

/// The endpoints that a node lists, by owner. It is empty if the node did not answer.
pub(crate) type View = BTreeMap<Node, Endpoint>;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Write(Write),
    /// The views of all nodes, once they agreed or at the deadline.
    Snapshot(BTreeMap<Node, View>),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Write(Write { outcome: Outcome::Acknowledged, .. }) => {
                Some("state write, acknowledged")
            }
            Event::Write(_) => Some("state write, refused or unknown outcome"),
            Event::Snapshot(_) => None,
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} {:?}", self.generation, self.version, self.values)
    }
}

/// The alternate form (`{:#}`) lists all views of a snapshot.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Write(Write { node, key, value: Some(value), outcome }) => {
                write!(f, "{node} state set {key} = {value} -> {outcome:?}")
            }
            Event::Write(Write { node, key, value: None, outcome }) => {
                write!(f, "{node} state rm {key} -> {outcome:?}")
            }
            Event::Snapshot(views) => {
                f.write_str("snapshot of endpoint state")?;
                if f.alternate() {
                    for (node, view) in views {
                        view.iter().try_for_each(|(owner, endpoint)| {
                            write!(f, "\n        {owner} at {node}: {endpoint}")
                        })?;
                    }
                }
                Ok(())
            }
        }
    }
}

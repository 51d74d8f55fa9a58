//! A watched node and its run state.

use bruit::Node;
use std::net::SocketAddr;

/// The run state of a watched node, which reflects the faults that the demo has injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// The node is running normally.
    Running,
    /// The node is paused.
    Paused,
    /// The node is partitioned from some of the others.
    Partitioned,
    /// The node has stopped.
    Stopped,
}

impl RunState {
    /// Returns the name of this state in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            RunState::Running => "runs",
            RunState::Paused => "paused",
            RunState::Partitioned => "cut",
            RunState::Stopped => "stopped",
        }
    }
}

/// A node that an observer watches.
#[derive(Clone, Debug)]
pub struct Watched {
    /// The node's name.
    pub name: String,
    /// The node's first advertised address, or else its bound address.
    pub address: SocketAddr,
    /// The value of the node's `zone` tag.
    pub(crate) zone: Option<String>,
    /// The node's run state.
    pub run_state: RunState,
    pub(super) node: Option<Node>,
}

impl Watched {
    /// Creates the entry for a node that has just started.
    pub fn running(node: &Node) -> Watched {
        let record = node.handle().record();
        Watched {
            name: node.name().into(),
            address: node.advertised().first().copied().unwrap_or_else(|| node.local_addr()),
            zone: record.tags().get("zone").map(str::to_owned),
            run_state: RunState::Running,
            node: Some(node.clone()),
        }
    }

    /// Returns the node if it can be queried, which means that it is neither paused nor stopped.
    pub fn queryable(&self) -> Option<&Node> {
        if self.run_state == RunState::Paused { None } else { self.node.as_ref() }
    }

    pub(super) fn key(&self) -> Name {
        Name::of(&self.name)
    }
}

/// A sort key that orders names naturally, so that n2 comes before n10.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    stem: String,
    number: (usize, String),
}

impl Name {
    pub(super) fn of(name: &str) -> Name {
        let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        let (stem, number) = name.split_at(name.len() - digits);
        Name { stem: stem.into(), number: (digits, number.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_in_natural_order() {
        let mut names = ["n10", "n2", "web", "n1", "a-3", "7"];
        names.sort_by_key(|name| Name::of(name));
        assert_eq!(names, ["7", "a-3", "n1", "n2", "n10", "web"]);
    }
}

//! What clients of the ring and the upstream servers saw.

use crate::node::{Node, NodeSet};

/// The answer to a lookup of all owners of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Owners {
    pub(crate) slot: usize,
    /// All ring members known to the node, in order of rank.
    pub(crate) nodes: Vec<Node>,
    /// Owners that keep their slots but do not serve them.
    pub(crate) held: NodeSet,
    /// Owners that are listed under their new name.
    pub(crate) renamed: NodeSet,
}

#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    pub(crate) node: Node,
    pub(crate) key: String,
    pub(crate) answer: Result<Owners, String>,
}

impl Lookup {
    /// The owners that the answer lists under their new name.
    pub(crate) fn renamed(&self) -> NodeSet {
        self.answer.as_ref().map_or(NodeSet::EMPTY, |owners| owners.renamed)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    /// The unaltered response of this node's upstream.
    Served(Node),
    /// A success that is not an upstream's response to this request.
    Altered,
    /// Another status, with its problem code.
    Problem(u16, String),
    Failed(String),
}

/// A request to a node's forwarding port.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) node: Node,
    pub(crate) serial: u64,
    /// A POST with a body, which must not be repeated. Other requests are GETs.
    pub(crate) is_post: bool,
    pub(crate) reply: Reply,
}

/// What one node does with one key while no fault is active.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) lookup: Lookup,
    pub(crate) reply: Reply,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Lookup(Lookup),
    Request(Request),
    /// The upstream of a node received a complete request.
    Arrival {
        upstream: Node,
        serial: u64,
        is_intact: bool,
    },
    /// The routes from every node to every owner, once they were correct or at the deadline.
    Snapshot(Vec<Route>),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Lookup(Lookup { answer: Ok(_), .. }) => Some("ring lookup, answered"),
            Event::Lookup(_) => Some("ring lookup, no answer"),
            Event::Request(Request { reply: Reply::Served(_), .. }) => {
                Some("forwarded request, served")
            }
            Event::Request(_) => Some("forwarded request, not served"),
            Event::Arrival { .. } | Event::Snapshot(_) => None,
        }
    }
}

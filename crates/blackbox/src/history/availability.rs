//! Whether a node passed `/readyz`, and which requests it refused at that time.

use crate::node::Node;

/// The reason for an observation, which decides what is required of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The node has just passed `/readyz` for the first time since its start.
    BecameReady,
    /// The node has had until the deadline to serve, while some other nodes are down.
    Resumed,
    /// The node was serving, and other nodes are joining it.
    OthersJoin,
}

/// A request that the node does not answer proves nothing, and leaves no trace here.
#[derive(Clone, Debug)]
pub(crate) struct Availability {
    pub(crate) node: Node,
    pub(crate) occasion: Occasion,
    /// The response of `/readyz`, if it failed before or after the other requests.
    pub(crate) unready: Option<String>,
    /// The requests that got a 503, each with its problem code.
    pub(crate) refused: Vec<String>,
    /// Whether the node gave a list of services that is not marked stale.
    pub(crate) has_current_list: bool,
}

impl Availability {
    pub(crate) fn is_serving(&self) -> bool {
        self.unready.is_none() && self.refused.is_empty() && self.has_current_list
    }
}

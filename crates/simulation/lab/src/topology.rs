//! Network topologies (`--topology`): graphs in which a node's only peers are its neighbours.
//!
//! A [`Topology`] is a [`Model`], which generates a [`Graph`] from a node count and a seed, or an
//! [`EdgeList`] that was parsed from a file. It restricts partner selection, so it is the
//! `topology` setting of a [`Setup`](crate::experiment::Setup). A run on a graph also measures its
//! [`LinkTraffic`].
//!
//! The protocols run unchanged: the graph is an [`Overlay`](bruit_sim::cycles::Overlay), like the
//! spatial distributions of Demers et al. Those let every node contact every other, with a
//! probability that falls with distance.

mod edge_list;
mod fields;
mod graph;
mod header;
mod model;
mod other_formats;
mod traffic;

use std::fmt;
use std::sync::Arc;

pub use edge_list::EdgeList;
pub use graph::{Components, Graph};
pub use model::Model;
pub use traffic::{Link, LinkCounters, LinkSummary, LinkTraffic};

/// The source of the graph of an experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topology {
    /// A generated graph.
    Model(Model),
    /// A graph from a file, which fixes the number of nodes.
    File(Arc<EdgeList>),
}

impl Topology {
    /// The name that selects no topology: every node is a peer of every other.
    pub const COMPLETE: &str = "complete";

    /// Returns the graph for an experiment. An edge list ignores both arguments.
    pub fn graph(&self, nodes: u32, seed: u64) -> Arc<Graph> {
        match self {
            Topology::Model(model) => Arc::new(model.generate(nodes, seed)),
            Topology::File(list) => Arc::clone(list.graph()),
        }
    }

    /// Returns the edge list, unless the graph is generated.
    pub fn edge_list(&self) -> Option<&EdgeList> {
        match self {
            Topology::Model(_) => None,
            Topology::File(list) => Some(list),
        }
    }

    /// Returns the name of a node: its name in the edge list, or its index.
    pub fn node_name(&self, node: u32) -> String {
        self.edge_list()
            .map_or_else(|| node.to_string(), |list| list.names()[node as usize].clone())
    }

    /// Returns the bytes that the topology adds to each run: the link counters, and the graph
    /// unless all runs share it.
    pub fn bytes_per_run(&self, nodes: u32) -> u64 {
        match self {
            Topology::Model(model) => {
                Graph::bytes(nodes, model.links(nodes)) + LinkCounters::bytes(model.links(nodes))
            }
            Topology::File(list) => LinkCounters::bytes(list.graph().links() as u64),
        }
    }

    /// Returns the extent of the graph. It takes constant time, and does not depend on the seed.
    pub(crate) fn extent(&self, nodes: u32) -> graph::Extent {
        match self {
            Topology::Model(model) => model.extent(nodes),
            Topology::File(list) => list.extent(),
        }
    }
}

/// Formats the name of the model, or the path of the file followed by `@` and the checksum of its
/// graph.
impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Topology::Model(model) => f.write_str(model.name()),
            Topology::File(list) => write!(f, "{}@{}", list.path(), list.checksum()),
        }
    }
}

use super::Graph;
use serde::Serialize;
use std::cell::Cell;
use std::sync::Arc;

/// Counts the messages that are delivered over each link of a graph during a run.
#[derive(Debug)]
pub struct LinkCounters {
    graph: Arc<Graph>,
    /// One counter for each direction of each link.
    delivered: Vec<Cell<u32>>,
}

/// The messages that were delivered over each link of a graph in one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkTraffic {
    graph: Arc<Graph>,
    delivered: Vec<u32>,
}

/// The traffic of one link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The nodes at its ends, the lower one first.
    pub nodes: [u32; 2],
    /// The messages of any kind that it delivered, in both directions.
    pub messages: u64,
}

/// The distribution of messages over the links of a graph. All figures are zero if it has no links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct LinkSummary {
    /// The mean number of messages per link.
    pub mean: f64,
    /// The number of messages on the busiest link.
    pub max: u64,
    /// The number of links that delivered no message.
    pub unused: u64,
}

impl LinkCounters {
    pub(crate) fn new(graph: Arc<Graph>) -> LinkCounters {
        LinkCounters { delivered: vec![Cell::new(0); 2 * graph.links()], graph }
    }

    /// Returns the memory that the counters of this many links occupy.
    pub(super) fn bytes(links: u64) -> u64 {
        2 * links * size_of::<u32>() as u64
    }

    pub(crate) fn graph(&self) -> &Arc<Graph> {
        &self.graph
    }

    /// Counts a delivered message.
    ///
    /// # Panics
    /// Panics if the nodes are not neighbours, which means that a protocol sent to a node outside
    /// its peer table.
    pub(crate) fn count(&self, from: u32, to: u32) {
        let counter = &self.delivered
            [self.graph.arc(from, to).expect("messages travel only between neighbours")];
        counter.set(counter.get().saturating_add(1));
    }

    pub(crate) fn finish(self) -> LinkTraffic {
        LinkTraffic {
            graph: self.graph,
            delivered: self.delivered.into_iter().map(Cell::into_inner).collect(),
        }
    }
}

impl LinkTraffic {
    /// Returns the graph of the run.
    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// Returns the traffic of every link, in the order of [`Graph::edges`].
    pub fn links(&self) -> impl Iterator<Item = Link> {
        let delivered =
            |from, to| self.graph.arc(from, to).map_or(0, |arc| u64::from(self.delivered[arc]));
        self.graph
            .edges()
            .map(move |[a, b]| Link { nodes: [a, b], messages: delivered(a, b) + delivered(b, a) })
    }

    /// Summarises the traffic of all links.
    pub fn summary(&self) -> LinkSummary {
        let mut summary = LinkSummary::default();
        let mut total = 0;
        for Link { messages, .. } in self.links() {
            total += messages;
            summary.unused += u64::from(messages == 0);
            summary.max = summary.max.max(messages);
        }
        LinkSummary { mean: total as f64 / self.graph.links().max(1) as f64, ..summary }
    }
}

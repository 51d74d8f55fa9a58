//! The optional part of a timed simulation's record, which only an animation needs.

use super::Experiment;
use serde::Serialize;
use std::collections::BTreeMap;

/// The maximum number of nodes for which a [`Detail`] is recorded. An averaging protocol has a few
/// turns per node and cycle, each with an estimate, so a cycle then has about as many estimates as
/// it has sampled packets.
pub const MAX_DETAILED_NODES: u32 = 2_000;

/// Selects what a timed simulation records beyond state changes and packets. The default adds
/// nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recording {
    /// Whether to record a [`Detail`] for each cycle. It is ignored above [`MAX_DETAILED_NODES`].
    pub detail: bool,
    /// The cycle up to which a standalone protocol keeps running after its experiment has finished,
    /// within the horizon. These further cycles do not affect the outcome.
    pub until: u64,
}

impl Recording {
    /// Returns an empty detail if one is to be recorded for `experiment`.
    pub(super) fn detail_for(self, experiment: &Experiment) -> Option<Detail> {
        (self.detail && experiment.slots() <= MAX_DETAILED_NODES).then(Detail::default)
    }
}

/// The protocol-specific events of one cycle. Each list is in order of time. Times are in
/// microseconds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Detail {
    /// The changes to the edges of a tree or an overlay.
    pub edges: Vec<EdgeChange>,
    /// The estimates of an averaging protocol, one after each turn.
    pub estimates: Vec<EstimateChange>,
    /// The messages that each link of a topology delivered, by its lower and its upper node.
    pub link_messages: BTreeMap<[u32; 2], u32>,
    /// The true average at the end of the cycle.
    pub average: Option<f64>,
    /// The number of live nodes in the largest connected component of an overlay, at the end of the
    /// cycle.
    pub largest_component: Option<u32>,
    /// The delivered messages of the SYN, ACK and ACK2 exchange.
    pub exchange: Vec<ExchangeMessage>,
    /// The tables of endpoint state, one after each turn that changed a table.
    pub tables: Vec<Table>,
    /// The peers that each round of endpoint state chose.
    pub rounds: Vec<PeerChoice>,
    /// Descriptions of notable events, each with its time.
    pub notes: Vec<(u64, String)>,
}

impl Detail {
    /// Takes the events recorded so far, sorted by time. The simulator reports those of one bucket
    /// node by node.
    pub(super) fn take(&mut self) -> Detail {
        let mut detail = std::mem::take(self);
        detail.edges.sort_by_key(|edge| edge.at_us);
        detail.estimates.sort_by_key(|estimate| estimate.at_us);
        detail.exchange.sort_by_key(|message| message.at_us);
        detail.tables.sort_by_key(|table| table.at_us);
        detail.rounds.sort_by_key(|round| round.at_us);
        detail.notes.sort_by_key(|note| note.0);
        detail
    }
}

/// The addition or removal of a directed edge: from a node to its parent in a tree, or to a
/// neighbour in an overlay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EdgeChange {
    /// The time of the change.
    pub at_us: u64,
    /// The node whose parent or neighbours changed.
    pub node: u32,
    /// The parent or neighbour.
    pub peer: u32,
    /// Whether the edge was added.
    pub added: bool,
}

/// A node's estimate of the average after a turn.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EstimateChange {
    /// The time of the turn.
    pub at_us: u64,
    /// The node that holds the estimate.
    pub node: u32,
    /// The estimate.
    pub value: f64,
}

/// A delivered SYN, ACK or ACK2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExchangeMessage {
    /// The time of delivery.
    pub at_us: u64,
    /// The sender.
    pub from: u32,
    /// The receiver.
    pub to: u32,
    /// The position in the exchange: 0 for SYN, 1 for ACK and 2 for ACK2.
    pub step: usize,
    /// The digests and deltas, in the notation of `bruit state trace`.
    pub items: Vec<String>,
    /// The encoded size in bytes, without the envelope.
    pub bytes: usize,
}

/// The endpoint state that one node has of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Table {
    /// The time of the change.
    #[serde(rename = "at")]
    pub at_us: u64,
    /// The node that holds the table.
    pub node: u32,
    /// The sender of the message that changed it, if any.
    pub from: Option<u32>,
    /// The rows, in the order of their nodes.
    pub rows: Vec<TableRow>,
}

/// The entry of one node in a [`Table`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TableRow {
    /// The node that the row describes.
    pub node: u32,
    /// Its generation, which rises when it restarts.
    pub generation: u64,
    /// The highest version of its heartbeat and its values.
    pub version: u64,
    /// The scenario's value as `key=value`, if the row has it.
    pub value: Option<String>,
}

/// The peers to which a node sent a SYN in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PeerChoice {
    /// The time of the round.
    #[serde(rename = "at")]
    pub at_us: u64,
    /// The node that chose.
    pub node: u32,
    /// The random live peer, which may happen to be the seed.
    pub live: Option<u32>,
    /// The seed, if it was contacted in addition.
    pub seed: Option<u32>,
    /// A peer that the node lists as down.
    pub unreachable: Option<u32>,
}

use super::{Experiment, OriginCopies, Subject};
use crate::topology::LinkSummary;
use serde::Serialize;

/// The state of the live nodes at the end of a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Round {
    /// The number of the cycle, counted from 1.
    pub cycle: u64,
    /// The number of nodes that do not have the item.
    pub susceptible: u32,
    /// The number of nodes that are spreading the item.
    pub infective: u32,
    /// The number of nodes that have the item and no longer spread it.
    pub removed: u32,
    /// The number of messages that all nodes received in this cycle.
    pub messages: u64,
    /// If the item is an average, the root mean square error of the estimates, relative to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<f64>,
}

impl Round {
    /// Returns the number of live nodes.
    pub fn live(&self) -> u32 {
        self.susceptible + self.infective + self.removed
    }

    /// Returns the number of live nodes that have the item.
    pub fn informed(&self) -> u32 {
        self.infective + self.removed
    }
}

/// The results of an experiment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Outcome {
    /// The fraction of live nodes that the item never reached. With churn, this and the delays
    /// count only the nodes that were live from the start until the last of them got the item.
    pub residue: f64,
    /// With churn, the fraction of all nodes that lack the item at the end, including new ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_residue: Option<f64>,
    /// Copies of the item sent per node, including redundant ones.
    pub traffic: f64,
    /// Messages of any kind received per node.
    pub messages: f64,
    /// Bytes sent per node, including those of lost messages. Scenarios do not measure it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<f64>,
    /// Messages sent to nodes that had crashed or left, per node.
    pub wasted: f64,
    /// With anti-entropy as a backup for rumor or mail, the deliveries by anti-entropy per node.
    pub found: f64,
    /// The time until half of the live nodes had the item, in cycles, or `None` if they never did.
    pub t50: Option<f64>,
    /// The time until 99% of the live nodes had the item, in cycles, or `None` if they never did.
    pub t99: Option<f64>,
    /// The time of the last arrival of the item, in cycles, or 0 if it never arrived anywhere.
    pub last: f64,
    /// If the item is an average, the root mean square error of the final estimates of the live
    /// nodes, relative to it.
    pub error: Option<f64>,
    /// The number of cycles that were run.
    pub cycles: u64,
    /// Whether the run finished instead of being cut off by the horizon. It finishes when no node
    /// spreads the item, or, with a protocol that never terminates, when all have it. With churn,
    /// reaching the horizon counts as finishing.
    pub over: bool,
    /// On a topology, the traffic per link.
    #[serde(rename = "messages_per_link", skip_serializing_if = "Option::is_none")]
    pub links: Option<LinkSummary>,
    /// With a root crash, the copies that the origin sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin_copies: Option<OriginCopies>,
}

impl Outcome {
    /// Updates the residue, cycle count and error from the latest round.
    pub(super) fn record(&mut self, round: &Round) {
        self.residue = f64::from(round.susceptible) / f64::from(round.live());
        self.cycles = round.cycle;
        self.error = round.error;
    }

    /// Updates `t50` and `t99` from the latest round, at the resolution of one cycle.
    pub(super) fn record_delays(&mut self, round: &Round) {
        let reaches =
            |percent: u64| u64::from(round.informed()) * 100 >= u64::from(round.live()) * percent;
        self.t50 = self.t50.or_else(|| reaches(50).then_some(round.cycle as f64));
        self.t99 = self.t99.or_else(|| reaches(99).then_some(round.cycle as f64));
    }
}

/// The traffic that an engine has counted.
pub(super) struct NetworkTotals {
    /// Messages received.
    pub(super) received: u64,
    /// Messages sent to nodes that were down.
    pub(super) wasted: u64,
    /// Bytes sent.
    pub(super) bytes: u64,
}

/// The send and repair counters summed over all nodes, including those that left.
#[derive(Default)]
pub(super) struct TrafficTotals {
    copies_sent: u64,
    found: u64,
}

impl TrafficTotals {
    /// Adds the counters of one node.
    pub(super) fn add<S: Subject>(&mut self, subject: &S, protocol: &S::Protocol) {
        self.copies_sent += subject.copies_sent(protocol);
        self.found += subject.repaired(protocol);
    }

    /// Subtracts the copies that the origin counted but did not transmit because it crashed.
    pub(super) fn discard(&mut self, copies: u64) {
        self.copies_sent -= copies;
    }

    /// Writes the per-node traffic metrics to `outcome`.
    pub(super) fn close(
        &self,
        outcome: &mut Outcome,
        experiment: &Experiment,
        network: NetworkTotals,
    ) {
        let per_node = |count: u64| count as f64 / f64::from(experiment.nodes);
        outcome.traffic = per_node(self.copies_sent);
        outcome.found = per_node(self.found);
        outcome.messages = per_node(network.received);
        outcome.wasted = per_node(network.wasted);
        outcome.bytes = Some(per_node(network.bytes));
    }
}

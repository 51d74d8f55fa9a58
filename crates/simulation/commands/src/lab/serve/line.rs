//! The JSON lines of a streamed run: a header, one line per cycle starting at 0, and the outcome.
//! Long lists are flat arrays with entries of a fixed length. Lists and figures that a protocol
//! does not have are omitted.

use super::topology::Description;
use bruit_lab::experiment::detail::{ExchangeMessage, PeerChoice, Table};
use bruit_lab::experiment::timed::CycleTrace;
use bruit_lab::experiment::{Experiment, Outcome, PacketKind, Setup, UpdateCost};
use serde::Serialize;

/// The placeholder for a missing number: a change without a sender, or a packet that never arrives.
const NONE: i64 = -1;

/// The first line, which describes the run.
#[derive(Serialize)]
struct Head<'a> {
    nodes: u32,
    /// The equivalent command line. It is empty for a scenario, which has none.
    command: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    topology: Option<Description>,
}

/// The events of one cycle. Times are in microseconds.
#[derive(Serialize)]
struct Cycle<'a> {
    cycle: u64,
    /// State changes in time order: the time, the node, its new state as encoded in the trace hash,
    /// and the sender that caused it or -1. The hash is not sent, because the page computes it from
    /// these.
    changes: Vec<i64>,
    /// The sampling rate: one in this many packets is included.
    one_in: u64,
    /// Packets in time order: the send time, the arrival time or -1, the sender and the receiver.
    packets: Vec<i64>,
    /// The kind of each of these packets.
    kinds: &'a [PacketKind],
    /// The number of messages that all nodes received.
    messages: u64,
    /// Changes to the edges of a tree or an overlay in time order: the time, the node, its parent
    /// or neighbour, and 1 if the edge was added or 0 if it was removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    edges: Vec<i64>,
    /// Estimates of an average in time order: the time, the node and its estimate in millionths.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    estimates: Vec<i64>,
    /// The traffic of the links that were used: the lower node, the upper node and the number of
    /// messages delivered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    link_messages: Vec<u32>,
    /// The true average.
    #[serde(skip_serializing_if = "Option::is_none")]
    average: Option<f64>,
    /// The root mean square error of the estimates, relative to the average.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<f64>,
    /// The number of live nodes in the largest connected component of an overlay.
    #[serde(skip_serializing_if = "Option::is_none")]
    largest_component: Option<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exchange: Vec<Delivery<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    tables: &'a [Table],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    rounds: &'a [PeerChoice],
    /// Notable events in time order, as pairs of the time and a description.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    notes: &'a [(u64, String)],
}

/// A delivered SYN, ACK or ACK2. See [`ExchangeMessage`].
#[derive(Serialize)]
struct Delivery<'a> {
    at: u64,
    from: u32,
    to: u32,
    step: usize,
    items: &'a [String],
    bytes: usize,
}

impl<'a> From<&'a ExchangeMessage> for Delivery<'a> {
    fn from(message: &'a ExchangeMessage) -> Self {
        let ExchangeMessage { at_us, from, to, step, ref items, bytes } = *message;
        Delivery { at: at_us, from, to, step, items, bytes }
    }
}

/// The last line, which has the outcome.
#[derive(Serialize)]
struct End<'a> {
    outcome: &'a Outcome,
    /// The reasons why the outcome is easy to misinterpret.
    caveats: &'a [String],
    /// The cost with few and with many updates, if it was requested and can be measured.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    rates: &'a [UpdateCost],
}

pub(super) fn head(setup: &Setup, experiment: &Experiment, command: &str) -> String {
    line(&Head { nodes: experiment.slots(), command, topology: Description::of(setup, experiment) })
}

pub(super) fn cycle(trace: &CycleTrace) -> String {
    let CycleTrace { round, changes, one_in, packets, kinds, detail, .. } = trace;
    let node = |node: Option<u32>| node.map_or(NONE, i64::from);
    let time = |us: u64| i64::try_from(us).unwrap_or(i64::MAX);
    let changes =
        changes.iter().flat_map(|c| [time(c.at_us), c.node.into(), c.now.into(), node(c.from)]);
    let packets = packets.iter().flat_map(|p| {
        [time(p.sent_us), p.arrives_us.map_or(NONE, time), p.from.into(), p.to.into()]
    });
    let edges = detail
        .edges
        .iter()
        .flat_map(|e| [time(e.at_us), e.node.into(), e.peer.into(), e.added.into()]);
    let estimates = detail
        .estimates
        .iter()
        .flat_map(|e| [time(e.at_us), e.node.into(), (e.value * 1e6).round() as i64]);
    line(&Cycle {
        cycle: round.cycle,
        changes: changes.collect(),
        one_in: *one_in,
        packets: packets.collect(),
        kinds,
        messages: round.messages,
        edges: edges.collect(),
        estimates: estimates.collect(),
        link_messages: detail
            .link_messages
            .iter()
            .flat_map(|(&[lower, upper], &count)| [lower, upper, count])
            .collect(),
        average: detail.average,
        error: round.error,
        largest_component: detail.largest_component,
        exchange: detail.exchange.iter().map(Delivery::from).collect(),
        tables: &detail.tables,
        rounds: &detail.rounds,
        notes: &detail.notes,
    })
}

pub(super) fn end(outcome: &Outcome, caveats: &[String], rates: &[UpdateCost]) -> String {
    line(&End { outcome, caveats, rates })
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data serializes to JSON") + "\n"
}

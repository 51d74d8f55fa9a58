//! The JSON lines of a streamed run: a header, one line per cycle starting at 0, and the outcome. Long lists are flat arrays with
//! four numbers per entry.

use super::run_query::Scenario;
use bruit_lab::experiment::Outcome;
use bruit_lab::experiment::timed::CycleTrace;
use serde::Serialize;

/// The placeholder for a missing number: a change without a sender, or a packet that never arrives.
const NONE: i64 = -1;

/// The first line, which describes the run.
#[derive(Serialize)]
struct Head {
    nodes: u32,
    /// The equivalent command line.
    command: String,
}

/// The events of one cycle. Times are in microseconds.
#[derive(Serialize)]
struct Cycle {
    cycle: u64,
    /// State changes in time order: the time, the node, its new state as encoded in the trace hash, and the sender that caused it
    /// or -1. The hash is not sent, because the page computes it from these.
    changes: Vec<i64>,
    /// The sampling rate: one in this many packets is included.
    one_in: u64,
    /// Packets in time order: the send time, the arrival time or -1, the sender and the receiver.
    packets: Vec<i64>,
}

/// The last line, which has the outcome.
#[derive(Serialize)]
struct End<'a> {
    outcome: &'a Outcome,
}

pub(super) fn head(scenario: &Scenario) -> String {
    let command = scenario.experiment.command(&scenario.setup);
    line(&Head { nodes: scenario.experiment.slots(), command })
}

pub(super) fn cycle(course: &CycleTrace) -> String {
    let node = |node: Option<u32>| node.map_or(NONE, i64::from);
    let time = |us: u64| i64::try_from(us).unwrap_or(i64::MAX);
    let changes = course.changes.iter().flat_map(|c| [time(c.at_us), c.node.into(), c.now.into(), node(c.from)]);
    let packets =
        course.packets.iter().flat_map(|p| [time(p.sent_us), p.arrives_us.map_or(NONE, time), p.from.into(), p.to.into()]);
    line(&Cycle { cycle: course.round.cycle, changes: changes.collect(), one_in: course.one_in, packets: packets.collect() })
}

pub(super) fn end(outcome: &Outcome) -> String {
    line(&End { outcome })
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data serializes to JSON") + "\n"
}

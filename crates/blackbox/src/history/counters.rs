//! What clients of counters saw. All counts are in a fixed window of one day.

use super::Outcome;
use crate::node::Node;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// A `take` or an `add`.
    Count { node: Node, key: u8, amount: u64, outcome: Outcome },
    /// `is_settled` marks the reads on which all nodes agreed after the faults had ended, or the
    /// last attempts at the deadline. `day` is that of the harness's clock after the read.
    Read { node: Node, key: u8, is_settled: bool, day: u64, answer: Result<u64, String> },
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        Some(match self {
            Event::Count { outcome: Outcome::Acknowledged, .. } => "count",
            Event::Count { .. } => "count, failed",
            Event::Read { answer: Ok(_), .. } => "counter read",
            Event::Read { answer: Err(_), .. } => "counter read, no answer",
        })
    }
}

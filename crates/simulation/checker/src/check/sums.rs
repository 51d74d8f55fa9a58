//! The invariants of aggregation: A1 and A2.

use bruit_aggregate::{Answer, Event, Query, Totals};
use bruit_proto::PeerId;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The name of the gauge that every process publishes.
pub(super) const GAUGE: &str = "number";
/// The timeout of a one-shot query.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the gauge value of a node. It is a small integer, so that sums are exact.
pub(super) fn gauge_value(id: PeerId) -> f64 {
    (id.0 % 1000) as f64
}

/// Returns the query for the gauge.
pub(super) fn query() -> Query {
    Query::of(GAUGE).expect("the gauge name is valid")
}

/// Collects the aggregation events of all hosts.
#[derive(Debug)]
pub(super) struct QueryResults {
    sender: Sender<(u32, Event)>,
    receiver: Receiver<(u32, Event)>,
}

impl Default for QueryResults {
    fn default() -> Self {
        let (sender, receiver) = channel();
        QueryResults { sender, receiver }
    }
}

impl QueryResults {
    pub(super) fn sender(&self) -> Sender<(u32, Event)> {
        self.sender.clone()
    }

    /// Checks each result since the last call against the gauges of the members that it covers
    /// (A1). The error names the host.
    pub(super) fn check(&self) -> Result<(), (u32, String)> {
        self.receiver.try_iter().try_for_each(|(node, event)| match event {
            Event::Answered(answer) => check_answer(&answer).map_err(|message| (node, message)),
            Event::Found { .. } => Ok(()),
        })
    }
}

fn check_answer(Answer { asked, totals, .. }: &Answer) -> Result<(), String> {
    let covered = asked.iter().filter(|peer| !totals.missing.contains(peer));
    let (count, sum) =
        covered.fold((0, 0.0), |(count, sum), peer| (count + 1, sum + gauge_value(*peer)));
    if (totals.count, totals.sum) != (count, sum) {
        let missing = totals.missing.len();
        let asked = asked.len();
        return Err(format!(
            "result has {} values with sum {}; expected {count} with sum {sum} ({asked} members \
             queried, {missing} missing)",
            totals.count, totals.sum
        ));
    }
    Ok(())
}

/// Returns whether `totals` is the sum over all `members`, with none missing.
pub(super) fn covers_all(totals: &Totals, members: impl Iterator<Item = PeerId>) -> bool {
    let sum: f64 = members.map(gauge_value).sum();
    totals.sum == sum && totals.silent() == 0
}

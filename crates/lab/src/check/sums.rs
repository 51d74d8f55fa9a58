//! The invariants of aggregation: A1 and A2.

use bruit_aggregate::{Answer, Event, Question, Totals};
use bruit_proto::PeerId;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The name of the gauge that every process publishes.
pub(super) const NUMBER: &str = "number";
/// The timeout of a one-shot query.
pub(super) const WAIT: Duration = Duration::from_secs(2);

/// Returns the gauge value of a node. It is a small integer, so that sums are exact.
pub(super) fn number(id: PeerId) -> f64 {
    (id.0 % 1000) as f64
}

/// Returns the query for the gauge.
pub(super) fn question() -> Question {
    Question::of(NUMBER).expect("the gauge name is valid")
}

/// Collects the aggregation events of all hosts.
#[derive(Debug)]
pub(super) struct Sums {
    ear: Sender<(u32, Event)>,
    heard: Receiver<(u32, Event)>,
}

impl Default for Sums {
    fn default() -> Self {
        let (ear, heard) = channel();
        Sums { ear, heard }
    }
}

impl Sums {
    pub(super) fn ear(&self) -> Sender<(u32, Event)> {
        self.ear.clone()
    }

    /// Checks each result since the last call against the gauges of the members that it covers (A1). The error names the host.
    pub(super) fn check(&self) -> Result<(), (u32, String)> {
        self.heard.try_iter().try_for_each(|(node, event)| match event {
            Event::Answered(answer) => is_true(&answer).map_err(|what| (node, what)),
            Event::Found { .. } => Ok(()),
        })
    }
}

fn is_true(Answer { asked, totals, .. }: &Answer) -> Result<(), String> {
    let covered = asked.iter().filter(|peer| !totals.missing.contains(peer));
    let (count, sum) = covered.fold((0, 0.0), |(count, sum), peer| (count + 1, sum + number(*peer)));
    if (totals.count, totals.sum) != (count, sum) {
        let (missing, asked) = (totals.missing.len(), asked.len());
        return Err(format!(
            "result has {} values with sum {}; expected {count} with sum {sum} from {asked} members queried and {missing} missing",
            totals.count, totals.sum
        ));
    }
    Ok(())
}

/// Returns whether `totals` is the sum over all `members`, with none missing.
pub(super) fn is_of_all(totals: &Totals, members: impl Iterator<Item = PeerId>) -> bool {
    let sum: f64 = members.map(number).sum();
    totals.sum == sum && totals.silent() == 0
}

//! Metrics for counters.

use super::setup::LockedTally;
use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let Some(tally) = node.extension::<LockedTally>() else { return Ok(()) };
    let stats = tally.guard().stats();
    page.check("counters", node.counter_problem().is_none());
    page.gauge(
        "counters_bytes",
        "Memory reserved for counts. New keys are refused at half of the limit.",
        stats.bytes,
    );
    page.counters(
        "counters_takes_total",
        "Decisions of rate limits on this node, by outcome.",
        "outcome",
        [("admitted", stats.admitted), ("refused", stats.refused)],
    );
    page.counter(
        "counters_full_total",
        "Calls that failed because the memory for counts was full.",
        stats.failed,
    );
    page.counters(
        "counters_dropped_total",
        "Received counts that were not stored (`full`, `clock`) or not relayed (`queue`).",
        "reason",
        [
            ("full", stats.dropped_full),
            ("clock", stats.dropped_clock),
            ("queue", stats.dropped_queue),
        ],
    );
    Ok(())
}

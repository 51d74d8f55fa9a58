//! Metrics for queries.

use crate::node::Node;
use crate::node::metrics::Exposition;
use crate::types::error::Stopped;

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let c = node.query_counters().await?;
    page.counter("queries_asked_total", "Queries that this node has asked.", c.asked);
    let outcomes = c.outcomes().map(|(outcome, count)| (format!("outcome=\"{outcome}\""), count));
    page.family(
        "query_results_total",
        "counter",
        "Results of this node's queries, one for each addressed member.",
        outcomes,
    );
    let requests = [
        ("accepted", c.received),
        ("cancelled", c.cancelled),
        ("duplicate", c.duplicates),
        ("expired", c.expired),
        ("overloaded", c.overloaded),
        ("malformed", c.malformed),
    ];
    page.counters(
        "queries_received_total",
        "Queries that this node has received, by result.",
        "result",
        requests,
    );
    page.counter("query_retries_total", "Queries and answers that were sent again.", c.retries);
    page.counter(
        "query_answers_lost_total",
        "Answers that did not reach the asking node in time.",
        c.answers_lost,
    );
    Ok(())
}

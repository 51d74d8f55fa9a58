//! Metrics for queries and their handlers.

use super::pending::{PendingQueries, Statistics};
use crate::agent::Agent;
use crate::metrics::Exposition;
use bruit_http::Problem;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let c = agent.node.query_counters().await?;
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

    let Statistics { handlers, pending, drops } = agent.state::<PendingQueries>().statistics();
    page.gauge("query_handlers", "Connected query handlers.", handlers);
    page.gauge(
        "queries_pending",
        "Queries that were sent to a handler and are not answered yet.",
        pending,
    );
    let drops = [
        ("overflow", drops.overflow),
        ("refused", drops.refused),
        ("unclaimed", drops.unclaimed),
        ("unanswered", drops.unanswered),
        ("disconnected", drops.disconnected),
    ];
    page.counters(
        "query_handler_drops_total",
        "Queries that ended without their handler's answer, by reason.",
        "reason",
        drops,
    );
    Ok(())
}

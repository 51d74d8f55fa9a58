//! Metrics for the handlers of queries.

use super::pending::{PendingQueries, Statistics};
use crate::agent::Agent;
use crate::metrics::Exposition;
use bruit_http::Problem;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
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

//! Metrics for the standing queries that `aggregate.keep` configures.

use crate::agent::Agent;
use crate::metrics::{Exposition, escaped};
use bruit_http::Problem;
use std::time::Duration;

/// A result arrives every second. One that is older than this is stale, and only its age is
/// exported.
const MAX_RESULT_AGE: Duration = Duration::from_secs(5);

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let results = agent.state.standing_queries.results();
    if results.is_empty() {
        return Ok(());
    }
    let label = |name: &str| format!("name=\"{}\"", escaped(name));
    let fresh = || results.iter().filter(|x| x.2 < MAX_RESULT_AGE);
    let stats = fresh().flat_map(|(name, summary, _)| {
        let all = [
            ("count", Some(f64::from(summary.count))),
            ("sum", Some(summary.sum)),
            ("average", summary.average),
            ("min", summary.min.as_ref().map(|sample| sample.value)),
            ("max", summary.max.as_ref().map(|sample| sample.value)),
        ];
        all.into_iter().filter_map(move |(stat, value)| {
            Some((format!("{},stat=\"{stat}\"", label(name)), value?))
        })
    });
    page.family(
        "aggregate",
        "gauge",
        "Cluster-wide aggregates of the gauges listed in `aggregate.keep`.",
        stats,
    );
    let answered = fresh().map(|x| (label(&x.0), x.1.answered));
    page.family(
        "aggregate_answered",
        "gauge",
        "Members that responded to the aggregate query.",
        answered,
    );
    let expected = fresh().map(|x| (label(&x.0), x.1.expected()));
    page.family(
        "aggregate_members",
        "gauge",
        "Members that were expected to respond to the aggregate query.",
        expected,
    );
    let age = results.iter().map(|x| (label(&x.0), x.2.as_secs_f64()));
    page.family(
        "aggregate_age_seconds",
        "gauge",
        "Age of the last result. After 5 s, the other aggregate metrics are omitted.",
        age,
    );
    Ok(())
}

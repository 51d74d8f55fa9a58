//! Collects each watched node's view of the standing queries: its local gauge value and the last
//! average that it received.

use super::Watched;
use bruit::proto::Time;
use bruit::stacks::Stack;
use bruit::{AggregateQuery, Node};
use bruit_api::activity::{self as api, StandingQuery};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for querying a node, which may have been paused.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// Averages are broadcast every second. An older one than this means that the node is partitioned
/// or the query has ended.
const MAX_AVERAGE_AGE: Duration = Duration::from_secs(5);

/// One node's view of one standing query.
struct Estimate {
    /// The gauge name and the member filter.
    key: (String, String),
    own: Option<f64>,
    average: Option<f64>,
}

/// Returns the standing queries that have a current average, each with the values at every node.
pub(super) async fn snapshot(nodes: &[Watched]) -> Vec<StandingQuery> {
    let available = nodes.iter().filter_map(|watched| Some((&watched.name, watched.queryable()?)));
    let responses =
        join_all(available.map(|(name, node)| async move { (name, fetch_estimates(node).await) }))
            .await;
    let mut all: BTreeMap<(String, String), (bool, BTreeMap<String, api::Estimate>)> =
        BTreeMap::new();
    for (name, Estimate { key, own, average }) in responses
        .into_iter()
        .flat_map(|(name, estimates)| estimates.into_iter().map(move |estimate| (name, estimate)))
    {
        let (has_average, nodes) = all.entry(key).or_default();
        *has_average |= average.is_some();
        nodes.insert(name.clone(), api::Estimate { own, average });
    }
    let current = all.into_iter().filter(|(_, (has_average, _))| *has_average);
    current.map(|((number, group), (_, nodes))| StandingQuery { number, group, nodes }).collect()
}

async fn fetch_estimates(node: &Node) -> Vec<Estimate> {
    let now = node.now();
    timeout(QUERY_TIMEOUT, node.handle().inspect(move |stack| read_estimates(stack, now)))
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default()
}

fn read_estimates(stack: &Stack, now: Time) -> Vec<Estimate> {
    let Some(aggregate) = stack.aggregate() else { return Vec::new() };
    let record = &stack.swim().me().record;
    let estimates = aggregate.standing_results().filter_map(|(query, totals, at)| {
        let gauge = query.gauge()?;
        let in_group = query.group().matches(record.name(), record.tags());
        Some(Estimate {
            key: (gauge.to_string(), group(query)),
            own: if in_group { aggregate.last(gauge) } else { None },
            average: if now.since(at) < MAX_AVERAGE_AGE { totals.average() } else { None },
        })
    });
    estimates.collect()
}

/// Formats a query's member filter in command-line syntax. The result is empty if the query covers
/// all members.
fn group(query: &AggregateQuery) -> String {
    let terms = query.group().terms().map(|(key, glob)| format!("{key}={glob}"));
    query
        .group()
        .node_glob()
        .map(str::to_owned)
        .into_iter()
        .chain(terms)
        .collect::<Vec<_>>()
        .join(" ")
}

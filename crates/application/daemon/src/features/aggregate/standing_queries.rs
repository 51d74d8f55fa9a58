//! Runs a standing query for each gauge in `aggregate.keep`, and caches the result that arrives
//! every second.

use bruit::{AggregateQuery, CallError, Node, Summary};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep};
use tracing::warn;

/// The latest result of a query, and the time at which it arrived.
type Latest = Option<(Summary, Instant)>;

/// The interval between attempts to register a query. Registration fails while the cluster is at
/// its limit of 32.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The running queries, keyed by gauge name. Removing an entry ends its task.
#[derive(Default)]
pub(crate) struct StandingQueries(Mutex<BTreeMap<String, Receiver<Latest>>>);

impl StandingQueries {
    /// Starts queries for the gauges in `names`, and stops all others.
    pub(super) fn set(&self, node: &Node, names: &[String]) {
        let mut queries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queries.retain(|name, _| names.contains(name));
        for name in names {
            queries.entry(name.clone()).or_insert_with(|| {
                let (latest, receiver) = channel(None);
                tokio::spawn(run_query(node.clone(), name.clone(), latest));
                receiver
            });
        }
    }

    /// Returns the gauge name, latest result and age of each query that has produced a result.
    pub(super) fn results(&self) -> Vec<(String, Summary, Duration)> {
        let queries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let latest = |(name, receiver): (&String, &Receiver<Latest>)| {
            let (summary, at) = receiver.borrow().clone()?;
            Some((name.clone(), summary, at.elapsed()))
        };
        queries.iter().filter_map(latest).collect()
    }
}

/// Runs one standing query until its receiver is dropped or the node stops.
async fn run_query(node: Node, name: String, latest: Sender<Latest>) {
    let Ok(query) = AggregateQuery::of(&name) else { return };
    let mut watch = loop {
        match node.aggregate().watch(query.clone()).await {
            Ok(watch) => break watch,
            Err(CallError::Stopped(_)) => return,
            Err(error) => {
                warn!(
                    target: "bruit::agent::aggregate",
                    name,
                    %error,
                    "cannot start the standing query; will retry"
                )
            }
        }
        tokio::select! {
            () = latest.closed() => return,
            () = sleep(RETRY_INTERVAL) => {}
        }
    };
    loop {
        let summary = tokio::select! {
            () = latest.closed() => return,
            summary = watch.next() => summary,
        };
        let Some(summary) = summary else { return };
        latest.send_replace(Some((summary, Instant::now())));
    }
}

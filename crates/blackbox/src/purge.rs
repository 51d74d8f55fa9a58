//! Runs purges, and records the tombstones and the saved writes of the agents.

use crate::cluster::Cluster;
use crate::history::purge::{Event, Purge};
use crate::node::Node;
use crate::process::{DEADLINE, poll};
use crate::workload::{Context, parse_entry};
use crate::{check, client, history};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use std::{fs, thread};

/// The tombstones that are added for a purge. The clients leave only a few per second, so a replica
/// that keeps these stands out.
pub(crate) const ADDED_TOMBSTONES: usize = 2000;
const BATCH_KEYS: usize = 250;
const ROUTE: &str = "/v1/database/purge";
/// The lowest age that an agent accepts.
const AGE: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// It is short, so that a kill can hit the removal of the tombstones.
const STAGE_INTERVAL: Duration = Duration::from_millis(2);

/// Adds tombstones on all nodes. Their keys are outside the prefix of the `kv` workload.
pub(crate) fn prepare(cx: &Context) {
    let start = cx.history.now();
    let keys: Vec<String> = (0..ADDED_TOMBSTONES).map(|index| format!("purged/{index}")).collect();
    for batch in keys.chunks(BATCH_KEYS) {
        write(cx, batch.iter().map(|key| json!({ "key": key, "value": "x" })).collect());
        write(cx, batch.iter().map(|key| json!({ "key": key, "delete": true })).collect());
    }
    cx.history.record(start, history::Event::Purge(Event::Prepared(tombstones(cx))));
}

fn write(cx: &Context, changes: Value) {
    let body = json!({ "changes": changes, "ack": cx.layout.nodes.len(), "wait": "10s" });
    poll(DEADLINE, RETRY_INTERVAL, || {
        client::body(cx.client.send_json(cx.layout.counter_of_all(), "POST", "/v1/kv", &body)).ok()
    });
}

/// Starts a purge over HTTP, and returns `delay` after it has passed its checks.
pub(crate) fn start(cx: &Context, cluster: &Cluster, node: Node, delay: Duration) {
    let request = json!({ "older_than": humantime::format_duration(AGE).to_string() });
    retry(cx, node, || {
        let response = cx.client.send_json(node, "POST", ROUTE, &request);
        let response = response.map_err(|error| error.to_string())?;
        if !(200..300).contains(&response.status) {
            return Err(response.text());
        }
        let checked = poll(DEADLINE, STAGE_INTERVAL, || {
            status(cx, node).ok().filter(|status| status["stage"] != "checking")
        });
        let status = checked.ok_or("the checks did not end")?;
        if status["stage"] == "refused" {
            return Err(status.to_string());
        }
        Ok(Event::Started(parse_status(cluster, node, &status)))
    });
    thread::sleep(delay);
}

/// Runs `bruit kv purge` until it succeeds.
pub(crate) fn complete(cx: &Context, cluster: &Cluster, node: Node, force: bool) {
    let age = humantime::format_duration(AGE).to_string();
    let mut args = vec!["kv", "purge", "--older-than", &age, "--yes"];
    args.extend(force.then_some("--force"));
    retry(cx, node, || {
        let code = cx.client.cli(node, &args, DEADLINE).map(|output| output.code);
        match status(cx, node) {
            Ok(status) if code == Some(0) => {
                Ok(Event::Completed(parse_status(cluster, node, &status)))
            }
            Ok(status) => Err(format!("exit code {code:?}, status {status}")),
            Err(error) => Err(format!("exit code {code:?}, status {error}")),
        }
    });
}

/// Waits until all replicas have one horizon, and merges them on `node` if it has diverged. The next
/// check of convergence reports a failure.
pub(crate) fn reunite(cx: &Context, node: Node) {
    let database = |node| client::body(cx.client.get(node, "/v1/database")).unwrap_or_default();
    poll(DEADLINE, RETRY_INTERVAL, || {
        let start = cx.history.now();
        let own = database(node);
        if own["diverged"][0].is_string() {
            let merge = cx.client.cli(node, &["kv", "merge", "--yes"], DEADLINE)?;
            let event = history::Event::Purge(Event::Reunited);
            return (merge.code == 0).then(|| cx.history.record(start, event));
        }
        let has_same_horizon = |other| database(other)["horizon_ms"] == own["horizon_ms"];
        cx.layout.nodes.iter().all(has_same_horizon).then_some(())
    });
}

/// Records the first attempt that succeeds, or the last failure. An agent refuses to purge until it
/// is synced and has noticed which members are away.
fn retry(cx: &Context, node: Node, attempt: impl Fn() -> Result<Event, String>) {
    let mut start = Duration::ZERO;
    let mut detail = String::new();
    let event = poll(DEADLINE, RETRY_INTERVAL, || {
        start = cx.history.now();
        attempt().map_err(|error| detail = error).ok()
    });
    let event = event.unwrap_or(Event::Failed { node, detail });
    cx.history.record(start, history::Event::Purge(event));
}

fn status(cx: &Context, node: Node) -> Result<Value, String> {
    client::body(cx.client.get(node, ROUTE))
}

fn parse_status(cluster: &Cluster, node: Node, status: &Value) -> Purge {
    let cutoff_ms = cluster.unix_time().saturating_sub(AGE).as_millis() as u64;
    Purge { node, horizon_ms: status["horizon_ms"].as_u64(), cutoff_ms }
}

/// Records the state of the converged replicas, unless the round has not reached a purge. A dropped
/// write takes a moment to appear in its file, so this repeats while a write is unaccounted for.
pub(crate) fn settle(cx: &Context, cluster: &Cluster) {
    if cx.history.inspect(|history| history.purge_events().next().is_none()) {
        return;
    }
    poll(DEADLINE, RETRY_INTERVAL, || {
        let start = cx.history.now();
        let mut saved = BTreeSet::new();
        for node in cx.layout.nodes.iter() {
            let file = cluster.lost_file(node, &cx.name(node));
            for line in fs::read_to_string(file).unwrap_or_default().lines() {
                let (key, stored) = parse_entry(&serde_json::from_str(line).unwrap_or_default());
                saved.extend(stored.value.map(|value| (key, value)));
            }
        }
        let event = Event::Settled { tombstones: tombstones(cx), saved };
        cx.history.record(start, history::Event::Purge(event));
        (!cx.history.inspect(check::kv::lacks_writes)).then_some(())
    });
}

fn tombstones(cx: &Context) -> Vec<Option<usize>> {
    let count = |node| client::body(cx.client.get(node, "/v1/database")).ok()?["deleted"].as_u64();
    let of = |node| poll(DEADLINE, RETRY_INTERVAL, || count(node)).map(|count| count as usize);
    cx.layout.nodes.iter().map(of).collect()
}

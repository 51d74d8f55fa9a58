//! The workload of endpoint state. Each node sets and removes a few keys of its own.

use super::{Context, Workload, observe_until};
use crate::check::state::disagreements;
use crate::client;
use crate::history::reception::Publication;
use crate::history::state::{Endpoint, Event, PREFIX, View, Write};
use crate::history::{self, Outcome};
use crate::node::Node;
use fastrand::Rng;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU64, Ordering};

/// Keys per node. With this many, a stale value is rarely overwritten before a snapshot can show
/// it.
const KEYS: usize = 12;
const PUBLISHED_KEY: &str = "published";

#[derive(Default)]
pub(super) struct StateWorkload {
    next_serial: AtomicU64,
}

impl StateWorkload {
    fn serial(&self) -> u64 {
        self.next_serial.fetch_add(1, Ordering::Relaxed)
    }
}

impl Workload for StateWorkload {
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        write(cx, node, &rng.usize(..KEYS).to_string(), (rng.u8(..4) > 0).then(|| self.serial()));
    }

    fn publish(&self, cx: &Context, node: Node) -> Vec<Publication> {
        let serial = self.serial();
        Vec::from_iter(write(cx, node, PUBLISHED_KEY, Some(serial)).then_some(Publication {
            origin: node,
            kind: "state value",
            serial,
        }))
    }

    fn has_received(&self, cx: &Context, node: Node, publication: Publication) -> bool {
        let path =
            format!("/v1/state/keys/{PREFIX}{PUBLISHED_KEY}?node={}", cx.name(publication.origin));
        let expected = publication.serial.to_string();
        client::body(cx.client.get(node, &path)).is_ok_and(|body| body["value"] == expected)
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let observe = || cx.layout.nodes.iter().map(|node| (node, view(cx, node))).collect();
        let (start, views) = observe_until(cx, observe, |views| disagreements(views).is_empty());
        cx.history.record(start, history::Event::State(Event::Snapshot(views)));
    }
}

/// Performs and records a write, and returns whether it was acknowledged.
fn write(cx: &Context, node: Node, name: &str, serial: Option<u64>) -> bool {
    let start = cx.history.now();
    let key = format!("{PREFIX}{name}");
    let value = serial.map(|serial| serial.to_string());
    let path = format!("/v1/state/keys/{key}");
    let outcome = client::outcome(&match &value {
        Some(value) => cx.client.send_json(node, "PUT", &path, &json!({ "value": value })),
        None => cx.client.request(node, "DELETE", &path, b""),
    });
    let is_acknowledged = outcome == Outcome::Acknowledged;
    cx.history
        .record(start, history::Event::State(Event::Write(Write { node, key, value, outcome })));
    is_acknowledged
}

fn view(cx: &Context, node: Node) -> View {
    let listing = client::body(cx.client.get(node, "/v1/state")).unwrap_or_default();
    // The state of an agent that has left under an earlier name is not that of its successor.
    let is_current =
        |endpoint: &&Value| cx.layout.nodes.iter().any(|node| endpoint["node"] == cx.name(node));
    listing.as_array().into_iter().flatten().filter(is_current).filter_map(parse_endpoint).collect()
}

fn parse_endpoint(endpoint: &Value) -> Option<(Node, Endpoint)> {
    let pair = |entry: &Value| {
        Some((entry["key"].as_str()?.to_owned(), entry["value"].as_str()?.to_owned()))
    };
    // A key with a namespace belongs to the cluster, and is only listed with its last writer.
    let values = endpoint["values"]
        .as_array()?
        .iter()
        .filter_map(pair)
        .filter(|(key, _)| !key.contains('/'))
        .collect();
    let generation = endpoint["generation"].as_u64()?;
    let version = endpoint["version"].as_u64()?;
    Some((Node::parse(endpoint["node"].as_str()?)?, Endpoint { generation, version, values }))
}

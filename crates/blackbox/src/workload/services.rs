//! The workload of service discovery. Each node changes a few services of its own, and lists those of the cluster.

use super::{Context, Load, Workload, observe_until};
use crate::check::services::disagreement;
use crate::client;
use crate::history;
use crate::history::reception::Publication;
use crate::history::services::{Action, Answer, DRAINED, Event, Instance, Listing, PERMANENT, Write};
use crate::node::Node;
use fastrand::Rng;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of services on each node that are registered and removed.
const CHANGING_SERVICES: usize = 6;
/// The size of a tag that makes the state of a node span several packets.
const PADDING: usize = 300;

#[derive(Default)]
pub(super) struct ServicesWorkload {
    next_serial: AtomicU64,
}

impl Workload for ServicesWorkload {
    fn load(&self) -> Load {
        Load { clients_per_node: 1, max_think_time_ms: 600 }
    }

    fn prepare(&self, cx: &Context) {
        cx.layout.nodes.iter().for_each(|node| register_fixed(cx, node));
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let service = format!("s{}", rng.usize(..CHANGING_SERVICES));
        match rng.u8(..10) {
            0..3 => write(cx, node, &service, Action::Register(self.next_serial.fetch_add(1, Ordering::Relaxed))),
            3 => write(cx, node, &service, Action::Remove),
            4 => write(cx, node, DRAINED, if rng.bool() { Action::Drain } else { Action::Resume }),
            _ => read(cx, node),
        }
    }

    fn on_ready(&self, cx: &Context, node: Node) {
        read(cx, node);
        register_fixed(cx, node);
    }

    fn challenge(&self, cx: &Context, node: Node) {
        read(cx, node);
    }

    /// A node that has only just started is the most likely to give an incomplete list.
    fn publish(&self, cx: &Context, node: Node) -> Vec<Publication> {
        read(cx, node);
        Vec::new()
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let observe = || cx.layout.nodes.iter().map(|node| (node, list(cx, node))).collect();
        let (start, answers) = observe_until(cx, observe, |answers| disagreement(answers).is_none());
        cx.history.record(start, history::Event::Services(Event::Snapshot(answers)));
    }
}

/// Registers the services that are never removed, which a node loses with its data. An existing drain stays in effect.
fn register_fixed(cx: &Context, node: Node) {
    for service in [PERMANENT, DRAINED] {
        write(cx, node, service, Action::Register(0));
    }
}

fn write(cx: &Context, node: Node, service: &str, action: Action) {
    let (start, path) = (cx.history.now(), format!("/v1/services/{service}"));
    let outcome = client::outcome(&match action {
        Action::Register(serial) => {
            let tags = json!({ "serial": serial.to_string(), "padding": "x".repeat(PADDING) });
            cx.client.send_json(node, "PUT", &path, &json!({ "port": 8080, "tags": tags }))
        }
        Action::Remove => cx.client.request(node, "DELETE", &path, b""),
        Action::Drain => cx.client.request(node, "POST", &format!("{path}/drain"), b""),
        Action::Resume => cx.client.request(node, "POST", &format!("{path}/resume"), b""),
    });
    cx.history.record(start, history::Event::Services(Event::Write(Write { node, service: service.into(), action, outcome })));
}

fn read(cx: &Context, node: Node) {
    let start = cx.history.now();
    cx.history.record(start, history::Event::Services(Event::Read(node, list(cx, node))));
}

fn list(cx: &Context, node: Node) -> Answer {
    let body = client::body(cx.client.get(node, "/v1/instances"))?;
    parse_listing(&body).ok_or_else(|| format!("malformed response: {body}"))
}

fn parse_listing(body: &Value) -> Option<Listing> {
    let parse = |instance: &Value| {
        let key = (Node::parse(instance["node"].as_str()?)?, instance["service"].as_str()?.to_owned());
        let serial = instance["tags"]["serial"].as_str()?.parse().ok()?;
        Some((
            key,
            Instance { serial, is_draining: instance["status"] == "draining", is_healthy: instance["healthy"].as_bool()? },
        ))
    };
    Some(Listing {
        is_stale: body["stale"].as_bool()?,
        instances: body["instances"].as_array()?.iter().map(parse).collect::<Option<_>>()?,
    })
}

//! The workload of service discovery. Each node changes a few services of its own, and lists those
//! of the cluster.

use super::{Context, Load, Workload, observe_until};
use crate::check::services::disagreement;
use crate::client;
use crate::history;
use crate::history::reception::Publication;
use crate::history::services::{
    Action, Answer, DRAINED, Event, Instance, Listing, PERMANENT, Write,
};
use crate::node::Node;
use fastrand::Rng;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU64, Ordering};

/// The ids of the instances on each node that are registered and removed. An id begins with the
/// name of its service and, unless it is the default, a hyphen. Those of `app` have an address of
/// their own.
const CHANGING: [&str; 7] = ["s0", "s1", "s2", "s2-b", "s2-c", "app-a", "app-b"];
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
        for node in cx.layout.nodes.iter() {
            register_fixed(cx, node);
        }
    }

    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let service = CHANGING[rng.usize(..CHANGING.len())];
        match rng.u8(..10) {
            0..3 => write(
                cx,
                node,
                service,
                Action::Register(self.next_serial.fetch_add(1, Ordering::Relaxed)),
            ),
            3 => write(cx, node, service, Action::Remove),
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
        let (start, answers) =
            observe_until(cx, observe, |answers| disagreement(answers).is_none());
        cx.history.record(start, history::Event::Services(Event::Snapshot(answers)));
    }
}

/// Registers the services that are never removed, which a node loses with its data. An existing
/// drain stays in effect.
fn register_fixed(cx: &Context, node: Node) {
    for service in [PERMANENT, DRAINED] {
        write(cx, node, service, Action::Register(0));
    }
}

fn write(cx: &Context, node: Node, service: &str, action: Action) {
    let start = cx.history.now();
    let path = format!("/v1/services/{service}");
    let outcome = client::outcome(&match action {
        Action::Register(serial) => {
            let tags = json!({ "serial": serial.to_string(), "padding": "x".repeat(PADDING) });
            let name = service.split_once('-').map_or(service, |(name, _)| name);
            let registration = json!({
                "id": service,
                "address": (name == "app").then_some("192.0.2.1"),
                "port": 8080,
                "tags": tags,
            });
            cx.client.send_json(node, "PUT", &format!("/v1/services/{name}"), &registration)
        }
        Action::Remove => cx.client.request(node, "DELETE", &path, b""),
        Action::Drain => cx.client.request(node, "POST", &format!("{path}/drain"), b""),
        Action::Resume => cx.client.request(node, "POST", &format!("{path}/resume"), b""),
    });
    cx.history.record(
        start,
        history::Event::Services(Event::Write(Write {
            node,
            service: service.into(),
            action,
            outcome,
        })),
    );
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
        let key = (Node::parse(instance["node"].as_str()?)?, instance["id"].as_str()?.to_owned());
        let serial = instance["tags"]["serial"].as_str()?.parse().ok()?;
        Some((
            key,
            Instance {
                serial,
                is_draining: instance["status"] == "draining",
                is_healthy: instance["healthy"].as_bool()?,
            },
        ))
    };
    let listed = body["instances"].as_array()?;
    let listing = Listing {
        is_stale: body["stale"].as_bool()?,
        instances: listed.iter().map(parse).collect::<Option<_>>()?,
    };
    // An instance that is listed twice makes the response malformed.
    (listing.instances.len() == listed.len()).then_some(listing)
}

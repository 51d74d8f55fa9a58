//! Observes whether a node is ready, and whether it serves the features that need the cluster.

use super::{Context, observe_until};
use crate::history::Event;
use crate::history::availability::{Availability, Occasion};
use crate::node::{Node, NodeSet};
use crate::process::poll;
use std::time::Duration;

/// The pause between two observations while nodes join. It is short, because a node may fail only
/// for a moment.
const JOIN_INTERVAL: Duration = Duration::from_millis(10);
const SERVICES_PATH: &str = "/v1/services/absent";
const KV_PATH: &str = "/v1/kv/absent";
const RING_PATH: &str = "/v1/ring/keys/any";

/// Records what a node serves directly after it has passed `/readyz`.
pub(crate) fn on_ready(cx: &Context, node: Node) {
    let start = cx.history.now();
    cx.history.record(start, Event::Availability(observe(cx, node, Occasion::BecameReady)));
}

/// Waits until a node serves or the deadline has passed, and records the result. Returns whether it
/// serves.
pub(crate) fn await_service(cx: &Context, node: Node) -> bool {
    let (start, availability) =
        observe_until(cx, || observe(cx, node, Occasion::Resumed), Availability::is_serving);
    let is_serving = availability.is_serving();
    cx.history.record(start, Event::Availability(availability));
    is_serving
}

/// Observes the `members` until all other nodes are ready, or for `limit`.
pub(crate) fn observe_joins(cx: &Context, members: NodeSet, limit: Duration) {
    poll(limit, JOIN_INTERVAL, || {
        for node in members.iter() {
            let start = cx.history.now();
            cx.history.record(start, Event::Availability(observe(cx, node, Occasion::OthersJoin)));
        }
        cx.layout
            .nodes
            .difference(members)
            .iter()
            .all(|joiner| cx.client.is_ready(joiner))
            .then_some(())
    });
}

fn observe(cx: &Context, node: Node, occasion: Occasion) -> Availability {
    let unready = || {
        cx.client
            .get(node, "/readyz")
            .ok()
            .filter(|response| response.status != 200)
            .map(|response| response.text())
    };
    let mut availability = Availability {
        node,
        occasion,
        unready: unready(),
        refused: Vec::new(),
        has_current_list: false,
    };
    for path in [SERVICES_PATH, KV_PATH].into_iter().chain(cx.layout.ring_crash.map(|_| RING_PATH))
    {
        let Ok(response) = cx.client.get(node, path) else { continue };
        match response.status {
            503 => availability.refused.push(format!("{path} ({})", response.problem_code())),
            200 if path == SERVICES_PATH => {
                availability.has_current_list = response.json()["stale"] == false
            }
            _ => {}
        }
    }
    availability.unready = availability.unready.or_else(unready);
    availability
}

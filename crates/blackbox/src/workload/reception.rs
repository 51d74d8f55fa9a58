//! Observes whether the nodes that report themselves healthy receive what the workloads publish.

use super::{Context, Workload, observe_until};
use crate::check::reception::findings;
use crate::client;
use crate::history::Event;
use crate::history::reception::{Obstacle, PROGRESS_CHECK, Publication, Receiver, Reception};
use crate::node::{Node, NodeSet};

/// How many observations in a row must be acceptable, so that a health check that fails for a
/// moment excuses nothing.
const STABLE_OBSERVATIONS: u32 = 6;

/// Publishes at every node, waits until the result is acceptable or the deadline has passed, and
/// records it.
pub(crate) fn observe(
    cx: &Context,
    workloads: &[Box<dyn Workload>],
    blocked: Node,
    obstacle: Obstacle,
) {
    let mut published: Vec<(&dyn Workload, Publication)> = Vec::new();
    for workload in workloads {
        let publications = cx.layout.nodes.iter().flat_map(|node| workload.publish(cx, node));
        published.extend(publications.map(|publication| (workload.as_ref(), publication)));
    }
    let start = cx.history.now();
    let receiver = |node| {
        let lacks = published
            .iter()
            .filter(|(workload, publication)| !workload.has_received(cx, node, *publication));
        let lacks = lacks.map(|(_, publication)| *publication).collect();
        Receiver {
            node,
            lacks,
            failed_checks: failed_checks(cx, node),
            is_ready: cx.client.is_ready(node),
        }
    };
    let mut streak = 0;
    let is_stable = |reception: &Reception| {
        streak = if findings(reception).is_empty() { streak + 1 } else { 0 };
        streak >= STABLE_OBSERVATIONS
    };
    let (_, reception) = observe_until(
        cx,
        || Reception {
            blocked,
            obstacle,
            receivers: cx.layout.nodes.iter().map(receiver).collect(),
        },
        is_stable,
    );
    cx.history.record(start, Event::Reception(reception));
}

/// Waits until no node reports stalled repair or the deadline has passed, and records the result.
pub(crate) fn await_progress(cx: &Context) {
    let is_stalled =
        |node: &Node| failed_checks(cx, *node).iter().any(|check| check == PROGRESS_CHECK);
    let observe = || cx.layout.nodes.iter().filter(is_stalled).collect::<NodeSet>();
    let (start, stalled) = observe_until(cx, observe, |stalled| stalled.is_empty());
    cx.history.record(start, Event::StillStalled(stalled));
}

fn failed_checks(cx: &Context, node: Node) -> Vec<String> {
    let health =
        client::body(cx.client.get(node, "/v1/health")).ok().filter(|health| health["ok"] == false);
    let checks = health.iter().filter_map(|health| health["checks"].as_object()).flatten();
    checks.filter(|(_, passes)| **passes == false).map(|(name, _)| name.clone()).collect()
}

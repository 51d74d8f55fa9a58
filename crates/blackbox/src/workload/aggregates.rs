//! The workload of aggregates. Each node changes one gauge and queries its aggregate.

use super::{Context, Workload, observe_until};
use crate::client;
use crate::history;
use crate::history::aggregates::{Event, Summary, gauge};
use crate::node::Node;
use fastrand::Rng;
use serde_json::{Value, json};

const PATH: &str = "/v1/aggregates/test";
/// How long a query waits for silent members. It is short, so that clients stay active during a
/// partition.
const WAIT_MS: u64 = 1000;

pub(super) struct AggregatesWorkload;

impl Workload for AggregatesWorkload {
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        match rng.u8(..10) {
            0..4 => set(cx, node, Some(rng.u8(1..))),
            4 => set(cx, node, None),
            _ => {
                let start = cx.history.now();
                let answer = query(cx, node);
                cx.history.record(
                    start,
                    history::Event::Aggregates(Event::Query { node, is_settled: false, answer }),
                );
            }
        }
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        // A query for a gauge that no node has is an error.
        set(cx, Node(0), Some(1));
        for node in cx.layout.nodes.iter() {
            let is_complete = |answer: &Result<Summary, _>| {
                answer.as_ref().is_ok_and(|summary| summary.answered == cx.layout.nodes.len())
            };
            let (start, answer) = observe_until(cx, || query(cx, node), is_complete);
            let has_failed = !is_complete(&answer);
            cx.history.record(
                start,
                history::Event::Aggregates(Event::Query { node, is_settled: true, answer }),
            );
            if has_failed {
                return;
            }
        }
    }
}

fn set(cx: &Context, node: Node, level: Option<u8>) {
    let start = cx.history.now();
    let outcome = client::outcome(&match level {
        Some(level) => {
            cx.client.send_json(node, "PUT", PATH, &json!({ "value": gauge(node, level) }))
        }
        None => cx.client.request(node, "DELETE", PATH, b""),
    });
    cx.history.record(start, history::Event::Aggregates(Event::Set { node, level, outcome }));
}

fn query(cx: &Context, node: Node) -> Result<Summary, String> {
    let body = client::body(cx.client.get(node, &format!("{PATH}?wait_ms={WAIT_MS}")))?;
    parse_summary(&body).ok_or_else(|| format!("malformed answer: {body}"))
}

fn parse_summary(body: &Value) -> Option<Summary> {
    let count = |field: &str| body[field].as_u64().map(|count| count as usize);
    let node = |name: &Value| Node::parse(name.as_str()?);
    let extreme = |field: &str| node(&body[field]["node"]).zip(body[field]["value"].as_f64());
    Some(Summary {
        count: count("count")?,
        sum: body["sum"].as_f64()?,
        min: extreme("min"),
        max: extreme("max"),
        answered: count("answered")?,
        of: count("of")?,
        missing: body["missing"].as_array()?.iter().filter_map(node).collect(),
        unnamed: count("unnamed")?,
    })
}

//! The workload of counters. All nodes count and read the same few keys.

use super::{Context, Workload, observe_until};
use crate::client::{self, HttpError, Response};
use crate::faults::Fault;
use crate::history;
use crate::history::counters::Event;
use crate::node::{Node, NodeSet};
use fastrand::Rng;
use serde_json::json;
use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

const KEYS: u8 = 2;
/// The answer of a release without counters, before its upgrade.
const UNSUPPORTED: &str = "404 no-such-route";

#[derive(Default)]
pub(super) struct CountersWorkload {
    /// The nodes with a wrong clock, which may count in another window.
    skewed: Mutex<NodeSet>,
}

impl Workload for CountersWorkload {
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let key = rng.u8(..KEYS);
        let Some(operation) = [Some("take"), Some("add"), None][rng.usize(..3)] else {
            return read_and_record(cx, node, key);
        };
        let start = cx.history.now();
        let amount = rng.u64(1..10);
        let outcome = client::outcome(&call(cx, node, operation, key, amount));
        let event = Event::Count { node, key, amount, outcome };
        cx.history.record(start, history::Event::Counters(event));
    }

    fn before_fault(&self, _cx: &Context, fault: Fault) {
        if let Fault::StepClock { node, seconds } = fault {
            let mut skewed = self.skewed.lock().expect("no thread panics with the lock");
            *skewed = if seconds == 0 { skewed.without(node) } else { skewed.with(node) };
        }
    }

    fn on_ready(&self, cx: &Context, node: Node) {
        read_and_record(cx, node, 0);
    }

    fn challenge(&self, cx: &Context, node: Node) {
        read_and_record(cx, node, 0);
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let skewed = *self.skewed.lock().expect("no thread panics with the lock");
        let nodes = cx.layout.nodes.difference(skewed);
        for key in 0..KEYS {
            let read_all = || {
                let mut answers =
                    Vec::from_iter(nodes.iter().map(|node| (node, read(cx, node, key))));
                answers.retain(|(_, answer)| !answer.as_ref().is_err_and(|why| why == UNSUPPORTED));
                answers
            };
            let (start, answers) = observe_until(cx, read_all, |answers| {
                answers.iter().all(|(_, answer)| answer.is_ok() && *answer == answers[0].1)
            });
            for (node, answer) in answers {
                record(cx, start, Event::Read { node, key, is_settled: true, day: day(), answer });
            }
        }
    }
}

fn call(cx: &Context, node: Node, operation: &str, key: u8, n: u64) -> Result<Response, HttpError> {
    let body = json!({
        "name": "test",
        "key": key.to_string(),
        "n": n,
        "limit": u32::MAX,
        "window": "1d",
        "fixed": true,
    });
    cx.client.send_json(node, "POST", &format!("/v1/counters/{operation}"), &body)
}

fn read(cx: &Context, node: Node, key: u8) -> Result<u64, String> {
    let body = client::body(call(cx, node, "get", key, 0))?;
    body["used"].as_u64().ok_or_else(|| format!("malformed answer: {body}"))
}

fn read_and_record(cx: &Context, node: Node, key: u8) {
    let start = cx.history.now();
    let answer = read(cx, node, key);
    record(cx, start, Event::Read { node, key, is_settled: false, day: day(), answer });
}

fn record(cx: &Context, start: Duration, event: Event) {
    cx.history.record(start, history::Event::Counters(event));
}

fn day() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 86_400
}

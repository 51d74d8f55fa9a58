//! Sends and records user events, and recognises them in an agent's responses.

use crate::client::{self, OPERATION_TIMEOUT};
use crate::history::events::{Event, Send, Serial};
use crate::history::{self, Outcome};
use crate::node::Node;
use crate::workload::Context;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

const SMALL_PAYLOAD: usize = 16;
const MAX_PAYLOAD: usize = 512;
/// The name of the events that the handlers run. Every other event is named after its serial.
pub(crate) const VERSION_EVENT: &str = "deploy";

/// An event to send. Its payload is its serial, padded with zeros.
#[derive(Clone, Copy, Default)]
pub(crate) struct Request {
    /// The only addressee, or `None` for all members.
    pub(crate) to: Option<Node>,
    pub(crate) is_large: bool,
    pub(crate) is_version: bool,
    /// Whether to send it with `bruit event` instead of HTTP.
    pub(crate) uses_cli: bool,
}

/// The workloads of events and of handlers share one sender, so that the rules of events apply to
/// versions too.
#[derive(Default)]
pub(crate) struct Sender {
    last_serial: AtomicU64,
    /// The serials of versions by event id, because the listing of a window has no payloads.
    versions: Mutex<BTreeMap<String, Serial>>,
}

impl Sender {
    /// Sends and records an event, and returns its serial if the agent accepted it.
    pub(crate) fn send(&self, cx: &Context, node: Node, request: Request) -> Option<Serial> {
        let Request { to, is_large, is_version, uses_cli } = request;
        let start = cx.history.now();
        let serial = self.last_serial.fetch_add(1, Ordering::Relaxed) + 1;
        let name = if is_version { VERSION_EVENT.into() } else { format!("e{serial}") };
        let size = if is_large { MAX_PAYLOAD } else { SMALL_PAYLOAD };
        let (payload, addressee) = (payload(serial, size), to.map(|to| cx.name(to)));
        let outcome = if uses_cli {
            let mut args = vec!["event", &name, &payload];
            args.extend(addressee.iter().flat_map(|addressee| ["--node", addressee]));
            match cx.client.cli(node, &args, OPERATION_TIMEOUT).map(|output| output.code) {
                Some(0) => Outcome::Acknowledged,
                code => Outcome::Unknown(format!("exit code {code:?}")),
            }
        } else {
            let mut body = json!({ "name": name, "payload": payload });
            if let Some(addressee) = addressee {
                body["node"] = addressee.into();
            }
            let response = cx.client.send_json(node, "POST", "/v1/events", &body);
            let outcome = client::outcome(&response);
            if let Ok(sent) = client::body(response) {
                self.remember(&sent, serial);
            }
            outcome
        };
        let is_accepted = outcome == Outcome::Acknowledged;
        cx.history.record(
            start,
            history::Event::Events(Event::Send(Send {
                node,
                serial,
                to,
                is_version,
                payload_bytes: size,
                outcome,
            })),
        );
        is_accepted.then_some(serial)
    }

    /// The serial of an event on a stream, or `None` if its name and its payload are not those of
    /// one event.
    pub(crate) fn identify(&self, event: &Value) -> Option<Serial> {
        let serial = if event["name"] == VERSION_EVENT {
            event["payload"].as_str()?.parse().ok()?
        } else {
            named_serial(event)?
        };
        self.remember(event, serial);
        [SMALL_PAYLOAD, MAX_PAYLOAD]
            .iter()
            .any(|size| event["payload"] == payload(serial, *size))
            .then_some(serial)
    }

    /// The events in a node's window.
    pub(crate) fn retained(&self, cx: &Context, node: Node) -> BTreeSet<Serial> {
        let window = client::body(cx.client.get(node, "/v1/events")).unwrap_or_default();
        let versions = self.versions();
        let serial = |event: &Value| {
            named_serial(event).or_else(|| versions.get(event["id"].as_str()?).copied())
        };
        window.as_array().into_iter().flatten().filter_map(serial).collect()
    }

    fn remember(&self, event: &Value, serial: Serial) {
        if event["name"] == VERSION_EVENT
            && let Some(id) = event["id"].as_str()
        {
            self.versions().insert(id.into(), serial);
        }
    }

    fn versions(&self) -> MutexGuard<'_, BTreeMap<String, Serial>> {
        self.versions.lock().expect("no thread panics with the lock")
    }
}

fn payload(serial: Serial, size: usize) -> String {
    format!("{serial:0>size$}")
}

fn named_serial(event: &Value) -> Option<Serial> {
    event["name"].as_str()?.strip_prefix('e')?.parse().ok()
}

//! JSON representations of events and members.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit::proto::Time;
use bruit::ring::Health;
use bruit::{Event, Key, Member, Node, PeerId, Status};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::SystemTime;
use tracing::{debug, info, warn};

const LOG: &str = "bruit::picture::news";

/// Converts a time to Unix milliseconds.
pub fn unix_ms(at: SystemTime) -> u64 {
    at.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// Converts a time to Unix milliseconds with microsecond precision. On one machine, an event reaches all nodes within 1 ms.
fn unix_ms_precise(at: SystemTime) -> f64 {
    at.duration_since(SystemTime::UNIX_EPOCH).map_or(0.0, |d| d.as_micros() as f64 / 1000.0)
}

/// Returns the API name of a member status.
pub fn status(status: Status) -> &'static str {
    match status {
        Status::Alive => "alive",
        Status::Suspect => "suspect",
        Status::Dead => "dead",
        Status::Left => "left",
    }
}

/// Converts a member to JSON. `now` is the current time on the node's clock.
pub fn member(member: &Member, now: Time) -> Value {
    let record = &member.record;
    json!({
        "name": record.name(),
        "status": status(member.status),
        "addresses": record.addresses(),
        "tags": record.tags().iter().collect::<BTreeMap<_, _>>(),
        "incarnation": member.incarnation,
        "since_ms": now.since(member.since).as_millis() as u64,
    })
}

/// Converts an endpoint state key to JSON. Only shared keys have a namespace.
pub fn key(key: &Key) -> Value {
    let mut value = json!({ "key": &*key.name });
    if key.is_shared() {
        value["namespace"] = (&*key.namespace).into();
    }
    value
}

/// Returns the kind and JSON data of an event, or `None` for events that are only relevant to library users.
pub(crate) async fn describe(node: &Node, event: &Event) -> Option<(&'static str, Value)> {
    let now = node.now();
    let member_event = |kind, m: &Member| (kind, json!({ "member": member(m, now) }));
    let (kind, mut data) = match event {
        Event::Up(m) => member_event("up", m),
        Event::Suspect { member: m, by } => ("suspect", json!({ "member": member(m, now), "by": name(node, *by).await })),
        Event::Refuted(m) => member_event("refuted", m),
        Event::Down(m) => member_event("dead", m),
        Event::Left(m) => member_event("left", m),
        Event::Changed(m) => member_event("changed", m),
        Event::Delivered(delivery) => {
            let payload = match std::str::from_utf8(&delivery.payload) {
                Ok(text) => json!({ "payload": text }),
                Err(_) => json!({ "payload_base64": BASE64_STANDARD.encode(&delivery.payload) }),
            };
            let via = match delivery.via {
                Some(peer) => Some(name(node, peer).await),
                None => None,
            };
            let from = name(node, delivery.origin).await;
            let mut data = json!({
                "id": delivery.id.to_string(),
                "name": &*delivery.name,
                "ltime": delivery.ltime,
                "from": from,
                "via": via,
                "hop": delivery.hop,
            });
            merge(&mut data, payload);
            ("event", data)
        }
        Event::Quiet(id) => ("infection", json!({ "id": id.to_string(), "state": "removed" })),
        Event::State { node: by, key: state_key, value } => {
            let mut data = key(state_key);
            merge(&mut data, json!({ "node": name(node, *by).await, "value": &**value }));
            ("state", data)
        }
        Event::StateRemoved { node: by, key: state_key } => {
            let mut data = key(state_key);
            merge(&mut data, json!({ "node": name(node, *by).await }));
            ("state-removed", data)
        }
        Event::Mismatch { address, why } => ("mismatch", json!({ "address": address, "why": why.to_string() })),
        Event::JoinFailed { contact, why } => {
            let mut data = json!({ "why": format!("{why:?}").to_lowercase() });
            if let Some(contact) = node.contact(*contact).await.ok().flatten() {
                data["address"] = contact.address.to_string().into();
                if let Some(problem) =
                    node.loopback_problem(contact.address).filter(|_| *why != bruit::proto::CloseReason::Refused)
                {
                    data["why"] = problem.into();
                }
                if let Some(seed) = contact.seed {
                    data["seed"] = (*seed).into();
                }
            }
            ("join-failed", data)
        }
        Event::SeedUnresolved { seed, why } => {
            ("join-failed", json!({ "seed": &**seed, "why": format!("cannot resolve the name: {why}") }))
        }
        Event::Joined { .. } => ("joined", json!({})),
        Event::NameTaken => ("name-taken", json!({ "name": node.name() })),
        Event::Isolated(true) => ("isolated", json!({})),
        Event::Isolated(false) => ("reconnected", json!({})),
        Event::Ring(Health::Well) => ("ring-well", json!({})),
        Event::Ring(Health::Alone) => ("ring-alone", json!({})),
        Event::Ring(Health::Differs { member, why }) => ("ring-differs", json!({ "name": &**member, "why": why.to_string() })),
        Event::Missed(n) => ("missed", json!({ "missed": n })),
        Event::Lagged(n) => ("lagged", json!({ "missed": n })),
        _ => return None,
    };
    merge(&mut data, json!({ "kind": kind, "at": node.name(), "at_ms": unix_ms_precise(SystemTime::now()) }));
    Some((kind, data))
}

/// Adds the fields of the JSON object `from` to the JSON object `into`.
pub fn merge(into: &mut Value, from: Value) {
    if let (Value::Object(into), Value::Object(from)) = (into, from) {
        into.extend(from);
    }
}

/// Returns a peer's name, or its id if the name is unknown.
async fn name(node: &Node, peer: PeerId) -> String {
    let found = node.handle().inspect(move |core| core.swim().last_known(peer).map(|m| m.record.name().to_owned())).await;
    found.ok().flatten().unwrap_or_else(|| format!("{peer:?}"))
}

/// Logs a journal entry at the level that suits its kind.
pub(crate) fn log(kind: &'static str, data: &Value) {
    let member = data["member"]["name"].as_str().or_else(|| data["name"].as_str());
    match kind {
        "suspect" => info!(target: LOG, member, by = data["by"].as_str(), "suspect"),
        "dead" | "isolated" | "name-taken" | "lagged" => warn!(target: LOG, member, "{kind}"),
        "state" | "state-removed" => debug!(target: LOG, node = data["node"].as_str(), key = data["key"].as_str(), "{kind}"),
        "missed" => {
            warn!(target: LOG, count = data["missed"].as_u64(), "events were missed: peers no longer had them when this node caught up");
        }
        "infection" => debug!(target: LOG, id = data["id"].as_str(), "removed"),
        "event" => debug!(target: LOG, name = member, from = data["from"].as_str(), "event"),
        "ring-alone" => warn!(target: LOG, "this agent is the only ring member and serves all keys"),
        "ring-differs" => warn!(target: LOG, member, why = data["why"].as_str(), "a member's ring differs from the local ring"),
        "mismatch" => {
            warn!(target: LOG, address = data["address"].as_str(), why = data["why"].as_str(), "cannot communicate with a node")
        }
        "join-failed" => {
            warn!(target: LOG, address = data["address"].as_str(), seed = data["seed"].as_str(), why = data["why"].as_str(), "join failed");
        }
        _ => info!(target: LOG, member, "{kind}"),
    }
}

/// Converts an endpoint state value to JSON, with its key, its version and the node that wrote it.
pub fn state_value(node: &str, key: &Key, entry: &bruit::Value) -> Value {
    let mut value = self::key(key);
    merge(&mut value, json!({ "node": node, "value": &*entry.value, "version": entry.version }));
    value
}

/// Rounds phi to two decimals. More precision is not useful, and would make equivalent views look different.
pub fn rounded(phi: f64) -> f64 {
    (phi * 100.0).round() / 100.0
}

/// Counts the members with each status.
pub fn census(members: &[Member]) -> BTreeMap<&'static str, usize> {
    let all = [Status::Alive, Status::Suspect, Status::Dead, Status::Left];
    all.map(|s| (status(s), members.iter().filter(|m| m.status == s).count())).into()
}

/// Returns a member's ring zone.
pub fn zone(record: &bruit::Record) -> Option<String> {
    record.tags().get(&bruit::ring::Config::default().zone).map(str::to_owned)
}

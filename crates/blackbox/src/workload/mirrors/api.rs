//! The requests of the workload of mirrors: writes, lookups and the stream of changes.

use crate::history::kv::{ValueId, Version};
use crate::history::mirrors::{Change, Event, State, States, Write};
use crate::node::Node;
use crate::sites::Site;
use crate::workload::Context;
use crate::workload::kv::{parse_entry, value, write_outcome};
use crate::{client, history};
use serde_json::{Value, json};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

/// The cursor that makes an agent send all keys first.
const FROM_START: &str = "0-0";
/// It is short, so that little happens unseen after a restart.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(20);
/// Stands for a damaged value. No write has this id.
const GARBAGE: ValueId = 0;

/// Performs and records a put or, without a value, a delete.
pub(super) fn write(cx: &Context, node: Node, key: String, value: Option<ValueId>) {
    let start = cx.history.now();
    let unix_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let method = if value.is_some() { "PUT" } else { "DELETE" };
    let body = value.map(value::text).unwrap_or_default();
    let result = cx.client.request(node, method, &format!("/v1/kv/{key}"), body.as_bytes());
    let write = Write { node, key, value, outcome: write_outcome(result, 1), unix_ms };
    cx.history.record(start, history::Event::Mirrors(Event::Write(write)));
}

/// Records a node's stream until the round ends.
pub(super) fn follow(cx: &Context, node: Node) {
    let mut cursor = FROM_START.to_owned();
    while !cx.is_stopped() {
        thread::sleep(RECONNECT_INTERVAL);
        let Some(mut stream) = cx.client.events(node, "/v1/database/stream", &cursor) else {
            continue;
        };
        let mut is_listed = false;
        while !cx.is_stopped()
            && let Some(received) = stream.next()
        {
            cursor = received.id.unwrap_or(cursor);
            let (key, state) = parse_state(&received.data);
            let kind = received.data["kind"].as_str();
            is_listed = kind == Some("gap") || (is_listed && kind != Some("caught"));
            let event = match kind {
                Some("put" | "gone") => Event::Change(Change { node, key, state, is_listed }),
                Some("gap") => Event::Gap(node),
                _ => continue,
            };
            cx.history.record(cx.history.now(), history::Event::Mirrors(event));
        }
    }
}

/// The states of `keys` at a site, if all its agents agree on them.
pub(super) fn states(cx: &Context, site: Site, keys: &[String]) -> Result<States, String> {
    let mut agreed: Option<States> = None;
    for node in site.among(cx.layout.nodes).iter() {
        let states = look_up(cx, node, keys).map_err(|error| format!("{node}: {error}"))?;
        let first = agreed.get_or_insert_with(|| states.clone());
        if let Some(key) = keys.iter().find(|key| first.get(*key) != states.get(*key)) {
            return Err(format!("{node} differs from another agent in {key}"));
        }
    }
    Ok(agreed.unwrap_or_default())
}

fn look_up(cx: &Context, node: Node, keys: &[String]) -> Result<States, String> {
    let request = json!({ "keys": keys });
    let found = client::body(cx.client.send_json(node, "POST", "/v1/database/lookup", &request))?;
    let answers = found["keys"].as_array().filter(|answers| answers.len() == keys.len());
    let answers = keys.iter().zip(answers.ok_or("the lookup is incomplete")?);
    let stored = answers.filter(|(_, answer)| has_value(answer) || answer["deleted"] == true);
    Ok(stored.map(|(key, answer)| (key.clone(), parse_state(answer).1)).collect())
}

fn parse_state(entry: &Value) -> (String, State) {
    let (key, stored) = parse_entry(entry);
    let value = has_value(entry).then_some(stored.value.unwrap_or(GARBAGE));
    (key, State { value, version: stored.version.unwrap_or(Version(0, 0)) })
}

fn has_value(entry: &Value) -> bool {
    entry["value"].is_string() || entry["value_base64"].is_string()
}

//! Tracks recent user events and the watched nodes that have received them.

use serde_json::{Value, json};
use std::collections::VecDeque;

/// The maximum number of tracked events. With the largest payload and [`MAX_INFECTIONS`] nodes each, they take
/// 64 x (1.3 kB + 256 x 100 B) = 1.7 MB.
const MAX_EVENTS: usize = 64;
/// The maximum number of nodes tracked per event, which is the size of the largest demo cluster.
const MAX_INFECTIONS: usize = 256;

/// Recent events, oldest first.
#[derive(Debug, Default)]
pub(super) struct Infections(VecDeque<TrackedEvent>);

#[derive(Debug)]
struct TrackedEvent {
    id: String,
    /// The event's id, name, payload, origin and time, as JSON.
    fields: Value,
    infections: Vec<Infection>,
}

#[derive(Debug)]
struct Infection {
    node: String,
    via: Value,
    hop: Value,
    at_ms: Value,
    /// The time at which the node stopped forwarding the event.
    removed_ms: Option<Value>,
}

/// The progress of an event's dissemination among the watched nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The number of nodes that have the event and still forward it.
    pub infective: usize,
    /// The number of nodes that have the event and no longer forward it.
    pub removed: usize,
    /// The number of nodes that received the event, indexed by hop count. The origin is at index 0.
    pub hops: Vec<usize>,
    /// The times of the first and the last delivery, in Unix milliseconds.
    pub between_ms: Option<(u64, u64)>,
}

impl Coverage {
    /// Returns an upper bound on the milliseconds between the first and last delivery, allowing for truncated timestamps.
    pub fn within_ms(&self) -> Option<u64> {
        self.between_ms.map(|(first, last)| last - first + 1)
    }
}

impl Infections {
    /// Records that `node` received an event. `event` is the journal entry for the delivery.
    pub(super) fn delivered(&mut self, node: &str, event: &Value) {
        let id = event["id"].as_str().unwrap_or_default();
        let tracked = match self.0.iter().position(|tracked| tracked.id == id) {
            Some(i) => &mut self.0[i],
            None => {
                if self.0.len() == MAX_EVENTS {
                    self.0.pop_front();
                }
                let payload = event.get("payload").or_else(|| event.get("payload_base64"));
                let fields = json!({
                    "id": id, "name": event["name"], "payload": payload, "from": event["from"], "at_ms": event["at_ms"],
                });
                self.0.push_back(TrackedEvent { id: id.into(), fields, infections: Vec::new() });
                self.0.back_mut().expect("an event was just pushed")
            }
        };
        if tracked.infections.len() < MAX_INFECTIONS && !tracked.infections.iter().any(|infection| infection.node == node) {
            let (via, hop, at_ms) = (event["via"].clone(), event["hop"].clone(), event["at_ms"].clone());
            tracked.infections.push(Infection { node: node.into(), via, hop, at_ms, removed_ms: None });
        }
    }

    /// Records that `node` has stopped forwarding an event.
    pub(super) fn stopped_forwarding(&mut self, node: &str, event: &Value) {
        let tracked = self.0.iter_mut().find(|tracked| event["id"] == *tracked.id);
        if let Some(infection) =
            tracked.and_then(|tracked| tracked.infections.iter_mut().find(|infection| infection.node == node))
        {
            infection.removed_ms = Some(event["at_ms"].clone());
        }
    }

    /// Returns the coverage of the event `id` among the watched nodes.
    pub(super) fn coverage(&self, id: &str) -> Coverage {
        let mut coverage = Coverage::default();
        for infection in self.0.iter().filter(|tracked| tracked.id == id).flat_map(|tracked| &tracked.infections) {
            *if infection.removed_ms.is_some() { &mut coverage.removed } else { &mut coverage.infective } += 1;
            let hop = infection.hop.as_u64().unwrap_or_default() as usize;
            coverage.hops.resize(coverage.hops.len().max(hop + 1), 0);
            coverage.hops[hop] += 1;
            if let Some(at) = infection.at_ms.as_u64() {
                let (first, last) = coverage.between_ms.unwrap_or((at, at));
                coverage.between_ms = Some((first.min(at), last.max(at)));
            }
        }
        coverage
    }

    /// Returns all tracked events, for the `events` field of `/v1/picture`.
    pub(super) fn events(&self) -> Value {
        self.0.iter().map(|tracked| tracked.fields.clone()).collect()
    }

    /// Returns the nodes that have each event, keyed by event id.
    pub(super) fn infections(&self) -> Value {
        let entry = |tracked: &TrackedEvent| (tracked.id.clone(), tracked.infections.iter().map(Infection::to_json).collect());
        Value::Object(self.0.iter().map(entry).collect())
    }
}

impl Infection {
    fn to_json(&self) -> Value {
        let mut fields = json!({
            "node": self.node, "via": self.via, "hop": self.hop, "at_ms": self.at_ms, "state": "infective",
        });
        if let Some(at) = &self.removed_ms {
            super::merge(&mut fields, json!({ "state": "removed", "removed_ms": at }));
        }
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: usize) -> Value {
        json!({ "id": format!("{id}"), "name": "e", "from": "n1", "payload": "", "at_ms": 7, "via": null, "hop": 0 })
    }

    #[test]
    fn duplicate_delivery_is_ignored_and_oldest_event_is_evicted() {
        let mut infections = Infections::default();
        for (node, at_ms) in [("n1", 7), ("n2", 9), ("n1", 30)] {
            let mut event = event(0);
            event["at_ms"] = at_ms.into();
            infections.delivered(node, &event);
        }
        assert_eq!(infections.infections()["0"].as_array().map(Vec::len), Some(2));
        infections.stopped_forwarding("n2", &json!({ "id": "0", "state": "removed" }));
        assert_eq!(infections.coverage("0"), Coverage { infective: 1, removed: 1, hops: vec![2], between_ms: Some((7, 9)) });
        assert_eq!(infections.coverage("0").within_ms(), Some(3));
        (1..=MAX_EVENTS).for_each(|id| infections.delivered("n1", &event(id)));
        assert_eq!(infections.events().as_array().map(Vec::len), Some(MAX_EVENTS));
        assert!(infections.infections().get("0").is_none());
    }
}

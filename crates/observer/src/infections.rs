//! Tracks recent user events and the watched nodes that have received them.

use bruit_api::activity::Activity;
use bruit_api::events::InfectionState;
use bruit_api::observer::{Delivery, PictureEvent};
use std::collections::{BTreeMap, VecDeque};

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
    event: PictureEvent,
    infections: Vec<Delivery>,
}

fn at_ms(entry: &Activity) -> f64 {
    entry.at_ms.as_ref().and_then(|at| at.as_f64()).unwrap_or_default()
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
    pub(super) fn delivered(&mut self, node: &str, event: &Activity) {
        let id = event.id.as_deref().unwrap_or_default();
        let tracked = match self.0.iter().position(|tracked| tracked.event.id == id) {
            Some(i) => &mut self.0[i],
            None => {
                if self.0.len() == MAX_EVENTS {
                    self.0.pop_front();
                }
                let event = PictureEvent {
                    id: id.into(),
                    name: event.name.clone().unwrap_or_default(),
                    payload: event.payload.clone().or_else(|| event.payload_base64.clone()).unwrap_or_default(),
                    from: event.from.clone().unwrap_or_default(),
                    at_ms: at_ms(event),
                };
                self.0.push_back(TrackedEvent { event, infections: Vec::new() });
                self.0.back_mut().expect("an event was just pushed")
            }
        };
        if tracked.infections.len() < MAX_INFECTIONS && !tracked.infections.iter().any(|infection| infection.node == node) {
            tracked.infections.push(Delivery {
                node: node.into(),
                via: event.via.clone().flatten(),
                hop: event.hop.unwrap_or_default(),
                at_ms: at_ms(event),
                state: InfectionState::Infective,
                removed_ms: None,
            });
        }
    }

    /// Records that `node` has stopped forwarding an event.
    pub(super) fn stopped_forwarding(&mut self, node: &str, event: &Activity) {
        let tracked = self.0.iter_mut().find(|tracked| event.id.as_ref() == Some(&tracked.event.id));
        if let Some(infection) =
            tracked.and_then(|tracked| tracked.infections.iter_mut().find(|infection| infection.node == node))
        {
            (infection.state, infection.removed_ms) = (InfectionState::Removed, Some(at_ms(event)));
        }
    }

    /// Returns the coverage of the event `id` among the watched nodes.
    pub(super) fn coverage(&self, id: &str) -> Coverage {
        let mut coverage = Coverage::default();
        for infection in self.0.iter().filter(|tracked| tracked.event.id == id).flat_map(|tracked| &tracked.infections) {
            *if infection.removed_ms.is_some() { &mut coverage.removed } else { &mut coverage.infective } += 1;
            let hop = usize::from(infection.hop);
            coverage.hops.resize(coverage.hops.len().max(hop + 1), 0);
            coverage.hops[hop] += 1;
            let at = infection.at_ms as u64;
            let (first, last) = coverage.between_ms.unwrap_or((at, at));
            coverage.between_ms = Some((first.min(at), last.max(at)));
        }
        coverage
    }

    /// Returns all tracked events, for the `events` field of `/v1/picture`.
    pub(super) fn events(&self) -> Vec<PictureEvent> {
        self.0.iter().map(|tracked| tracked.event.clone()).collect()
    }

    /// Returns the nodes that have each event, keyed by event id.
    pub(super) fn infections(&self) -> BTreeMap<String, Vec<Delivery>> {
        self.0.iter().map(|tracked| (tracked.event.id.clone(), tracked.infections.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: usize) -> Activity {
        Activity { id: Some(id.to_string()), ..Activity::default() }
    }

    #[test]
    fn duplicate_delivery_is_ignored_and_oldest_event_is_evicted() {
        let mut infections = Infections::default();
        for (node, at_ms) in [("n1", 7.25), ("n2", 9.5), ("n1", 30.0)] {
            let mut event = event(0);
            event.at_ms = serde_json::Number::from_f64(at_ms);
            infections.delivered(node, &event);
        }
        assert_eq!(infections.infections()["0"].len(), 2);
        infections.stopped_forwarding("n2", &event(0));
        assert_eq!(infections.coverage("0"), Coverage { infective: 1, removed: 1, hops: vec![2], between_ms: Some((7, 9)) });
        assert_eq!(infections.coverage("0").within_ms(), Some(3));
        (1..=MAX_EVENTS).for_each(|id| infections.delivered("n1", &event(id)));
        assert_eq!(infections.events().len(), MAX_EVENTS);
        assert!(!infections.infections().contains_key("0"));
    }
}

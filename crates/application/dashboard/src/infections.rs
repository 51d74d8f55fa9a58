//! Tracks recent user events and the watched nodes that have received them.

use bruit_api::activity::Activity;
use bruit_api::events::InfectionState;
use bruit_api::observer::{Delivery, PictureEvent};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of tracked events. With the largest payload and [`MAX_INFECTIONS`] nodes
/// each, they take 64 x (1.3 kB + 256 x 100 B) = 1.7 MB.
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
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Coverage {
    /// The number of nodes that have the event and still forward it.
    pub infective: usize,
    /// The number of nodes that have the event and no longer forward it.
    pub removed: usize,
    /// The number of nodes that received the event, indexed by hop count. The origin is at index 0.
    pub hops: Vec<usize>,
    /// The milliseconds from the first delivery, which is at the origin, to the latest one.
    pub delivery_ms: f64,
    /// The milliseconds from the first delivery to the latest time at which a node stopped
    /// forwarding the event.
    pub forwarding_ms: f64,
}

impl Infections {
    /// Records that `node` received an event. `event` is the journal entry for the delivery.
    /// `addressed` is the number of nodes that can receive it now.
    pub(super) fn delivered(&mut self, node: &str, event: &Activity, addressed: usize) {
        let id = event.delivery.id.as_deref().unwrap_or_default();
        let tracked = match self.0.iter().position(|tracked| tracked.event.id == id) {
            Some(i) => &mut self.0[i],
            None => {
                if self.0.len() == MAX_EVENTS {
                    self.0.pop_front();
                }
                let event = PictureEvent {
                    id: id.into(),
                    name: event.name.clone().unwrap_or_default(),
                    payload: event
                        .delivery
                        .payload
                        .clone()
                        .or_else(|| event.delivery.payload_base64.clone())
                        .unwrap_or_default(),
                    from: event.from.clone().unwrap_or_default(),
                    at_ms: at_ms(event),
                    addressed,
                };
                self.0.push_back(TrackedEvent { event, infections: Vec::new() });
                self.0.back_mut().expect("an event was just pushed")
            }
        };
        if tracked.infections.len() < MAX_INFECTIONS
            && !tracked.infections.iter().any(|infection| infection.node == node)
        {
            tracked.infections.push(Delivery {
                node: node.into(),
                via: event.delivery.via.clone().flatten(),
                hop: event.delivery.hop.unwrap_or_default(),
                at_ms: at_ms(event),
                state: InfectionState::Infective,
                removed_ms: None,
            });
        }
    }

    /// Records that `node` has stopped forwarding an event. As with deliveries, a repeat after a
    /// restart is ignored.
    pub(super) fn stopped_forwarding(&mut self, node: &str, event: &Activity) {
        let tracked =
            self.0.iter_mut().find(|tracked| event.delivery.id.as_ref() == Some(&tracked.event.id));
        let infection = tracked.and_then(|tracked| {
            tracked.infections.iter_mut().find(|infection| infection.node == node)
        });
        if let Some(infection) = infection.filter(|infection| infection.removed_ms.is_none()) {
            infection.state = InfectionState::Removed;
            infection.removed_ms = Some(at_ms(event));
        }
    }

    /// Returns the coverage of the event `id` among the watched nodes.
    pub(super) fn coverage(&self, id: &str) -> Coverage {
        let mut coverage = Coverage::default();
        let Some(TrackedEvent { event, infections }) =
            self.0.iter().find(|tracked| tracked.event.id == id)
        else {
            return coverage;
        };
        let first = infections.iter().map(|infection| infection.at_ms).fold(event.at_ms, f64::min);
        for infection in infections {
            if infection.removed_ms.is_some() {
                coverage.removed += 1;
            } else {
                coverage.infective += 1;
            }
            let hop = usize::from(infection.hop);
            coverage.hops.resize(coverage.hops.len().max(hop + 1), 0);
            coverage.hops[hop] += 1;
            coverage.delivery_ms = coverage.delivery_ms.max(infection.at_ms - first);
            coverage.forwarding_ms =
                coverage.forwarding_ms.max(infection.removed_ms.unwrap_or(first) - first);
        }
        coverage
    }

    /// Returns all tracked events, for the `events` field of `/v1/picture`.
    pub(super) fn events(&self) -> Vec<PictureEvent> {
        self.0.iter().map(|tracked| tracked.event.clone()).collect()
    }

    /// Returns the nodes that have each event, keyed by event id.
    pub(super) fn infections(&self) -> BTreeMap<String, Vec<Delivery>> {
        self.0
            .iter()
            .map(|tracked| (tracked.event.id.clone(), tracked.infections.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: usize) -> Activity {
        let mut event = Activity::default();
        event.delivery.id = Some(id.to_string());
        event
    }

    #[test]
    fn duplicate_delivery_is_ignored_and_oldest_event_is_evicted() {
        let mut infections = Infections::default();
        for (node, at_ms, addressed) in [("n1", 7.25, 2), ("n2", 9.5, 2), ("n1", 30.0, 3)] {
            let mut event = event(0);
            event.at_ms = serde_json::Number::from_f64(at_ms);
            infections.delivered(node, &event, addressed);
        }
        assert_eq!(infections.infections()["0"].len(), 2);
        assert_eq!(infections.events()[0].addressed, 2);
        for at_ms in [20, 5_000] {
            infections
                .stopped_forwarding("n2", &Activity { at_ms: Some(at_ms.into()), ..event(0) });
        }
        let expected = Coverage {
            infective: 1,
            removed: 1,
            hops: vec![2],
            delivery_ms: 2.25,
            forwarding_ms: 12.75,
        };
        assert_eq!(infections.coverage("0"), expected);
        (1..=MAX_EVENTS).for_each(|id| infections.delivered("n1", &event(id), 1));
        assert_eq!(infections.events().len(), MAX_EVENTS);
        assert!(!infections.infections().contains_key("0"));
    }
}

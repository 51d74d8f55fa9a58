//! The events that a node has: the [`Window`] holds the recent ones, and the [`Ledger`] names all.

use crate::id::{EventId, Stamp};
use crate::ledger::{Ledger, Moment};
use crate::message::Message;
use crate::rate::Throttle;
use crate::run::{Run, Runs};
use crate::user_event::{UserEvent, Wait};
use crate::window::{Section, Size, Window};
use bruit_data_structures::Seen;
use bruit_proto::{PeerId, Time, mix};
use std::sync::Arc;
use std::time::Duration;

/// The hop count of a copy whose origin has read the event from its disk. It stays the same on
/// every further hop.
const RESTORED_HOP: u8 = u8::MAX;

/// An event in the window, with the circumstances of its arrival.
#[derive(Clone, Debug)]
pub(crate) struct StoredEvent {
    pub(crate) event: Arc<UserEvent>,
    pub(crate) arrival: Arrival,
    pub(crate) received_at: Time,
    /// Whether the local node has to deliver the event.
    pub(crate) is_due: bool,
}

/// The path by which a copy of an event arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct Arrival {
    /// The age of the event on arrival.
    pub(crate) age: Duration,
    /// The peer that sent the copy, or `None` at the origin.
    pub(crate) via: Option<PeerId>,
    /// The number of hops from the origin.
    pub(crate) hop: u8,
}

impl Arrival {
    /// Returns the arrival of a local event from the disk.
    pub(crate) fn restored(age: Duration) -> Arrival {
        Arrival { age, via: None, hop: RESTORED_HOP }
    }

    /// Returns whether the event is certainly as old as it says. Across a restart of its origin,
    /// the age comes from a wall clock, which may have jumped.
    pub(crate) fn is_age_proven(&self) -> bool {
        self.hop != RESTORED_HOP
    }

    /// Returns the hop count to report, which is zero at the origin.
    pub(crate) fn hops(&self) -> u8 {
        if self.via.is_none() && self.hop == RESTORED_HOP { 0 } else { self.hop }
    }
}

/// The transport by which a copy of an event arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    /// A local publish.
    Local,
    /// A unicast datagram.
    Direct,
    /// An IP multicast datagram.
    Group,
    /// A carrier protocol.
    Carried,
    /// A repair session. Repaired events are relayed only under load.
    Repair,
}

impl StoredEvent {
    pub(crate) fn sent(&self) -> Moment {
        Moment::ago(self.arrival.age, self.received_at)
    }

    pub(crate) fn age(&self, now: Time) -> Duration {
        self.arrival.age + now.since(self.received_at)
    }

    /// Returns whether the local node should send the event by IP multicast.
    ///
    /// Only the origin and its direct receivers, which may be on another link, do so. This bounds
    /// the number of multicasts even if many nodes cannot receive them. Events with coverage
    /// tracking are never multicast: the infection tree would be flat, and all reports would reach
    /// the origin at once.
    pub(crate) fn should_multicast(&self, transport: Transport) -> bool {
        let Arrival { via, hop, .. } = self.arrival;
        let first = matches!(transport, Transport::Local | Transport::Direct)
            && hop <= 1
            && via.is_none_or(|via| via == self.event.stamp.id.origin);
        first && self.event.wait == Wait::No
    }

    /// Returns the message that forwards the event to a peer.
    pub(crate) fn message(&self, now: Time) -> Message {
        Message::Event {
            age: millis(self.age(now)),
            hop: self.arrival.hop.saturating_add(1),
            event: self.event.clone(),
        }
    }
}

/// The recent events, and the record of all earlier ones.
#[derive(Debug)]
pub struct Store {
    pub(crate) window: Window,
    pub(crate) ledger: Ledger,
    evicted: u64,
    throttle: Throttle,
}

impl Store {
    pub(crate) fn new(events: usize, bytes: usize) -> Store {
        Store {
            window: Window::new(Size { events, bytes }),
            ledger: Ledger::default(),
            evicted: 0,
            throttle: Throttle::new(events, bytes),
        }
    }

    /// Adds a [new](Store::seen) event. Call [`shrink`](Store::shrink) next.
    pub(crate) fn insert(&mut self, stored: StoredEvent, section: Section, is_unconfirmed: bool) {
        self.throttle.record(stored.received_at, stored.arrival.age, stored.event.size());
        self.ledger.on_stored(stored.event.stamp);
        self.window.insert(stored, section, is_unconfirmed);
    }

    /// Brings the window and the ledger within their limits, with at least this horizon. Returns
    /// the evicted events.
    pub(crate) fn shrink(&mut self, horizon: u64) -> Vec<Stamp> {
        let raised = Some(horizon).filter(|it| *it > self.ledger.bounds().horizon);
        let horizon = raised.max(self.ledger.required_horizon());
        let mut evicted = Vec::new();
        while let Some(stored) =
            self.window.pop_excess().or_else(|| self.window.pop_until(horizon?))
        {
            let age =
                if stored.arrival.is_age_proven() { stored.arrival.age } else { Duration::ZERO };
            self.ledger.on_evicted(stored.event.stamp, Moment::ago(age, stored.received_at));
            evicted.push(stored.event.stamp);
        }
        if let Some(horizon) = horizon {
            self.ledger.forget(horizon, self.window.iter().map(|stored| stored.event.stamp));
        }
        self.evicted += evicted.len() as u64;
        evicted
    }

    /// Returns how long to wait until the rate limit allows another event, or `None` if it allows
    /// one now.
    pub(crate) fn throttle_delay(&self, now: Time) -> Option<Duration> {
        self.throttle.delay(now)
    }

    /// Returns a digest that is equal on two nodes if they have nothing to exchange.
    pub fn digest(&self) -> u32 {
        (mix(self.ledger.sum()) >> 32) as u32
    }

    /// Returns the 24 bits of the digest that are sent to `receiver`. They differ between receivers,
    /// so that a collision hides a difference from only one of two nodes.
    pub(crate) fn digest_for(&self, receiver: PeerId) -> u32 {
        (mix(self.ledger.sum() ^ receiver.0) >> 40) as u32
    }

    /// Returns whether an event is new, in the window, or no longer accepted.
    pub fn seen(&self, stamp: &Stamp) -> Seen {
        if self.window.get(stamp).is_some() {
            Seen::Again
        } else if stamp.ltime <= self.ledger.bounds().horizon || self.ledger.gone().contains(stamp)
        {
            Seen::Old
        } else {
            Seen::New
        }
    }

    /// Iterates over the stored events, in the order of their stamps.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<UserEvent>> {
        self.entries().map(|stored| &stored.event)
    }

    /// Iterates over the stamps of the stored events, in ascending order.
    pub fn stamps(&self) -> impl DoubleEndedIterator<Item = &Stamp> {
        self.iter().map(|event| &event.stamp)
    }

    /// Returns the number of stored events.
    pub fn len(&self) -> usize {
        self.window.len()
    }

    /// Returns whether the window is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get(&self, stamp: &Stamp) -> Option<&StoredEvent> {
        self.window.get(stamp)
    }

    pub(crate) fn find(&self, id: EventId) -> Option<&StoredEvent> {
        self.window.find(id)
    }

    /// Returns the stamps of the stored events that are in a set, in ascending order.
    pub(crate) fn select(&self, runs: &Runs) -> Vec<Stamp> {
        let of_run = |run: Run| {
            self.window.between(run.first.id, run.last.id).filter(move |it| run.contains(it))
        };
        let mut stamps: Vec<Stamp> = runs.iter().flat_map(of_run).collect();
        stamps.sort_unstable();
        stamps
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &StoredEvent> {
        self.window.iter()
    }

    pub(crate) fn evicted(&self) -> u64 {
        self.evicted
    }
}

/// Converts a duration to whole milliseconds for the wire, saturating at about 49 days.
pub(crate) fn millis(age: Duration) -> u32 {
    u32::try_from(age.as_millis()).unwrap_or(u32::MAX)
}

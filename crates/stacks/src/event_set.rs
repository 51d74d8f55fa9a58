use bruit_events::{Config, Parcel, Stamp, UserEvent};
use bruit_kit::{Seen, Set, Window};
use bruit_proto::Time;
use std::sync::Arc;

/// The events held by a dissemination protocol, which needs them to answer retransmission requests. The set has the same bounds
/// as the window of the `events` protocol.
#[derive(Debug)]
pub struct EventSet {
    window: Window<Stamp, StoredEvent>,
    /// The time of the current turn, from which the age of an event is computed.
    pub(crate) now: Time,
}

/// An event with its age on arrival, and the time of its arrival.
#[derive(Debug)]
struct StoredEvent {
    parcel: Parcel,
    received_at: Time,
}

impl EventSet {
    pub(crate) fn new(config: &Config) -> EventSet {
        EventSet { window: Window::new(config.window, config.window_bytes), now: Time::ZERO }
    }
}

impl Set for EventSet {
    type Id = Stamp;
    type Item = Parcel;

    fn id(item: &Parcel) -> Stamp {
        item.event.stamp
    }

    fn has(&self, id: Stamp) -> bool {
        self.window.seen(&id) != Seen::New
    }

    fn get(&self, id: Stamp) -> Option<Parcel> {
        let StoredEvent { parcel: Parcel { event, age }, received_at } = self.window.get(&id)?;
        Some(Parcel { event: Arc::clone(event), age: *age + self.now.since(*received_at) })
    }

    fn insert(&mut self, item: Parcel) -> bool {
        let (stamp, cost) = (item.event.stamp, UserEvent::size(&item.event));
        let seen = self.window.insert(stamp, StoredEvent { parcel: item, received_at: self.now }, cost);
        while self.window.shrink().is_some() {}
        seen == Seen::New
    }
}

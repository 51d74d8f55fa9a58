use bruit_data_structures::{DedupWindow, Seen, Set};
use bruit_events::{CarriedEvent, Config, Stamp, UserEvent};
use bruit_proto::Time;
use std::sync::Arc;

/// The events held by a dissemination protocol, which needs them to answer retransmission requests.
/// The set has the same bounds as the window of the `events` protocol.
#[derive(Debug)]
pub struct EventSet {
    window: DedupWindow<Stamp, StoredEvent>,
    /// The time of the current turn, from which the age of an event is computed.
    pub(crate) now: Time,
}

/// An event with its age on arrival, and the time of its arrival.
#[derive(Debug)]
struct StoredEvent {
    parcel: CarriedEvent,
    received_at: Time,
}

impl EventSet {
    pub(crate) fn new(config: &Config) -> EventSet {
        EventSet { window: DedupWindow::new(config.window, config.window_bytes), now: Time::ZERO }
    }
}

impl Set for EventSet {
    type Id = Stamp;
    type Item = CarriedEvent;

    fn id(item: &CarriedEvent) -> Stamp {
        item.event.stamp
    }

    fn has(&self, id: Stamp) -> bool {
        self.window.seen(&id) != Seen::New
    }

    fn get(&self, id: Stamp) -> Option<CarriedEvent> {
        let StoredEvent { parcel: CarriedEvent { event, age }, received_at } =
            self.window.get(&id)?;
        Some(CarriedEvent { event: Arc::clone(event), age: *age + self.now.since(*received_at) })
    }

    fn insert(&mut self, item: CarriedEvent) -> bool {
        let stamp = item.event.stamp;
        let cost = UserEvent::size(&item.event);
        let seen =
            self.window.insert(stamp, StoredEvent { parcel: item, received_at: self.now }, cost);
        while self.window.shrink().is_some() {}
        seen == Seen::New
    }
}

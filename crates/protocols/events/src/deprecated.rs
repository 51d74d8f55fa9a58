//! Deprecated aliases of renamed items.

use crate::{CarriedEvent, EventId, Events, InfectionState, Spread, Stamp};
use bruit_proto::{Context, Duration, PeerId, Restored, Time};
use std::collections::BTreeSet;

/// Former name of [`InfectionState`].
#[deprecated(since = "0.2.0", note = "renamed to `InfectionState`")]
pub use crate::InfectionState as Standing;

/// Former name of [`SpreadMode`](crate::SpreadMode).
#[deprecated(since = "0.2.0", note = "renamed to `SpreadMode`")]
pub use crate::SpreadMode as Way;

/// Former name of [`ParseEventIdError`](crate::ParseEventIdError).
#[deprecated(since = "0.2.0", note = "renamed to `ParseEventIdError`")]
pub use crate::ParseEventIdError as BadId;

/// Former name of [`CarriedEvent`].
#[deprecated(since = "0.2.0", note = "renamed to `CarriedEvent`")]
pub type Parcel = CarriedEvent;

impl Stamp {
    /// Former name of [`fingerprint`](Self::fingerprint).
    #[deprecated(since = "0.2.0", note = "renamed to `fingerprint`")]
    pub fn print(&self, salt: u32) -> u32 {
        self.fingerprint(salt)
    }
}

impl Events {
    /// Former name of [`receive_carried`](Self::receive_carried).
    #[deprecated(since = "0.2.0", note = "renamed to `receive_carried`")]
    pub fn take(
        &mut self,
        cx: &mut Context<'_, Self>,
        parcel: CarriedEvent,
        via: Option<PeerId>,
        hop: u8,
    ) {
        self.receive_carried(cx, parcel, via, hop);
    }

    /// Former name of [`take_outgoing`](Self::take_outgoing).
    #[deprecated(since = "0.2.0", note = "renamed to `take_outgoing`")]
    pub fn hand_over(&mut self, cx: &Context<'_, Self>) -> Vec<CarriedEvent> {
        self.take_outgoing(cx)
    }

    /// Former name of [`retain_in_flight`](Self::retain_in_flight).
    #[deprecated(since = "0.2.0", note = "renamed to `retain_in_flight`")]
    pub fn still_told(&mut self, cx: &mut Context<'_, Self>, these: &BTreeSet<Stamp>) {
        self.retain_in_flight(cx, these);
    }
}

impl<S: Spread> Events<S> {
    /// Former name of [`with_persistence`](Self::with_persistence).
    #[deprecated(since = "0.2.0", note = "renamed to `with_persistence`")]
    pub fn keep(self, restored: &Restored) -> Self {
        self.with_persistence(restored)
    }

    /// Former name of [`throttle_delay`](Self::throttle_delay).
    #[deprecated(since = "0.2.0", note = "renamed to `throttle_delay`")]
    pub fn pause(&self, now: Time, peers: u32) -> Option<Duration> {
        self.throttle_delay(now, peers)
    }

    /// Former name of [`infection_state`](Self::infection_state).
    #[deprecated(since = "0.2.0", note = "renamed to `infection_state`")]
    pub fn standing(&self, id: EventId, peers: u32) -> Option<InfectionState> {
        self.infection_state(id, peers)
    }

    /// Former name of [`cancel_coverage`](Self::cancel_coverage).
    #[deprecated(since = "0.2.0", note = "renamed to `cancel_coverage`")]
    pub fn forget(&mut self, id: EventId) {
        self.cancel_coverage(id);
    }
}

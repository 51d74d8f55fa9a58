//! The interface to a carrier: a separate protocol, such as rumor mongering or a multicast tree,
//! that disseminates the events.

use crate::carried_event::CarriedEvent;
use crate::events::Events;
use crate::id::Stamp;
use crate::spread::{Carried, Relay, Spread};
use crate::store::{Arrival, Transport};
use bruit_proto::{Context, PeerId};
use std::collections::BTreeSet;

impl Events {
    /// Delegates the dissemination of local events to a carrier protocol, instead of relaying them.
    #[must_use]
    pub fn carried(mut self) -> Self {
        self.spread = Spread::Carried(Carried::default());
        self
    }

    /// Keeps relaying events, and also passes every new event, local or received, to a carrier
    /// protocol.
    ///
    /// The carrier forwards them to the nodes that relaying does not reach.
    #[must_use]
    pub fn also_carried(mut self) -> Self {
        let mut relay = Relay::default();
        relay.outgoing = Some(Vec::new());
        self.spread = Spread::Relay(relay);
        self
    }

    /// Advances the local Lamport clock to the time of an event. Returns `false` if that time is
    /// too far ahead, in which case the event must be dropped.
    pub fn admits(&mut self, carried: &CarriedEvent) -> bool {
        let admits = self.clock.witness(carried.event.stamp.ltime).is_ok();
        self.counters.too_far += u64::from(!admits);
        admits
    }

    /// Handles an event that the carrier received from `via` after `hop` hops. Call
    /// [`admits`](Events::admits) first.
    pub fn receive_carried(
        &mut self,
        cx: &mut Context<'_, Self>,
        carried: CarriedEvent,
        via: Option<PeerId>,
        hop: u8,
    ) {
        // An unknown sender defaults to the origin. `None` would mark the event as local and pass
        // it back to the carrier.
        let via = via.or(Some(carried.event.stamp.id.origin));
        self.receive_event(
            cx,
            carried.event,
            Arrival { age: carried.age, via, hop },
            Transport::Carried,
        );
        self.mark_joined(cx);
    }

    /// Returns whether any event is waiting for the carrier or is still being disseminated by it.
    pub fn has_carried(&self) -> bool {
        match &self.spread {
            Spread::Carried(carried) => !carried.in_flight.is_empty(),
            Spread::Relay(relay) => {
                relay.outgoing.as_ref().is_some_and(|outgoing| !outgoing.is_empty())
            }
        }
    }

    /// Returns the events that the carrier must disseminate: those published locally since the last
    /// call, and with [`also_carried`](Events::also_carried) also those received from peers.
    pub fn take_outgoing(&mut self, cx: &Context<'_, Self>) -> Vec<CarriedEvent> {
        let stamps = match &mut self.spread {
            Spread::Carried(carried) => std::mem::take(&mut carried.outgoing),
            Spread::Relay(relay) => relay.outgoing.as_mut().map(std::mem::take).unwrap_or_default(),
        };
        let to_carried = |stamp| {
            self.store
                .get(&stamp)
                .map(|stored| CarriedEvent { event: stored.event.clone(), age: stored.age(cx.now) })
        };
        stamps.into_iter().filter_map(to_carried).collect()
    }

    /// Records that the carrier has finished disseminating all events except those in `in_flight`.
    pub fn retain_in_flight(&mut self, cx: &mut Context<'_, Self>, in_flight: &BTreeSet<Stamp>) {
        let Spread::Carried(carried) = &mut self.spread else { return };
        carried.in_flight.retain(|stamp| in_flight.contains(stamp));
        self.update_infective(cx);
    }
}

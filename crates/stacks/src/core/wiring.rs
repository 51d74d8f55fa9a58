//! The rows and the event routing of Core's protocols, for every stack that contains them.

use super::{Core, Event, Membership, Said};
use crate::carrier::{self, Carrier, Received};
use bruit_data_structures::Seen;
use bruit_events::Events;
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_proto::{Change, Context, Origin, Protocol};
use bruit_swim::{self as swim, Swim};

/// Invokes [`compose!`](bruit_proto::compose) with Core's four rows in front of the given ones, and
/// implements [`CoreWiring`].
///
/// Core's protocols thus become parts of the stack itself, and their packets pass through no
/// additional layer of dispatch. `core at` names the field that holds the [`Core`], if it is not
/// the stack. `indices` gives the last column of its rows.
macro_rules! compose_with_core {
    (
        [impl [$($bound:tt)*] $stack:ty, $($header:tt)+]
        core at [$($core:ident)?],
        indices [$($swim:tt)+] [$($events:tt)+] [$($carrier:tt)+] [$($view:tt)+];
        $($rows:tt)*
    ) => {
        bruit_proto::compose! {
            impl [$($bound)*] $stack, $($header)+
            /// Membership.
            Swim: Swim = call_swim,
                [$($core.)? swim], [$($core.)? rngs.0], [outer],
                [bruit_wire::tags!(swim)], $($swim)+;
            /// User events.
            Events: Events = call_events,
                [$($core.)? events], [$($core.)? rngs.1], [$($core.)? swim],
                [bruit_wire::tags!(events)], $($events)+;
            /// The dissemination protocol for user events.
            Carrier: Carrier = call_carrier,
                [$($core.)? carrier], [$($core.)? rngs.2], [$($core.)? view or $($core.)? swim],
                [bruit_wire::tags!(rumor) | bruit_wire::tags!(multicast)
                    | bruit_wire::tags!(plumtree)],
                $($carrier)+, optional by on_carrier_message;
            /// The partial view.
            View: HyParView = call_view,
                [$($core.)? view], [$($core.)? rngs.3], [by $($core.)? swim.full_membership()],
                [bruit_wire::tags!(hyparview)], $($view)+, optional by on_view_message;
            $($rows)*
        }

        impl<$($bound)*> CoreWiring for $stack {
            fn core(&self) -> &Core {
                &(*self)$(.$core)?
            }
            fn core_mut(&mut self) -> &mut Core {
                &mut (*self)$(.$core)?
            }
            fn with_events<T>(
                &mut self,
                cx: &mut Context<'_, Self>,
                f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T,
            ) -> T {
                self.call_events(cx, f)
            }
            fn with_carrier(
                &mut self,
                cx: &mut Context<'_, Self>,
                f: impl FnOnce(&mut Carrier, &mut Context<'_, Carrier>),
            ) {
                self.call_carrier(cx, f);
            }
            fn with_swim(
                &mut self,
                cx: &mut Context<'_, Self>,
                f: impl FnOnce(&mut Swim, &mut Context<'_, Swim>),
            ) {
                self.call_swim(cx, f);
            }
            fn with_view(
                &mut self,
                cx: &mut Context<'_, Self>,
                f: impl FnOnce(&mut HyParView, &mut Context<'_, HyParView>),
            ) {
                self.call_view(cx, f);
            }
            fn wrap_carrier_message(message: crate::carrier::Message) -> Self::Message {
                Message::Carrier(message)
            }
        }
    };
}
pub(crate) use compose_with_core;

/// The routing of events between Core's protocols. [`compose_with_core`] implements the required
/// methods.
pub(crate) trait CoreWiring: Protocol {
    fn core(&self) -> &Core;
    fn core_mut(&mut self) -> &mut Core;
    fn with_events<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T,
    ) -> T;
    fn with_carrier(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Carrier, &mut Context<'_, Carrier>),
    );
    fn with_swim(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Swim, &mut Context<'_, Swim>),
    );
    fn with_view(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut HyParView, &mut Context<'_, HyParView>),
    );
    fn wrap_carrier_message(message: carrier::Message) -> Self::Message;

    /// Passes pending work between Core's protocols. Call this before routing their queued events.
    fn synchronise_core(&mut self, cx: &mut Context<'_, Self>) {
        self.feed_carrier(cx);
        self.update_cluster_size();
    }

    /// Passes an event of one of Core's protocols to the others, and returns the event for the
    /// application, if any.
    fn route_core_event(&mut self, cx: &mut Context<'_, Self>, event: Said) -> Option<Event> {
        match event {
            Said::Swim(event) => Some(self.on_swim(cx, event)),
            Said::View(event) => self.on_view(cx, event),
            Said::Events(event) => Some(event.into()),
            Said::Carrier(received) => {
                self.on_carrier_event(cx, received);
                None
            }
        }
    }

    /// Handles an event of the partial view, and returns the event for the application, if any.
    ///
    /// With partial membership, the neighbours are mirrored into the member list. In
    /// [`Membership::Both`] they are only the peers of the carrier.
    fn on_view(&mut self, cx: &mut Context<'_, Self>, event: hyparview::Event) -> Option<Event> {
        let is_partial = self.core().swim.is_partial();
        match event {
            hyparview::Event::Peer { peer, change } if is_partial => {
                let neighbour = self
                    .core()
                    .view()
                    .and_then(|view| view.neighbours().find(|neighbour| neighbour.id() == peer))
                    .cloned();
                self.with_swim(cx, |swim, cx| match (neighbour, change) {
                    (Some(neighbour), Change::Up | Change::Changed) => {
                        swim.add_neighbour(cx, neighbour.record())
                    }
                    _ => swim.remove_neighbour(cx, peer, change),
                });
            }
            // Full membership already has the record of every node.
            hyparview::Event::Peer { change: Change::Changed, .. } => {}
            hyparview::Event::Peer { peer, change } => {
                self.core_mut().swim.set_overlay_neighbour(peer, change);
                self.with_swim(cx, Swim::ping_unlisted_neighbours);
                // The first neighbour connects this node to the cluster, whichever full members it
                // meets later.
                self.with_events(cx, |events, cx| events.on_peer(cx, peer, change));
                self.with_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            }
            hyparview::Event::Joined { contact } if is_partial => {
                return Some(Event::Joined { contact });
            }
            hyparview::Event::JoinFailed { contact, why } if is_partial => {
                self.with_swim(cx, |swim, cx| swim.request_identity(cx, contact));
                return Some(Event::JoinFailed { contact, why });
            }
            hyparview::Event::Joined { .. } | hyparview::Event::JoinFailed { .. } => {}
        }
        None
    }

    /// Passes a message to the partial view. Membership checks its sender for a duplicate name.
    fn on_view_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        message: hyparview::Message,
    ) {
        if self.core().view.is_none() {
            cx.reject(from, "message for a protocol that this node does not run");
            if let Some(stream) = from.path.stream() {
                cx.close(stream);
            }
            return;
        }
        self.with_swim(cx, |swim, cx| swim.note_sender(cx, from));
        self.with_view(cx, |view, cx| view.on_message(cx, from, message));
    }

    /// Passes the partial view's estimate of the cluster size to membership.
    fn update_cluster_size(&mut self) {
        let Core { swim, view, .. } = self.core_mut();
        if let Some(view) = view {
            swim.set_peer_estimate(view.size() - 1);
        }
    }

    /// Forwards a membership change to `events` and to the carrier or the partial view.
    fn on_swim(&mut self, cx: &mut Context<'_, Self>, event: swim::Event) -> Event {
        let change = match event {
            swim::Event::Peer { peer, change } => Some((peer, change)),
            swim::Event::Suspected { peer, .. } => Some((peer, Change::Suspected)),
            _ => None,
        };
        if let Some((peer, change)) = change {
            self.with_events(cx, |events, cx| events.on_peer(cx, peer, change));
            if self.core().membership() != Membership::Both {
                self.with_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            } else if change == Change::Up
                && let Some(record) =
                    self.core().swim.member(peer).map(|member| member.record.clone())
            {
                // The new member may also run a partial view.
                self.with_view(cx, |view, cx| view.add_passive(cx.rng, &record));
            }
        }
        event.into()
    }

    /// Passes an event that the carrier received to `events`.
    fn on_carrier_event(
        &mut self,
        cx: &mut Context<'_, Self>,
        Received { parcel, via, hop }: Received,
    ) {
        self.with_events(cx, |events, cx| events.receive_carried(cx, parcel, via, hop));
        self.feed_carrier(cx);
    }

    /// Handles a dissemination message. An event from a protocol other than the local one is
    /// accepted, and is then forwarded with the local protocol.
    fn on_carrier_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        message: carrier::Message,
    ) {
        if let Some((parcel, hop)) = message.parcel() {
            let Core { events, carrier, .. } = self.core_mut();
            if !events.admits(parcel) {
                return cx.reject(from, "event timestamp too far ahead");
            }
            if !carrier.as_ref().is_some_and(|carrier| carrier.handles(&message)) {
                // Acknowledge the event, or the sender would keep retransmitting it.
                let is_new = events.store().seen(&parcel.event.stamp) == Seen::New;
                if let Some(receipt) = message.receipt(is_new) {
                    cx.reply(from.path, Self::wrap_carrier_message(receipt));
                }
                let parcel = parcel.clone();
                return self.with_events(cx, |events, cx| {
                    events.receive_carried(cx, parcel, from.peer, hop)
                });
            }
        }
        self.with_carrier(cx, |carrier, cx| carrier.on_message(cx, from, message));
    }

    /// Passes new events to the carrier, and reports to `events` which ones the carrier is still
    /// disseminating.
    fn feed_carrier(&mut self, cx: &mut Context<'_, Self>) {
        // Fast path: in most turns no event is being disseminated.
        if !self.core().events.has_carried() {
            return;
        }
        for parcel in self.with_events(cx, |events, cx| events.take_outgoing(cx)) {
            self.with_carrier(cx, |carrier, cx| carrier.broadcast(cx, parcel));
        }
        if let Some(in_flight) = self.core().carrier().map(Carrier::in_flight) {
            self.with_events(cx, |events, cx| events.retain_in_flight(cx, &in_flight));
        }
    }
}

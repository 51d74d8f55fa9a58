//! Connects membership and the partial view to each other, and to user events and their carrier.

use super::{Cx, Message, PartEvent, Protocols};
use crate::carrier::{self, Carrier, Received};
use crate::config::Membership;
use crate::event::Event;
use crate::lifecycle::Phase;
use bruit_data_structures::Seen;
use bruit_events::Events;
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_proto::{Change, Origin, Peers, Protocol};
use bruit_swim::{self as swim, Swim};

impl Protocols {
    /// Announces a leave.
    pub(crate) fn leave(&mut self, cx: Cx<'_, '_>) {
        self.call_view(cx, HyParView::leave);
        self.call_events(cx, Events::leave);
        self.synchronise_membership(cx);
        // The view has dismissed its neighbours, and membership must not wait for them.
        while let Some(PartEvent::View(event)) =
            self.wiring.take_event(|it| matches!(it, PartEvent::View(_)))
        {
            self.on_view_event(cx, event);
        }
        self.call_swim(cx, Swim::leave);
    }

    /// Passes pending work between these protocols. Call this before routing their queued events.
    pub(super) fn synchronise_membership(&mut self, cx: Cx<'_, '_>) {
        self.feed_carrier(cx);
        self.update_cluster_size();
    }

    /// Handles an event of the partial view, and returns the event for the application, if any.
    ///
    /// With partial membership, the neighbours are mirrored into the member list. In
    /// [`Membership::Both`] they are only the peers of the carrier.
    pub(super) fn on_view_event(
        &mut self,
        cx: Cx<'_, '_>,
        event: hyparview::Event,
    ) -> Option<Event> {
        let is_partial = self.swim.is_partial();
        match event {
            hyparview::Event::Peer { peer, change } if is_partial => {
                let neighbour = self
                    .view()
                    .and_then(|view| view.neighbours().find(|neighbour| neighbour.id() == peer))
                    .cloned();
                self.call_swim(cx, |swim, cx| match (neighbour, change) {
                    (Some(neighbour), Change::Up | Change::Changed) => {
                        swim.add_neighbour(cx, neighbour.record())
                    }
                    _ => swim.remove_neighbour(cx, peer, change),
                });
            }
            // Full membership already has the record of every node.
            hyparview::Event::Peer { change: Change::Changed, .. } => {}
            hyparview::Event::Peer { peer, change } => {
                self.swim.set_overlay_neighbour(peer, change);
                self.call_swim(cx, Swim::ping_unlisted_neighbours);
                // The first neighbour connects this node to the cluster, whichever full members it
                // meets later.
                self.call_events(cx, |events, cx| events.on_peer(cx, peer, change));
                self.call_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            }
            hyparview::Event::Joined { contact } if is_partial => {
                return Some(Event::Joined { contact });
            }
            hyparview::Event::JoinFailed { contact, why } if is_partial => {
                self.call_swim(cx, |swim, cx| swim.request_identity(cx, contact));
                return Some(Event::JoinFailed { contact, why });
            }
            hyparview::Event::Joined { .. } | hyparview::Event::JoinFailed { .. } => {}
        }
        None
    }

    /// Passes a message to the partial view. Membership checks its sender for a duplicate name.
    pub(super) fn on_view_message(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        message: hyparview::Message,
    ) {
        if self.view.is_none() {
            cx.reject(from, "message for a protocol that this node does not run");
            if let Some(stream) = from.path.stream() {
                cx.close(stream);
            }
            return;
        }
        self.call_swim(cx, |swim, cx| swim.note_sender(cx, from));
        self.call_view(cx, |view, cx| view.on_message(cx, from, message));
    }

    /// Passes the partial view's estimate of the cluster size to membership.
    fn update_cluster_size(&mut self) {
        let Protocols { swim, view, .. } = self;
        if let Some(view) = view {
            swim.set_peer_estimate(view.size() - 1);
        }
    }

    /// Forwards a membership change to `events` and to the carrier or the partial view.
    pub(super) fn on_swim_event(&mut self, cx: Cx<'_, '_>, event: swim::Event) -> Event {
        let change = match event {
            swim::Event::Peer { peer, change } => Some((peer, change)),
            swim::Event::Suspected { peer, .. } => Some((peer, Change::Suspected)),
            _ => None,
        };
        if let Some((peer, change)) = change {
            if change == Change::Up
                && let Some(requested_at) = self.swim.take_join_request()
            {
                self.call_events(cx, |events, cx| events.begin_membership(cx, requested_at));
            }
            self.call_events(cx, |events, cx| events.on_peer(cx, peer, change));
            if self.membership() != Membership::Both {
                self.call_carrier(cx, |carrier, cx| carrier.on_peer(cx, peer, change));
            } else if change == Change::Up
                && let Some(record) = self.swim.member(peer).map(|member| member.record.clone())
            {
                // The new member may also run a partial view.
                self.call_view(cx, |view, cx| view.add_passive(cx.rng, &record));
            }
        }
        event.into()
    }

    /// Tells `events` whether the node `is_new`, and whether it may have members to wait for.
    pub(crate) fn inform_events(&mut self, cx: Cx<'_, '_>, is_new: bool) {
        let is_alone = self.swim.is_empty();
        self.events.set_missing_members(
            !is_alone
                || self.lifecycle.link_phase() != Phase::Member
                || self.swim.missing().iter().next().is_some(),
        );
        if self.events.is_searching() != is_new {
            if is_alone && !is_new {
                // The node starts a cluster, so its requests have reached none.
                self.swim.take_join_request();
            }
            self.change_events(cx, |events, cx| events.set_searching(cx, is_new));
        }
    }

    /// Passes an event that the carrier received to `events`.
    pub(super) fn on_carrier_event(
        &mut self,
        cx: Cx<'_, '_>,
        Received { parcel, via, hop }: Received,
    ) {
        self.call_events(cx, |events, cx| events.receive_carried(cx, parcel, via, hop));
        self.feed_carrier(cx);
    }

    /// Handles a dissemination message. An event from a protocol other than the local one is
    /// accepted, and is then forwarded with the local protocol.
    pub(super) fn on_carrier_message(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        message: carrier::Message,
    ) {
        if let Some((parcel, hop)) = message.parcel() {
            let Protocols { events, carrier, .. } = self;
            if !events.admits(parcel) {
                return cx.reject(from, "event timestamp too far ahead");
            }
            if !carrier.as_ref().is_some_and(|carrier| carrier.handles(&message)) {
                // Acknowledge the event, or the sender would keep retransmitting it.
                let is_new = events.store().seen(&parcel.event.stamp) == Seen::New;
                if let Some(receipt) = message.receipt(is_new) {
                    cx.reply(from.path, Message::Carrier(receipt));
                }
                let parcel = parcel.clone();
                return self.call_events(cx, |events, cx| {
                    events.receive_carried(cx, parcel, from.peer, hop)
                });
            }
        }
        self.call_carrier(cx, |carrier, cx| carrier.on_message(cx, from, message));
    }

    /// Passes new events to the carrier, and reports to `events` which ones the carrier is still
    /// disseminating.
    fn feed_carrier(&mut self, cx: Cx<'_, '_>) {
        // Fast path: in most turns no event is being disseminated.
        if !self.events.has_carried() {
            return;
        }
        for parcel in self.call_events(cx, |events, cx| events.take_outgoing(cx)) {
            self.call_carrier(cx, |carrier, cx| carrier.broadcast(cx, parcel));
        }
        if let Some(in_flight) = self.carrier().map(Carrier::in_flight) {
            self.call_events(cx, |events, cx| events.retain_in_flight(cx, &in_flight));
        }
    }
}

//! Ends each turn: passes the events of the protocols on, and runs the features.
//!
//! Protocols never call each other: they queue events. Features may change protocols, but never
//! call each other either. The stack repeats [`Stack::run_pass`] until nothing is left to do.

use super::{Cx, PartEvent, Protocols, Stack};
use crate::catch_up;
use crate::event::Event;
use bruit_aggregate as aggregate;
use bruit_events::Events;
use bruit_history::History;
use bruit_kv::Kv;
use bruit_proto::{Change, Context, PeerId, Protocol};
use bruit_state::State;
use bruit_unicast as unicast;

/// How many of the members that an aggregate lacks are asked whether they still have state.
const MAX_STATE_QUERIES: usize = 4;
/// A turn takes a few passes, and 66 if it copies all shared keys. Any more would never end.
const MAX_PASSES: usize = 1024;

impl Stack {
    /// Ends a turn.
    pub(crate) fn drain(&mut self, cx: Cx<'_, '_>) {
        // Features send and persist, which `fill` must not. They react in a turn of their own, as
        // they do to a series of joins or deaths.
        if std::mem::take(&mut self.protocols.defers_pass) || cx.is_filling() {
            if !self.wiring.is_drained() {
                self.dispatch(cx);
                self.protocols.wake_at(cx, cx.now);
            }
            return;
        }
        for _ in 0..MAX_PASSES {
            self.run_pass(cx);
            if !std::mem::take(&mut self.protocols.needs_pass) && self.wiring.is_drained() {
                return;
            }
        }
        panic!("the parts of the stack keep reacting to each other");
    }

    /// Lets everything that connects the protocols act once, in this order.
    fn run_pass(&mut self, cx: Cx<'_, '_>) {
        // 1. The protocols get what they need from each other.
        self.protocols.synchronise_membership(cx);
        self.protocols.announce_capabilities(cx);
        self.protocols.synchronise_kv(cx);
        self.protocols.synchronise_aggregate();

        // 2. Their events are passed on. Queries and removals react only to those.
        self.dispatch(cx);

        // 3. The store learns which members' state has arrived, and so who may hold data.
        self.protocols.advance_arrivals(cx);
        if self.protocols.refresh_outlook(cx) {
            self.dispatch(cx);
        }
        self.protocols.share_horizon();

        // 4. The other features act on the result.
        let Stack { protocols, features } = self;
        features.lifecycle.advance(protocols, cx);
        catch_up::advance(protocols, cx);
        if let Some(ring) = &mut features.ring {
            ring.advance(protocols, cx);
        }
        if let Some(services) = &mut features.services {
            services.advance(protocols, cx);
        }
        if let Some(counters) = &mut features.counters {
            counters.advance(protocols, cx);
        }
    }

    /// Passes the queued events of the protocols to each other, to the features and to the
    /// application.
    fn dispatch(&mut self, cx: Cx<'_, '_>) {
        while let Some(emitted) = self.protocols.wiring.next_event() {
            let Some(event) = self.route(cx, emitted) else { continue };
            let Stack { protocols, features } = self;
            match &event {
                Event::Member { peer, change } => protocols.notify_peer_change(cx, *peer, *change),
                Event::Suspected { peer, .. } => {
                    protocols.notify_peer_change(cx, *peer, Change::Suspected)
                }
                Event::Joined { .. } => protocols.notify_kv_of_join(cx),
                // The join has not failed if the node only had to choose its cluster first.
                Event::JoinFailed { contact, .. } if protocols.lifecycle.choose_cluster() => {
                    protocols.call_swim(cx, |swim, cx| swim.retry_join(cx, Some(*contact)));
                    continue;
                }
                Event::State(event) => protocols.on_state_event(cx, event),
                _ => {}
            }
            features.lifecycle.on_event(protocols, cx, &event);
            features.removals.on_event(protocols, cx, &event);
            if let Some(services) = &mut features.services {
                services.on_event(&event);
            }
            if let Some(counters) = &features.counters {
                counters.on_event(protocols, cx, &event);
            }
            cx.notify(event);
        }
    }

    /// Passes one event to its consumer, or to the sink of its slot. Returns the event for the
    /// application, if any.
    fn route(&mut self, cx: Cx<'_, '_>, emitted: PartEvent) -> Option<Event> {
        let Stack { protocols, features } = self;
        match emitted {
            PartEvent::Swim(event) => return Some(protocols.on_swim_event(cx, event)),
            PartEvent::View(event) => return protocols.on_view_event(cx, event),
            PartEvent::Events(event) => return Some(event.into()),
            PartEvent::History(event) => return Some(Event::History(event)),
            PartEvent::State(event) => return Some(Event::State(event)),
            PartEvent::Carrier(received) => protocols.on_carrier_event(cx, received),
            PartEvent::Lifecycle(request) => protocols.on_lifecycle_request(cx, request),
            PartEvent::Aggregate(event) => protocols.on_aggregate_event(cx, event),
            PartEvent::Kv(event) => _ = protocols.kv.emit(event),
            PartEvent::Queries(event) => features.queries.as_mut()?.on_event(protocols, cx, event),
            PartEvent::Unicast(event) => self.on_unicast_event(cx, event),
            PartEvent::Custom(none) => match none {},
            PartEvent::Counters(none) => match none {},
            PartEvent::Ring(none) | PartEvent::RingControl(none) | PartEvent::Alarm(none) => {
                match none {}
            }
        }
        None
    }

    /// Offers an event of direct messages to queries, the ring and the application, and
    /// acknowledges an incoming message.
    fn on_unicast_event(&mut self, cx: Cx<'_, '_>, event: unicast::Event) {
        let Stack { protocols, features } = self;
        let incoming = if let unicast::Event::Received { stream, message, .. } = &event {
            Some((*stream, message.port))
        } else {
            None
        };
        let accepted = (features.queries.as_mut())
            .and_then(|queries| queries.on_direct_message(protocols, cx, &event))
            .or_else(|| features.ring.as_ref()?.on_direct_message(protocols, cx, &event))
            .or_else(|| protocols.unicast.emit(event));
        let Some((stream, port)) = incoming else { return };
        protocols.call_unicast(cx, |unicast, cx| match accepted {
            // An asker waits for the answer, not for this.
            Some(true) if port == unicast::QUERY_PORT => unicast.acknowledge_in_batch(cx, stream),
            _ => unicast.acknowledge(cx, stream, accepted == Some(true)),
        });
    }
}

impl Protocols {
    /// Requests a further pass of this turn, for a change that no event reports.
    pub(crate) fn request_pass(&mut self) {
        self.needs_pass = true;
    }

    /// Runs a feature's command on user events, and requests a further pass.
    pub(crate) fn change_events<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> T,
    ) -> T {
        self.request_pass();
        self.call_events(cx, f)
    }

    /// Runs a feature's command on the history, and requests a further pass.
    pub(crate) fn change_history<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut History, &mut Context<'_, History>) -> T,
    ) -> T {
        self.request_pass();
        self.call_history(cx, f)
    }

    /// Runs a feature's command on endpoint state, and requests a further pass.
    pub(crate) fn change_state<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut State, &mut Context<'_, State>) -> T,
    ) -> Option<T> {
        self.request_pass();
        self.call_state(cx, f)
    }

    /// Runs a feature's command on the key-value store, and requests a further pass.
    pub(crate) fn change_kv<T>(
        &mut self,
        cx: Cx<'_, '_>,
        f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> T,
    ) -> Option<T> {
        self.request_pass();
        self.call_kv(cx, f)
    }

    fn notify_peer_change(&mut self, cx: Cx<'_, '_>, peer: PeerId, change: Change) {
        self.invalidate_outlook();
        self.update_arrival(peer, cx.now);
        self.call_history(cx, |history, cx| history.on_peer(cx, peer, change));
        self.call_state(cx, |state, cx| state.on_peer(cx, peer, change));
        self.update_state_partner(cx, peer);
        self.notify_announced_protocols(cx, peer, change);
        if matches!(change, Change::Up | Change::Changed) {
            self.verify_state(cx, peer);
        }
        self.call_unicast(cx, |unicast, cx| unicast.on_peer(cx, peer, change));
        let session = self.swim.member(peer).map(|member| member.record.session());
        self.call_queries(cx, |queries, cx| queries.on_member(cx, peer, change, session));
        if let (Change::Changed, Some(session), Some(kv)) = (change, session, self.kv.get_mut()) {
            kv.on_record_changed(peer, session);
        }
    }

    fn synchronise_aggregate(&mut self) {
        if let Some(aggregate) = self.aggregate.get_mut() {
            aggregate.set_record(&self.swim.me().record);
        }
    }

    fn on_aggregate_event(&mut self, cx: Cx<'_, '_>, event: aggregate::Event) {
        let missing = match &event {
            aggregate::Event::Answered(answer) => &answer.totals.missing,
            aggregate::Event::Found { totals, .. } => &totals.missing,
        };
        for peer in missing.iter().take(MAX_STATE_QUERIES) {
            self.query_state(cx, *peer);
        }
        self.aggregate.emit(event);
    }
}

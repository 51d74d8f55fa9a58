//! Routes events and extension messages between the parts of the stack, and ends each turn.

use super::{Composite, Event, Said};
use crate::arrival::Runs;
use crate::core::{self, CoreWiring};
use crate::extension::Extension;
use crate::lifecycle::Lifecycle;
use bruit_aggregate as aggregate;
use bruit_proto::{Change, Context, Origin, PeerId, Protocol, Time};
use bruit_unicast as unicast;

/// How many of the members that an aggregate lacks are asked whether they still have state.
const MAX_STATE_QUERIES: usize = 4;
/// A turn takes a few passes, and 66 if it copies all shared keys. Any more would never end.
const MAX_PASSES: usize = 1024;

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Ends a turn: passes all queued events on, and lets the parts and hooks react to them.
    pub(super) fn drain(&mut self, cx: &mut Context<'_, Self>) {
        assert!(!self.hooks.are_running, "a hook cannot end the turn");
        for _ in 0..MAX_PASSES {
            if !self.run_pass(cx) {
                return;
            }
        }
        panic!("the parts of the stack keep reacting to each other");
    }

    /// Ends a command. That of a driver is a turn of its own, and that of a hook is part of a pass.
    pub(crate) fn end_command(&mut self, cx: &mut Context<'_, Self>) {
        if self.hooks.are_running { self.request_pass() } else { self.drain(cx) }
    }

    /// Requests a further pass of this turn, for a change that no event reports.
    pub(crate) fn request_pass(&mut self) {
        self.hooks.needs_pass = true;
    }

    /// Requests a turn no later than `at`. The stack cannot add a timer to its public enum, so it
    /// uses that of the lifecycle. Every caller checks its own deadline in each turn.
    pub(crate) fn wake_at(&mut self, cx: &mut Context<'_, Self>, at: Time) {
        self.call_lifecycle(cx, |lifecycle, cx| lifecycle.arm(cx, Some(at)));
    }

    /// Returns whether the turn needs another pass.
    fn run_pass(&mut self, cx: &mut Context<'_, Self>) -> bool {
        // Hooks send and persist, which `fill` must not. They react in a turn of their own, as they
        // do to a series of joins or deaths.
        if std::mem::take(&mut self.defers_pass) || cx.is_filling() {
            if !self.wiring.is_drained() {
                self.dispatch(cx);
                self.wake_at(cx, cx.now);
            }
            return false;
        }
        self.synchronise_core(cx);
        self.announce_capabilities(cx);
        self.synchronise_kv(cx);
        if let Some(aggregate) = self.aggregate.get_mut() {
            aggregate.set_record(&self.core.swim().me().record);
        }
        self.dispatch(cx);
        self.advance_arrivals(cx);
        self.advance_kv(cx);
        self.run_hooks(|hooks, stack| {
            for hook in hooks {
                hook.advance(stack, cx);
            }
        });
        std::mem::take(&mut self.hooks.needs_pass) || !self.wiring.is_drained()
    }

    /// Passes the events of the protocols on, to each other and to the application.
    pub(super) fn dispatch(&mut self, cx: &mut Context<'_, Self>) {
        while let Some(emitted) = self.wiring.next_event() {
            let Some(event) = self.route(cx, emitted) else { continue };
            match &event {
                Event::Core(core::Event::Member { peer, change }) => {
                    self.notify_peer_change(cx, *peer, *change)
                }
                Event::Core(core::Event::Suspected { peer, .. }) => {
                    self.notify_peer_change(cx, *peer, Change::Suspected)
                }
                Event::Core(core::Event::Joined { .. }) => self.notify_kv_of_join(cx),
                // The join has not failed if the node only had to choose its cluster first.
                Event::Core(core::Event::JoinFailed { contact, .. })
                    if self.lifecycle.get_mut().is_some_and(Lifecycle::choose_cluster) =>
                {
                    self.call_swim(cx, |swim, cx| swim.retry_join(cx, Some(*contact)));
                    continue;
                }
                Event::Also(event) => self.on_state_event(cx, event),
                _ => {}
            }
            self.run_hooks(|hooks, stack| {
                for hook in hooks {
                    hook.on_event(stack, cx, &event);
                }
            });
            cx.notify(event);
        }
    }

    /// Passes one event to the protocols that need it, or to the sink of its slot. Returns the
    /// event for the application, if any.
    fn route(
        &mut self,
        cx: &mut Context<'_, Self>,
        emitted: Said<Q::Event, R::Event>,
    ) -> Option<Event<Q::Event, R::Event>> {
        match emitted {
            Said::Swim(event) => {
                return self.route_core_event(cx, core::Said::Swim(event)).map(Event::Core);
            }
            Said::Events(event) => {
                return self.route_core_event(cx, core::Said::Events(event)).map(Event::Core);
            }
            Said::Carrier(event) => {
                return self.route_core_event(cx, core::Said::Carrier(event)).map(Event::Core);
            }
            Said::View(event) => {
                return self.route_core_event(cx, core::Said::View(event)).map(Event::Core);
            }
            Said::Core(event) => return Some(Event::Core(event)),
            Said::Own(event) => return Some(Event::Own(event)),
            Said::Also(event) => return Some(Event::Also(event)),
            Said::Guest(event) => match event {},
            Said::Ring(event) | Said::RingControl(event) => match event {},
            Said::Extension(event) => match event {},
            Said::Unicast(event) => self.on_unicast(cx, event),
            Said::Queries(event) => self.on_query_event(cx, event),
            Said::Lifecycle(request) => self.on_lifecycle_request(cx, request),
            Said::Aggregate(event) => self.on_aggregate(cx, event),
            Said::Kv(event) => _ = self.kv.emit(event),
        }
        None
    }

    fn notify_peer_change(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.invalidate_outlook();
        self.update_arrival(peer, cx.now);
        self.call_required(cx, |required, cx| required.on_peer(cx, peer, change));
        self.call_optional(cx, |optional, cx| optional.on_peer(cx, peer, change));
        self.update_state_partner(cx, peer);
        self.notify_announced_protocols(cx, peer, change);
        if matches!(change, Change::Up | Change::Changed) {
            self.verify_state(cx, peer);
        }
        self.call_unicast(cx, |unicast, cx| unicast.on_peer(cx, peer, change));
        self.notify_queries(cx, peer, change);
    }

    /// Passes an extension to the part that owns it.
    pub(super) fn on_extension(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        message: Extension,
    ) {
        match message {
            Extension::MissingDigest { missing, needs_witness } => {
                self.on_missing_digest(cx, from, missing, needs_witness)
            }
            Extension::MissingRequest => self.on_missing_request(cx, from),
            Extension::MissingList(list) => self.on_missing_list(cx, from, list),
            Extension::MissingConfirmed { missing, live } => {
                self.on_missing_confirmed(cx, from, missing, live)
            }
            Extension::Introduction { ids, is_reply } => {
                self.call_lifecycle(cx, |it, cx| it.on_introduction(cx, from, &ids, is_reply));
            }
            Extension::InitRequest { token, sent_ms } => {
                self.on_init_request(cx, from, token, sent_ms)
            }
            Extension::InitAnswer { token, sent_ms, vote } => {
                self.call_lifecycle(cx, |it, cx| it.on_vote(token, sent_ms, vote, cx.now));
                if let Some(stream) = from.path.stream() {
                    cx.close(stream);
                }
            }
            Extension::Stopping { session } => self.on_stopping(cx, from, session),
            Extension::StateQuery { session } => self.on_state_query(cx, from, session),
            Extension::NoState { session, runs_kv: kv, runs_aggregation: aggregation } => {
                self.on_no_state(cx, from, session, Runs { kv, aggregation })
            }
        }
    }

    fn on_aggregate(&mut self, cx: &mut Context<'_, Self>, event: aggregate::Event) {
        let missing = match &event {
            aggregate::Event::Answered(answer) => &answer.totals.missing,
            aggregate::Event::Found { totals, .. } => &totals.missing,
        };
        for peer in missing.iter().take(MAX_STATE_QUERIES) {
            self.query_state(cx, *peer);
        }
        self.aggregate.emit(event);
    }

    fn on_unicast(&mut self, cx: &mut Context<'_, Self>, event: unicast::Event) {
        let incoming = if let unicast::Event::Came(stream, _, message) = &event {
            Some((*stream, message.port))
        } else {
            None
        };
        let accepted = self.run_hooks(|hooks, stack| {
            hooks.iter_mut().find_map(|hook| hook.on_direct_message(stack, cx, &event))
        });
        let accepted = accepted.or_else(|| self.unicast.emit(event));
        let Some((stream, port)) = incoming else { return };
        self.call_unicast(cx, |unicast, cx| match accepted {
            // An asker waits for the answer, not for this.
            Some(true) if port == bruit_query::PORT => unicast.acknowledge_in_batch(cx, stream),
            _ => unicast.acknowledge(cx, stream, accepted == Some(true)),
        });
    }
}

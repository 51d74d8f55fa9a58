//! Delivers events as they leave the [`Order`], and asks for those that it waits for.

use crate::events::{Event, Events, Timer};
use crate::id::Stamp;
use crate::message::Message;
use crate::order::{Order, Released, predecessors};
use crate::rows::stamp_key;
use crate::run::Run;
use crate::store::StoredEvent;
use crate::user_event::{Delivered, UserEvent};
use bruit_proto::{Context, Duration, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// The number of events that are released in one turn. Each has up to four effects, and a turn is
/// limited to 10,000.
const MAX_RELEASED: usize = 1_024;
/// The number of missing events that are requested at once. A longer gap is left to a repair
/// session.
const MAX_REQUESTS: usize = 16;

/// What sets a [delivered](Event::Delivered) event apart from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// A later event of the same sender has stopped waiting for this one.
    Late,
    /// The event is not new to this node: an earlier process has received it, or it was sent before
    /// the node joined. Such an event is emitted only [on request](Events::with_marks).
    Replayed {
        /// The time since the event was sent.
        age: Duration,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) order: Order,
    /// The marks of the newest events that have one.
    marks: BTreeMap<Stamp, Mark>,
    has_marks: bool,
    /// When to ask for missing events next, and the interval before that.
    next_ask: Option<(Time, Duration)>,
    /// When [`Timer::Deadline`] fires.
    armed: Option<Time>,
}

impl Events {
    /// Declares that the caller reads the [mark](Events::mark) of each delivered event. Events that
    /// are not new to this node are then emitted too, in order with the others, for a consumer that
    /// keeps its own record of them.
    #[must_use]
    pub fn with_marks(mut self) -> Self {
        self.delivery.has_marks = true;
        self
    }

    /// Returns whether [`with_marks`](Events::with_marks) was called.
    pub fn has_marks(&self) -> bool {
        self.delivery.has_marks
    }

    /// Returns the mark of an event that has just been delivered, if it has one.
    pub fn mark(&self, event: &Delivered) -> Option<Mark> {
        self.delivery.marks.get(&Stamp { ltime: event.ltime, id: event.id }).copied()
    }

    /// Delivers a new event once it is its turn.
    pub(crate) fn deliver_in_order(
        &mut self,
        cx: &mut Context<'_, Self>,
        stored: StoredEvent,
        is_recent: bool,
    ) {
        if mutant("events delivered in the order of arrival") {
            return self.on_released(cx, Released { stored, is_late: false });
        }
        let has_replays = self.has_marks() && self.joining.is_returning();
        if has_replays {
            self.delivery.order.expect_replays(cx.now);
        }
        let awaits_replays = has_replays && !self.delivery.order.has_caught_up();
        // An event from another node shows that there are peers, even if none is known yet.
        let is_alone = cx.peers.is_empty() && stored.event.stamp.id.origin == self.me;
        self.delivery.order.push(stored, is_recent && (!awaits_replays || is_alone));
        if cx.peers.is_empty() {
            self.delivery.order.on_complete(self.me);
        }
        if is_alone && self.is_alone(cx) {
            self.delivery.order.on_caught_up();
        }
        self.release(cx);
    }

    /// Queues a local event from the disk, as part of the backlog that follows a restart.
    pub(crate) fn deliver_later(&mut self, cx: &mut Context<'_, Self>, stored: StoredEvent) {
        if stored.is_due || self.has_marks() {
            self.delivery.order.push(stored, false);
            self.wake_at(cx, cx.now);
        }
    }

    /// Handles the finding that a peer has nothing more to send. `matching` is that peer if it has
    /// the same digest.
    pub(crate) fn on_caught_up(&mut self, cx: &mut Context<'_, Self>, matching: Option<PeerId>) {
        let order = &mut self.delivery.order;
        // A session raises the clock before it transfers the events.
        let has_all_of_clock = self.sessions.is_empty();
        order.on_caught_up();
        if order.is_empty() {
            return order.skip_to(if has_all_of_clock { self.clock.now() } else { 0 });
        }
        if let Some(peer) = matching {
            order.on_complete(peer);
        }
        if has_all_of_clock {
            order.on_complete(self.me);
        }
        self.release(cx);
        self.update_infective(cx);
    }

    /// Delivers the events that need not wait, and schedules the next look at the others.
    fn release(&mut self, cx: &mut Context<'_, Self>) {
        let is_under_load = self.batch.is_under_load(cx.now);
        self.delivery.order.skip_to(self.store.ledger.gone_until());
        self.delivery.order.expire(cx.now, 2 * self.config.window);
        for _ in 0..MAX_RELEASED {
            let Some(released) = self.delivery.order.pop(&self.store.ledger, is_under_load) else {
                return self.await_missing(cx);
            };
            self.on_released(cx, released);
        }
        self.wake_at(cx, cx.now);
    }

    fn await_missing(&mut self, cx: &mut Context<'_, Self>) {
        let Some(deadline) = self.delivery.order.deadline() else {
            self.delivery.next_ask = None;
            return;
        };
        let (ask_at, _) =
            *self.delivery.next_ask.get_or_insert((cx.now + self.config.quiet, self.config.quiet));
        self.wake_at(cx, deadline.min(ask_at));
    }

    /// Makes [`Timer::Deadline`] fire no later than `at`.
    pub(crate) fn wake_at(&mut self, cx: &mut Context<'_, Self>, at: Time) {
        if self.delivery.armed.is_none_or(|armed| at < armed) {
            self.delivery.armed = Some(at);
            cx.set(Timer::Deadline, at.since(cx.now));
        }
    }

    pub(crate) fn on_wake(&mut self, cx: &mut Context<'_, Self>) {
        self.delivery.armed = None;
        self.advance_sessions(cx);
        self.expire_deferral(cx);
        self.advance_join(cx);
        self.advance_acceptance(cx);
        self.count_absent(cx);
        if self.delivery.order.is_empty() {
            return;
        }
        if let Some((_, interval)) = self.delivery.next_ask.filter(|(at, _)| *at <= cx.now) {
            self.delivery.next_ask = Some((cx.now + interval * 2, interval * 2));
            self.ask_for_missing(cx);
        }
        self.release(cx);
        self.update_infective(cx);
    }

    /// Asks the origin of the first waiting event for its predecessors, and for its digest, which
    /// starts a repair or ends the wait. Under load, batches carry the requests, and digests never
    /// match.
    fn ask_for_missing(&mut self, cx: &mut Context<'_, Self>) {
        let Some(first) = self.delivery.order.first() else { return };
        if self.is_batching(cx.now) || self.is_receiving_backlog() {
            return;
        }
        let origin =
            Some(first.id.origin).filter(|origin| *origin != self.me && cx.peers.contains(*origin));
        let Some(peer) = origin.or_else(|| cx.pick_one(&|_| false)) else { return };
        for id in predecessors(first, &self.store.ledger).take(MAX_REQUESTS) {
            cx.send(peer, Message::EventRequest { id });
        }
        self.counters.checked += 1;
        cx.send(peer, Message::DigestRequest);
    }

    /// An event is recorded only now, so that a restart fetches those that were still waiting.
    fn on_released(&mut self, cx: &mut Context<'_, Self>, Released { stored, is_late }: Released) {
        let stamp = stored.event.stamp;
        if !self.store.ledger.done().contains(&stamp) {
            self.store.ledger.finish(Run::single(stamp));
            if self.persistence.is_some() && !mutant("event delivered before it is recorded") {
                cx.write_ahead(stamp_key(&stamp));
            }
            self.save(cx);
        }
        if !self.matches_filter(&stored.event) {
            return;
        }
        if stored.is_due {
            self.counters.delivered += 1;
            self.emit(cx, &stored, is_late.then_some(Mark::Late));
            self.cover_delivery(cx, &stored.event);
        } else if self.delivery.has_marks {
            self.emit(cx, &stored, Some(Mark::Replayed { age: stored.age(cx.now) }));
        }
    }

    pub(crate) fn emit(
        &mut self,
        cx: &mut Context<'_, Self>,
        stored: &StoredEvent,
        mark: Option<Mark>,
    ) {
        let UserEvent { stamp, name, payload, .. } = &*stored.event;
        if let Some(mark) = mark {
            let marks = &mut self.delivery.marks;
            if marks.len() >= 2 * self.config.window.max(MAX_RELEASED) {
                marks.pop_first();
            }
            marks.insert(*stamp, mark);
        }
        cx.notify(Event::Delivered(Delivered {
            id: stamp.id,
            origin: stamp.id.origin,
            ltime: stamp.ltime,
            name: name.clone(),
            payload: payload.clone(),
            via: stored.arrival.via,
            hop: stored.arrival.hops(),
            age: stored.age(cx.now),
        }));
    }
}

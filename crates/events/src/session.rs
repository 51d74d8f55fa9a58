use crate::config::Config;
use crate::difference::Difference;
use crate::events::{Events, Timer};
use crate::id::Stamp;
use crate::ledger::split_trailer;
use crate::message::{Hello, Message, Reply};
use crate::spread::Spread;
use crate::store::{Arrival, Transport};
use bruit_kit::{Limits, Seen, Sessions};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, Room, StreamId, Time, Why};

/// Sessions about what differs. Each may carry a whole window, 256 KiB by default.
pub(crate) type RepairSessions = Sessions<Difference, Message, Stamp>;

pub(crate) fn sessions(me: PeerId, config: &Config) -> RepairSessions {
    let Config { every, every_max, deadline, .. } = *config;
    // The desk ends every session at its deadline, answered or not; this bound holds even if it did not.
    Sessions::new(me, Limits { every, every_max, unanswered: 2 * deadline, longest: 2 * deadline })
}

impl<S: Spread> Events<S> {
    /// One that found nothing makes the next wait, for the same difference would be there again; a difference that is new,
    /// and lasts, is not held up by it.
    fn is_urgent(&self, now: Time) -> bool {
        self.agreed && self.differs_for_long(now)
    }

    /// Starts a repair session, unless one is in progress or the last one was too recent. Returns its stream.
    pub(crate) fn ask(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> Option<StreamId> {
        if !self.sessions.may_begin(cx.now, self.is_urgent(cx.now), |stream| cx.close(stream)) {
            return None;
        }
        self.counters.asked += 1;
        let stream = cx.open(peer, Class::Ask, self.config.deadline);
        cx.label(stream, "event sync");
        self.sessions.begin(cx.now, stream, peer).state = Difference::salted((cx.rng.bits() >> 32) as u32);
        Some(stream)
    }

    /// Starts a session for the sake of the ledgers, and returns whether it could. It is not expected to transfer events, so it
    /// does not increase the backoff.
    pub(crate) fn start_ledger_exchange(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> bool {
        let Some(session) = self.ask(cx, peer).and_then(|stream| self.sessions.get(stream)) else { return false };
        session.moved = true;
        true
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(session) = self.sessions.get(stream).filter(|session| session.is_dialled()) {
            let hello = session.state.hello(&self.store, self.clock.now());
            session.say(Message::Hello(hello));
            cx.wake(stream);
        }
    }

    /// A word of a session.
    pub(crate) fn on_word(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, message: Message) {
        match message {
            Message::Hello(hello) => self.on_hello(cx, from, stream, &hello),
            Message::Reply(reply) => self.on_reply(cx, from, stream, &reply),
            Message::Want(prints) => match self.sessions.get(stream).take_if(|session| !session.is_ours() && session.hears()) {
                Some(session) => {
                    let (wanted, runs) = split_trailer(&prints, cx.now);
                    session.give(session.state.wanted(&self.store, wanted));
                    session.end();
                    self.on_runs(cx, runs);
                    cx.wake(stream);
                    cx.set(Timer::Finish, Duration::ZERO);
                }
                _ => cx.reject(from, "a want that answers nothing"),
            },
            Message::Event { age, hop, event } => {
                let Some(peer) = self.sessions.get(stream).map(|session| session.peer) else {
                    return cx.reject(from, "an event in no conversation");
                };
                if self.clock.witness(event.stamp.ltime).is_err() {
                    self.counters.too_far += 1;
                    return cx.reject(from, "event from too far ahead");
                }
                let stamp = event.stamp;
                let seen =
                    self.learn(cx, event, Arrival { age: Duration::from_millis(age.into()), via: peer, hop }, Transport::Repair);
                if let Some(session) = self.sessions.get(stream) {
                    session.moved |= seen == Seen::New;
                    session.state.came(&stamp);
                }
            }
            Message::Busy if self.sessions.stop(stream) => cx.set(Timer::Finish, Duration::ZERO),
            Message::Busy => cx.reject(from, "busy, but nobody asked"),
            _ => cx.reject(from, "part of a packet in a conversation"),
        }
    }

    fn on_hello(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, hello: &Hello) {
        if self.sessions.get(stream).is_some() {
            return cx.reject(from, "a second hello");
        }
        if !self.sessions.admit(cx.now, stream, from.peer, |stream| cx.close(stream)) {
            self.counters.turned_away += 1;
            cx.reply(from.path, Message::Busy);
            return cx.close(stream);
        }
        self.counters.answered += 1;
        self.adopt_restored_clock(cx, hello);
        self.meet(hello.clock, hello.floor);
        if let Some(session) = self.sessions.get(stream) {
            let (mut reply, lacks) = session.state.reply(&self.store, self.clock.now(), hello);
            self.store.losses.ledger().append_to(&mut reply.want, cx.now);
            session.say(Message::Reply(reply));
            session.give(lacks);
            cx.wake(stream);
        }
    }

    fn on_reply(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, reply: &Reply) {
        if !self.sessions.get(stream).is_some_and(|session| session.is_ours() && session.hears()) {
            return cx.reject(from, "a reply to nothing");
        }
        let met = self.meet(reply.clock, reply.floor);
        let (wanted, runs) = split_trailer(&reply.want, cx.now);
        if let Some(session) = self.sessions.get(stream) {
            session.moved |= met;
            let (mut want, lacks) = session.state.want(&self.store, reply);
            self.store.losses.ledger().append_to(&mut want, cx.now);
            session.say(Message::Want(want));
            session.give(session.state.wanted(&self.store, wanted));
            session.give(lacks);
            session.end();
            cx.wake(stream);
        }
        self.has_joined(cx);
        self.on_runs(cx, runs);
    }

    /// Clocks and floors meet at the higher one; whether that made this window a smaller one. A floor beyond the clock would keep
    /// out what is still to come.
    fn meet(&mut self, clock: u64, floor: Option<Stamp>) -> bool {
        self.clock.approach(clock);
        let floor = floor.filter(|floor| floor.ltime <= self.clock.now());
        self.loss_detection.suspected |= floor.is_some_and(|floor| self.store.seen(&floor) == Seen::New);
        floor.is_some_and(|floor| self.store.raise(floor))
    }

    /// A session has credit.
    pub(crate) fn fill_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, room: &mut Room<'_, Message>) {
        let Some(session) = self.sessions.get(stream) else { return };
        let event = |stamp: &Stamp| self.store.get(stamp).map(|held| held.message(cx.now));
        self.counters.repaired += session.fill(room, Message::clone, event).len() as u64;
        if session.is_done() {
            cx.set(Timer::Finish, Duration::ZERO);
        }
    }

    pub(crate) fn on_closed(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, why: Why) {
        if self.sessions.closed(cx.now, stream, cx.rng).is_some_and(|session| session.is_ours()) {
            self.counters.failed += u64::from(why != Why::Done);
            self.agreed = false;
            self.differing = 0;
            (self.differing_since, self.differing_from) = (None, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spread::Way;

    #[test]
    fn what_differs_newly_is_not_held_up_by_what_differed_before() {
        let (since, now) = (Time(1_000_000), Time(5_000_000));
        let mut events = Events::<Way>::new(PeerId(1), 1, Config::default());
        events.differing_since = Some(since);
        assert!(!events.is_urgent(now), "the same difference");
        events.agreed = true;
        assert!(events.is_urgent(now) && !events.is_urgent(since), "a new one, once it lasts");
    }
}

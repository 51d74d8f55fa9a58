//! Repair sessions: anti-entropy with one peer over a stream. [`Difference`] describes the message
//! flow.

use crate::config::Config;
use crate::difference::Difference;
use crate::events::Events;
use crate::id::Stamp;
use crate::message::{Hello, Message, Reply};
use crate::progress::BACKLOG_AGE;
use crate::store::{Arrival, Transport};
use crate::want_list::WantList;
use bruit_data_structures::{Limits, Seen, Sessions, StallCause};
use bruit_proto::{
    Class, CloseReason, Context, Duration, Offer, Origin, PeerId, Room, StreamId, Time, Wire,
};

/// The size at which a frame ends. Only a complete frame delivers its events and restarts the idle
/// timeout, and this one takes a third of a second at 100 kbit/s.
const FRAME_SIZE: usize = 4 << 10;
/// For how long the transfer of events keeps a session open: a default window at 30 kbit/s.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(300);
/// Under live load, the newest event is younger than this.
const LIVE_AGE: Duration = Duration::from_secs(1);

/// The active repair sessions. Each may transfer an entire window, which is up to 1 MiB by default.
pub(crate) type RepairSessions = Sessions<Difference, Message, Stamp>;

pub(crate) fn sessions(me: PeerId, config: &Config) -> RepairSessions {
    let Config { every, every_max, deadline, .. } = *config;
    // The node closes each stream at its deadline. These longer timeouts are a fallback in case it
    // does not, and must outlast the delays that it allows for on a slow link.
    let timeout = 12 * deadline;
    Sessions::new(
        me,
        Limits {
            min_interval: every,
            max_interval: every_max,
            response_timeout: timeout,
            max_duration: timeout,
        },
    )
}

/// The part of a stream's room that makes up one frame.
struct Frame<'a, 'b> {
    room: &'a mut Room<'b, Message>,
    size: usize,
}

impl Frame<'_, '_> {
    fn is_full(&self) -> bool {
        self.size >= FRAME_SIZE
    }
}

impl Offer<Message> for Frame<'_, '_> {
    fn offer(&mut self, message: Message) -> Result<(), Message> {
        if self.is_full() {
            return Err(message);
        }
        let size = message.size();
        self.room.offer(message)?;
        self.size += size;
        Ok(())
    }

    fn left(&self) -> usize {
        self.room.left().min(FRAME_SIZE.saturating_sub(self.size))
    }
}

impl Events {
    /// Returns whether a session may skip the backoff.
    ///
    /// The backoff avoids repeating a session for a mismatch that it cannot fix. It must not delay
    /// a new mismatch that persists. Under load, events in flight make every digest differ, so any
    /// mismatch may be new.
    fn is_urgent(&self, now: Time) -> bool {
        (self.matched_since_session || self.batch.is_under_load(now)) && self.mismatch_persists(now)
    }

    pub(crate) fn is_receiving_backlog(&self) -> bool {
        self.sessions.iter().any(|session| session.state.brings_backlog)
    }

    /// Returns whether new events arrive at a high rate. Repairs then cannot wait for each other.
    fn is_under_live_load(&self, now: Time) -> bool {
        let newest = self.store.entries().next_back();
        self.batch.is_under_load(now) && newest.is_some_and(|event| event.age(now) < LIVE_AGE)
    }

    /// Starts a repair session, unless one is in progress or the last one was too recent. Returns
    /// its stream.
    pub(crate) fn start_session(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
    ) -> Option<StreamId> {
        if !self.sessions.may_begin(cx.now, self.is_urgent(cx.now), |stream| cx.close(stream))
            || self.is_receiving_backlog()
        {
            return None;
        }
        Some(self.open_session(cx, peer))
    }

    /// Starts a repair session. No other outbound session may be in progress.
    pub(crate) fn open_session(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> StreamId {
        self.counters.asked += 1;
        let stream = cx.open(peer, Class::Bulk, self.config.deadline);
        cx.label(stream, "event sync");
        self.sessions.begin(cx.now, stream, peer).state =
            Difference::salted((cx.rng.bits() >> 32) as u32);
        stream
    }

    /// Starts a session only to exchange ledgers, and returns its stream. The session is not
    /// expected to transfer events, so it does not increase the backoff.
    pub(crate) fn start_ledger_exchange(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
    ) -> Option<StreamId> {
        let stream = self.start_session(cx, peer)?;
        self.sessions.get(stream)?.transferred = true;
        Some(stream)
    }

    /// Starts a repair session with a peer whose digests do not arrive, unless one is in progress
    /// or the last one was too recent.
    pub fn sync_with(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        // Most such sessions find no difference, which must not increase the backoff.
        self.start_ledger_exchange(cx, peer);
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if self.is_receiving_backlog() && self.sessions.stop(stream) {
            return self.wake_at(cx, cx.now);
        }
        if let Some(session) = self.sessions.get(stream).filter(|session| session.is_connecting()) {
            let in_flight = self
                .store
                .entries()
                .rev()
                .take_while(|stored| stored.age(cx.now) < self.config.quiet)
                .count();
            let hello = session.state.hello(&self.store, self.clock.now(), in_flight);
            session.queue_message(Message::Hello(hello));
            self.confirmation.on_hello_sent();
            cx.wake(stream);
        }
    }

    /// Handles a message that arrived on a stream.
    pub(crate) fn on_stream_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        message: Message,
    ) {
        match message {
            Message::Hello(hello) => self.on_hello(cx, from, stream, &hello),
            Message::Reply(reply) => self.on_reply(cx, from, stream, &reply),
            Message::Want(want) => self.on_want(cx, from, stream, &want),
            Message::Event { age, hop, event } => {
                let Some(peer) = self.sessions.get(stream).map(|session| session.peer) else {
                    return cx.reject(from, "event on a stream without a sync session");
                };
                if self.clock.witness(event.stamp.ltime).is_err() {
                    self.counters.too_far += 1;
                    return cx.reject(from, "event timestamp too far ahead");
                }
                let stamp = event.stamp;
                let age = Duration::from_millis(age.into());
                let seen = self.receive_event(
                    cx,
                    event,
                    Arrival { age, via: peer, hop },
                    Transport::Repair,
                );
                self.on_repaired(cx.now, age);
                if seen == Seen::New
                    && age >= BACKLOG_AGE
                    && let Some(peer) = peer
                {
                    // The differences from the other peers wait for this transfer.
                    self.progress.stalls.retain_peers(|other| other == peer);
                    self.progress.stalls.on_progress(cx.now, peer);
                }
                let is_calm = !self.is_under_live_load(cx.now);
                if let Some(session) = self.sessions.get(stream) {
                    session.transferred |= seen == Seen::New;
                    session.state.brings_backlog |=
                        age >= BACKLOG_AGE || (is_calm && age >= LIVE_AGE);
                    session.renew(cx.now, MAX_TRANSFER_TIME);
                    session.state.on_received(&stamp);
                }
            }
            Message::Busy if self.sessions.stop(stream) => self.wake_at(cx, cx.now),
            Message::Busy => cx.reject(from, "unexpected busy response"),
            _ => cx.reject(from, "datagram message on a stream"),
        }
    }

    fn on_hello(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        hello: &Hello,
    ) {
        if self.sessions.get(stream).is_some() {
            return cx.reject(from, "duplicate start of an event sync");
        }
        let is_calm = !self.is_under_live_load(cx.now);
        // The hello shows that older events differ, but not which side lacks them.
        let may_be_behind =
            is_calm && !self.store.matches_before(hello.since, hello.floor, hello.older);
        let would_duplicate =
            self.sessions.iter().filter(|it| it.is_outbound() && !it.is_connecting()).any(|it| {
                if it.peer == from.peer {
                    // Of two nodes that ask each other, the one with the lower id answers.
                    is_calm && from.peer < Some(self.me)
                } else {
                    may_be_behind && !it.has_peer_responded()
                }
            });
        let is_busy = self.is_receiving_backlog() || would_duplicate;
        if is_busy || !self.sessions.admit(cx.now, stream, from.peer, |stream| cx.close(stream)) {
            self.counters.turned_away += 1;
            cx.reply(from.path, Message::Busy);
            return cx.close(stream);
        }
        self.counters.answered += 1;
        self.adopt_restored_clock(cx, hello);
        self.merge_clock_and_floor(hello.clock, hello.floor);
        if let Some(session) = self.sessions.get(stream) {
            let (mut reply, missing_at_peer) =
                session.state.reply(&self.store, self.clock.now(), hello);
            session.state.brings_backlog = may_be_behind;
            let runs = self.store.losses.ledger().newest_first();
            reply.want = reply.want.with_ledger(&runs, cx.now);
            session.queue_message(Message::Reply(reply));
            session.queue_items(missing_at_peer);
            cx.wake(stream);
        }
    }

    fn on_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        reply: &Reply,
    ) {
        if !self
            .sessions
            .get(stream)
            .is_some_and(|session| session.is_outbound() && session.accept_turn())
        {
            return cx.reject(from, "unexpected event sync response");
        }
        let evicted = self.merge_clock_and_floor(reply.clock, reply.floor);
        let is_calm = !self.is_under_live_load(cx.now);
        if let Some(session) = self.sessions.get(stream) {
            session.transferred |= evicted;
            let (lacking, missing_at_peer) = session.state.want(&self.store, reply);
            session.state.brings_backlog = is_calm && !lacking.is_empty();
            let runs = self.store.losses.ledger().newest_first();
            let want = WantList::new(lacking).with_ledger(&runs, cx.now);
            session.queue_message(Message::Want(want));
            let mut wanted = session.state.wanted(&self.store, &reply.want.fingerprints);
            wanted.extend(missing_at_peer);
            self.confirmation.on_reply(wanted.iter().filter(|stamp| stamp.id.origin == self.me));
            session.queue_items(wanted.iter().copied());
            session.end();
            cx.wake(stream);
            if let Some(peer) = session.peer {
                self.note_backlog(cx.now, peer, &wanted);
            }
        }
        self.mark_joined(cx);
        self.on_runs(cx, reply.want.runs(cx.now).into_iter());
    }

    fn on_want(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        want: &WantList,
    ) {
        if let Some(session) = self.sessions.get(stream)
            && !session.is_outbound()
            && session.accept_turn()
        {
            session.state.brings_backlog &= want.fingerprints.is_empty();
            session.queue_items(session.state.wanted(&self.store, &want.fingerprints));
            session.end();
            self.on_runs(cx, want.runs(cx.now).into_iter());
            cx.wake(stream);
            self.wake_at(cx, cx.now);
        } else {
            cx.reject(from, "unexpected request for events");
        }
    }

    /// Raises the local clock and floor to the peer's. Returns whether this evicted any event.
    ///
    /// A floor above the clock is ignored, because it would reject future events.
    fn merge_clock_and_floor(&mut self, clock: u64, floor: Option<Stamp>) -> bool {
        self.clock.witness_clamped(clock);
        let floor = floor.filter(|floor| floor.ltime <= self.clock.now());
        self.loss_detection.suspected |=
            floor.is_some_and(|floor| self.store.seen(&floor) == Seen::New);
        floor.is_some_and(|floor| self.store.raise(floor))
    }

    /// Closes the sessions that have sent everything, and lets the others write their next frame.
    pub(crate) fn advance_sessions(&mut self, cx: &mut Context<'_, Self>) {
        self.sessions.finish(|stream| cx.close(stream));
        for session in self.sessions.iter().filter(|session| !session.is_queue_empty()) {
            cx.wake(session.stream());
        }
    }

    /// Writes one frame of a session's queued messages, as far as flow control allows.
    pub(crate) fn fill_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        room: &mut Room<'_, Message>,
    ) {
        let Some(session) = self.sessions.get(stream) else { return };
        let event = |stamp: &Stamp| self.store.get(stamp).map(|stored| stored.message(cx.now));
        let mut frame = Frame { room, size: 0 };
        let sent = session.fill(&mut Room::new(&mut frame), Message::clone, event);
        if !sent.is_empty() {
            session.renew(cx.now, MAX_TRANSFER_TIME);
            // Buffers fill at once, so a stream that accepts events this late is delivering them.
            let since = *session.state.sending_since.get_or_insert(cx.now);
            if let Some(peer) = session.peer.filter(|_| cx.now.since(since) > self.config.deadline)
            {
                self.progress.stalls.on_progress(cx.now, peer);
            }
        }
        if session.is_done() || frame.is_full() {
            self.wake_at(cx, cx.now);
        }
        self.counters.repaired += sent.len() as u64;
        if let Some(oldest) = sent.iter().min().and_then(|stamp| self.store.get(stamp)) {
            self.on_repaired(cx.now, oldest.age(cx.now));
        }
    }

    /// Handles an event that a session transfers in either direction. It was lost if it is too old
    /// to be in flight.
    fn on_repaired(&mut self, now: Time, age: Duration) {
        if age >= self.config.quiet {
            self.batch.on_loss(now);
        }
    }

    pub(crate) fn on_closed(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        reason: CloseReason,
    ) {
        self.end_ledger_exchange(stream, reason);
        let Some(session) = self.sessions.closed(cx.now, stream, cx.rng) else { return };
        // A session that the peer has refused also closes normally.
        let is_complete = reason == CloseReason::Done && session.has_peer_responded();
        if let Some(peer) = session.peer {
            if is_complete {
                self.progress.stalls.close(peer);
            } else if let Some(cause) = StallCause::of_stream(!session.is_connecting(), reason) {
                self.note_failure(cx, peer, cause);
            } else {
                self.progress.on_refusal(peer);
            }
        }
        // The peer may have sent further events meanwhile, so the session does not show that its
        // own are complete.
        if is_complete && session.transferred && session.state.lacking.is_empty() {
            self.on_caught_up(cx, None);
        }
        if session.is_outbound() {
            if reason != CloseReason::Done {
                self.counters.failed += 1;
                if let Some(peer) = session.peer {
                    self.loss_detection.forget_peer(peer);
                }
            }
            self.matched_since_session = false;
            self.mismatches = 0;
            self.mismatch_since = None;
            self.mismatch_peer = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_mismatch_skips_the_backoff() {
        let (since, now) = (Time(1_000_000), Time(5_000_000));
        let mut events = Events::new(PeerId(1), 1, Config::default());
        events.mismatch_since = Some(since);
        assert!(!events.is_urgent(now), "an old mismatch is not urgent");
        events.matched_since_session = true;
        assert!(
            events.is_urgent(now) && !events.is_urgent(since),
            "a new mismatch is urgent once it persists"
        );
    }
}

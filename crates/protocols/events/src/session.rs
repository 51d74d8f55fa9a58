//! Repair sessions: anti-entropy with one peer over a stream. This file opens them, transfers their
//! events and closes them. `exchange.rs` finds the events to transfer.

use crate::config::Config;
use crate::events::Events;
use crate::exchange::Exchange;
use crate::id::Stamp;
use crate::legacy::Difference;
use crate::message::Message;
use crate::progress::BACKLOG_AGE;
use crate::store::{Arrival, Transport};
use bruit_data_structures::{Limits, Seen, Session, Sessions, StallCause};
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
/// More events than this are a backlog, unless new ones arrive at a high rate.
const MAX_RECENT: u64 = 32;

/// The active repair sessions. Each may transfer an entire window, which is up to 2 MiB by default.
pub(crate) type RepairSessions = Sessions<Transfer, Message, Stamp>;
pub(crate) type RepairSession = Session<Transfer, Message, Stamp>;

/// The state of one session.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    pub(crate) exchange: Exchange,
    /// Takes the place of `exchange` with a peer of release 0.8.0.
    pub(crate) legacy: Option<Difference>,
    /// Whether either side has ended the session because it is busy.
    is_refused: bool,
    /// The number of events that the peer has and that have not arrived yet.
    pub(crate) lacking: u64,
    /// Whether the peer is sending a backlog, which no other session should bring again.
    pub(crate) brings_backlog: bool,
    /// When the first event was written to the stream.
    sending_since: Option<Time>,
}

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

    /// Returns whether this many lacking events are a backlog.
    pub(crate) fn is_backlog(&self, now: Time, lacking: u64) -> bool {
        lacking > MAX_RECENT && !self.is_under_live_load(now)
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
        self.sessions.begin(cx.now, stream, peer);
        stream
    }

    /// Starts a repair session with a peer whose digests do not arrive, unless one is in progress
    /// or the last one was too recent.
    pub fn sync_with(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        // Most such sessions find no difference, which must not increase the backoff.
        if let Some(session) = self.start_session(cx, peer).and_then(|it| self.sessions.get(it)) {
            session.transferred = true;
        }
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if self.is_receiving_backlog() && self.stop_session(cx, stream) {
            return;
        }
        let Some(session) = self.sessions.get(stream).filter(|it| it.is_connecting()) else {
            return;
        };
        match session.peer {
            Some(peer) if self.legacy.needs_hello(peer) => self.send_hello(cx, stream),
            _ => self.send_summary(cx.now, stream),
        }
        cx.wake(stream);
    }

    /// Ends the outbound session early. Returns false if `stream` is not that session.
    fn stop_session(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) -> bool {
        if let Some(session) = self.sessions.get(stream) {
            session.state.is_refused = true;
        }
        self.wake_at(cx, cx.now);
        self.sessions.stop(stream)
    }

    /// Restarts the timeout of a session that makes progress.
    pub(crate) fn renew(session: &mut RepairSession, now: Time) {
        session.renew(now, MAX_TRANSFER_TIME);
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
            Message::Sync(step) => self.on_step(cx, from, stream, step),
            Message::Legacy(message) => self.on_legacy_step(cx, from, stream, message),
            Message::Event { age, hop, event } => {
                let Some(peer) = self.sessions.get(stream).map(|session| session.peer) else {
                    return cx.reject(from, "event on a stream without a sync session");
                };
                if self.clock.witness(event.stamp.ltime).is_err() {
                    self.counters.too_far += 1;
                    return cx.reject(from, "event timestamp too far ahead");
                }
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
                    session.state.lacking = session.state.lacking.saturating_sub(1);
                    Self::renew(session, cx.now);
                }
            }
            Message::Busy if self.stop_session(cx, stream) => {}
            Message::Busy => cx.reject(from, "unexpected busy response"),
            _ => cx.reject(from, "datagram message on a stream"),
        }
    }

    /// Admits an inbound session, or refuses it and returns false.
    pub(crate) fn admit_session(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
    ) -> bool {
        if self.sessions.get(stream).is_some() {
            cx.reject(from, "duplicate start of an event sync");
            return false;
        }
        // Of two nodes that ask each other, the one with the lower id answers.
        let is_crossing = from.peer < Some(self.me)
            && !self.is_under_live_load(cx.now)
            && self
                .sessions
                .iter()
                .any(|it| it.is_outbound() && !it.is_connecting() && it.peer == from.peer);
        let is_busy = self.is_receiving_backlog() || is_crossing;
        if is_busy || !self.sessions.admit(cx.now, stream, from.peer, |stream| cx.close(stream)) {
            self.counters.turned_away += 1;
            cx.reply(from.path, Message::Busy);
            cx.close(stream);
            return false;
        }
        self.counters.answered += 1;
        true
    }

    /// Queues the events that the peer lacks, after which the local side of the session ends.
    pub(crate) fn send_last_events(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        stamps: &[Stamp],
    ) {
        let Some(session) = self.sessions.get(stream) else { return };
        session.queue_items(stamps.iter().copied());
        session.end();
        if let Some(peer) = session.peer.filter(|_| session.is_outbound()) {
            self.note_backlog(cx.now, peer, stamps);
        }
        self.wake_at(cx, cx.now);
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
            Self::renew(session, cx.now);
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
        let Some(session) = self.sessions.closed(cx.now, stream, cx.rng) else { return };
        let is_unanswered = session.is_outbound()
            && !(session.is_connecting()
                || session.has_peer_responded()
                || session.state.is_refused);
        if is_unanswered && session.state.legacy.is_none() {
            self.legacy
                .on_unanswered_summary(session.peer.filter(|peer| cx.peers.is_member(*peer)));
        }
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
        if is_complete && session.state.lacking == 0 {
            self.on_caught_up(cx, None);
        }
        if session.is_outbound() {
            self.counters.failed += u64::from(reason != CloseReason::Done);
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

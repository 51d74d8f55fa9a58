//! Sync sessions: anti-entropy with one peer over a stream.

use crate::config::Config;
use crate::entry::EntryId;
use crate::history::{History, Timer};
use crate::message::{Message, Turn};
use crate::reconcile::Response;
use bruit_data_structures::{Limits, Session, Sessions};
use bruit_proto::{Class, CloseReason, Context, Duration, Origin, PeerId, Room, StreamId};

/// Time after which an outbound session without a response is abandoned, so that another one can be
/// tried. Over a satellite link, the two round trips to connect and exchange the first turn take
/// 2.4 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// The active sync sessions. Each queues the ids of the entries to send, followed by one turn. The
/// queue holds at most a full log and the ids wanted by one turn: 10,000 + 4,096 ids of 24 bytes,
/// or 340 KB.
///
/// ```text
///   initiator                                            responder
///   turn: checksum of older ids, list of newest ids -->
///                                                   <--  entries that the initiator lacks
///                                                   <--  turn: checksums of subranges,
///                                                              id lists, wanted ids
///   entries; turn: checksums of smaller subranges   -->
///                                                   <--  entries; empty turn; close
///   close                                           -->
/// ```
pub(crate) type SyncSessions = Sessions<(), Turn, EntryId>;

pub(crate) fn sessions(me: PeerId, config: &Config) -> SyncSessions {
    let Config { every: min_interval, every_max: max_interval, longest: max_duration, .. } =
        *config;
    Sessions::new(
        me,
        Limits { min_interval, max_interval, response_timeout: RESPONSE_TIMEOUT, max_duration },
    )
}

/// Queues the entries that the peer lacks, followed by the local turn. An empty turn ends the
/// session.
fn queue_turn(session: &mut Session<(), Turn, EntryId>, response: Response) {
    let Response { to_send, ranges, want, .. } = response;
    let turn = Turn { checkpoint: None, ranges, want };
    let last = turn.is_last();
    session.queue_items(to_send);
    session.queue_message(turn);
    if last {
        session.end();
    }
}

impl History {
    /// Starts a sync session, unless an outbound one is active or the backoff has not expired.
    /// `urgent` skips the backoff.
    pub(crate) fn start_session(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, urgent: bool) {
        if self.sessions.may_begin(cx.now, urgent, |stream| cx.close(stream)) {
            self.counters.asked += 1;
            let stream = cx.open(peer, Class::Bulk, self.config.silence);
            cx.label(stream, "history sync");
            self.sessions.begin(cx.now, stream, peer);
        }
    }

    /// Starts a sync session with a peer whose digests do not arrive, unless an outbound one is
    /// active.
    pub fn sync_with(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.start_session(cx, peer, true);
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(session) = self.sessions.get(stream).filter(|session| session.is_connecting()) {
            queue_turn(session, Response::opening(&self.log));
            self.replicating = self.unreplicated.map(|id| (stream, id));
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
            Message::Turn(turn) => self.on_turn(cx, from, stream, &turn),
            Message::Entry(entry) => {
                if self.sessions.get(stream).is_none() {
                    return cx.reject(from, "history entry on a stream without a sync session");
                }
                let is_new = self.receive_entry(cx, from, entry);
                if let Some(session) = self.sessions.get(stream) {
                    session.transferred |= is_new;
                }
            }
            Message::Busy if self.sessions.stop(stream) => cx.set(Timer::Deadline, Duration::ZERO),
            Message::Busy => cx.reject(from, "unexpected busy response"),
            Message::Digest { .. } => cx.reject(from, "datagram message on a stream"),
        }
    }

    fn on_turn(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId, turn: &Turn) {
        if self.sessions.get(stream).is_none() && !self.admit(cx, from, stream) {
            return;
        }
        // Accept a turn only after the previous response has been sent, which bounds the queue.
        if !self
            .sessions
            .get(stream)
            .is_some_and(|session| session.is_queue_empty() && session.accept_turn())
        {
            return cx.reject(from, "unexpected history sync message");
        }
        let adopted = turn.checkpoint.is_some_and(|checkpoint| self.log.adopt(checkpoint));
        if adopted {
            self.counters.adopted += 1;
            self.journal.checkpoint_changed();
            self.flush(cx);
        }
        let Some(session) = self.sessions.get(stream) else { return };
        session.transferred |= adopted;
        if turn.is_last() {
            session.end();
            cx.set(Timer::Deadline, Duration::ZERO);
            self.on_reconciled(cx, stream);
        } else {
            queue_turn(session, Response::to_turn(&self.log, turn));
            cx.wake(stream);
        }
    }

    /// Accepts an inbound session, or refuses it with `Message::Busy`. Returns whether it was
    /// accepted.
    fn admit(&mut self, cx: &mut Context<'_, Self>, from: Origin, stream: StreamId) -> bool {
        if self.sessions.admit(cx.now, stream, from.peer, |stream| cx.close(stream)) {
            self.counters.answered += 1;
            return true;
        }
        self.counters.turned_away += 1;
        cx.reply(from.path, Message::Busy);
        cx.close(stream);
        false
    }

    /// Writes a session's queued messages to its stream, as far as flow control allows. Each turn
    /// carries the current checkpoint.
    pub(crate) fn fill_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        room: &mut Room<'_, Message>,
    ) {
        let Some(session) = self.sessions.get(stream) else { return };
        let log = &self.log;
        let turn =
            |turn: &Turn| Message::Turn(Turn { checkpoint: log.checkpoint(), ..turn.clone() });
        let sent = session.fill(room, turn, |id| log.get(id).cloned().map(Message::Entry));
        if session.is_done() {
            cx.set(Timer::Deadline, Duration::ZERO);
            if session.has_peer_responded() {
                self.on_reconciled(cx, stream);
            }
        }
        self.counters.given += sent.len() as u64;
        if let Some(id) = self.unreplicated.filter(|id| sent.contains(id)) {
            self.on_replicated(cx, id);
        }
    }

    /// Handles the last turn of a session. The peer has the local entries even if they were not
    /// sent, because a push was faster.
    fn on_reconciled(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some((_, id)) = self.replicating.take_if(|(replicating, _)| *replicating == stream) {
            self.on_replicated(cx, id);
        }
    }

    pub(crate) fn on_closed(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        reason: CloseReason,
    ) {
        let Some(session) = self.sessions.closed(cx.now, stream, cx.rng) else { return };
        self.synced |= reason == CloseReason::Done && session.has_peer_responded();
        self.counters.failed += u64::from(session.is_outbound() && reason != CloseReason::Done);
    }
}

//! Stream handling. Streams carry data that exceeds a packet or a burst of packets: large items,
//! large parts of a sketch, and full transfers.

use crate::antientropy::{RepairContext, Timer};
use crate::message::Message;
use crate::outbox::{Destination, StreamOutput};
use crate::pull::MAX_ANSWERED_PULLS;
use crate::reconciler::Reconciler;
use crate::session::{Purpose, Session};
use bruit_data_structures::{Ledger, StallCause, Version};
use bruit_proto::{Class, CloseReason, Duration, Origin, PeerId, Room, StreamId, Wire};
use std::mem::discriminant;

/// The idle timeout of a stream. Peers reply immediately, and the node allows for a slow link.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The age at which an inbound session is closed to admit a new one. Ten million items take two
/// minutes, and an interrupted transfer resumes.
const MAX_SESSION_AGE: Duration = Duration::from_secs(600);

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sends these versions to a peer by stream, without comparing first. Returns `false` if all
    /// streams are busy.
    pub fn push(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        peer: PeerId,
        versions: impl IntoIterator<Item = Version<L::Key>>,
    ) -> bool {
        let Some(stream) = self.session_to(cx, peer).map(|session| session.stream) else {
            return false;
        };
        self.queue_on_stream(
            cx,
            Destination::Stream(stream),
            StreamOutput {
                messages: Vec::new(),
                items: versions.into_iter().collect(),
                is_requested: true,
            },
        );
        true
    }

    /// Returns `true` if a session is running on this stream.
    pub fn has_stream(&self, stream: StreamId) -> bool {
        self.sessions.iter().any(|session| session.stream == stream)
    }

    /// Returns the peer and the cause if closing for `reason` fails a session that is outbound or
    /// awaits items. Call it before the event is handled.
    pub fn failure(&self, stream: StreamId, reason: CloseReason) -> Option<(PeerId, StallCause)> {
        let session = self.sessions.iter().find(|session| {
            session.stream == stream && (session.is_outbound || session.awaits_items)
        })?;
        session.peer.zip(StallCause::of_stream(session.has_connected(), reason))
    }

    /// Ends all sessions, and drops what they have queued. Use it when the ledger is replaced by
    /// unrelated data.
    pub fn end_sessions(&mut self, cx: &mut RepairContext<'_, L>) {
        for session in std::mem::take(&mut self.sessions) {
            _ = cx.write(session.stream, Message::EndOfStream);
            cx.close(session.stream);
        }
    }

    /// Queues a turn's remaining output on the stream that the input came from, or on a stream to
    /// the peer.
    pub(crate) fn queue_on_stream(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        to: Destination,
        mut output: StreamOutput<L>,
    ) {
        if output.messages.is_empty() && output.items.is_empty() {
            return;
        }
        let session = match to {
            Destination::Stream(stream) => {
                self.sessions.iter_mut().find(|session| session.stream == stream)
            }
            Destination::Peer(peer) | Destination::Path(_, Some(peer)) => self.session_to(cx, peer),
            Destination::Path(_, None) => None,
        };
        let Some(session) = session else {
            self.counters.crowded += 1;
            return;
        };
        let stream = session.stream;
        let mut lost = 0;
        if !output.is_requested {
            lost += session.offer(std::mem::take(&mut output.items));
        }
        lost += session.add(output);
        self.counters.crowded += lost;
        cx.wake(stream);
    }

    /// Returns a session that can send to this peer now, opening one if necessary and within the
    /// stream limit.
    fn session_to(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        peer: PeerId,
    ) -> Option<&mut Session<L>> {
        let at = self
            .sessions
            .iter()
            .position(|session| session.peer == Some(peer) && session.can_send());
        let at = at.or_else(|| self.open(cx, peer, Purpose::Bulk));
        at.map(|at| &mut self.sessions[at])
    }

    /// Opens a stream and returns the index of its session, or `None` at the stream limit.
    pub(crate) fn open(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        peer: PeerId,
        purpose: Purpose,
    ) -> Option<usize> {
        if !self.has_room(Some(peer), true, purpose) {
            return None;
        }
        let stream = cx.open(peer, Class::Bulk, IDLE_TIMEOUT);
        cx.label(stream, "anti-entropy");
        self.counters.opened += 1;
        self.add_session(Session::new(stream, Some(peer), true, purpose, cx.now));
        Some(self.sessions.len() - 1)
    }

    /// Returns `true` if another session with `peer` may start in this direction. Stuck peers get
    /// only half of the streams, because each holds its own until it times out.
    fn has_room(&self, peer: Option<PeerId>, is_outbound: bool, purpose: Purpose) -> bool {
        let sessions = self.sessions.iter().filter(|it| {
            it.is_outbound == is_outbound && discriminant(&it.purpose) == discriminant(&purpose)
        });
        if purpose == Purpose::Answer {
            return sessions.count() < MAX_ANSWERED_PULLS;
        }
        let is_stuck = |peer: Option<PeerId>| peer.is_some_and(|it| self.transfers.is_stuck(it));
        let stuck = sessions.clone().filter(|session| is_stuck(session.peer)).count();
        sessions.count() < self.config.streams
            && (!is_stuck(peer) || stuck < self.config.streams.div_ceil(2))
    }

    fn add_session(&mut self, session: Session<L>) {
        if let Some(peer) = session.peer {
            self.transfers.watch(session.stream, peer);
        }
        self.sessions.push(session);
    }

    /// Returns `true` if the stream has a session, admitting a new inbound one if there is room.
    fn admit_stream(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        from: Origin,
        stream: StreamId,
        purpose: Purpose,
    ) -> bool {
        if self.has_stream(stream) {
            return true;
        }
        self.sessions.retain(|session| {
            let is_kept = session.is_outbound || cx.now.since(session.started) < MAX_SESSION_AGE;
            if !is_kept {
                cx.close(session.stream);
            }
            is_kept
        });
        let room = self.has_room(from.peer, false, purpose);
        if room {
            self.counters.answered += 1;
            self.add_session(Session::new(stream, from.peer, false, purpose, cx.now));
        } else {
            self.counters.refused += 1;
            cx.reply(from.path, Message::EndOfStream);
            cx.close(stream);
        }
        room
    }

    /// Handles a message that arrived on a stream.
    pub(crate) fn on_stream_message(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &mut L,
        from: Origin,
        stream: StreamId,
        message: Message<L::Key, L::Item>,
    ) {
        let purpose = if message.is_pull() { Purpose::Answer } else { Purpose::Bulk };
        if !self.admit_stream(cx, from, stream, purpose) {
            return;
        }
        let Some(session) = self.sessions.iter_mut().find(|session| session.stream == stream)
        else {
            return;
        };
        match message {
            // The limit on answers does not allow for the memory that receiving takes.
            Message::Items(_) | Message::Piece { .. } if session.purpose == Purpose::Answer => {
                return cx.reject(from, "items from a peer that only pulls");
            }
            // Items may arrive without an offer.
            Message::Items(_) | Message::Piece { .. } => session.awaits_items = true,
            Message::Cells { .. } => session.is_comparing = true,
            Message::ItemRequest { .. } => session.on_request(),
            _ if message.locates_items() => session.on_located(),
            _ => {}
        }
        match message {
            Message::Items(items) => {
                for item in items.iter() {
                    session.on_received(item);
                }
                self.transfers.on_item(stream);
                self.count_fetched(stream, items.len() as u64);
                for item in items {
                    self.on_item(cx, ledger, item);
                }
            }
            Message::Piece { at, size, bytes } => {
                match session.on_piece(self.config.item, at, size, &bytes) {
                    Ok(None) => {}
                    Ok(Some(item)) => {
                        session.on_received(&item);
                        self.counters.long += 1;
                        self.transfers.on_item(stream);
                        self.count_fetched(stream, 1);
                        self.on_item(cx, ledger, item);
                    }
                    Err(reason) => cx.reject(from, reason),
                }
            }
            // A node that is itself fetching must not donate, or the peer would take a partial copy
            // as complete.
            Message::TransferRequest { .. } if self.fetching.is_some() => {
                self.counters.refused += 1
            }
            Message::TransferRequest { span } => {
                self.counters.served += 1;
                session.start_transfer(span);
            }
            Message::TransferProgress { .. } if !session.is_outbound => {
                cx.reject(from, "transfer progress that was not requested")
            }
            Message::TransferProgress { upto, checksum } => {
                let received = session.received();
                self.on_transfer_progress(cx, ledger, stream, upto, checksum, received);
            }
            Message::EndOfTurn | Message::EndOfStream => {
                session.on_turn_end(matches!(message, Message::EndOfTurn));
                cx.wake(stream);
            }
            Message::Busy => {}
            message => self.on_packet(cx, ledger, from, message),
        }
    }

    /// Writes queued data to a stream that has flow-control credit.
    pub(crate) fn fill_stream(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        stream: StreamId,
        room: &mut Room<'_, Message<L::Key, L::Item>>,
    ) {
        let is_busy = self.is_busy_beside(Destination::Stream(stream));
        let Some(session) = self.sessions.iter_mut().find(|session| session.stream == stream)
        else {
            return;
        };
        if is_busy && !session.awaits_items {
            session.withdraw_requests();
        }
        let stats = session.fill(ledger, &self.config, room);
        self.counters.given += stats.items;
        self.counters.streamed += stats.bytes;
        self.counters.too_long += stats.too_long;
        if session.is_done() {
            cx.set(Timer::Close, Duration::ZERO);
        }
    }

    /// Closes the local side of the streams whose sessions have finished.
    pub(crate) fn close_done(&mut self, cx: &mut RepairContext<'_, L>) {
        for session in self.sessions.iter_mut().filter(|session| session.is_done()) {
            session.on_closed();
            cx.close(session.stream);
        }
    }
}

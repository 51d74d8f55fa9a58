//! The exchange over a stream, for bulk data on a slow link, and for a peer that datagrams do not
//! reach.
//!
//! ```text
//!   initiator                                         responder
//!   Compare{checksum of all ids from a cursor on} ->
//!                                                <-   if equal: End, and close
//!                                                <-   else SYN{first digests from the cursor on}
//!   ACK                                           ->
//!                                                <-   ACK2
//!   the next Compare, or End and close            ->  close
//! ```
//!
//! Each message has exactly one response, so a session buffers one message at a time, and the
//! responder keeps no state.

use crate::table::{Table, checksum_of};
use crate::wire::MAX_LIST;
use crate::{Cx, Difference, MAX_ID, MIN_ID, Meaning, Message, Missing, Outbox, Syn};
use bruit_proto::{Class, Duration, Origin, PeerId, StreamEvent, StreamId};

/// The maximum size of an ACK or ACK2: half of a stream's buffer.
pub(crate) const MAX_MESSAGE_SIZE: usize = 32 * 1024;
/// The maximum number of exchanges in a session, which carry up to 4 MiB each way. The next session
/// transfers the rest.
const MAX_EXCHANGES: u32 = 128;
/// The idle timeout, which allows for one retransmitted SYN. A stalled session keeps the node from
/// trying another peer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// The session that the local node has initiated.
#[derive(Debug)]
pub(super) struct Session {
    stream: StreamId,
    /// The lowest id of the current exchange.
    cursor: PeerId,
    /// The highest id of the current exchange, once its SYN has arrived.
    end: Option<PeerId>,
    /// Whether the ACK of the current exchange left out some state.
    has_more: bool,
    /// The checksums of both sides at the last SYN, and whether they differed from those at the SYN
    /// before.
    checksums: (u64, u64),
    has_progressed: bool,
    exchanges: u32,
}

impl Outbox {
    /// Begins a session with `peer`, unless one is in progress.
    pub(crate) fn catch_up(&mut self, cx: Cx, table: &Table, peer: PeerId) {
        if self.is_stopped || self.session.is_some() {
            return;
        }
        let stream = cx.open(peer, Class::Bulk, IDLE_TIMEOUT);
        cx.label(stream, "state sync");
        self.session = Some(Box::new(Session {
            stream,
            cursor: MIN_ID,
            end: None,
            has_more: false,
            checksums: (0, 0),
            has_progressed: false,
            exchanges: 0,
        }));
        write(cx, stream, checksum_message(table, MIN_ID));
    }

    /// Returns whether a session has begun to transfer the missing state.
    pub(crate) fn is_streaming(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.end.is_some() || session.exchanges > 0)
    }

    /// Returns whether the event has ended the session.
    pub(crate) fn on_stream_event(&mut self, stream: StreamId, event: StreamEvent) -> bool {
        self.session.take_if(|it| it.stream == stream && event != StreamEvent::Opened).is_some()
    }

    /// Handles the messages that begin and end an exchange on a stream. Returns a SYN, ACK or ACK2
    /// that is expected, which the caller answers with the corresponding method below.
    pub(crate) fn on_stream_message(
        &mut self,
        cx: Cx,
        table: &Table,
        from: Origin,
        message: Message,
    ) -> Option<Message> {
        let stream = from.path.stream()?;
        let session = self.session.as_ref().filter(|session| session.stream == stream);
        let is_initiator = session.is_some();
        match Meaning::on_stream(message, session.is_some_and(|session| session.end.is_some())) {
            Meaning::Compare { cursor, checksum } if !is_initiator => {
                if checksum == table.range_checksum(cursor, MAX_ID) {
                    finish_stream(cx, stream);
                } else {
                    self.write_syn(cx, table, stream, cursor);
                }
            }
            Meaning::Plain(step @ (Message::Syn(_) | Message::Ack2(_))) if is_initiator => {
                return Some(step);
            }
            Meaning::Plain(step @ Message::Ack(_)) if !is_initiator => return Some(step),
            Meaning::End if is_initiator => finish_stream(cx, stream),
            Meaning::End => cx.close(stream),
            _ => {
                cx.reject(from, "unexpected endpoint state message on a stream");
                cx.close(stream);
            }
        }
        None
    }

    fn write_syn(&mut self, cx: Cx, table: &Table, stream: StreamId, cursor: PeerId) {
        let last = table.known(cursor, MAX_ID).nth(MAX_LIST as usize - 1);
        let syn = table.syn(cursor, last.map_or(MAX_ID, |(node, _)| node));
        self.syns += 1;
        write(cx, stream, Message::Syn(syn));
    }

    pub(crate) fn write_ack(
        &mut self,
        cx: Cx,
        table: &Table,
        stream: StreamId,
        syn: &Syn,
        mut difference: Difference,
    ) {
        let is_truncated = difference.to_send.len() > MAX_LIST as usize;
        difference.to_send.truncate(MAX_LIST as usize);
        let ack = table.ack(cx, difference, MAX_MESSAGE_SIZE);
        let checksums = (table.checksum(), checksum_of(syn.digests.iter().copied()));
        if let Some(session) = &mut self.session {
            session.end = Some(syn.last);
            session.has_more = ack.more || is_truncated;
            session.has_progressed =
                std::mem::replace(&mut session.checksums, checksums) != checksums;
        }
        self.acks += 1;
        write(cx, stream, Message::Ack(ack));
    }

    pub(crate) fn write_ack2(&mut self, cx: Cx, table: &Table, stream: StreamId, due: &[Missing]) {
        let ack2 = table.ack2(cx, due, MAX_MESSAGE_SIZE);
        self.ack2s += 1;
        write(cx, stream, Message::Ack2(ack2));
    }

    /// Follows an ACK2, which left out some state if `more` is set, with the next exchange if any.
    pub(crate) fn write_next(&mut self, cx: Cx, table: &Table, stream: StreamId, more: bool) {
        match self.session.as_mut().and_then(|session| session.advance(more)) {
            Some(cursor) => write(cx, stream, checksum_message(table, cursor)),
            None => finish_stream(cx, stream),
        }
    }
}

impl Session {
    /// Ends an exchange, whose ACK2 left out some state if `more` is set. Returns the cursor of the
    /// next one, if there is one.
    fn advance(&mut self, more: bool) -> Option<PeerId> {
        let end = self.end.take()?;
        self.exchanges += 1;
        // Without progress, one side refuses what the other sends.
        if !((more || self.has_more) && self.has_progressed) {
            self.cursor = PeerId(end.0 + 1);
        }
        (self.cursor <= MAX_ID && self.exchanges < MAX_EXCHANGES).then_some(self.cursor)
    }
}

fn checksum_message(table: &Table, cursor: PeerId) -> Message {
    Meaning::Compare { cursor, checksum: table.range_checksum(cursor, MAX_ID) }.encode()
}

/// Writes a message. It fails to fit only if the peer has not read the previous one, which ends the
/// session.
fn write(cx: Cx, stream: StreamId, message: Message) {
    if cx.write(stream, message).is_err() {
        cx.close(stream);
    }
}

pub(crate) fn finish_stream(cx: Cx, stream: StreamId) {
    write(cx, stream, Meaning::End.encode());
    cx.close(stream);
}

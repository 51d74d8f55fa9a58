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

use crate::delta::Delta;
use crate::exchange::{MAX_ID, MIN_ID};
use crate::meaning::Meaning;
use crate::message::{Message, Syn};
use crate::state::State;
use crate::table::checksum_of;
use crate::wire::MAX_LIST;
use bruit_proto::{Class, Context, Duration, Origin, PeerId, StreamEvent, StreamId};

/// The maximum size of an ACK or ACK2: half of a stream's buffer.
const MAX_MESSAGE_SIZE: usize = 32 * 1024;
/// The maximum number of exchanges in a session, which carry up to 4 MiB each way. The next session
/// transfers the rest.
const MAX_EXCHANGES: u32 = 128;
/// The idle timeout, which allows for one retransmitted SYN. A stalled session keeps the node from
/// trying another peer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// The session that the local node has initiated.
#[derive(Debug)]
pub(crate) struct Session {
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

impl State {
    /// Reconciles the state of all nodes with `peer` over a stream, in both directions. Does
    /// nothing while an earlier call is in progress.
    pub fn catch_up(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if !self.is_running() || self.session.is_some() {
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
        write(cx, stream, self.checksum_message(MIN_ID));
    }

    /// Returns whether a session has begun to transfer the missing state.
    pub(crate) fn is_streaming(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.end.is_some() || session.exchanges > 0)
    }

    pub(crate) fn on_session_event(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let has_ended =
            |session: &mut Box<Session>| session.stream == stream && event != StreamEvent::Opened;
        if self.session.take_if(has_ended).is_some() {
            self.send_requests(cx);
        }
    }

    pub(crate) fn on_stream_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        message: Message,
    ) {
        // The sender may be a member whose record is still on its way.
        if !self.is_running() || !self.liveness().admits(from.peer, cx.peers) {
            return finish(cx, stream);
        }
        let is_initiator = self.session_on(stream).is_some();
        match self.interpret(from, message) {
            Meaning::Compare { cursor, checksum } if !is_initiator => {
                if checksum == self.checksum_from(cursor) {
                    finish(cx, stream);
                } else {
                    self.send_digests(cx, stream, cursor);
                }
            }
            Meaning::Plain(Message::Syn(syn)) if is_initiator => {
                self.answer_digests(cx, from, stream, &syn);
            }
            Meaning::Plain(Message::Ack(ack)) if !is_initiator => {
                let to_send = self.requested(&ack);
                self.apply_streamed(cx, from, &ack.deltas);
                let ack2 = self.ack2(cx, &to_send, MAX_MESSAGE_SIZE);
                self.counters.ack2s += 1;
                write(cx, stream, Message::Ack2(ack2));
            }
            Meaning::Plain(Message::Ack2(ack2)) if is_initiator => {
                self.apply_streamed(cx, from, &ack2.deltas);
                match self.session.as_mut().and_then(|session| session.advance(ack2.more)) {
                    Some(cursor) => write(cx, stream, self.checksum_message(cursor)),
                    None => finish(cx, stream),
                }
            }
            Meaning::End if is_initiator => finish(cx, stream),
            Meaning::End => cx.close(stream),
            _ => {
                cx.reject(from, "unexpected endpoint state message on a stream");
                cx.close(stream);
            }
        }
    }

    /// Returns the session that this node has initiated on `stream`, if it has.
    pub(crate) fn session_on(&self, stream: StreamId) -> Option<&Session> {
        self.session.as_deref().filter(|session| session.stream == stream)
    }

    fn checksum_from(&self, cursor: PeerId) -> u32 {
        (checksum_of(self.table.digests(cursor, MAX_ID)) >> 32) as u32
    }

    fn checksum_message(&self, cursor: PeerId) -> Message {
        Meaning::Compare { cursor, checksum: self.checksum_from(cursor) }.encode()
    }

    fn send_digests(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, cursor: PeerId) {
        let last = self.table.known(cursor, MAX_ID).nth(MAX_LIST as usize - 1);
        let syn = self.syn(cursor, last.map_or(MAX_ID, |(node, _)| node));
        self.counters.syns += 1;
        write(cx, stream, Message::Syn(syn));
    }

    fn answer_digests(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        syn: &Syn,
    ) {
        self.note_copy_in_syn(from, syn);
        let mut difference = self.examine_syn(cx, syn);
        self.note_digests(cx.now, from, &syn.digests, &difference.wants);
        let is_truncated = difference.to_send.len() > MAX_LIST as usize;
        difference.to_send.truncate(MAX_LIST as usize);
        let ack = self.ack(cx, difference, MAX_MESSAGE_SIZE);
        let checksums = (self.table.checksum(), checksum_of(syn.digests.iter().copied()));
        if let Some(session) = &mut self.session {
            session.end = Some(syn.last);
            session.has_more = ack.more || is_truncated;
            session.has_progressed =
                std::mem::replace(&mut session.checksums, checksums) != checksums;
        }
        self.counters.acks += 1;
        write(cx, stream, Message::Ack(ack));
    }

    fn apply_streamed(&mut self, cx: &mut Context<'_, Self>, from: Origin, deltas: &[Delta]) {
        for delta in deltas {
            // The peer's own changes may have no other way to the cluster. The next exchange fills
            // any gap.
            let push = from.peer == Some(delta.node);
            self.apply_delta(cx, from, delta, push, &mut Vec::new());
        }
    }
}

impl Session {
    pub(crate) fn awaits_ack2(&self) -> bool {
        self.end.is_some()
    }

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

/// Writes a message. It fails to fit only if the peer has not read the previous one, which ends the
/// session.
fn write(cx: &mut Context<'_, State>, stream: StreamId, message: Message) {
    if cx.write(stream, message).is_err() {
        cx.close(stream);
    }
}

fn finish(cx: &mut Context<'_, State>, stream: StreamId) {
    write(cx, stream, Meaning::End.encode());
    cx.close(stream);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::{insert_endpoint, node, turn};
    use bruit_proto::{Path, Protocol, Reader, Wire};

    /// Runs a session from node 1 to node 2, and returns the number of messages.
    fn run_session(mut nodes: [&mut State; 2]) -> usize {
        let mut sent = turn(nodes[0], |state, cx| state.catch_up(cx, PeerId(2)));
        let mut count = 0;
        while let Some(message) = sent.pop() {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert!(bytes.len() <= MAX_MESSAGE_SIZE);
            let message = Message::decode(&mut Reader::new(&bytes)).expect("the message is valid");
            let from =
                Origin { peer: Some(nodes[0].me), path: Path::new(0, Some(StreamId::default())) };
            // The initiator's answer to the last message is not delivered, because the responder
            // has closed.
            let is_last = count > 0 && count % 4 != 3 && message == Meaning::End.encode();
            sent = turn(nodes[1], |state, cx| state.on_message(cx, from, message));
            nodes.reverse();
            count += 1;
            if is_last {
                break;
            }
        }
        count
    }

    /// Each side has more nodes than one SYN can list, and lacks more than one ACK can carry.
    #[test]
    fn one_session_reconciles_large_tables() {
        let mut first = node(1, &[(1, 1_900_000_000, 5)]);
        let mut second = node(2, &[(2, 1_900_000_000, 5)]);
        for id in 3..3_000 {
            let holder = if id < 1_500 && id % 3 != 0 { &mut first } else { &mut second };
            insert_endpoint(&mut holder.table, PeerId(id), 1_900_000_000, id);
        }
        run_session([&mut first, &mut second]);
        assert_eq!((first.nodes().count(), first.checksum()), (2_999, second.checksum()));
        first.session = None;
        assert_eq!(run_session([&mut first, &mut second]), 2, "equal tables cost one checksum");
    }
}

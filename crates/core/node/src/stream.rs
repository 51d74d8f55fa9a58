use crate::idle_timeout::IdleTimeout;
use crate::links::Link;
use bruit_proto::boundary::Mark;
use bruit_proto::{Class, CloseReason, Moved, PeerId, StreamId, Time, Wire};
use bruit_wire::{Channel, Envelope, MAX_FRAME, Mismatch, put_message};
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum number of bytes buffered per stream until its connection accepts them.
///
/// The kernel's buffer keeps the link busy, so more buffering here would only delay later messages.
/// A single larger message is accepted when the buffer is empty.
pub const STREAM_BUFFER_SIZE: usize = 64 * 1024;

/// The idle timeout of an inbound stream, and the timeout for its first frame.
///
/// It allows for three TCP retransmissions, after 1, 2 and 4 s (RFC 6298, sections 2 and 5.5).
pub const INBOUND_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A link is closed after this long without input.
const LINK_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a closed link still receives the packets that were under way.
const LINK_LINGER: Duration = Duration::from_secs(2);

/// A first frame above this size is cut after its first message. Until that arrives, the receiver
/// neither knows what the stream carries nor counts its bytes as activity.
const MAX_FIRST_FRAME: usize = 2 << 10;

/// The bytes reserved in a frame for its length and checksum.
const FRAME_HEADER: usize = 7;

/// The close state of each direction of a stream.
#[derive(Clone, Copy, Debug, Default)]
struct CloseState {
    /// The protocol has closed its side, so it writes nothing more.
    closing: bool,
    /// The half-close has been requested from the driver.
    shut: bool,
    /// The peer has half-closed.
    peer_closed: bool,
}

/// The first reaction of a stream's peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    Replied,
    HungUp,
}

/// A stream's pending output for the driver.
#[derive(Debug, Default)]
pub(crate) struct Flushed {
    /// The bytes to write. May be empty.
    pub(crate) bytes: Vec<u8>,
    /// The number of frames in `bytes`.
    pub(crate) frames: u64,
    /// Whether to half-close after writing `bytes`. Set only once per stream.
    pub(crate) shut: bool,
}

/// The state of one stream, from its open or accept until its close has been reported.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: StreamId,
    /// The peer: the target of an outbound stream, or the sender of the hello. [`PeerId::NONE`]
    /// until it is known.
    pub(crate) peer: PeerId,
    /// Whether the peer opened the stream.
    pub(crate) inbound: bool,
    /// Whether a connection was requested or accepted, so that the driver must be sent a `Drop`.
    pub(crate) connected: bool,
    /// Whether the connection is established.
    pub(crate) open: bool,
    /// Whether the protocol has seen the stream, so that it must be notified of the close.
    pub(crate) known: bool,
    /// Whether the protocol has more to write, so that `fill` is called when there is space.
    pub(crate) wants_write: bool,
    /// Set if the stream carries packets instead of the protocol's messages.
    pub(crate) link: Option<Link>,
    pub(crate) channel: Channel,
    /// The peer's address. For an inbound stream this is the connection's source address.
    pub(crate) address: Option<SocketAddr>,
    /// What the stream is for, and when it was opened. `None` if it is inbound.
    pub(crate) purpose: Option<(&'static str, Time)>,
    /// The incompatibility with the peer, if one was detected.
    pub(crate) mismatch: Option<Mismatch>,
    pub(crate) reaction: Option<Reaction>,
    /// Whether the stream was rejected. It then ignores input and sends only the local hello.
    rejected: bool,
    /// The reason why the stream ended, until it is reported.
    pub(crate) ended: Option<CloseReason>,
    /// When the stream times out, and the reason to report then.
    pub(crate) deadline: (Time, CloseReason),
    /// The idle timeout by which activity extends the deadline, or `None` for a fixed deadline.
    idle_timeout: Option<IdleTimeout>,
    close_state: CloseState,
    /// Whether the peer is outside the node's boundary.
    pub(crate) is_foreign: bool,
    /// The size of the first message with its mark, or zero before it.
    first_size: usize,
    is_marked: bool,
    /// The body of the next frame.
    body: Vec<u8>,
    /// The number of bytes passed to the driver that the connection has not accepted yet.
    unsent: usize,
    has_sent_frame: bool,
}

impl Stream {
    /// Creates an outbound stream.
    pub(crate) fn outbound(
        id: StreamId,
        peer: PeerId,
        at: Option<SocketAddr>,
        class: Class,
        (now, deadline): (Time, Duration),
    ) -> Stream {
        let idle_timeout = (class == Class::Bulk).then(|| IdleTimeout::new(deadline, now));
        let new = Stream::new(id, peer, idle_timeout, (now + deadline, CloseReason::Late));
        Stream {
            known: true,
            purpose: Some(("request", now)),
            address: at,
            channel: Channel::outbound(at),
            ..new
        }
    }

    /// Creates an inbound stream.
    pub(crate) fn inbound(id: StreamId, from: SocketAddr, now: Time) -> Stream {
        let new = Stream::new(
            id,
            PeerId::NONE,
            Some(IdleTimeout::new(INBOUND_IDLE_TIMEOUT, now)),
            (now + INBOUND_IDLE_TIMEOUT, CloseReason::Late),
        );
        Stream { inbound: true, address: Some(from), connected: true, open: true, ..new }
    }

    /// Creates an outbound link. It is for whichever node has the address, as a datagram is.
    pub(crate) fn outbound_link(
        id: StreamId,
        to: SocketAddr,
        link: Link,
        prefers_encryption: bool,
        now: Time,
    ) -> Stream {
        let deadline = (now + LINK_IDLE_TIMEOUT, CloseReason::Late);
        let mut stream = Stream {
            connected: true,
            address: Some(to),
            channel: Channel::for_link(prefers_encryption),
            ..Stream::new(id, PeerId::contact(0), None, deadline)
        };
        stream.become_link(link);
        stream
    }

    /// Makes the stream a link. It gets no mark, because its packets have their own.
    pub(crate) fn become_link(&mut self, link: Link) {
        self.link = Some(link);
        self.idle_timeout = None;
        self.is_marked = true;
    }

    /// Extends a link's life after input.
    pub(crate) fn keep_link(&mut self, now: Time) {
        if self.is_writable() {
            self.deadline.0 = now + LINK_IDLE_TIMEOUT;
        }
    }

    /// Handles the deadline. An idle link is closed in order, so that no packet is lost.
    pub(crate) fn on_deadline(&mut self, now: Time) {
        if self.link.is_some_and(|link| link.session.is_some()) && self.is_writable() {
            self.close();
            self.deadline.0 = now + LINK_LINGER;
        } else {
            self.end(self.deadline.1);
        }
    }

    fn new(
        id: StreamId,
        peer: PeerId,
        idle_timeout: Option<IdleTimeout>,
        deadline: (Time, CloseReason),
    ) -> Stream {
        Stream {
            id,
            peer,
            inbound: false,
            connected: false,
            open: false,
            known: false,
            wants_write: false,
            link: None,
            channel: Channel::inbound(),
            address: None,
            purpose: None,
            mismatch: None,
            reaction: None,
            rejected: false,
            ended: None,
            deadline,
            idle_timeout,
            close_state: CloseState::default(),
            is_foreign: false,
            first_size: 0,
            is_marked: false,
            body: Vec::new(),
            unsent: 0,
            has_sent_frame: false,
        }
    }

    /// Passes an event to the idle timeout, if the stream has one, and updates the deadline.
    pub(crate) fn update_timeout(&mut self, event: impl FnOnce(&mut IdleTimeout)) {
        if let Some(timeout) = &mut self.idle_timeout {
            event(timeout);
            self.deadline.0 = timeout.deadline();
        }
    }

    /// Counts input as activity before its frame is complete, except for a stranger's first frame.
    pub(crate) fn on_received(&mut self, now: Time, bytes: usize) {
        let continues_frame = self.channel.buffered() > 0;
        self.update_timeout(|timeout| timeout.count_input(bytes));
        if self.known {
            self.update_timeout(|timeout| timeout.on_input(now, bytes, continues_frame));
        }
    }

    pub(crate) fn moved(&self) -> Option<Moved> {
        self.idle_timeout.as_ref().map(IdleTimeout::moved)
    }

    /// Returns whether the protocol may still write.
    pub(crate) fn is_writable(&self) -> bool {
        self.ended.is_none() && !self.close_state.closing
    }

    /// Returns the number of message bytes that still fit in the buffer, after allowing for a frame
    /// header.
    pub(crate) fn room(&self) -> usize {
        STREAM_BUFFER_SIZE.saturating_sub(self.unsent + self.body.len() + FRAME_HEADER)
    }

    fn append<M: Wire>(&mut self, message: &M) {
        put_message(&mut self.body, message);
        if self.first_size == 0 {
            self.first_size = self.body.len();
        }
    }

    /// Adds the mark to the first frame, once that can be sent. It follows the first message, by
    /// which the receiver assigns the stream to a protocol.
    pub(crate) fn mark(&mut self, mark: Option<Mark>) {
        let is_due = self.open && !self.body.is_empty() && !self.is_marked;
        self.is_marked |= is_due;
        if let Some(mark) = mark.filter(|_| is_due && self.body.len() + Mark::SIZE <= MAX_FRAME) {
            mark.insert(&mut self.body, self.first_size);
            self.first_size += Mark::SIZE;
        }
    }

    /// Buffers a message if it fits or the buffer is empty. Returns whether it did.
    pub(crate) fn write<M: Wire>(&mut self, message: &M) -> bool {
        let start = self.body.len();
        let room = self.room();
        self.append(message);
        let size = self.body.len() - start;
        assert!(size <= MAX_FRAME, "a message of {size} bytes exceeds the maximum frame size");
        let fits = size <= room || (start == 0 && self.unsent == 0);
        if !fits {
            self.body.truncate(start);
        }
        fits
    }

    /// Buffers a reply, which may exceed the buffer limit up to the size of one frame. Returns
    /// whether it fit.
    pub(crate) fn write_reply<M: Wire>(&mut self, message: &M) -> bool {
        let start = self.body.len();
        self.append(message);
        let fits = self.body.len() <= MAX_FRAME;
        if !fits {
            self.body.truncate(start);
        }
        fits
    }

    /// Returns whether the protocol's `fill` should be called now.
    pub(crate) fn wants_fill(&self) -> bool {
        // Wait until half the buffer is free, to avoid a call for every few bytes of credit.
        self.wants_write
            && self.open
            && self.is_writable()
            && self.unsent + self.body.len() <= STREAM_BUFFER_SIZE / 2
    }

    /// Frames the buffered messages and returns the output for the driver.
    pub(crate) fn flush(&mut self, now: Time, envelope: &Envelope) -> Flushed {
        let mut flushed = Flushed::default();
        if !self.open || self.ended.is_some() {
            return flushed;
        }
        if self.rejected {
            self.channel.write_hello(envelope, self.peer, &mut flushed.bytes);
        }
        if !self.inbound && !self.has_sent_frame && self.body.len() > MAX_FIRST_FRAME {
            let rest = self.body.split_off(self.first_size);
            self.write_frame(now, envelope, &mut flushed);
            self.body.extend(rest);
        }
        self.write_frame(now, envelope, &mut flushed);
        flushed.shut = self.close_state.closing && !self.close_state.shut && self.body.is_empty();
        if flushed.shut {
            self.close_state.shut = true;
            self.channel.end(&mut flushed.bytes);
        }
        self.unsent += flushed.bytes.len();
        flushed
    }

    /// Moves the body to `flushed`, unless it has to wait for the handshake.
    fn write_frame(&mut self, now: Time, envelope: &Envelope, flushed: &mut Flushed) {
        let had_body = !self.body.is_empty();
        self.channel.write(now, envelope, self.peer, &mut self.body, &mut flushed.bytes);
        if had_body && self.body.is_empty() {
            flushed.frames += 1;
            self.has_sent_frame = true;
        }
    }

    /// Closes the protocol's side. A stream that is still connecting and has nothing buffered ends
    /// immediately.
    pub(crate) fn close(&mut self) {
        self.close_state.closing = true;
        if !self.open && self.body.is_empty() {
            self.end(CloseReason::Done);
        }
    }

    /// Rejects the stream: sends only the local hello, so that the peer can identify the mismatch,
    /// and then closes.
    pub(crate) fn reject(&mut self) {
        self.rejected = true;
        self.close_state.closing = true;
    }

    /// Returns whether input on the stream is still processed.
    pub(crate) fn accepts_input(&self) -> bool {
        self.ended.is_none() && !self.rejected
    }

    /// Returns whether this is an outbound stream to a contact that has been written to but has
    /// sent nothing back.
    pub(crate) fn is_unanswered(&self) -> bool {
        let waits =
            self.open && !self.inbound && !self.close_state.closing && self.peer.is_contact();
        waits && self.channel.has_sent_hello() && self.channel.buffered() == 0
    }

    /// Returns whether the stream carries one short request, and so has a fixed deadline.
    pub(crate) fn is_request(&self) -> bool {
        self.idle_timeout.is_none()
    }

    /// Ends the stream after a connection failure. A reset before any reply is recorded as a
    /// hang-up.
    pub(crate) fn on_failure(&mut self, why: CloseReason) {
        if why == CloseReason::Reset {
            self.note_hang_up();
        }
        if self.ended.is_none() && why == CloseReason::Reset && self.is_unanswered() {
            self.mismatch = Some(Mismatch::HungUp);
        }
        self.end(why);
    }

    fn note_hang_up(&mut self) {
        if self.open && self.ended.is_none() && !self.close_state.closing {
            self.reaction.get_or_insert(Reaction::HungUp);
        }
    }

    /// Records that the connection accepted `bytes` bytes.
    pub(crate) fn on_sent(&mut self, bytes: usize) {
        self.unsent = self.unsent.saturating_sub(bytes);
    }

    /// Handles the peer's half-close. It counts as a reset in the middle of a frame, or on an
    /// encrypted stream without its end marker.
    pub(crate) fn on_half_close(&mut self) {
        self.close_state.peer_closed = true;
        self.update_timeout(IdleTimeout::on_half_close);
        self.note_hang_up();
        // A contact is known only by address, so it must identify itself before closing.
        if self.is_unanswered() {
            self.on_failure(CloseReason::Reset);
        } else if self.channel.is_incomplete() || (self.inbound && self.peer == PeerId::NONE) {
            self.end(CloseReason::Reset);
        } else if self.link.is_some() {
            self.close();
        }
    }

    /// Ends the stream. Only the first reason is kept.
    pub(crate) fn end(&mut self, why: CloseReason) {
        self.ended.get_or_insert(why);
    }

    /// Returns the reason why the stream ended, or `None` if it has not. A clean close of both
    /// sides is [`Why::Done`].
    pub(crate) fn end_reason(&self) -> Option<CloseReason> {
        let CloseState { shut, peer_closed, .. } = self.close_state;
        self.ended.or((shut && peer_closed && self.unsent == 0).then_some(CloseReason::Done))
    }
}

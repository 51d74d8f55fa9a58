use bruit_proto::boundary::Mark;
use bruit_proto::{Class, CloseReason, PeerId, StreamId, Time, Wire};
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

/// The part of a frame that restarts the idle timeout. On a slow link a whole frame can take longer
/// than that, but a trickle of bytes must not keep a stream open.
const MIN_PROGRESS: usize = 4 << 10;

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
    idle_timeout: Option<Duration>,
    close_state: CloseState,
    /// Whether the peer is outside the node's boundary.
    pub(crate) is_foreign: bool,
    /// The size of the first message, or zero before it.
    first_size: usize,
    is_marked: bool,
    /// The body of the next frame.
    body: Vec<u8>,
    /// The number of bytes passed to the driver that the connection has not accepted yet.
    unsent: usize,
    /// The number of bytes that have arrived since the deadline was last extended.
    arrived: usize,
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
        let idle_timeout = (class == Class::Bulk).then_some(deadline);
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
            Some(INBOUND_IDLE_TIMEOUT),
            (now + INBOUND_IDLE_TIMEOUT, CloseReason::Late),
        );
        Stream { inbound: true, address: Some(from), connected: true, open: true, ..new }
    }

    fn new(
        id: StreamId,
        peer: PeerId,
        idle_timeout: Option<Duration>,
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
            arrived: 0,
        }
    }

    /// Restarts the idle timeout, after a frame or [`MIN_PROGRESS`] bytes of one have arrived, or
    /// the connection has accepted output.
    pub(crate) fn extend_deadline(&mut self, now: Time) {
        self.arrived = 0;
        if let Some(idle_timeout) = self.idle_timeout {
            self.deadline.0 = now + idle_timeout;
        }
    }

    /// Counts input as activity before its frame is complete, except for a stranger's first frame.
    pub(crate) fn on_received(&mut self, now: Time, bytes: usize) {
        self.arrived = self.arrived.saturating_add(bytes);
        if self.known && self.arrived >= MIN_PROGRESS {
            self.extend_deadline(now);
        }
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
    /// which earlier releases assign the stream to a protocol.
    pub(crate) fn mark(&mut self, mark: Option<Mark>) {
        let is_due = self.open && !self.body.is_empty() && !self.is_marked;
        self.is_marked |= is_due;
        if let Some(mark) = mark.filter(|_| is_due && self.body.len() + Mark::SIZE <= MAX_FRAME) {
            mark.insert(&mut self.body, self.first_size);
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
        let had_body = !self.body.is_empty();
        self.channel.write(now, envelope, self.peer, &mut self.body, &mut flushed.bytes);
        flushed.frames = u64::from(had_body && self.body.is_empty());
        flushed.shut = self.close_state.closing && !self.close_state.shut && self.body.is_empty();
        if flushed.shut {
            self.close_state.shut = true;
            self.channel.end(&mut flushed.bytes);
        }
        self.unsent += flushed.bytes.len();
        flushed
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
        self.note_hang_up();
        // A contact is known only by address, so it must identify itself before closing.
        if self.is_unanswered() {
            self.on_failure(CloseReason::Reset);
        } else if self.channel.is_incomplete() || (self.inbound && self.peer == PeerId::NONE) {
            self.end(CloseReason::Reset);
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

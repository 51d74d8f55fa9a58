//! The inputs of a node that concern streams: the events of a connection, its hello and its frames.

use super::Node;
use super::link_input::opens_link;
use crate::blocked_tcp::BlockedTcp;
use crate::settings::Now;
use crate::stream::{Reaction, Stream};
use crate::streams::MAX_INBOUND;
use bruit_proto::{CloseReason, Origin, Path, Protocol, StreamEvent, StreamId, Wire};
use bruit_wire::{Channel, Hello, Mismatch, StreamItem};
use std::net::SocketAddr;

impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    /// Registers an inbound connection. Returns `None` if there are too many, in which case the
    /// driver must drop it.
    ///
    /// The peer is identified by its hello, not by `from`.
    pub fn stream_accepted(&mut self, now: Now, from: SocketAddr) -> Option<StreamId> {
        self.enter(now);
        if self.effects.streams.inbound() >= MAX_INBOUND {
            self.effects.counters.drop().inbound_full += 1;
            return None;
        }
        let id = self.effects.streams.next_id();
        self.effects.streams.add(Box::new(Stream::inbound(id, from, now.mono)));
        Some(id)
    }

    /// Reports that an outbound connection was established.
    pub fn stream_opened(&mut self, now: Now, stream: StreamId) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream).filter(|s| !s.open) else { return };
        s.open = true;
        let is_known = s.known;
        s.wants_write = is_known;
        s.update_timeout(|timeout| timeout.on_delay(now.mono));
        if let Some(diagnostics) = &mut self.effects.diagnostics {
            diagnostics.blocked_tcp = BlockedTcp::default();
        }
        self.effects.touch(stream);
        if is_known {
            self.turn(|p, cx| p.on_stream(cx, stream, StreamEvent::Opened));
        }
        self.settle();
    }

    /// Handles bytes received on a stream. They must be in order but may be split anywhere.
    pub fn stream_receive(&mut self, now: Now, stream: StreamId, bytes: &[u8]) {
        self.enter(now);
        self.effects.counters.streams.bytes_received += bytes.len() as u64;
        let Some(s) = self.effects.streams.get(stream).filter(|s| s.accepts_input()) else {
            return;
        };
        s.reaction = Some(Reaction::Replied);
        s.on_received(now.mono, bytes.len());
        let Some(mut channel) = self.effects.streams.take_channel(stream) else { return };
        channel.push(bytes);
        let mut packets = Vec::new();
        self.read_frames(stream, &mut channel, &mut packets);
        if !self.effects.streams.restore_channel(stream, channel) {
            self.effects.counters.drop().held_full += 1;
            self.effects.touch(stream);
        }
        self.receive_on_link(stream, &packets);
        self.settle();
    }

    /// Reports that the connection accepted `bytes` more bytes of output, which frees space in the
    /// stream's buffer.
    pub fn stream_sent(&mut self, now: Now, stream: StreamId, bytes: usize) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.on_sent(bytes);
        s.update_timeout(|timeout| timeout.on_output(now.mono, bytes));
        self.effects.touch(stream);
        self.settle();
    }

    /// Reports that the peer half-closed the connection (FIN).
    pub fn stream_ended(&mut self, now: Now, stream: StreamId) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.on_half_close();
        self.effects.touch(stream);
        self.settle();
    }

    /// Reports that a connection attempt failed or an established connection broke.
    pub fn stream_failed(&mut self, now: Now, stream: StreamId, why: CloseReason) {
        self.enter(now);
        let Some(s) = self.effects.streams.get(stream) else { return };
        s.on_failure(why);
        self.effects.touch(stream);
        self.settle();
    }

    fn read_frames(&mut self, stream: StreamId, channel: &mut Channel, packets: &mut Vec<Vec<u8>>) {
        while let Some(s) = self.effects.streams.get(stream).filter(|s| s.accepts_input()) {
            match channel.next(&self.effects.envelope) {
                Ok(None) => return,
                Ok(Some(StreamItem::Hello(hello))) => self.on_hello(stream, hello),
                Ok(Some(StreamItem::Body(body)))
                    if !s.known && (s.link.is_some() || opens_link(body)) =>
                {
                    let address = s.address;
                    self.effects.counters.streams.received += 1;
                    if let Err(why) = self.read_link_frame(stream, body, packets) {
                        self.effects.reject_from(None, address, why.0);
                        self.effects.reset_stream(stream);
                    }
                }
                Ok(Some(StreamItem::Body(body))) => {
                    s.update_timeout(|timeout| timeout.on_frame(self.effects.now));
                    s.known = true;
                    let origin =
                        Origin { peer: Some(s.peer), path: Path::new(s.peer.0, Some(stream)) };
                    self.effects.counters.streams.received += 1;
                    if !self.deliver(origin, body) {
                        self.effects.reset_stream(stream);
                    }
                }
                Err(why) => {
                    let is_first_reply = !s.inbound && s.peer.is_contact();
                    s.mismatch =
                        Mismatch::of(why).or(is_first_reply.then_some(Mismatch::OtherProtocol));
                    let address = s.address;
                    self.effects.reject_from(None, address, why.0);
                    self.effects.reset_stream(stream);
                }
            }
        }
    }

    /// Handles a stream's hello. It does not extend the stream's deadline, because a hello may be
    /// replayed.
    fn on_hello(&mut self, stream: StreamId, hello: Hello) {
        let Some(s) = self.effects.streams.get(stream) else { return };
        let is_wrong_peer = !s.inbound && !s.peer.is_contact() && s.peer != hello.sender;
        s.peer = hello.sender;
        if hello.sender == self.effects.me {
            self.on_hello_with_own_id(stream);
        } else if is_wrong_peer {
            let address = s.address;
            self.effects.reject_from(None, address, "stream answered by another node");
            self.effects.reset_stream(stream);
        } else {
            // An encrypted stream now has output: its side of the handshake, or messages that
            // waited for the handshake.
            self.effects.touch(stream);
        }
    }

    /// Handles a hello with the local node's id. Either the node has connected to its own address,
    /// in which case it holds both ends of the connection, or another node has the same name.
    fn on_hello_with_own_id(&mut self, stream: StreamId) {
        self.effects.counters.reject("stream from a sender with this node's name");
        let awaits_hello = self.effects.streams.has_unanswered_outbound();
        let own_id_stream =
            &mut self.effects.diagnostics.get_or_insert_default().mismatches.own_id_stream;
        let Some(s) = self.effects.streams.get(stream) else { return };
        if s.inbound {
            *own_id_stream = Some(stream);
            s.mismatch = (!awaits_hello).then_some(Mismatch::Name);
            s.reject();
            self.effects.touch(stream);
        } else {
            s.mismatch =
                Some(if *own_id_stream > Some(stream) { Mismatch::Itself } else { Mismatch::Name });
            self.effects.reset_stream(stream);
        }
    }
}

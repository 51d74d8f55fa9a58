use crate::address_book::{AddressBook, Destination};
use crate::counters::{Counters, Group};
use crate::diagnostics::Diagnostics;
use crate::failures::Failure;
use crate::output::Output;
use crate::scratch::Scratch;
use crate::stream::Stream;
use crate::streams::{MAX_OUTBOUND, Streams};
use crate::tap::{Direction, Tap, Tapped};
use bruit_proto::boundary::{Boundary, Mark};
use bruit_proto::{
    Batch, Class, CloseReason, Flush, MAX_PER_TURN, Malformed, Moved, Origin, Path, PeerId, Peers,
    Protocol, Receipt, Record, Sink, StreamId, Tick, Time, Timers, Wire,
};
use bruit_wire::{DEFAULT_PACKET, Envelope, Packer, is_encrypted};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The delay before a stream fails for which no connection could be attempted. It must not fail in
/// the same call, or a protocol that retries immediately would loop forever.
const UNCONNECTED_FAILURE_DELAY: Duration = Duration::from_millis(1);

/// The minimum timer delay. With a delay of zero, two timers that set each other would stop time
/// from advancing.
pub const MIN_TIMER_DELAY: Duration = Duration::from_micros(1);

/// Collects the effects of the protocol's turns during one call into the node, until the call is
/// settled.
pub(crate) struct EffectSink<P: Protocol> {
    pub(crate) me: PeerId,
    pub(crate) envelope: Envelope,
    pub(crate) now: Time,
    pub(crate) timers: Timers<P::Timer>,
    pub(crate) book: AddressBook,
    pub(crate) streams: Streams,
    pub(crate) scratch: Option<Box<Scratch<P::Event>>>,
    pub(crate) counters: Counters,
    /// The packet tap. `None` unless it is enabled.
    pub(crate) tap: Option<Box<Tap>>,
    pub(crate) diagnostics: Option<Box<Diagnostics>>,
    packet: u32,
    pub(crate) group: Option<Box<Group>>,
    pub(crate) boundary: Option<Box<Boundary>>,
    receipts: u64,
    effect_count: u32,
}

impl<P: Protocol> EffectSink<P> {
    pub(crate) fn new(
        me: PeerId,
        envelope: Envelope,
        packet: usize,
        group: Option<SocketAddr>,
    ) -> Self {
        EffectSink {
            me,
            envelope,
            now: Time::ZERO,
            timers: Timers::default(),
            book: AddressBook::default(),
            streams: Streams::default(),
            scratch: None,
            counters: Counters::default(),
            tap: None,
            diagnostics: None,
            packet: u32::try_from(packet).unwrap_or(u32::MAX),
            group: group.map(|address| Box::new(Group::new(address))),
            boundary: None,
            receipts: 0,
            effect_count: 0,
        }
    }

    /// Resets the effect count at the start of a turn.
    pub(crate) fn begin_turn(&mut self) {
        self.effect_count = 0;
    }

    fn mark(&self, to: PeerId) -> Option<Mark> {
        self.boundary.as_ref()?.mark(to)
    }

    pub(crate) fn refuses(&self, mark: Option<Mark>) -> bool {
        self.boundary.as_ref().zip(mark).is_some_and(|(boundary, mark)| boundary.refuses(mark))
    }

    /// Returns the bytes that a packet to `to` must leave free for its mark.
    fn mark_size(&self, to: PeerId) -> usize {
        self.mark(to).map_or(0, |_| Mark::SIZE)
    }

    fn marked_draft(&self, to: PeerId, packer: Packer) -> Vec<u8> {
        let mut draft = packer.into_draft();
        if let Some(mark) = self.mark(to) {
            mark.insert(&mut draft, Envelope::HEADER);
        }
        draft
    }

    /// Finishes a packet and sends it. An encrypted packet is held back until the receiver's
    /// session is known.
    pub(crate) fn dispatch(&mut self, to: Destination, packer: Packer) {
        let draft = self.marked_draft(to.peer, packer);
        let body = self.samples().then(|| draft[Envelope::HEADER..].to_vec());
        let closed = self.envelope.finish(self.now, to.peer, to.address, draft);
        if let ([Some(bytes), _], Some(body)) = (&closed, body) {
            self.tap(Direction::Out, to, bytes, body);
        }
        for bytes in closed.into_iter().flatten() {
            self.send_packet(to, bytes);
        }
    }

    /// Returns whether the tap is enabled and samples the next packet.
    pub(crate) fn samples(&mut self) -> bool {
        let now = self.now;
        self.tap.as_mut().is_some_and(|tap| tap.samples(now))
    }

    /// Stores a packet's plaintext `body` in the tap.
    pub(crate) fn tap(
        &mut self,
        direction: Direction,
        peer: Destination,
        packet: &[u8],
        body: Vec<u8>,
    ) {
        let Destination { peer, address } = peer;
        let number = 0;
        let at = self.now;
        let bytes = packet.len();
        let sealed = is_encrypted(packet);
        if let Some(tap) = &mut self.tap {
            tap.push(Tapped { number, at, direction, peer, address, bytes, sealed, body });
        }
    }

    /// Counts a finished datagram and queues it for the driver.
    pub(crate) fn send_datagram(&mut self, to: SocketAddr, bytes: Vec<u8>) {
        self.counters.datagrams.sent += 1;
        self.counters.datagrams.bytes_sent += bytes.len() as u64;
        self.counters.datagrams.largest_sent =
            self.counters.datagrams.largest_sent.max(bytes.len() as u64);
        self.output(Output::Packet { to, bytes });
    }

    pub(crate) fn output(&mut self, output: Output<P::Event>) {
        self.scratch.get_or_insert_default().outputs.push_back(output);
    }

    /// Marks a stream for processing once the turns of this call have ended.
    pub(crate) fn touch(&mut self, stream: StreamId) {
        self.scratch.get_or_insert_default().touch(stream);
    }

    pub(crate) fn reset_stream(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get(id) {
            stream.end(CloseReason::Reset);
            self.touch(id);
        }
    }

    /// Counts and reports input that is not acceptable.
    pub(crate) fn reject_from(
        &mut self,
        peer: Option<PeerId>,
        address: Option<SocketAddr>,
        why: &'static str,
    ) {
        self.counters.reject(why);
        self.fail((Failure::RECEIVE, why), peer, address);
    }

    /// Reports a failed exchange and its reason, if the driver logs them.
    pub(crate) fn fail(
        &mut self,
        cause: (&'static str, &'static str),
        peer: Option<PeerId>,
        address: Option<SocketAddr>,
    ) {
        if let Some(failures) =
            self.diagnostics.as_mut().and_then(|diagnostics| diagnostics.failures.as_mut())
        {
            let address = address.or_else(|| self.book.find(peer?));
            failures.add(self.now, cause, peer.filter(|peer| *peer != PeerId::NONE), address);
        }
    }

    fn count_effect(&mut self) {
        self.effect_count += 1;
        assert!(
            self.effect_count <= MAX_PER_TURN,
            "protocol produced more than {MAX_PER_TURN} effects in one turn"
        );
    }
}

impl<P: Protocol> EffectSink<P>
where
    P::Message: Wire,
{
    fn enqueue(&mut self, to: Destination, message: &P::Message) {
        assert!(to.peer != self.me, "message addressed to the local node: {message:?}");
        let mark_size = self.mark_size(to.peer);
        let EffectSink { scratch, book, envelope, packet, .. } = self;
        let new = || Packer::new(envelope, book.limit(to.address, *packet as usize) - mark_size);
        let draft = scratch.get_or_insert_default().draft(to, new);
        match draft.packer.append(envelope, message) {
            Ok(None) => {}
            Ok(Some(full)) => self.dispatch(to, full),
            Err(_) => {
                if let Some(packer) = self.pack_alone(to, message) {
                    self.dispatch(to, packer);
                }
            }
        }
    }

    /// Packs one message into a packet of its own, which may exceed a configured limit below the
    /// default; IP then fragments it.
    ///
    /// Protocols rely on [`MAX_MESSAGE`](bruit_proto::MAX_MESSAGE) and would resend a dropped
    /// message forever.
    fn pack_alone(&mut self, to: Destination, message: &P::Message) -> Option<Packer> {
        let limit = self.book.limit(to.address, (self.packet as usize).max(DEFAULT_PACKET));
        let mut packer = Packer::new(&self.envelope, limit - self.mark_size(to.peer));
        if packer.push(message) {
            return Some(packer);
        }
        self.counters.drop().too_large += 1;
        None
    }

    fn reply_on_stream(&mut self, id: StreamId, message: &P::Message) {
        let Some(stream) = self.streams.get(id).filter(|s| s.is_writable()) else {
            return self.counters.drop().stream_over += 1;
        };
        // Reset the stream rather than drop a message from the middle of it.
        if !stream.write_reply(message) {
            stream.end(CloseReason::Reset);
            self.counters.drop().stream_overflow += 1;
        }
        self.touch(id);
    }
}

impl<P: Protocol> Sink<P> for EffectSink<P>
where
    P::Message: Wire,
{
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.count_effect();
        assert!(to != self.me, "message addressed to the local node: {message:?}");
        match self.book.find(to) {
            Some(address) => self.enqueue(Destination { peer: to, address }, &message),
            None => self.counters.drop().unknown_peer += 1,
        }
    }

    /// Sends the message in a packet of its own. A piggybacked digest would make all receivers
    /// reply at once.
    fn send_group(&mut self, peers: &dyn Peers, message: P::Message) {
        self.count_effect();
        assert!(message.for_group(), "message is not allowed in a multicast group: {message:?}");
        let Some(group) = self.group.as_ref().map(|group| group.address) else { return };
        let to = Destination { peer: PeerId::NONE, address: group };
        let Some(packer) = self.pack_alone(to, &message) else { return };
        let draft = self.marked_draft(PeerId::NONE, packer);
        let body = self.samples().then(|| draft[Envelope::HEADER..].to_vec());
        // The neighbours of an overlay are members outside the table.
        let known = self.book.records().map(|(peer, _)| peer);
        let members = known.filter(|peer| *peer != self.me && peers.is_member(*peer));
        let listed = (0..peers.len()).map(|i| peers.get(i));
        let bytes = self.envelope.finish_group(listed.chain(members), draft);
        if let Some(body) = body {
            self.tap(Direction::Out, to, &bytes, body);
        }
        if let Some(group) = &mut self.group {
            group.sent += 1;
        }
        self.send_datagram(group, bytes);
    }

    fn reply(&mut self, path: Path, message: P::Message) {
        self.count_effect();
        if let Some(stream) = path.stream() {
            return self.reply_on_stream(stream, &message);
        }
        match self.book.reply_destination(path) {
            Some(to) => self.enqueue(to, &message),
            None => self.counters.drop().forgotten_path += 1,
        }
    }

    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        self.count_effect();
        assert!(to != self.me, "stream opened to the local node");
        let id = self.streams.next_id();
        let full = self.streams.outbound() >= MAX_OUTBOUND;
        let address = if full { None } else { self.book.find(to) };
        let mut stream = Stream::outbound(id, to, address, class, (self.now, deadline));
        match address {
            Some(address) => {
                stream.connected = true;
                let hello = self.envelope.discovery_hello(self.now, to, address);
                if let Some(hello) = hello {
                    self.send_packet(Destination { peer: to, address }, hello);
                }
                self.output(Output::Dial { stream: id, to: address });
            }
            None => stream.deadline = (self.now + UNCONNECTED_FAILURE_DELAY, CloseReason::Refused),
        }
        if full {
            self.counters.drop().outbound_full += 1;
        }
        self.streams.add(Box::new(stream));
        id
    }

    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.count_effect();
        let Some(s) = self.streams.get(stream).filter(|s| s.is_writable()) else {
            return Err(message);
        };
        if !s.write(&message) {
            s.wants_write = true;
            return Err(message);
        }
        self.touch(stream);
        Ok(())
    }

    fn wake(&mut self, stream: StreamId) {
        self.count_effect();
        if let Some(s) = self.streams.get(stream) {
            s.wants_write = true;
            self.touch(stream);
        }
    }

    fn close(&mut self, stream: StreamId) {
        self.count_effect();
        if let Some(s) = self.streams.get(stream) {
            s.close();
            self.touch(stream);
        }
    }

    fn set(&mut self, timer: P::Timer, after: Duration) {
        self.count_effect();
        self.timers.set(timer, self.now + after.max(MIN_TIMER_DELAY));
    }

    fn cancel(&mut self, timer: P::Timer) {
        self.count_effect();
        self.timers.cancel(timer);
    }

    fn join_tick(&mut self) -> Option<Tick> {
        self.scratch.get_or_insert_default().is_periodic = true;
        None
    }

    fn persist(&mut self, batch: Batch) -> Receipt {
        self.persist_with(batch, Flush::Now)
    }

    fn persist_with(&mut self, batch: Batch, flush: Flush) -> Receipt {
        self.count_effect();
        self.receipts += 1;
        let receipt = Receipt(self.receipts);
        self.output(Output::Persist { receipt, batch, flush });
        receipt
    }

    fn write_ahead(&mut self, key: Vec<u8>) {
        self.count_effect();
        self.output(Output::WriteAhead(key));
    }

    fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        let session = record.map(|record| record.session());
        let is_new_process = self.session_of(peer) != session;
        if is_new_process && let Some(diagnostics) = &mut self.diagnostics {
            diagnostics.blocked_tcp.forget(peer);
        }
        if let Some(record) = record {
            self.prepare_links(record, is_new_process);
        }
        self.book.set_record(peer, record);
        self.envelope.set_peer_session(peer, session, self.book.find(peer));
    }

    fn reject(&mut self, from: Origin, why: &'static str) {
        if why == Malformed::UNKNOWN.0 {
            self.counters.drop().unknown_message += 1;
        } else {
            self.reject_from(from.peer, None, why);
        }
    }

    fn moved(&self, stream: StreamId) -> Option<Moved> {
        self.streams.moved(stream)
    }

    fn set_boundary(&mut self, boundary: Option<Boundary>) {
        self.boundary = boundary.map(Box::new);
    }

    fn label(&mut self, stream: StreamId, exchange: &'static str) {
        if let Some((name, _)) = self.streams.get(stream).and_then(|s| s.purpose.as_mut()) {
            *name = exchange;
        }
    }

    fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        self.fail((exchange, reason), Some(peer), None);
    }

    fn notify(&mut self, event: P::Event) {
        self.count_effect();
        self.output(Output::Event(event));
    }
}

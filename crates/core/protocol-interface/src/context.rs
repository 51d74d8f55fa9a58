use crate::boundary::Boundary;
use crate::compose::{Part, PartSink, Wiring};
use crate::peer::{PeerId, Peers};
use crate::protocol::Protocol;
use crate::record::Record;
use crate::rng::Rng;
use crate::stream::{Class, Moved, Origin, Path, StreamId};
use crate::tick::Tick;
use crate::time::{Time, Wall};
use std::sync::Arc;
use std::time::Duration;

/// Identifies one call of [`Context::persist`]. The outcome arrives later, in
/// [`Protocol::on_stored`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct Receipt(pub u64);

/// The error for a batch that could not be persisted because the disk failed or is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PersistError;

/// An atomic batch of writes. A key with a value is stored, and a key with `None` is deleted.
pub type Batch = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// When a batch must become durable. It is appended to the log at once in both cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// At once, together with all earlier batches of its protocol.
    Now,
    /// With the next batch that cannot wait, or after [`Flush::DELAY`].
    Later,
}

impl Flush {
    /// The longest that a flush is put off, which leaves the disk the rest of a second.
    pub const DELAY: Duration = Duration::from_millis(900);
}

/// Receives the effects of a turn. Nodes, harnesses and compositions implement it; protocols use it
/// through [`Context`].
pub trait Sink<P: Protocol> {
    /// Sends a message to a peer by datagram, for [`Context::send`].
    fn send(&mut self, to: PeerId, message: P::Message);
    /// Sends a message by IP multicast, for [`Context::send_group`], in a form that all `peers` can
    /// read. By default the message is dropped.
    fn send_group(&mut self, peers: &dyn Peers, message: P::Message) {
        let _ = (peers, message);
    }
    /// Sends a message back along `path`, for [`Context::reply`].
    fn reply(&mut self, path: Path, message: P::Message);
    /// Opens a stream to a peer, for [`Context::open`].
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId;
    /// Writes a message to a stream or returns it, for [`Context::write`].
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message>;
    /// Schedules a call of [`Protocol::fill`] for a stream, for [`Context::wake`].
    fn wake(&mut self, stream: StreamId);
    /// Closes the local side of a stream, for [`Context::close`].
    fn close(&mut self, stream: StreamId);
    /// Sets or reschedules a timer, for [`Context::set`].
    fn set(&mut self, timer: P::Timer, after: Duration);
    /// Cancels a timer, for [`Context::cancel`].
    fn cancel(&mut self, timer: P::Timer);
    /// Applies [`Context::set_tick`]. Only a composition has a tick.
    #[doc(hidden)]
    fn set_tick(&mut self, _tick: Tick) {}
    /// Applies [`Context::join_tick`].
    #[doc(hidden)]
    fn join_tick(&mut self) -> Option<Tick> {
        None
    }
    /// Starts persisting a batch, for [`Context::persist`].
    fn persist(&mut self, batch: Batch) -> Receipt;
    /// Starts persisting a batch, for [`Context::persist_with`]. By default it is flushed at once.
    fn persist_with(&mut self, batch: Batch, flush: Flush) -> Receipt {
        let _ = flush;
        self.persist(batch)
    }
    /// Writes a key ahead of later notifications, for [`Context::write_ahead`]. By default the key
    /// is dropped.
    fn write_ahead(&mut self, key: Vec<u8>) {
        let _ = key;
    }
    /// Updates or removes a peer's address book entry, for [`Context::set_peer_record`].
    fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>);
    /// Counts an invalid message, for [`Context::reject`].
    fn reject(&mut self, from: Origin, reason: &'static str);
    /// Returns whether the turn is a call of [`Protocol::fill`], for [`Context::is_filling`].
    fn is_filling(&self) -> bool {
        false
    }
    /// Returns what has moved on a stream, for [`Context::moved`]. By default that is unknown.
    fn moved(&self, stream: StreamId) -> Option<Moved> {
        let _ = stream;
        None
    }
    /// Applies [`Context::set_boundary`]. Ignored by default.
    #[doc(hidden)]
    fn set_boundary(&mut self, _boundary: Option<Boundary>) {}
    /// Names the exchange on a stream, for [`Context::label`]. Ignored by default.
    fn label(&mut self, stream: StreamId, exchange: &'static str) {
        let _ = (stream, exchange);
    }
    /// Logs a failed exchange, for [`Context::report`]. Ignored by default.
    fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        let _ = (peer, exchange, reason);
    }
    /// Emits an event, for [`Context::notify`].
    fn notify(&mut self, event: P::Event);
}

/// The inputs and effects available to a protocol during one turn (one callback or command).
pub struct Context<'a, P: Protocol> {
    /// The local node's monotonic time. It does not advance within a turn.
    pub now: Time,
    /// The local node's wall-clock time, for timestamps and display.
    pub wall: Wall,
    /// This protocol's deterministic random number generator.
    pub rng: &'a mut Rng,
    /// The peers that this protocol may contact.
    pub peers: &'a dyn Peers,
    pub(crate) sink: &'a mut dyn Sink<P>,
}

impl<'a, P: Protocol> Context<'a, P> {
    /// Creates a context. Nodes and harnesses call this; protocols only receive one.
    pub fn new(
        now: Time,
        wall: Wall,
        rng: &'a mut Rng,
        peers: &'a dyn Peers,
        sink: &'a mut dyn Sink<P>,
    ) -> Self {
        Context { now, wall, rng, peers, sink }
    }

    /// Sends `message` to a peer by datagram, which may be lost. It is dropped if the address book
    /// has no entry for the peer.
    pub fn send(&mut self, to: PeerId, message: P::Message) {
        self.sink.send(to, message);
    }

    /// Sends `message` once to all nodes on the local link by IP multicast. It is dropped if the
    /// node has no multicast group.
    ///
    /// The set of receivers is unknown, so a protocol must not rely on this alone. The message must
    /// be [allowed for multicast](crate::Wire::for_group).
    pub fn send_group(&mut self, message: P::Message) {
        self.sink.send_group(self.peers, message);
    }

    /// Replies to a received message: on its stream if it has one, otherwise by datagram to its
    /// source address.
    pub fn reply(&mut self, path: Path, message: P::Message) {
        self.sink.reply(path, message);
    }

    /// Opens a stream to a peer or a contact. `deadline` counts from now, and [`Class`] determines
    /// what it covers. An idle timeout is lengthened by two round trips to the peer.
    pub fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        let delay = match class {
            Class::Ask => Duration::ZERO,
            Class::Bulk => self.peers.round_trip(to) * 2,
        };
        self.sink.open(to, class, deadline.saturating_add(delay))
    }

    /// Writes `message` to a stream. Returns the message if the stream is closed or its buffer is
    /// full; in the latter case, wait for [`fill`](Protocol::fill).
    pub fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.sink.write(stream, message)
    }

    /// Requests a call of [`fill`](Protocol::fill) as soon as the stream has send credit. Use it
    /// when there is new data to send.
    pub fn wake(&mut self, stream: StreamId) {
        self.sink.wake(stream);
    }

    /// Closes the local side of a stream. `Closed(Done)` is delivered once both sides have closed.
    pub fn close(&mut self, stream: StreamId) {
        self.sink.close(stream);
    }

    /// Returns the bulk data that has moved on an inbound or [`Class::Bulk`] stream. Returns `None`
    /// once the stream has closed, during [`fill`](Protocol::fill), and if the driver passes
    /// messages without encoding them.
    pub fn moved(&self, stream: StreamId) -> Option<Moved> {
        self.sink.moved(stream)
    }

    /// Sets a timer to fire after `after`, replacing its previous deadline if it is already set.
    pub fn set(&mut self, timer: P::Timer, after: Duration) {
        self.sink.set(timer, after);
    }

    /// Tells the other protocols of the node that this one wakes it every `period` from now on.
    #[doc(hidden)]
    pub fn set_tick(&mut self, period: Duration) {
        self.join_tick();
        self.sink.set_tick(Tick { next: self.now + period, period });
    }

    /// Returns the node's tick, and marks this turn as periodic work. Such turns share a wake-up
    /// but no packet, so that a path that drops large packets still passes a probe.
    #[doc(hidden)]
    pub fn join_tick(&mut self) -> Option<Tick> {
        self.sink.join_tick()
    }

    /// Moves the `delay` of periodic work by up to half, to a time at which the node wakes for its
    /// next probe.
    pub fn round_to_tick(&mut self, delay: Duration) -> Duration {
        self.join_tick().and_then(|tick| tick.round(self.now, delay)).unwrap_or(delay)
    }

    /// Cancels a timer. Does nothing if the timer is not set.
    pub fn cancel(&mut self, timer: P::Timer) {
        self.sink.cancel(timer);
    }

    /// Starts persisting a batch. [`Protocol::on_stored`] reports the outcome under the returned
    /// receipt.
    pub fn persist(&mut self, batch: Batch) -> Receipt {
        self.sink.persist(batch)
    }

    /// Like [`persist`](Context::persist), but lets a batch that nobody waits for share a later
    /// flush of the disk. Its outcome arrives only after that flush.
    pub fn persist_with(&mut self, batch: Batch, flush: Flush) -> Receipt {
        self.sink.persist_with(batch, flush)
    }

    /// Writes a key, with an empty value, before the user receives any later notification. The key
    /// survives a crash of the process but not a power cut, so [`persist`](Context::persist) it as
    /// well; a persisted value takes precedence.
    ///
    /// This is best effort and has no receipt: a full or stalled disk does not block notifications.
    /// The latest 8,192 keys of up to 27 bytes, the prefixes of compositions included, are
    /// restored, even if they have been deleted since.
    pub fn write_ahead(&mut self, key: Vec<u8>) {
        self.sink.write_ahead(key);
    }

    /// Updates a peer's entry in the node's address book. `None` removes the entry.
    pub fn set_peer_record(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        self.sink.know(peer, record);
    }

    /// Reports an invalid message from a peer. The node counts it under `reason`; it is never
    /// treated as a local error. With the reason of
    /// [`Malformed::UNKNOWN`](crate::Malformed::UNKNOWN), the message counts as skipped instead.
    pub fn reject(&mut self, from: Origin, reason: &'static str) {
        self.sink.reject(from, reason);
    }

    /// Returns whether the turn is a call of [`Protocol::fill`], which may only set timers and emit
    /// events.
    pub fn is_filling(&self) -> bool {
        self.sink.is_filling()
    }

    /// Sets the clusters with which the node exchanges messages. Only its outermost protocol can.
    #[doc(hidden)]
    pub fn set_boundary(&mut self, boundary: Option<Boundary>) {
        self.sink.set_boundary(boundary);
    }

    /// Names the exchange on a stream that this protocol opened. If the stream fails, the driver
    /// logs it under this name.
    pub fn label(&mut self, stream: StreamId, exchange: &'static str) {
        self.sink.label(stream, exchange);
    }

    /// Reports a failed exchange with a peer to the driver's log, which is rate-limited. Failed
    /// streams are reported automatically.
    pub fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        self.sink.report(peer, exchange, reason);
    }

    /// Emits an event. The enclosing composition or driver receives it after the turn.
    pub fn notify(&mut self, event: P::Event) {
        self.sink.notify(event);
    }

    /// Picks one random peer by calling [`Peers::one`] with this protocol's RNG.
    pub fn pick_one(&mut self, skip: &dyn Fn(PeerId) -> bool) -> Option<PeerId> {
        self.peers.one(self.rng, skip)
    }

    /// Picks up to `k` random peers by calling [`Peers::pick`] with this protocol's RNG.
    pub fn pick(&mut self, k: u32, skip: &dyn Fn(PeerId) -> bool, out: &mut Vec<PeerId>) {
        self.peers.pick(self.rng, k, skip, out);
    }

    /// Calls `f` with a context for part `X`, which has the given RNG and peers and forwards its
    /// effects to this context.
    #[doc(hidden)]
    pub fn with_part<X: Part<Outer = P>, R>(
        &mut self,
        wiring: &mut Wiring<X::PartEvent>,
        rng: &mut Rng,
        peers: &dyn Peers,
        f: impl FnOnce(&mut Context<'_, X::Inner>) -> R,
    ) -> R {
        wiring.mark_reached(X::INDEX);
        let mut sink = PartSink::<X>::new(&mut *self.sink, wiring);
        f(&mut Context { now: self.now, wall: self.wall, rng, peers, sink: &mut sink })
    }
}

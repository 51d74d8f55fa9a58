//! Custom protocols: user-defined protocols that run alongside a node's built-in ones.
//!
//! The composition cannot name the protocol's type, so [`AnyProtocol`] erases it. Messages pass
//! through the composition as bytes and timers as indices. Events go directly to a callback that
//! the user supplies.

use crate::context::{Batch, Context, Flush, PersistError, Receipt, Sink};
use crate::notation::Notation;
use crate::peer::{Change, PeerId, Peers};
use crate::protocol::Protocol;
use crate::record::Record;
use crate::room::{Offer, Room};
use crate::stream::{Class, Moved, Origin, Outlet, Path, StreamEvent, StreamId};
use crate::wire::{Malformed, Reader, Wire};
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The first message tag that is reserved for custom protocols.
pub const FIRST_TAG: u8 = 128;

/// A type-erased protocol, with the name that nodes use to find the peers that also run it.
pub struct AnyProtocol {
    name: Arc<str>,
    inner: Box<dyn ErasedProtocol>,
}

/// An encoded message of a custom protocol, starting with its tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message(Vec<u8>);

/// A timer of a custom protocol, identified by its index in the table of active timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer(usize);

/// An uninhabited type: a custom protocol emits no events to its composition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {}

impl AnyProtocol {
    /// Wraps `protocol`, whose message tags must be at least [`FIRST_TAG`]. Its events go to
    /// `on_event` during the turn.
    pub fn new<P>(
        name: impl Into<Arc<str>>,
        protocol: P,
        on_event: impl FnMut(P::Event) + Send + 'static,
    ) -> AnyProtocol
    where
        P: Protocol<Message: Wire, Timer: Send> + Send + 'static,
    {
        AnyProtocol {
            name: name.into(),
            inner: Box::new(Typed { protocol, timers: Vec::new(), on_event: Box::new(on_event) }),
        }
    }

    /// Returns the protocol's name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the wrapped protocol, or `None` if it is not of type `P`.
    pub fn protocol<P: Protocol + 'static>(&self) -> Option<&P> {
        self.inner.any().downcast_ref::<Typed<P>>().map(|typed| &typed.protocol)
    }

    /// Runs a command on the wrapped protocol. Returns `None` if it is not of type `P`.
    pub fn command<P, R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> Option<R>
    where
        P: Protocol<Message: Wire> + 'static,
    {
        Some(self.inner.any_mut().downcast_mut::<Typed<P>>()?.turn(cx, f))
    }
}

/// A [`Protocol`] callback with its arguments.
enum Callback<'a, 'b> {
    Start,
    Message(Origin, Message),
    Timer(Timer),
    Peer(PeerId, Change),
    Stream(StreamId, StreamEvent),
    Stored(Receipt, Result<(), PersistError>),
    Pause(Duration),
    Fill(Outlet, &'a mut Room<'b, Message>),
}

trait ErasedProtocol: Send {
    fn dispatch(&mut self, cx: &mut Context<'_, AnyProtocol>, callback: Callback<'_, '_>);
    fn any(&self) -> &dyn Any;
    fn any_mut(&mut self) -> &mut dyn Any;
}

struct Typed<P: Protocol> {
    protocol: P,
    /// The active timers. A slot is freed when its timer fires or is cancelled.
    timers: Vec<Option<P::Timer>>,
    on_event: Box<dyn FnMut(P::Event) + Send>,
}

impl<P: Protocol<Message: Wire>> Typed<P> {
    fn turn<R>(
        &mut self,
        cx: &mut Context<'_, AnyProtocol>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> R {
        let Typed { protocol, timers, on_event } = self;
        let mut sink = EncodingSink::<P> { outer: &mut *cx.sink, timers, on_event };
        f(
            protocol,
            &mut Context {
                now: cx.now,
                wall: cx.wall,
                rng: &mut *cx.rng,
                peers: cx.peers,
                sink: &mut sink,
            },
        )
    }
}

impl<P> ErasedProtocol for Typed<P>
where
    P: Protocol<Message: Wire, Timer: Send> + Send + 'static,
{
    fn dispatch(&mut self, cx: &mut Context<'_, AnyProtocol>, callback: Callback<'_, '_>) {
        match callback {
            Callback::Start => self.turn(cx, |p, cx| p.on_start(cx)),
            Callback::Message(from, Message(bytes)) => {
                match P::Message::decode(&mut Reader::new(&bytes)) {
                    Ok(message) => self.turn(cx, |p, cx| p.on_message(cx, from, message)),
                    // The message may come from a newer version of the protocol.
                    Err(Malformed::UNKNOWN) => {}
                    Err(Malformed(reason)) => cx.reject(from, reason),
                }
            }
            Callback::Timer(Timer(slot)) => {
                if let Some(timer) = self.timers.get_mut(slot).and_then(Option::take) {
                    self.turn(cx, |p, cx| p.on_timer(cx, timer));
                }
            }
            Callback::Peer(peer, change) => self.turn(cx, |p, cx| p.on_peer(cx, peer, change)),
            Callback::Stream(stream, event) => {
                self.turn(cx, |p, cx| p.on_stream(cx, stream, event))
            }
            Callback::Stored(receipt, outcome) => {
                self.turn(cx, |p, cx| p.on_stored(cx, receipt, outcome))
            }
            Callback::Pause(lost) => self.turn(cx, |p, cx| p.on_pause(cx, lost)),
            Callback::Fill(to, room) => {
                self.turn(cx, |p, cx| p.fill(cx, to, &mut Room::new(&mut EncodingRoom(room))))
            }
        }
    }
    fn any(&self) -> &dyn Any {
        self
    }
    fn any_mut(&mut self) -> &mut dyn Any {
        self
    }
}

/// The sink of a wrapped protocol. It encodes messages and maps timers to indices.
struct EncodingSink<'a, P: Protocol> {
    outer: &'a mut dyn Sink<AnyProtocol>,
    timers: &'a mut Vec<Option<P::Timer>>,
    on_event: &'a mut (dyn FnMut(P::Event) + Send),
}

impl<P: Protocol> EncodingSink<'_, P> {
    fn slot(&self, timer: Option<P::Timer>) -> Option<usize> {
        self.timers.iter().position(|set| *set == timer)
    }
}

impl<P: Protocol<Message: Wire>> Sink<P> for EncodingSink<'_, P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.outer.send(to, Message::encoded(&message));
    }
    fn send_group(&mut self, _: &dyn Peers, _: P::Message) {
        // Dropped: the encoded bytes do not record whether the message is allowed for multicast.
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        self.outer.reply(path, Message::encoded(&message));
    }
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        self.outer.open(to, class, deadline)
    }
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.outer.write(stream, Message::encoded(&message)).map_err(|_| message)
    }
    fn wake(&mut self, stream: StreamId) {
        self.outer.wake(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.outer.close(stream);
    }
    fn set(&mut self, timer: P::Timer, after: Duration) {
        let slot = self.slot(Some(timer)).or_else(|| self.slot(None)).unwrap_or_else(|| {
            self.timers.push(None);
            self.timers.len() - 1
        });
        self.timers[slot] = Some(timer);
        self.outer.set(Timer(slot), after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        if let Some(slot) = self.slot(Some(timer)) {
            self.timers[slot] = None;
            self.outer.cancel(Timer(slot));
        }
    }
    fn join_tick(&mut self) -> Option<crate::Tick> {
        self.outer.join_tick()
    }
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.outer.persist(batch)
    }
    fn persist_with(&mut self, batch: Batch, flush: Flush) -> Receipt {
        self.outer.persist_with(batch, flush)
    }
    fn write_ahead(&mut self, key: Vec<u8>) {
        self.outer.write_ahead(key);
    }
    fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        self.outer.know(peer, record);
    }
    fn reject(&mut self, from: Origin, reason: &'static str) {
        self.outer.reject(from, reason);
    }
    fn is_filling(&self) -> bool {
        self.outer.is_filling()
    }
    fn moved(&self, stream: StreamId) -> Option<Moved> {
        self.outer.moved(stream)
    }
    fn label(&mut self, stream: StreamId, exchange: &'static str) {
        self.outer.label(stream, exchange);
    }
    fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        self.outer.report(peer, exchange, reason);
    }
    fn notify(&mut self, event: P::Event) {
        (self.on_event)(event);
    }
}

/// Adapts a [`Room`] of encoded messages to the wrapped protocol's message type.
struct EncodingRoom<'a, 'b>(&'a mut Room<'b, Message>);

impl<M: Wire> Offer<M> for EncodingRoom<'_, '_> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        self.0.offer(Message::encoded(&message)).map_err(|_| message)
    }
    fn left(&self) -> usize {
        self.0.left()
    }
}

impl Protocol for AnyProtocol {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.inner.dispatch(cx, Callback::Start);
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        self.inner.dispatch(cx, Callback::Message(from, message));
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        self.inner.dispatch(cx, Callback::Timer(timer));
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.inner.dispatch(cx, Callback::Peer(peer, change));
    }
    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.inner.dispatch(cx, Callback::Stream(stream, event));
    }
    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.inner.dispatch(cx, Callback::Stored(receipt, outcome));
    }
    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.inner.dispatch(cx, Callback::Pause(lost));
    }
    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        self.inner.dispatch(cx, Callback::Fill(to, room));
    }
}

impl Message {
    fn encoded(message: &impl Wire) -> Message {
        let mut bytes = Vec::with_capacity(message.size());
        message.encode(&mut bytes);
        debug_assert!(
            bytes.first().is_some_and(|tag| *tag >= FIRST_TAG),
            "custom message tags must be at least {FIRST_TAG}"
        );
        Message(bytes)
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        match input.peek() {
            Some(FIRST_TAG..) => Ok(Message(input.take(input.rest().len())?.to_vec())),
            _ => Err(Malformed::UNKNOWN),
        }
    }
    fn size(&self) -> usize {
        self.0.len()
    }
}

/// Shows only the size, because tools that display messages do not have the custom protocol's
/// decoder.
impl Notation for Message {
    fn kind(&self) -> &'static str {
        "unknown"
    }
    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        format!("unknown, {} bytes", self.0.len())
    }
}

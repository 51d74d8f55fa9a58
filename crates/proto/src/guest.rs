//! A protocol of a type that the composition cannot name: a user's own, beside all that a node runs.
//!
//! What it says crosses the composition as bytes, its timers as numbers; what it tells goes to whoever brought it.

use crate::context::{Batch, Context, Lost, Receipt, Sink};
use crate::notation::Notation;
use crate::peer::{Change, PeerId};
use crate::protocol::Protocol;
use crate::record::Record;
use crate::room::{Offer, Room};
use crate::stream::{Class, Origin, Outlet, Path, StreamId, StreamNews};
use crate::wire::{Malformed, Reader, Wire};
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The first of the tags that are for users' own protocols.
pub const FIRST_TAG: u8 = 128;

/// A protocol of any type, under the name by which other nodes know that they speak it, too.
pub struct Guest {
    name: Arc<str>,
    host: Box<dyn Hosted>,
}

/// A message as its protocol wrote it, the tag first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message(Vec<u8>);

/// One of the timers that are set, by its place among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer(usize);

/// A guest tells its composition nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {}

impl Guest {
    /// Hosts a protocol; what it notifies of goes to `tell`, within the turn. Its messages have tags from [`FIRST_TAG`] on.
    pub fn new<P>(name: impl Into<Arc<str>>, protocol: P, tell: impl FnMut(P::Event) + Send + 'static) -> Guest
    where
        P: Protocol<Message: Wire, Timer: Send> + Send + 'static,
    {
        Guest { name: name.into(), host: Box::new(Host { protocol, timers: Vec::new(), tell: Box::new(tell) }) }
    }

    /// What it is called.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The protocol, to look at; nothing if it is of another type.
    pub fn protocol<P: Protocol + 'static>(&self) -> Option<&P> {
        self.host.any().downcast_ref::<Host<P>>().map(|host| &host.protocol)
    }

    /// A command to the protocol; nothing if it is of another type.
    pub fn command<P, R>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> Option<R>
    where
        P: Protocol<Message: Wire> + 'static,
    {
        Some(self.host.any_mut().downcast_mut::<Host<P>>()?.turn(cx, f))
    }
}

/// What [`Protocol`] is told, as one thing.
enum Entry<'a, 'b> {
    Start,
    Message(Origin, Message),
    Timer(Timer),
    Peer(PeerId, Change),
    Stream(StreamId, StreamNews),
    Stored(Receipt, Result<(), Lost>),
    Pause(Duration),
    Fill(Outlet, &'a mut Room<'b, Message>),
}

trait Hosted: Send {
    fn enter(&mut self, cx: &mut Context<'_, Guest>, entry: Entry<'_, '_>);
    fn any(&self) -> &dyn Any;
    fn any_mut(&mut self) -> &mut dyn Any;
}

struct Host<P: Protocol> {
    protocol: P,
    /// Those that are set; a place is free again when its timer was due.
    timers: Vec<Option<P::Timer>>,
    tell: Box<dyn FnMut(P::Event) + Send>,
}

impl<P: Protocol<Message: Wire>> Host<P> {
    fn turn<R>(&mut self, cx: &mut Context<'_, Guest>, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        let Host { protocol, timers, tell } = self;
        let mut sink = Outward::<P> { outer: &mut *cx.sink, timers, tell };
        f(protocol, &mut Context { now: cx.now, wall: cx.wall, rng: &mut *cx.rng, peers: cx.peers, sink: &mut sink })
    }
}

impl<P> Hosted for Host<P>
where
    P: Protocol<Message: Wire, Timer: Send> + Send + 'static,
{
    fn enter(&mut self, cx: &mut Context<'_, Guest>, entry: Entry<'_, '_>) {
        match entry {
            Entry::Start => self.turn(cx, |p, cx| p.on_start(cx)),
            Entry::Message(from, Message(bytes)) => match P::Message::decode(&mut Reader::new(&bytes)) {
                Ok(message) => self.turn(cx, |p, cx| p.on_message(cx, from, message)),
                // Of a later version.
                Err(Malformed::UNKNOWN) => {}
                Err(Malformed(why)) => cx.reject(from, why),
            },
            Entry::Timer(Timer(place)) => {
                if let Some(timer) = self.timers.get_mut(place).and_then(Option::take) {
                    self.turn(cx, |p, cx| p.on_timer(cx, timer));
                }
            }
            Entry::Peer(peer, change) => self.turn(cx, |p, cx| p.on_peer(cx, peer, change)),
            Entry::Stream(stream, what) => self.turn(cx, |p, cx| p.on_stream(cx, stream, what)),
            Entry::Stored(receipt, outcome) => self.turn(cx, |p, cx| p.on_stored(cx, receipt, outcome)),
            Entry::Pause(lost) => self.turn(cx, |p, cx| p.on_pause(cx, lost)),
            Entry::Fill(to, room) => self.turn(cx, |p, cx| p.fill(cx, to, &mut Room::new(&mut Written(room)))),
        }
    }
    fn any(&self) -> &dyn Any {
        self
    }
    fn any_mut(&mut self) -> &mut dyn Any {
        self
    }
}

/// The sink that a hosted protocol is lent.
struct Outward<'a, P: Protocol> {
    outer: &'a mut dyn Sink<Guest>,
    timers: &'a mut Vec<Option<P::Timer>>,
    tell: &'a mut (dyn FnMut(P::Event) + Send),
}

impl<P: Protocol> Outward<'_, P> {
    fn place(&self, timer: Option<P::Timer>) -> Option<usize> {
        self.timers.iter().position(|set| *set == timer)
    }
}

impl<P: Protocol<Message: Wire>> Sink<P> for Outward<'_, P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.outer.send(to, Message::of(&message));
    }
    fn send_group(&mut self, _: P::Message) {
        // Whether it may travel so is not written in its bytes.
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        self.outer.reply(path, Message::of(&message));
    }
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        self.outer.open(to, class, deadline)
    }
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.outer.write(stream, Message::of(&message)).map_err(|_| message)
    }
    fn wake(&mut self, stream: StreamId) {
        self.outer.wake(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.outer.close(stream);
    }
    fn set(&mut self, timer: P::Timer, after: Duration) {
        let place = self.place(Some(timer)).or_else(|| self.place(None)).unwrap_or_else(|| {
            self.timers.push(None);
            self.timers.len() - 1
        });
        self.timers[place] = Some(timer);
        self.outer.set(Timer(place), after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        if let Some(place) = self.place(Some(timer)) {
            self.timers[place] = None;
            self.outer.cancel(Timer(place));
        }
    }
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.outer.persist(batch)
    }
    fn write_ahead(&mut self, key: Vec<u8>) {
        self.outer.write_ahead(key);
    }
    fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        self.outer.know(peer, record);
    }
    fn reject(&mut self, from: Origin, why: &'static str) {
        self.outer.reject(from, why);
    }
    fn label(&mut self, stream: StreamId, exchange: &'static str) {
        self.outer.label(stream, exchange);
    }
    fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        self.outer.report(peer, exchange, reason);
    }
    fn notify(&mut self, event: P::Event) {
        (self.tell)(event);
    }
}

/// Room for what a hosted protocol writes.
struct Written<'a, 'b>(&'a mut Room<'b, Message>);

impl<M: Wire> Offer<M> for Written<'_, '_> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        self.0.offer(Message::of(&message)).map_err(|_| message)
    }
    fn left(&self) -> usize {
        self.0.left()
    }
}

impl Protocol for Guest {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.host.enter(cx, Entry::Start);
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        self.host.enter(cx, Entry::Message(from, message));
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        self.host.enter(cx, Entry::Timer(timer));
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.host.enter(cx, Entry::Peer(peer, change));
    }
    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        self.host.enter(cx, Entry::Stream(stream, what));
    }
    fn on_stored(&mut self, cx: &mut Context<'_, Self>, receipt: Receipt, outcome: Result<(), Lost>) {
        self.host.enter(cx, Entry::Stored(receipt, outcome));
    }
    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.host.enter(cx, Entry::Pause(lost));
    }
    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        self.host.enter(cx, Entry::Fill(to, room));
    }
}

impl Message {
    fn of(message: &impl Wire) -> Message {
        let mut bytes = Vec::with_capacity(message.size());
        message.encode(&mut bytes);
        debug_assert!(bytes.first().is_some_and(|tag| *tag >= FIRST_TAG), "tags below {FIRST_TAG} are not for users");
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

/// Only its protocol can read it, and whoever watches does not have that.
impl Notation for Message {
    fn kind(&self) -> &'static str {
        "unknown"
    }
    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        format!("unknown, {} bytes", self.0.len())
    }
}

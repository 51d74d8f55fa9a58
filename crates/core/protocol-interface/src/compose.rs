use crate::context::{Batch, Flush, Receipt, Sink};
use crate::peer::{PeerId, Peers};
use crate::protocol::Protocol;
use crate::record::Record;
use crate::stream::{Class, Moved, Origin, Path, StreamEvent, StreamId};
use crate::tick::Tick;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Maps the messages, timers and events of one part of a composition to those of the composition.
///
/// A marker type implements this trait, not the part itself, because a composition may contain the
/// same protocol twice.
pub trait Part {
    /// The composition.
    type Outer: Protocol;
    /// The protocol that this part runs.
    type Inner: Protocol;
    /// The enum of all parts' events, which the composition queues in its [`Wiring`].
    type PartEvent;
    /// The part's index in its composition, below 32.
    const INDEX: u8;
    /// The prefix of the part's storage keys.
    const KEY_PREFIX: &'static [u8] = &[Self::INDEX];
    /// Wraps a message of the part in the composition's message type.
    fn message(message: <Self::Inner as Protocol>::Message) -> <Self::Outer as Protocol>::Message;
    /// Unwraps a message of the composition. Returns `None` if it belongs to another part.
    fn unwrap_message(
        message: <Self::Outer as Protocol>::Message,
    ) -> Option<<Self::Inner as Protocol>::Message>;
    /// Wraps a timer of the part in the composition's timer type.
    fn timer(timer: <Self::Inner as Protocol>::Timer) -> <Self::Outer as Protocol>::Timer;
    /// Wraps an event of the part in the enum of all parts' events.
    fn event(event: <Self::Inner as Protocol>::Event) -> Self::PartEvent;
}

/// Implements [`Part`] for a marker type. It does not generate the forwarding of callbacks;
/// [`compose!`](crate::compose!) does.
///
/// The arguments are the marker, the composition, the part's protocol, the variant name and the
/// part's index. The composition's enums `Message`, `Timer` and `PartEvent` (the parts' events)
/// must be in scope, each with a variant of that name.
///
/// For a generic composition, pass the generic parameters first and the full type of `PartEvent`
/// last: `part!([F: Fast], InFast<F>, Backed<F>, F, Fast, 0, PartEvent<F::Event>)`.
#[doc(hidden)]
#[macro_export]
macro_rules! part {
    (
        [$($bound:tt)*], $marker:ty, $outer:ty, $inner:ty, $variant:ident, $index:expr, $queued:ty
        $(, $key_prefix:expr)?
    ) => {
        impl<$($bound)*> $crate::Part for $marker {
            type Outer = $outer;
            type Inner = $inner;
            type PartEvent = $queued;
            const INDEX: u8 = $index;
            $(const KEY_PREFIX: &'static [u8] = &$key_prefix;)?
            fn message(
                message: <$inner as $crate::Protocol>::Message,
            ) -> <$outer as $crate::Protocol>::Message {
                Message::$variant(message)
            }
            fn unwrap_message(
                message: <$outer as $crate::Protocol>::Message,
            ) -> Option<<$inner as $crate::Protocol>::Message> {
                if let Message::$variant(message) = message { Some(message) } else { None }
            }
            fn timer(
                timer: <$inner as $crate::Protocol>::Timer,
            ) -> <$outer as $crate::Protocol>::Timer {
                Timer::$variant(timer)
            }
            fn event(event: <$inner as $crate::Protocol>::Event) -> $queued {
                PartEvent::$variant(event)
            }
        }
    };
    ($marker:ty, $outer:ty, $inner:ty, $variant:ident, $index:literal) => {
        $crate::part!([], $marker, $outer, $inner, $variant, $index, PartEvent);
    };
}

/// A protocol composed of other protocols. The [conformance tests](crate::conformance) use it to
/// detect a missing forward or drain.
pub trait Composition: Protocol {
    /// The number of parts. Their indices are `0..PARTS`.
    const PARTS: u8;
    /// Returns a bit set of the parts that were invoked since the last call, to check that a
    /// callback reaches every part.
    fn reached(&mut self) -> u32;
    /// Returns whether all events of the parts have been handled, to check that every callback
    /// drains the event queue.
    fn drained(&self) -> bool;
}

/// The routing state of a composition: the parts' queued events, and the part that owns each stream
/// and receipt.
#[derive(Debug)]
pub struct Wiring<S> {
    events: VecDeque<S>,
    owners: Option<Box<Owners>>,
    reached: u32,
    tick: Option<Tick>,
}

/// The owning part of each stream and receipt. Boxed, because an idle node has none.
#[derive(Debug, Default)]
struct Owners {
    streams: Vec<(StreamId, u8)>,
    receipts: Vec<(Receipt, u8)>,
}

impl<S> Default for Wiring<S> {
    fn default() -> Self {
        Wiring { events: VecDeque::new(), owners: None, reached: 0, tick: None }
    }
}

impl<S> Wiring<S> {
    /// Removes and returns the oldest queued event of a part.
    pub fn next_event(&mut self) -> Option<S> {
        self.events.pop_front()
    }

    /// Removes and returns the oldest queued event that `is_wanted` selects.
    pub fn take_event(&mut self, is_wanted: impl Fn(&S) -> bool) -> Option<S> {
        self.events.remove(self.events.iter().position(is_wanted)?)
    }

    /// Returns whether the event queue is empty.
    pub fn is_drained(&self) -> bool {
        self.events.is_empty()
    }

    /// Assigns an inbound stream to the part that receives its first message. Call it before
    /// dispatching each message.
    pub fn claim(&mut self, path: Path, index: u8) {
        if let Some(stream) = path.stream()
            && self.owner(stream).is_none()
        {
            self.owners().streams.push((stream, index));
        }
    }

    /// Returns the index of the part that owns `stream`.
    pub fn owner(&self, stream: StreamId) -> Option<u8> {
        self.owners.as_ref()?.streams.iter().find(|x| x.0 == stream).map(|x| x.1)
    }

    /// Returns the index of the part that should receive a stream event, and forgets the stream if
    /// it has closed.
    pub fn stream(&mut self, stream: StreamId, event: StreamEvent) -> Option<u8> {
        let owner = self.owner(stream);
        if let StreamEvent::Closed(_) = event {
            self.owners().streams.retain(|x| x.0 != stream);
        }
        owner
    }

    /// Returns the index of the part that owns `receipt`, and forgets the receipt.
    pub fn receipt(&mut self, receipt: Receipt) -> Option<u8> {
        let receipts = &mut self.owners.as_mut()?.receipts;
        let i = receipts.iter().position(|x| x.0 == receipt)?;
        Some(receipts.swap_remove(i).1)
    }

    /// Returns and clears the bit set of invoked parts, for [`Composition::reached`].
    pub fn take_reached(&mut self) -> u32 {
        std::mem::take(&mut self.reached)
    }

    pub(crate) fn mark_reached(&mut self, index: u8) {
        self.reached |= 1 << index;
    }

    fn owners(&mut self) -> &mut Owners {
        self.owners.get_or_insert_default()
    }
}

/// The sink of one part. It wraps the part's messages, timers and keys, queues its events, and
/// forwards to the outer sink.
pub(crate) struct PartSink<'a, X: Part> {
    outer: &'a mut dyn Sink<X::Outer>,
    wiring: &'a mut Wiring<X::PartEvent>,
}

impl<'a, X: Part> PartSink<'a, X> {
    pub(crate) fn new(
        outer: &'a mut dyn Sink<X::Outer>,
        wiring: &'a mut Wiring<X::PartEvent>,
    ) -> Self {
        PartSink { outer, wiring }
    }
}

impl<X: Part> Sink<X::Inner> for PartSink<'_, X> {
    fn send(&mut self, to: PeerId, message: <X::Inner as Protocol>::Message) {
        self.outer.send(to, X::message(message));
    }
    fn send_group(&mut self, peers: &dyn Peers, message: <X::Inner as Protocol>::Message) {
        self.outer.send_group(peers, X::message(message));
    }
    fn reply(&mut self, path: Path, message: <X::Inner as Protocol>::Message) {
        self.outer.reply(path, X::message(message));
    }
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        let stream = self.outer.open(to, class, deadline);
        self.wiring.owners().streams.push((stream, X::INDEX));
        stream
    }
    fn write(
        &mut self,
        stream: StreamId,
        message: <X::Inner as Protocol>::Message,
    ) -> Result<(), <X::Inner as Protocol>::Message> {
        self.outer
            .write(stream, X::message(message))
            .map_err(|m| X::unwrap_message(m).expect("a sink returns the message it was given"))
    }
    fn wake(&mut self, stream: StreamId) {
        self.outer.wake(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.outer.close(stream);
    }
    fn set(&mut self, timer: <X::Inner as Protocol>::Timer, after: Duration) {
        self.outer.set(X::timer(timer), after);
    }
    fn cancel(&mut self, timer: <X::Inner as Protocol>::Timer) {
        self.outer.cancel(X::timer(timer));
    }
    fn set_tick(&mut self, tick: Tick) {
        self.wiring.tick = Some(tick);
    }
    fn join_tick(&mut self) -> Option<Tick> {
        self.outer.join_tick().or(self.wiring.tick)
    }
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.persist_with(batch, Flush::Now)
    }
    fn persist_with(&mut self, mut batch: Batch, flush: Flush) -> Receipt {
        for (key, _) in &mut batch {
            key.splice(..0, X::KEY_PREFIX.iter().copied());
        }
        let receipt = self.outer.persist_with(batch, flush);
        self.wiring.owners().receipts.push((receipt, X::INDEX));
        receipt
    }
    fn write_ahead(&mut self, mut key: Vec<u8>) {
        key.splice(..0, X::KEY_PREFIX.iter().copied());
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
    fn notify(&mut self, event: <X::Inner as Protocol>::Event) {
        self.wiring.events.push_back(X::event(event));
    }
}

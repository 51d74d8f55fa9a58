use crate::context::{Batch, Receipt, Sink};
use crate::peer::PeerId;
use crate::protocol::Protocol;
use crate::record::Record;
use crate::stream::{Class, Moved, Origin, Path, StreamEvent, StreamId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Maps the messages, timers and events of one part of a composition to those of the composition.
///
/// A marker type implements this trait, not the part itself, because a composition may contain the
/// same protocol twice.
pub trait Part {
    /// The composition.
    type Whole: Protocol;
    /// The protocol that this part runs.
    type Of: Protocol;
    /// The enum of all parts' events, which the composition queues in its [`Wiring`].
    type Said;
    /// The part's index in its composition, below 32. It is also the part's default storage key
    /// prefix.
    const LANE: u8;
    /// Wraps a message of the part in the composition's message type.
    fn message(message: <Self::Of as Protocol>::Message) -> <Self::Whole as Protocol>::Message;
    /// Unwraps a message of the composition. Returns `None` if it belongs to another part.
    fn back(message: <Self::Whole as Protocol>::Message)
    -> Option<<Self::Of as Protocol>::Message>;
    /// Wraps a timer of the part in the composition's timer type.
    fn timer(timer: <Self::Of as Protocol>::Timer) -> <Self::Whole as Protocol>::Timer;
    /// Wraps an event of the part in the enum of all parts' events.
    fn said(event: <Self::Of as Protocol>::Event) -> Self::Said;
}

/// Implements [`Part`] for a marker type. It does not generate the forwarding of callbacks;
/// [`compose!`](crate::compose!) does.
///
/// The arguments are the marker, the composition, the part's protocol, the variant name and the
/// part's index. The composition's enums `Message`, `Timer` and `Said` (the parts' events) must be
/// in scope, each with a variant of that name.
///
/// For a generic composition, pass the generic parameters first and the full type of `Said` last:
/// `part!([F: Fast], InFast<F>, Backed<F>, F, Fast, 0, Said<F::Event>)`.
#[macro_export]
macro_rules! part {
    ([$($bound:tt)*], $marker:ty, $whole:ty, $of:ty, $variant:ident, $index:expr, $said:ty) => {
        impl<$($bound)*> $crate::Part for $marker {
            type Whole = $whole;
            type Of = $of;
            type Said = $said;
            const LANE: u8 = $index;
            fn message(
                message: <$of as $crate::Protocol>::Message,
            ) -> <$whole as $crate::Protocol>::Message {
                Message::$variant(message)
            }
            fn back(
                message: <$whole as $crate::Protocol>::Message,
            ) -> Option<<$of as $crate::Protocol>::Message> {
                if let Message::$variant(message) = message { Some(message) } else { None }
            }
            fn timer(
                timer: <$of as $crate::Protocol>::Timer,
            ) -> <$whole as $crate::Protocol>::Timer {
                Timer::$variant(timer)
            }
            fn said(event: <$of as $crate::Protocol>::Event) -> $said {
                Said::$variant(event)
            }
        }
    };
    ($marker:ty, $whole:ty, $of:ty, $variant:ident, $index:literal) => {
        $crate::part!([], $marker, $whole, $of, $variant, $index, Said);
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
    prefixes: &'static [(u8, &'static [u8])],
}

/// The owning part of each stream and receipt. Boxed, because an idle node has none.
#[derive(Debug, Default)]
struct Owners {
    streams: Vec<(StreamId, u8)>,
    receipts: Vec<(Receipt, u8)>,
}

impl<S> Default for Wiring<S> {
    fn default() -> Self {
        Wiring::with_key_prefixes(&[])
    }
}

impl<S> Wiring<S> {
    /// Creates the routing state with custom storage key prefixes, given by part index. Other parts
    /// use their index as the prefix.
    pub fn with_key_prefixes(prefixes: &'static [(u8, &'static [u8])]) -> Wiring<S> {
        Wiring { events: VecDeque::new(), owners: None, reached: 0, prefixes }
    }

    /// Takes over the streams and receipts of a nested composition. `outer_index` maps its part
    /// indices to this one's.
    pub fn adopt<T>(&mut self, inner: &mut Wiring<T>, outer_index: impl Fn(u8) -> u8) {
        let Some(inner) = &mut inner.owners else { return };
        let owners = self.owners();
        for (stream, index) in inner.streams.drain(..) {
            owners.streams.retain(|x| x.0 != stream);
            owners.streams.push((stream, outer_index(index)));
        }
        for (receipt, index) in inner.receipts.drain(..) {
            owners.receipts.retain(|x| x.0 != receipt);
            owners.receipts.push((receipt, outer_index(index)));
        }
    }

    /// Removes and returns the oldest queued event of a part.
    pub fn next_event(&mut self) -> Option<S> {
        self.events.pop_front()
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
    outer: &'a mut dyn Sink<X::Whole>,
    wiring: &'a mut Wiring<X::Said>,
}

impl<'a, X: Part> PartSink<'a, X> {
    pub(crate) fn new(outer: &'a mut dyn Sink<X::Whole>, wiring: &'a mut Wiring<X::Said>) -> Self {
        PartSink { outer, wiring }
    }

    /// Prepends the storage key prefix of the part.
    fn add_prefix(&self, key: &mut Vec<u8>) {
        let prefix =
            self.wiring.prefixes.iter().find(|x| x.0 == X::LANE).map_or(&[X::LANE][..], |x| x.1);
        key.splice(..0, prefix.iter().copied());
    }
}

impl<X: Part> Sink<X::Of> for PartSink<'_, X> {
    fn send(&mut self, to: PeerId, message: <X::Of as Protocol>::Message) {
        self.outer.send(to, X::message(message));
    }
    fn send_group(&mut self, message: <X::Of as Protocol>::Message) {
        self.outer.send_group(X::message(message));
    }
    fn reply(&mut self, path: Path, message: <X::Of as Protocol>::Message) {
        self.outer.reply(path, X::message(message));
    }
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        let stream = self.outer.open(to, class, deadline);
        self.wiring.owners().streams.push((stream, X::LANE));
        stream
    }
    fn write(
        &mut self,
        stream: StreamId,
        message: <X::Of as Protocol>::Message,
    ) -> Result<(), <X::Of as Protocol>::Message> {
        self.outer
            .write(stream, X::message(message))
            .map_err(|m| X::back(m).expect("a sink returns the message it was given"))
    }
    fn wake(&mut self, stream: StreamId) {
        self.outer.wake(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.outer.close(stream);
    }
    fn set(&mut self, timer: <X::Of as Protocol>::Timer, after: Duration) {
        self.outer.set(X::timer(timer), after);
    }
    fn cancel(&mut self, timer: <X::Of as Protocol>::Timer) {
        self.outer.cancel(X::timer(timer));
    }
    fn persist(&mut self, mut batch: Batch) -> Receipt {
        for (key, _) in &mut batch {
            self.add_prefix(key);
        }
        let receipt = self.outer.persist(batch);
        self.wiring.owners().receipts.push((receipt, X::LANE));
        receipt
    }
    fn write_ahead(&mut self, mut key: Vec<u8>) {
        self.add_prefix(&mut key);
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
    fn notify(&mut self, event: <X::Of as Protocol>::Event) {
        self.wiring.events.push_back(X::said(event));
    }
}

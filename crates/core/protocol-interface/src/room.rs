use crate::compose::Part;
use crate::context::{Batch, Receipt, Sink};
use crate::peer::{PeerId, Peers};
use crate::protocol::Protocol;
use crate::record::Record;
use crate::stream::{Class, Origin, Path, StreamId};
use std::sync::Arc;
use std::time::Duration;

/// A buffer that accepts messages until it is full. Nodes and harnesses implement it.
pub trait Offer<M> {
    /// Adds the message, or returns it if it does not fit.
    fn offer(&mut self, message: M) -> Result<(), M>;
    /// Returns the remaining capacity in bytes. A message of this size may still be refused,
    /// because framing adds overhead.
    fn left(&self) -> usize;
}

/// The space available for piggybacking on a datagram, or the send credit of a stream.
#[doc(alias = "piggyback")]
pub struct Room<'a, M>(&'a mut dyn Offer<M>);

impl<'a, M> Room<'a, M> {
    /// Wraps the buffer `offer`.
    pub fn new(offer: &'a mut dyn Offer<M>) -> Self {
        Room(offer)
    }

    /// Adds the message, or returns it if it does not fit.
    pub fn offer(&mut self, message: M) -> Result<(), M> {
        self.0.offer(message)
    }

    /// Returns the remaining capacity in bytes.
    pub fn left(&self) -> usize {
        self.0.left()
    }

    /// Calls `f` with a view of this space that accepts the messages of part `X`.
    pub fn with_part<X: Part, R>(
        &mut self,
        f: impl FnOnce(&mut Room<'_, <X::Inner as Protocol>::Message>) -> R,
    ) -> R
    where
        X::Outer: Protocol<Message = M>,
    {
        f(&mut Room(&mut Mapped::<X>(&mut *self.0)))
    }
}

struct Mapped<'a, X: Part>(&'a mut dyn Offer<<X::Outer as Protocol>::Message>);

impl<X: Part> Offer<<X::Inner as Protocol>::Message> for Mapped<'_, X> {
    fn offer(
        &mut self,
        message: <X::Inner as Protocol>::Message,
    ) -> Result<(), <X::Inner as Protocol>::Message> {
        self.0
            .offer(X::message(message))
            .map_err(|m| X::unwrap_message(m).expect("a sink returns the message it was given"))
    }
    fn left(&self) -> usize {
        self.0.left()
    }
}

/// The sink used during [`fill`](Protocol::fill). It forwards timers and events, and panics on
/// other effects.
///
/// Sending from `fill` would create another packet, which would call `fill` again.
#[doc(hidden)]
pub struct FillSink<'a, P: Protocol>(pub &'a mut dyn Sink<P>);

const FILL_MISUSE: &str = "`fill` may only offer messages, set timers and emit events";

impl<P: Protocol> Sink<P> for FillSink<'_, P> {
    fn send(&mut self, _: PeerId, _: P::Message) {
        panic!("{FILL_MISUSE}");
    }
    fn send_group(&mut self, _: &dyn Peers, _: P::Message) {
        panic!("{FILL_MISUSE}");
    }
    fn reply(&mut self, _: Path, _: P::Message) {
        panic!("{FILL_MISUSE}");
    }
    fn open(&mut self, _: PeerId, _: Class, _: Duration) -> StreamId {
        panic!("{FILL_MISUSE}");
    }
    fn write(&mut self, _: StreamId, _: P::Message) -> Result<(), P::Message> {
        panic!("{FILL_MISUSE}");
    }
    fn wake(&mut self, _: StreamId) {
        panic!("{FILL_MISUSE}");
    }
    fn close(&mut self, _: StreamId) {
        panic!("{FILL_MISUSE}");
    }
    fn set(&mut self, timer: P::Timer, after: Duration) {
        self.0.set(timer, after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        self.0.cancel(timer);
    }
    fn persist(&mut self, _: Batch) -> Receipt {
        panic!("{FILL_MISUSE}");
    }
    fn write_ahead(&mut self, _: Vec<u8>) {
        panic!("{FILL_MISUSE}");
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {
        panic!("{FILL_MISUSE}");
    }
    fn reject(&mut self, _: Origin, _: &'static str) {
        panic!("{FILL_MISUSE}");
    }
    fn is_filling(&self) -> bool {
        true
    }
    fn notify(&mut self, event: P::Event) {
        self.0.notify(event);
    }
}

use crate::context::{Context, PersistError, Receipt};
use crate::peer::{Change, PeerId};
use crate::room::Room;
use crate::stream::{Origin, Outlet, StreamEvent, StreamId};
use std::fmt::Debug;
use std::time::Duration;

/// A gossip protocol: a state machine without I/O.
///
/// Each method call is one *turn*. The datagram messages that a turn sends to one peer go out as
/// one packet, and are delivered or lost together.
pub trait Protocol: Sized {
    /// The messages that instances exchange. Each should carry a single update; the node batches
    /// them into packets.
    type Message: Debug;
    /// The identifiers of the timers. Setting a timer again reschedules it, so stale timers cannot
    /// fire. Use O(1) timers.
    type Timer: Copy + Ord + Debug;
    /// The events emitted to the enclosing composition or driver.
    type Event: Debug;

    /// Called once, before any other callback. Set the first timer here.
    fn on_start(&mut self, cx: &mut Context<'_, Self>);

    /// Handles a received message. The input is untrusted: report an invalid message with
    /// [`Context::reject`], and never panic.
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message);

    /// Handles an expired timer. The timer is no longer set.
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Self::Timer);

    /// Handles a membership change. [`Context::peers`] already reflects it.
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        let _ = (cx, peer, change);
    }

    /// Handles the opening or closing of one of this protocol's streams.
    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        let _ = (cx, stream, event);
    }

    /// Handles the outcome of a call of [`Context::persist`]. Outcomes may arrive in any order.
    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        let _ = (cx, receipt, outcome);
    }

    /// Called after the local node was paused for `lost`. Silence from peers during that time is no
    /// evidence that they failed.
    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        let _ = (cx, lost);
    }

    /// Called for the first datagram of each kind that fails verification. It may be meant for an
    /// earlier process at the same address, but anybody can have sent it.
    fn on_stray_packet(&mut self, cx: &mut Context<'_, Self>) {
        let _ = cx;
    }

    /// Called in place of `on_message` for a datagram or stream from outside the node's
    /// [boundary](crate::boundary).
    #[doc(hidden)]
    fn on_foreign_input(&mut self, _cx: &mut Context<'_, Self>, _from: Origin) {}

    /// Piggybacks messages on an outgoing packet, or writes to a stream that has send credit. Offer
    /// messages to `room` until it returns one.
    ///
    /// This method may only offer messages, set or cancel timers, and emit events. Other effects
    /// panic.
    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Self::Message>) {
        let _ = (cx, to, room);
    }
}

//! Gossip-based averaging, without a tree.
//!
//! Once per cycle, [`Averaging`] exchanges messages with one peer, and every node's estimate
//! converges to the average of all values. The simplest protocol is Push-Sum, in
//! `averaging/push_sum.rs`.
//!
//! Agents use [`Aggregate`](crate::Aggregate) instead, which computes exact sums, averages and
//! maxima along a tree.
//!
//! The three protocols differ only in their [`Method`]:
//!
//! | protocol | message content | effect of a lost message |
//! |---|---|---|
//! | [`PushSum`] | half of the sender's sum and weight, one way | that share is lost permanently |
//! | [`PushPull`] | an estimate, and a correction in reply | a lost reply changes the total permanently |
//! | [`FlowUpdating`] | the cumulative flow between two nodes | repaired by the next message |

mod flow_updating;
mod push_pull;
mod push_sum;

pub use flow_updating::{Flow, Flows};
pub use push_pull::{Exchange, Half};
pub use push_sum::Mass;

use bruit_data_structures::Invalid;
use bruit_proto::{
    Change, Context, Duration, Malformed, Origin, PeerId, Peers, Protocol, Reader, Rng, Wire,
};
use std::fmt::Debug;

/// An averaging algorithm: the state behind a node's estimate, and the rule by which two nodes
/// update theirs.
pub trait Method: Debug + Sized {
    /// The message type of the algorithm.
    type Message: Clone + Debug + PartialEq + Wire;

    /// Returns the initial state of a node with this value.
    fn new(value: f64) -> Self;
    /// Returns the current estimate of the average, given the node's own value.
    fn estimate(&self, value: f64) -> f64;
    /// Starts an exchange. Returns the peer and the message to send, or `None` if there is no peer
    /// or nothing to send.
    fn start_exchange(
        &mut self,
        value: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Self::Message)>;
    /// Handles a message and returns the reply, if any.
    ///
    /// # Errors
    /// Returns the reason why the message was rejected. The state is unchanged.
    fn on_message(
        &mut self,
        value: f64,
        from: Option<PeerId>,
        message: Self::Message,
    ) -> Result<Option<Self::Message>, &'static str>;
    /// Discards any state for a peer that has failed or left.
    fn forget(&mut self, _peer: PeerId) {}
}

/// Push-Sum, by Kempe, Dobra, Gehrke 2003: *Gossip-Based Computation of Aggregate Information*.
pub type PushSum = Averaging<Mass>;
/// Push-pull averaging, by Jelasity, Montresor, Babaoglu 2005: *Gossip-Based Aggregation in Large
/// Dynamic Networks*.
pub type PushPull = Averaging<Exchange>;
/// Flow Updating, by Jesus, Baquero, Almeida 2009: *Fault-Tolerant Aggregation by Flow Updating*.
pub type FlowUpdating = Averaging<Flows>;

/// The maximum absolute value of a node.
pub const MAX_VALUE: f64 = 1e100;
/// The maximum absolute number accepted from a peer. Estimates may leave the range of the values
/// while exchanges overlap.
const MAX_ACCEPTED: f64 = 1e3 * MAX_VALUE;

/// The timers of [`Averaging`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Starts the next cycle.
    Cycle,
}

/// The events of [`Averaging`]. There are none: read the [estimate](Averaging::estimate) at any
/// time instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {}

/// The averaging protocol on one node, using the method `M`.
#[derive(Debug)]
pub struct Averaging<M> {
    /// The length of a cycle.
    every: Duration,
    value: f64,
    method: M,
    /// The number of messages sent.
    sent: u64,
}

impl<M: Method> Averaging<M> {
    /// Creates a node with this value that contacts one peer per `every` interval.
    ///
    /// # Errors
    /// Returns [`Invalid`] if the interval is zero, or the value is not between -[`MAX_VALUE`] and
    /// [`MAX_VALUE`].
    pub fn new(every: Duration, value: f64) -> Result<Self, Invalid> {
        Invalid::unless(!every.is_zero(), "the cycle interval must be greater than zero")?;
        Invalid::unless(value.abs() <= MAX_VALUE, "the value must be between -1e100 and 1e100")?;
        Ok(Averaging { every, value, method: M::new(value), sent: 0 })
    }

    /// Returns the node's own value.
    pub fn value(&self) -> f64 {
        self.value
    }

    /// Returns the node's current estimate of the average.
    pub fn estimate(&self) -> f64 {
        self.method.estimate(self.value)
    }

    /// Returns the state of the averaging method.
    pub fn method(&self) -> &M {
        &self.method
    }

    /// Returns the number of messages sent.
    pub fn messages_sent(&self) -> u64 {
        self.sent
    }

    /// Starts an exchange with a peer now. The timer does this once per cycle.
    pub fn contact(&mut self, cx: &mut Context<'_, Self>) {
        if let Some((peer, message)) = self.method.start_exchange(self.value, cx.peers, cx.rng) {
            self.sent += 1;
            cx.send(peer, message);
        }
    }
}

impl<M: Method> Protocol for Averaging<M> {
    type Message = M::Message;
    type Timer = Timer;
    type Event = Event;

    /// Staggers the first cycle of nodes that start together, because overlapping exchanges
    /// converge more slowly.
    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let first = cx.rng.between(Duration::ZERO, self.every);
        cx.set(Timer::Cycle, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: M::Message) {
        match self.method.on_message(self.value, from.peer, message) {
            Ok(None) => {}
            Ok(Some(reply)) => {
                self.sent += 1;
                cx.reply(from.path, reply);
            }
            Err(reason) => cx.reject(from, reason),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, Timer::Cycle: Timer) {
        cx.set(Timer::Cycle, self.every);
        self.contact(cx);
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            self.method.forget(peer);
        }
    }
}

/// Encodes a number as an eight-byte, big-endian IEEE 754 double.
fn put(out: &mut Vec<u8>, number: f64) {
    out.extend(number.to_bits().to_be_bytes());
}

/// Decodes a number, rejecting it if it is not finite or exceeds [`MAX_ACCEPTED`].
fn number(input: &mut Reader<'_>) -> Result<f64, Malformed> {
    let number = f64::from_bits(input.u64()?);
    match number.is_finite() {
        false => Err(Malformed("not a finite number")),
        true if number.abs() > MAX_ACCEPTED => Err(Malformed("gauge value out of range")),
        true => Ok(number),
    }
}

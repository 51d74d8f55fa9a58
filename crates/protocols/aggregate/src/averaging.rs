//! Gossip-based averaging, without a tree.
//!
//! The simplest protocol is Push-Sum ([`Mass`]):
//!
//! 1. Each node has a *sum*, which starts as its value, and a *weight*, which starts as 1
//!    ([`Method::new`]).
//! 2. Once per cycle it sends half of both to a random peer ([`Method::open`], called by
//!    [`Averaging::contact`]).
//! 3. The peer adds both halves to its own ([`Method::hear`]).
//! 4. A node's estimate is its sum divided by its weight ([`Method::estimate`]). An exchange does
//!    not change the totals over all nodes, so every estimate converges to the average.
//!
//! Agents use [`Aggregate`](crate::Aggregate) instead, which computes exact sums, averages and
//! maxima along a tree.
//!
//! Push-Sum and two more protocols, in `averaging/`, differ only in their [`Method`]:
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

use bruit_data_structures::Invalid;
use bruit_proto::{
    Change, Context, Duration, Malformed, Origin, PeerId, Peers, Protocol, Reader, Rng, Wire,
};
use std::fmt::Debug;

/// The minimum weight that a node still splits, reached after 332 cycles without receiving
/// anything. Far below it, the sum and weight would lose precision.
const MIN_WEIGHT: f64 = 1e-100;

/// The state and the message of Push-Sum: a share of the sum of all values, and the weight of that
/// share.
///
/// Following Kempe, Dobra, Gehrke 2003, a node starts with its value and a weight of 1. Each round
/// it keeps half of both and sends the other half to a random node, which adds them to its own. The
/// estimate is the sum divided by the weight. The total mass on the nodes and in flight is
/// conserved, unless a message is lost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Mass {
    /// The share of the sum of all values.
    pub sum: f64,
    /// The share of the node count. Always positive.
    pub weight: f64,
}

/// Push-Sum. [`Averaging`] calls `open` once per cycle, and `hear` for each message that arrives.
///
/// `_value` is the node's own value, which Flow Updating needs in every step. Push-Sum ignores it,
/// because `new` has already put it into the sum.
impl Method for Mass {
    type Message = Mass;

    /// Over all nodes, the sums add up to the total of the values, and the weights to the number of
    /// nodes.
    fn new(value: f64) -> Mass {
        Mass { sum: value, weight: 1.0 }
    }

    /// Keeps half of the mass, and returns the other half with the random peer to send it to.
    fn open(&mut self, _value: f64, peers: &dyn Peers, rng: &mut Rng) -> Option<(PeerId, Mass)> {
        if self.weight < MIN_WEIGHT {
            return None;
        }
        let skip_nobody = |_| false;
        let peer = peers.one(rng, &skip_nobody)?;
        let half = Mass { sum: self.sum / 2.0, weight: self.weight / 2.0 };
        *self = half;
        Some((peer, half))
    }

    /// Adds the half that a peer has sent, so both totals stay the same. There is no reply.
    fn hear(
        &mut self,
        _value: f64,
        _from: Option<PeerId>,
        received: Mass,
    ) -> Result<Option<Mass>, &'static str> {
        self.sum += received.sum;
        self.weight += received.weight;
        Ok(None)
    }

    /// As the shares mix, this ratio approaches the ratio of the two totals, which is the average.
    fn estimate(&self, _value: f64) -> f64 {
        self.sum / self.weight
    }
}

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
    fn open(
        &mut self,
        value: f64,
        peers: &dyn Peers,
        rng: &mut Rng,
    ) -> Option<(PeerId, Self::Message)>;
    /// Handles a message and returns the reply, if any.
    ///
    /// # Errors
    /// Returns the reason why the message was rejected. The state is unchanged.
    fn hear(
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
        if let Some((peer, message)) = self.method.open(self.value, cx.peers, cx.rng) {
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
        match self.method.hear(self.value, from.peer, message) {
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

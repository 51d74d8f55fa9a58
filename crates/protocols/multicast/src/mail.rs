//! Direct mail: the origin sends an item to every peer itself.
//!
//! 1. The origin stores the item and queues it ([`Mail::send`]).
//! 2. It sends a copy to one peer after another (`send_first_copy`), at a limited rate (`burst`).
//! 3. A receiver stores the item, and does not forward it (`on_item`).
//!
//! The origin's work is O(N) for N nodes. If it crashes halfway, the remaining peers never receive
//! the item.
//!
//! A *round* is one pass over the peers. With [`Config::ack`], receivers acknowledge the item, and
//! further rounds repeat it for those that have not (`mail/ack.rs`).

mod ack;
mod config;
mod wire;

pub use config::{Ack, Config};

use crate::counters::Counters;
use ack::{MAX_RETRANSMIT_CREDIT, PendingAcks};
use bruit_data_structures::{Invalid, Set};
use bruit_proto::{Change, Context, Origin, PeerId, Protocol};
use std::collections::VecDeque;
use std::sync::Arc;

/// An id below that of every peer, from which a round starts.
const BEFORE_FIRST_PEER: PeerId = PeerId::NONE;

/// Direct mail for the items of `S`: the origin sends an item to every peer, and receivers do not
/// forward it.
#[derive(Debug)]
pub struct Mail<S: Set> {
    config: Arc<Config>,
    /// The items that this node has.
    set: S,
    /// The items in flight, oldest first.
    outgoing: VecDeque<Outgoing<S::Id>>,
    /// Whether the next burst must wait for `Timer::Pace`.
    pacing: bool,
    /// The number of retransmissions currently allowed.
    retransmit_credit: usize,
    counters: Counters,
}

/// An item in flight.
#[derive(Debug)]
struct Outgoing<Id> {
    id: Id,
    state: State,
    acks: PendingAcks,
}

/// The progress of an item in flight.
#[derive(Clone, Copy, Debug)]
enum State {
    /// The item is being sent to every peer, and has been sent to those up to `last_peer`. The
    /// round proceeds in id order, so a change to the peer table causes no duplicates.
    FirstRound { last_peer: PeerId },
    /// The origin waits for acknowledgements, for this many ticks of `Timer::Retransmit`.
    BetweenRounds { ticks_left: u32 },
    /// The item is being sent again to the peers that have not acknowledged it.
    Retransmitting,
}

impl<Id> Outgoing<Id> {
    fn is_between_rounds(&self) -> bool {
        matches!(self.state, State::BetweenRounds { .. })
    }
}

type Cx<'a, 'b, S> = &'a mut Context<'b, Mail<S>>;

impl<S: Set> Mail<S> {
    // 1. The origin queues the item.

    /// Stores an item and starts sending it to all peers. Returns `false`, without sending, if the
    /// queue is full.
    pub fn send(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> bool {
        let id = S::id(&item);
        self.set.insert(item);
        if self.outgoing.len() == self.config.queue {
            self.counters.dropped += 1;
            return false;
        }
        let state = State::FirstRound { last_peer: BEFORE_FIRST_PEER };
        self.outgoing.push_back(Outgoing { id, state, acks: PendingAcks::new() });
        self.burst(cx);
        true
    }

    // 2. It sends a copy to one peer after another.

    /// Sends item `i` to the peer after `last_peer`. Returns `false` if the round is over: every
    /// peer has been sent a copy, or the item is no longer stored.
    fn send_first_copy(&mut self, cx: Cx<'_, '_, S>, i: usize, last_peer: PeerId) -> bool {
        // `next` wraps around from the highest id to the lowest, where the round must end.
        let next_peer = cx.peers.next(last_peer).filter(|peer| *peer > last_peer);
        let Some(peer) = next_peer else { return false };
        let Some(item) = self.set.get(self.outgoing[i].id) else { return false };
        cx.send(peer, Message::Item { item, wants_ack: self.config.ack.is_some() });
        self.counters.data += 1;
        self.outgoing[i].state = State::FirstRound { last_peer: peer };
        self.await_ack(i, peer);
        true
    }

    /// Sends one copy of the oldest item with a round in progress. Returns `false` if there is
    /// nothing to send.
    fn send_next(&mut self, cx: Cx<'_, '_, S>) -> bool {
        while let Some(i) = self.outgoing.iter().position(|entry| !entry.is_between_rounds()) {
            let has_sent = match self.outgoing[i].state {
                State::FirstRound { last_peer } => self.send_first_copy(cx, i, last_peer),
                _ => self.retransmit(cx, i),
            };
            if has_sent {
                return true;
            }
            self.end_round(cx, i); // Removes the item, unless acknowledgements are outstanding.
        }
        false
    }

    /// Sends a limited number of copies. `Timer::Pace` then calls this again.
    fn burst(&mut self, cx: Cx<'_, '_, S>) {
        if self.pacing {
            return;
        }
        for _ in 0..self.config.pace.burst {
            if !self.send_next(cx) {
                return;
            }
            if !self.pacing {
                self.pacing = true;
                cx.set(Timer::Pace, self.config.pace.every);
            }
        }
    }

    // 3. A receiver stores the item.

    /// Acknowledges an item on request, and delivers it if it is new.
    fn on_item(&mut self, cx: Cx<'_, '_, S>, from: Origin, item: S::Item, wants_ack: bool) {
        if wants_ack {
            self.counters.control += 1;
            cx.reply(from.path, Message::Ack(S::id(&item)));
        }
        if self.set.insert(item.clone()) {
            cx.notify(Event::News { item, via: from.peer, hop: 1 });
        }
    }
}

impl<S: Set> Protocol for Mail<S> {
    type Message = Message<S::Id, S::Item>;
    type Timer = Timer;
    type Event = Event<S::Item>;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        match message {
            Message::Item { item, wants_ack } => self.on_item(cx, from, item, wants_ack),
            Message::Ack(id) => self.on_ack(from, id),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Pace => self.pacing = false,
            Timer::Retransmit => self.on_retransmit_tick(cx),
        }
        self.burst(cx);
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            self.stop_awaiting(peer);
        }
    }
}

impl<S: Set> Mail<S> {
    /// Creates a node that initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        Ok(Mail {
            config,
            set,
            outgoing: VecDeque::new(),
            pacing: false,
            retransmit_credit: MAX_RETRANSMIT_CREDIT,
            counters: Counters::default(),
        })
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// sent.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.set
    }

    /// Returns the ids of the items in flight, oldest first: those not yet sent to every peer, or
    /// awaiting acknowledgements.
    pub fn sending(&self) -> impl Iterator<Item = S::Id> {
        self.outgoing.iter().map(|entry| entry.id)
    }

    /// Returns the number of items in flight.
    pub fn queued(&self) -> usize {
        self.outgoing.len()
    }

    /// Returns the number of outstanding acknowledgements, summed over all items.
    pub fn waiting(&self) -> usize {
        self.outgoing.iter().map(|entry| entry.acks.peers.len()).sum()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }
}

/// The messages of the [`Mail`] protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<Id, Item> {
    /// A copy of an item.
    Item {
        /// The item.
        item: Item,
        /// Whether the receiver should acknowledge it.
        wants_ack: bool,
    },
    /// An acknowledgement of the item with this id.
    Ack(Id),
}

/// The timers of [`Mail`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the next burst.
    Pace,
    /// Starts the next retransmission round, to the peers that have not acknowledged.
    Retransmit,
}

/// The events that [`Mail`] emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, which is always 1 for direct mail.
        hop: u8,
    },
}

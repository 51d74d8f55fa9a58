//! Direct mail: the origin sends an item to every peer itself.
//!
//! 1. The origin stores the item and queues it ([`Mail::send`]).
//! 2. It sends a copy to one peer after another (`send_next`), at a limited rate (`burst`).
//! 3. A receiver stores the item, and does not forward it (`on_item`).
//! 4. With [`Config::ack`], receivers acknowledge the item (`on_ack`). The origin sends it again to
//!    those that have not, for up to [`Ack::tries`] further rounds (`end_round`).
//!    Each retransmission spends one *credit*. Acknowledgements earn credit, and a timer grants a
//!    little, so the origin does not flood a link that loses most messages.
//!
//! The origin's work is O(N) for N nodes. If it crashes halfway, the remaining peers never receive
//! the item.

use crate::counters::Counters;
use crate::pace::Pace;
use bruit_data_structures::{Backoff, Invalid, Set};
use bruit_proto::{Change, Context, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of times that the delay between rounds doubles.
const MAX_DOUBLINGS: u32 = 4;
/// The retransmissions earned per acknowledgement, and the most that can be accumulated. If the
/// sender's own link causes the loss, retransmitting more would only make it worse.
const CREDIT_PER_ACK: usize = 2;
const MAX_RETRANSMIT_CREDIT: usize = 256;
/// An id below that of every peer, from which a round starts.
const BEFORE_FIRST_PEER: PeerId = PeerId::NONE;

/// Direct mail for the items of `S`: the origin sends an item to every peer, and receivers do not
/// forward it.
#[derive(Debug)]
pub struct Mail<S: Set> {
    config: Arc<Config>,
    /// The items that this node has.
    set: S,
    outgoing: VecDeque<Outgoing<S::Id>>,
    /// Whether the next burst must wait for `Timer::Pace`.
    pacing: bool,
    /// The number of retransmissions currently allowed.
    retransmit_credit: usize,
    counters: Counters,
}

/// An item in flight. A *round* is one pass over the peers that still need it.
#[derive(Debug)]
struct Outgoing<Id> {
    id: Id,
    /// The last peer served in this round. Rounds proceed in id order, so a change to the peer
    /// table causes no duplicates.
    last_peer: PeerId,
    /// The number of completed rounds.
    rounds: u32,
    /// The number of ticks of `Timer::Retransmit` until the next round. Zero while a round is in
    /// progress.
    wait_ticks: u32,
    /// The peers that have not acknowledged.
    waiting: BTreeSet<PeerId>,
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
        self.outgoing.push_back(Outgoing {
            id,
            last_peer: BEFORE_FIRST_PEER,
            rounds: 0,
            wait_ticks: 0,
            waiting: BTreeSet::new(),
        });
        self.burst(cx);
        true
    }

    // 2. It sends a copy to one peer after another.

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

    /// Sends the oldest item with a round in progress to its next peer. Returns `false` if there is
    /// nothing to send.
    fn send_next(&mut self, cx: Cx<'_, '_, S>) -> bool {
        while let Some(i) = self.outgoing.iter().position(|entry| entry.wait_ticks == 0) {
            let entry = &mut self.outgoing[i];
            let next = entry.next_peer(cx).and_then(|peer| Some((peer, self.set.get(entry.id)?)));
            let Some((peer, item)) = next else {
                // The round is complete, so the next one starts from the first peer again.
                entry.last_peer = BEFORE_FIRST_PEER;
                self.end_round(cx, i);
                continue;
            };
            if entry.rounds == 0 {
                self.counters.data += 1;
                self.await_ack(i, peer);
            } else if self.retransmit_credit > 0 {
                self.retransmit_credit -= 1;
                self.counters.repairs += 1;
            } else {
                // Out of credit. The next round continues with the peers that this one skips.
                self.end_round(cx, i);
                continue;
            }
            self.outgoing[i].last_peer = peer;
            let wants_ack = self.config.ack.is_some();
            cx.send(peer, Message::Item { item, wants_ack });
            return true;
        }
        false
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

    // 4. With acknowledgements, the origin repeats the item for the peers that have sent none.

    /// Records that `peer` must acknowledge item `i`, unless too many peers are awaited already.
    fn await_ack(&mut self, i: usize, peer: PeerId) {
        let Some(ack) = self.config.ack else { return };
        let waiting = &mut self.outgoing[i].waiting;
        if waiting.len() < ack.audience {
            waiting.insert(peer);
        } else {
            self.counters.dropped += 1;
        }
    }

    /// Stops waiting for the sender. Between rounds, the last acknowledgement finishes the item.
    fn on_ack(&mut self, from: Origin, id: S::Id) {
        self.counters.heard += 1;
        self.retransmit_credit =
            (self.retransmit_credit + CREDIT_PER_ACK).min(MAX_RETRANSMIT_CREDIT);
        let Some(i) = self.outgoing.iter().position(|entry| entry.id == id) else { return };
        let entry = &mut self.outgoing[i];
        if let Some(peer) = from.peer {
            entry.waiting.remove(&peer);
        }
        if entry.wait_ticks > 0 && entry.waiting.is_empty() {
            self.outgoing.remove(i);
        }
    }

    /// Schedules another round of item `i`, or drops the item if no peer is awaited or no tries are
    /// left.
    fn end_round(&mut self, cx: Cx<'_, '_, S>, i: usize) {
        let entry = &self.outgoing[i];
        let ack =
            self.config.ack.filter(|ack| entry.rounds < ack.tries && !entry.waiting.is_empty());
        let Some(ack) = ack else {
            self.counters.dropped += entry.waiting.len() as u64;
            self.outgoing.remove(i);
            return;
        };
        let timer_running = self.outgoing.iter().any(|entry| entry.wait_ticks > 0);
        if !timer_running {
            cx.set(Timer::Retransmit, ack.every);
        }
        let entry = &mut self.outgoing[i];
        entry.wait_ticks = Backoff::with_doublings(1, MAX_DOUBLINGS).delay(entry.rounds);
        if timer_running {
            // The next tick comes too early to count as a full interval.
            entry.wait_ticks += 1;
        }
        entry.rounds += 1;
    }
}

impl<Id: Copy> Outgoing<Id> {
    /// Returns the next peer in id order: of all peers in the first round, and of those that have
    /// not acknowledged in later ones.
    fn next_peer<S: Set>(&self, cx: &Context<'_, Mail<S>>) -> Option<PeerId> {
        if self.rounds == 0 {
            // `next` wraps around from the highest id to the lowest, where the round must end.
            cx.peers.next(self.last_peer).filter(|peer| *peer > self.last_peer)
        } else {
            self.waiting.range((Excluded(self.last_peer), Unbounded)).next().copied()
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
            Timer::Retransmit => {
                // Each tick allows one burst of retransmissions, even if no peer acknowledges.
                self.retransmit_credit =
                    self.retransmit_credit.max(self.config.pace.burst as usize);
                for entry in self.outgoing.iter_mut() {
                    entry.wait_ticks = entry.wait_ticks.saturating_sub(1);
                }
                if let Some(ack) = self.config.ack
                    && self.outgoing.iter().any(|entry| entry.wait_ticks > 0)
                {
                    cx.set(Timer::Retransmit, ack.every);
                }
            }
        }
        self.burst(cx);
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            for entry in &mut self.outgoing {
                entry.waiting.remove(&peer);
            }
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
        self.outgoing.iter().map(|entry| entry.waiting.len()).sum()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }
}

/// The retransmission settings for acknowledged mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The delay from the end of the first round to the first retransmission. It doubles after each
    /// further round, up to sixteen times this value, so that items that are merely delayed on a
    /// slow link are not retransmitted constantly.
    pub every: Duration,
    /// The maximum number of retransmission rounds.
    pub tries: u32,
    /// The maximum number of peers whose acknowledgement is awaited. Further peers are sent the
    /// item only once.
    pub audience: usize,
}

/// The settings for direct mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The send rate.
    pub pace: Pace,
    /// The maximum number of items in flight. Further items are dropped and counted.
    pub queue: usize,
    /// The retransmission settings, or `None` if items are not acknowledged.
    pub ack: Option<Ack>,
}

impl Default for Config {
    fn default() -> Self {
        Config { pace: Pace::default(), queue: 256, ack: None }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        self.pace.check()?;
        Invalid::unless(
            (1..=1 << 16).contains(&self.queue),
            "the queue must hold from 1 to 65,536 items",
        )?;
        let Some(Ack { every, tries, audience }) = self.ack else { return Ok(()) };
        Invalid::unless(!every.is_zero(), "the retransmission interval must be greater than zero")?;
        Invalid::unless(
            (1..=1000).contains(&tries),
            "the number of retransmission rounds must be from 1 to 1,000",
        )?;
        Invalid::unless(
            (1..=1 << 20).contains(&audience),
            "the audience must be from 1 to 1,048,576 peers",
        )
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

const ITEM: u8 = 0;
const ITEM_WITH_ACK: u8 = 1;
const ACK: u8 = 2;

impl<Id: Wire, Item: Wire> Wire for Message<Id, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Item { item, wants_ack } => {
                out.push(if *wants_ack { ITEM_WITH_ACK } else { ITEM });
                item.encode(out);
            }
            Message::Ack(id) => {
                out.push(ACK);
                id.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            tag @ (ITEM | ITEM_WITH_ACK) => {
                Message::Item { item: Item::decode(input)?, wants_ack: tag == ITEM_WITH_ACK }
            }
            ACK => Message::Ack(Id::decode(input)?),
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        1 + match self {
            Message::Item { item, .. } => item.size(),
            Message::Ack(id) => id.size(),
        }
    }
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

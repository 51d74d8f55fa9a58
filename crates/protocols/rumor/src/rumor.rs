//! Rumor mongering: nodes pass a new item on to random peers for a while, and then stop.
//!
//! 1. A node is *susceptible* until it receives the item (`on_rumor`). It is then *infective*, and
//!    the item is a *hot* rumor (`make_hot`).
//! 2. In each cycle, a node contacts random peers (`on_cycle`, `initiate`):
//!    * **Push:** an infective node sends its hot rumors (`offer`).
//!    * **Pull:** every node sends `Ask`, and the peer replies with its hot rumors (`on_ask`).
//!    * **Push-pull:** each contact does both.
//! 3. **The node loses interest** in the rumor, and is then *removed*. With *feedback*, a contact
//!    counts against the rumor only if the peer replies that it already had it (`on_feedback`).
//!    Without feedback (*blind*), every copy sent counts. The node stops by one of these rules:
//!    * **Coin:** with probability 1/k at each contact that counts (`count_contact`).
//!    * **Counter**, the default with k = 3: after k cycles in which contacts counted against the
//!      rumor. By default, a peer that lacked it resets the count (`stays_hot`).
//!
//! A rumor can die out before it has reached every node. A larger k misses fewer nodes, and sends
//! more copies. Lines marked "Extension" serve optional variants and safeguards, and a first
//! reading can skip them.

use crate::config::{Config, Exchange, Stop};
use crate::connection_limit::Calls;
use crate::credit::Credit;
use crate::event::{Counters, Event, Timer};
use crate::hot::Hot;
use crate::message::Message;
use bruit_data_structures::{Invalid, Set};
use bruit_proto::{Change, Context, MAX_PER_TURN, Origin, PeerId, Peers, Protocol, Rng};
use smallvec::SmallVec;
use std::sync::Arc;

/// Rumor mongering over the items of `S`.
///
/// For each item, the node is *susceptible* if it lacks the item, *infective* while the item is a
/// hot rumor, and *removed* once it has the item but no longer spreads it.
#[derive(Debug)]
pub struct Rumor<S: Set> {
    pub(crate) config: Arc<Config>,
    /// The items that the node has.
    pub(crate) set: S,
    /// The hot rumors, which the node is spreading, oldest first.
    pub(crate) hot: SmallVec<[Hot<S::Id>; 1]>,
    /// The number of the current cycle.
    pub(crate) cycle: u32,
    is_cycle_scheduled: bool,
    pub(crate) counters: Counters,
    /// Extension: flow control.
    credit: Credit,
    /// Extension: present only under a connection limit.
    pub(crate) calls: Option<Box<Calls>>,
}

pub(crate) type Cx<'a, 'b, S> = &'a mut Context<'b, Rumor<S>>;

// Step 1: a susceptible node becomes infective.
impl<S: Set> Rumor<S> {
    /// Starts spreading an item, or makes a known one hot again. Returns `true` if the item was
    /// new.
    pub fn start(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> bool {
        let id = S::id(&item);
        let is_new = self.set.insert(item);
        self.make_hot(cx, id, 0);
        is_new
    }

    /// Handles a rumor that a peer has sent, by push or in reply to a pull.
    fn on_rumor(&mut self, cx: Cx<'_, '_, S>, from: Origin, item: S::Item, hop: u8) {
        let id = S::id(&item);
        let was_susceptible = self.set.insert(item.clone());
        if was_susceptible {
            cx.notify(Event::News { item, via: from.peer, hop });
            self.make_hot(cx, id, hop);
        }
        let mut is_new = was_susceptible;
        if let Some(hot) = self.hot.iter_mut().find(|hot| hot.id == id) {
            // A duplicate in the cycle of infection still counts as useful, because a cycle is one
            // step of the epidemic, and the node was susceptible when that step began.
            is_new |= hot.received_in == self.cycle;
            hot.add_holder(from.peer, self.config.stop, cx.peers); // Extension: `Stop::Linked`.
        }
        if is_new {
            self.counters.news += 1;
        }
        // The feedback shows the sender whether its contact was useful. Extension: with
        // `minimize`, the nodes have already compared ids, which serves as the feedback.
        if self.config.stop.needs_feedback() && !self.config.minimize {
            cx.reply(from.path, Message::Heard(id, is_new));
        }
    }

    /// Makes the node infective for an item. At capacity, the oldest hot rumor is dropped.
    fn make_hot(&mut self, cx: Cx<'_, '_, S>, id: S::Id, hop: u8) {
        self.hot.retain_mut(|hot| hot.id != id);
        if self.hot.len() == self.config.capacity {
            let dropped = self.hot.remove(0);
            self.counters.dropped += 1;
            cx.notify(Event::Removed(dropped.id));
        }
        self.hot.push(Hot::new(id, self.cycle, hop));
        self.schedule_cycle(cx);
    }
}

// Step 2: in each cycle, the node pushes to random peers, pulls from them, or does both.
impl<S: Set> Rumor<S> {
    /// Ends the last cycle, and makes the contacts of the next one.
    fn on_cycle(&mut self, cx: Cx<'_, '_, S>) {
        self.lose_interest(cx);
        self.cycle = self.cycle.wrapping_add(1);
        self.reset_calls(); // Extension: the connection limit applies per cycle.

        // Only an infective node has something to push, but every node pulls.
        let is_infective = !self.hot.is_empty();
        if is_infective || self.config.exchange.pulls() {
            self.schedule_cycle(cx);
            self.flood(cx); // Extension: `Exchange::PushThenPull`.
            // The partners are drawn at random: one per cycle by default, as in Demers et al.
            for peer in self.partners(cx, self.config.contacts) {
                match self.config.connections {
                    None => self.initiate(cx, peer),
                    Some(_) => self.call(cx, peer), // Extension: the peer must accept first.
                }
            }
        }
    }

    /// Contacts a peer: sends it the hot rumors (push), asks for the peer's (pull), or does both.
    pub(crate) fn initiate(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        let send = |cx: Cx<'_, '_, S>, message| cx.send(peer, message);
        match self.config.exchange {
            Exchange::Push => self.offer(cx, peer, send),
            Exchange::Pull | Exchange::PushThenPull { .. } => send(cx, Message::Ask),
            Exchange::PushPull => {
                self.offer(cx, peer, send);
                send(cx, Message::Ask);
            }
        }
    }

    /// Answers a pull with the hot rumors.
    fn on_ask(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let peer = from.peer.unwrap_or_default();
        self.offer(cx, peer, |cx, message| cx.reply(from.path, message));
    }

    /// Sends a peer the rumors that were hot before this cycle, except those it is known to have.
    fn offer(
        &mut self,
        cx: Cx<'_, '_, S>,
        peer: PeerId,
        send: impl Fn(Cx<'_, '_, S>, Message<S::Id, S::Item>),
    ) {
        let stop = self.config.stop;
        let is_blind = !stop.needs_feedback();
        let mut removed = Vec::new();
        let newest_first = self.hot.iter_mut().rev();
        let due = newest_first.filter(|hot| hot.received_in != self.cycle && !hot.is_held_by(peer));
        for (index, hot) in due.take(MAX_RUMORS_PER_CONTACT).enumerate() {
            hot.unanswered += 1; // Extension: a rumor that gets no feedback is eventually dropped.
            if !self.credit.try_spend(index, is_blind) {
                continue; // Extension: flow control withholds the rumor, which stays unanswered.
            }
            if self.config.minimize {
                hot.offer_id(peer, |message| send(cx, message)); // Extension: the id goes first.
            } else if let Some(item) = self.set.get(hot.id) {
                self.counters.told += 1;
                send(cx, Message::Tell(item, hot.hop.saturating_add(1)));
                // Without feedback, every copy counts against the rumor.
                if is_blind && hot.count_contact(stop, cx.rng) == Interest::Lost {
                    removed.push(hot.id);
                }
            }
        }
        for id in removed {
            self.remove_hot(cx, id);
        }
    }
}

// Step 3: an infective node loses interest, and is removed.
impl<S: Set> Rumor<S> {
    /// Handles a peer's reply to a rumor. The contact counts against the rumor if the peer already
    /// had it.
    fn on_feedback(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id, was_new: bool) {
        let stop = self.config.stop;
        let Some(hot) = self.hot_mut(id) else { return };
        hot.unanswered = 0; // Extension: feedback still arrives, so the rumor is deliverable.
        hot.add_holder(from.peer, stop, cx.peers); // Extension: `Stop::Linked`.
        if was_new {
            hot.had_useful_contact = true;
        } else if hot.count_contact(stop, cx.rng) == Interest::Lost {
            self.remove_hot(cx, id);
        }
    }

    /// Stops spreading the rumors that do not stay hot at the end of a cycle.
    fn lose_interest(&mut self, cx: Cx<'_, '_, S>) {
        let mut removed = 0;
        self.hot.retain_mut(|hot| {
            if removed == MAX_RUMORS_PER_CYCLE || hot.stays_hot(&self.config, cx.peers) {
                return true;
            }
            removed += 1;
            cx.notify(Event::Removed(hot.id));
            false
        });
    }

    /// Stops spreading a rumor. The node keeps the item, so it cannot be infected again.
    fn remove_hot(&mut self, cx: Cx<'_, '_, S>, id: S::Id) {
        self.hot.retain_mut(|hot| hot.id != id);
        cx.notify(Event::Removed(id));
    }
}

/// Whether a node goes on spreading a rumor after a contact.
#[derive(PartialEq, Eq)]
enum Interest {
    Kept,
    Lost,
}

// The two rules of step 3: the coin and the counter.
impl<Id> Hot<Id> {
    /// Counts a contact against the rumor. A coin is flipped at once, whereas a counter advances at
    /// the end of the cycle.
    fn count_contact(&mut self, stop: Stop, rng: &mut Rng) -> Interest {
        self.had_counted_contact = true;
        match stop {
            Stop::Coin { k, .. } if rng.below(k) == 0 => Interest::Lost,
            _ => Interest::Kept,
        }
    }

    /// Applies the outcome of the finished cycle's contacts. Returns `true` if the rumor stays hot.
    fn stays_hot(&mut self, config: &Config, peers: &dyn Peers) -> bool {
        if self.is_undeliverable(config) {
            return false; // Extension: no peer has replied for many cycles.
        }
        let had_useful_contact = std::mem::take(&mut self.had_useful_contact);
        let had_counted_contact = std::mem::take(&mut self.had_counted_contact);
        match config.stop {
            Stop::Counter { k, .. } => {
                if had_useful_contact && config.reset {
                    self.counter = 0;
                } else if had_counted_contact && !had_useful_contact {
                    self.counter += 1;
                }
                self.counter < k
            }
            // The coin was already flipped at each contact.
            Stop::Coin { .. } => true,
            // Extension: the rumor stays hot until all peers are known to have it.
            Stop::Linked => !self.is_held_by_all(peers),
        }
    }
}

impl<S: Set> Protocol for Rumor<S> {
    type Message = Message<S::Id, S::Item>;
    type Timer = Timer;
    type Event = Event<S::Id, S::Item>;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        if self.config.exchange.pulls() {
            self.schedule_cycle(cx);
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, Timer::Cycle: Timer) {
        self.is_cycle_scheduled = false;
        self.on_cycle(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        self.credit.earn(&message); // Extension: flow control.
        match message {
            Message::Tell(item, hop) => self.on_rumor(cx, from, item, hop),
            Message::Ask => self.on_ask(cx, from),
            Message::Heard(id, was_new) => self.on_feedback(cx, from, id, was_new),
            // Extension: minimization.
            Message::Have(id, counter) => self.on_have(cx, from, id, counter),
            Message::Known(id, counter) => self.compare(id, counter),
            Message::Want(id) => self.on_want(cx, from, id),
            // Extension: the connection limit.
            Message::Call => self.on_call(cx, from),
            Message::Accept => self.on_accept(cx, from),
            Message::Busy => self.on_busy(cx, from),
        }
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            for hot in self.hot.iter_mut() {
                hot.forget(peer);
            }
        }
    }
}

/// The maximum number of rumors sent or offered per contact, newest first. This limits the reply to
/// any pull to a few packets.
pub(crate) const MAX_RUMORS_PER_CONTACT: usize = 64;

/// The maximum number of rumors removed, and of copies flooded, per cycle: together half of
/// [`MAX_PER_TURN`], the limit on the messages and events of one handler call. The rest wait.
pub(crate) const MAX_RUMORS_PER_CYCLE: usize = MAX_PER_TURN as usize / 4;

// Construction, accessors and helpers.
impl<S: Set> Rumor<S> {
    /// Creates a node that initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        Ok(Rumor {
            set,
            hot: SmallVec::new(),
            cycle: 0,
            is_cycle_scheduled: false,
            counters: Counters::default(),
            credit: Credit::FULL,
            calls: config.connections.map(|_| Box::default()),
            config,
        })
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// spread.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.set
    }

    /// Returns `true` if the node is *infective* for `id`. If not, it is *removed* if it
    /// [has](Set::has) the item, and *susceptible* otherwise.
    pub fn is_hot(&self, id: S::Id) -> bool {
        self.hot.iter().any(|hot| hot.id == id)
    }

    /// Returns the ids of the hot rumors, oldest first.
    pub fn hot_ids(&self) -> impl Iterator<Item = S::Id> {
        self.hot.iter().map(|hot| hot.id)
    }

    /// Returns `true` if no rumor is hot.
    pub fn is_quiet(&self) -> bool {
        self.hot.is_empty()
    }

    /// Returns the number of hot rumors.
    pub fn hot(&self) -> usize {
        self.hot.len()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    pub(crate) fn schedule_cycle(&mut self, cx: Cx<'_, '_, S>) {
        if !self.is_cycle_scheduled {
            self.is_cycle_scheduled = true;
            cx.set(Timer::Cycle, self.config.every);
        }
    }

    pub(crate) fn hot_mut(&mut self, id: S::Id) -> Option<&mut Hot<S::Id>> {
        self.hot.iter_mut().find(|hot| hot.id == id)
    }
}

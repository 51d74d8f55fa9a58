//! Rumor mongering: nodes pass a new item on to random peers for a while, and then stop.
//!
//! 1. A node is *susceptible* until it receives the item (`on_rumor`). It is then *infective*, and
//!    the item is a *hot* rumor (`make_hot`).
//! 2. In each cycle, a node contacts random peers (`on_cycle`, `initiate`):
//!    * **Push:** an infective node sends its hot rumors (`offer`).
//!    * **Pull:** every node sends `Ask`, and the peer replies with its hot rumors (`offer`).
//!    * **Push-pull:** each contact does both.
//! 3. With *feedback*, a contact counts against the rumor only if the peer replies that it already
//!    had it (`on_feedback`). Without feedback (*blind*), every copy sent counts.
//! 4. **The node stops** spreading the rumor by one of these rules, and is then *removed*:
//!    * **Counter**, the default with k = 3: after k cycles in which contacts counted against the
//!      rumor. By default, a peer that lacked it resets the count (`stays_hot` in `hot.rs`).
//!    * **Coin:** with probability 1/k at each contact that counts (`count_contact`).
//!    * **Linked:** once its peers are all known to have the rumor (`stays_hot`).
//!
//! A rumor can die out before it has reached every node. A larger k misses fewer nodes, and sends
//! more copies.

use crate::config::{Config, Exchange, Stop};
use crate::hot::Hot;
use crate::message::Message;
use bruit_kit::{Invalid, Set};
use bruit_proto::{Change, Context, MAX_PER_TURN, Origin, PeerId, Protocol};
use smallvec::SmallVec;
use std::sync::Arc;

/// The timers of [`Rumor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Starts the next cycle.
    Cycle,
}

/// The events that [`Rumor`] emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Id, Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, starting at 1. The value 255 means at least 255, or unknown.
        hop: u8,
    },
    /// The local node has stopped spreading this rumor.
    Removed(Id),
}

/// Cumulative counters of a [`Rumor`] node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Items sent, which the paper calls traffic.
    pub told: u64,
    /// Received items that were unknown at the start of the cycle. Every copy received within that
    /// cycle counts.
    pub news: u64,
    /// Hot rumors dropped because the capacity was reached.
    pub dropped: u64,
}

/// Rumor mongering over the items of `S`.
#[derive(Debug)]
pub struct Rumor<S: Set> {
    config: Arc<Config>,
    set: S,
    /// The hot rumors, oldest first.
    hot: SmallVec<[Hot<S::Id>; 1]>,
    cycle: u32,
    /// The budget for sending without a reply, in units of half a rumor.
    credit: u16,
    ticking: bool,
    /// Present only under a connection limit.
    calls: Option<Box<Calls>>,
    counters: Counters,
}

/// The contacts of one cycle.
#[derive(Debug, Default)]
struct Calls {
    /// The number of inbound contacts accepted.
    taken: u32,
    /// The peers called, each with whether its reply is still pending.
    called: Vec<(PeerId, bool)>,
}

/// The maximum number of rumors sent or offered per contact, newest first. This limits the reply to
/// any pull to a few packets.
const MAX_RUMORS_PER_CONTACT: usize = 64;

/// The maximum budget for sending without a reply, in units of half a rumor: four full contacts.
/// Each reply earns one and a half rumors, so that a narrow link is not offered twice its capacity.
/// A few rumors per contact are sent even without credit.
const MAX_CREDIT: u16 = 2 * 4 * MAX_RUMORS_PER_CONTACT as u16;
const CREDIT_PER_REPLY: u16 = 3;
const MIN_RUMORS_PER_CONTACT: u16 = 4;

/// The maximum number of rumors removed, and of copies flooded, per cycle: together half of a
/// turn's limit. The rest wait.
const MAX_RUMORS_PER_CYCLE: usize = MAX_PER_TURN as usize / 4;

type Cx<'a, 'b, S> = &'a mut Context<'b, Rumor<S>>;

impl<S: Set> Rumor<S> {
    /// Creates a node that initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        let calls = config.connections.map(|_| Box::default());
        let hot = SmallVec::new();
        let counters = Counters::default();
        Ok(Rumor {
            config,
            set,
            hot,
            cycle: 0,
            credit: MAX_CREDIT,
            ticking: false,
            calls,
            counters,
        })
    }

    /// Starts spreading an item, or makes a known one hot again. Returns `true` if the item was
    /// new.
    pub fn start(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> bool {
        let id = S::id(&item);
        let is_new = self.set.insert(item);
        self.make_hot(cx, id, 0);
        is_new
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

    fn make_hot(&mut self, cx: Cx<'_, '_, S>, id: S::Id, hop: u8) {
        self.hot.retain_mut(|hot| hot.id != id);
        if self.hot.len() == self.config.capacity {
            let dropped = self.hot.remove(0);
            self.counters.dropped += 1;
            cx.notify(Event::Removed(dropped.id));
        }
        self.hot.push(Hot::new(id, self.cycle, hop));
        self.tick(cx);
    }

    fn tick(&mut self, cx: Cx<'_, '_, S>) {
        if !self.ticking {
            self.ticking = true;
            cx.set(Timer::Cycle, self.config.every);
        }
    }

    fn hot_mut(&mut self, id: S::Id) -> Option<&mut Hot<S::Id>> {
        self.hot.iter_mut().find(|hot| hot.id == id)
    }

    fn remove_hot(&mut self, cx: Cx<'_, '_, S>, id: S::Id) {
        self.hot.retain_mut(|hot| hot.id != id);
        cx.notify(Event::Removed(id));
    }

    /// Applies the outcome of the last cycle's contacts, then starts the contacts of the new cycle.
    fn on_cycle(&mut self, cx: Cx<'_, '_, S>) {
        let config = &self.config;
        let mut removed = 0;
        self.hot.retain_mut(|hot| {
            let stays_hot = removed == MAX_RUMORS_PER_CYCLE || hot.stays_hot(config, cx.peers);
            if !stays_hot {
                removed += 1;
                cx.notify(Event::Removed(hot.id));
            }
            stays_hot
        });
        self.cycle = self.cycle.wrapping_add(1);
        if let Some(calls) = &mut self.calls {
            calls.taken = 0;
            calls.called.clear();
        }
        if self.config.exchange.pulls() || !self.hot.is_empty() {
            self.tick(cx);
            self.flood(cx);
            self.call(cx, self.config.contacts);
        }
    }

    /// Performs the push phase of [`Exchange::PushThenPull`]: sends each rumor to several peers,
    /// once.
    fn flood(&mut self, cx: Cx<'_, '_, S>) {
        let Exchange::PushThenPull { copies, hops } = self.config.exchange else { return };
        for hot in self
            .hot
            .iter_mut()
            .filter(|hot| hot.hop < hops)
            .take(MAX_RUMORS_PER_CYCLE / copies as usize)
        {
            let next = hot.hop + 1;
            let mut to = Vec::new();
            hot.hop = u8::MAX;
            cx.pick(copies, &|_| false, &mut to);
            for (peer, item) in
                to.into_iter().filter_map(|peer| Some((peer, self.set.get(hot.id)?)))
            {
                self.counters.told += 1;
                cx.send(peer, Message::Tell(item, next));
            }
        }
    }

    /// Contacts `contacts` peers. Under a connection limit, it first sends each of them a `Call`.
    fn call(&mut self, cx: Cx<'_, '_, S>, contacts: u32) {
        for peer in self.partners(cx, contacts) {
            if let Some(calls) = &mut self.calls {
                calls.called.push((peer, true));
                cx.send(peer, Message::Call);
            } else {
                self.initiate(cx, peer);
            }
        }
    }

    fn partners(&self, cx: Cx<'_, '_, S>, contacts: u32) -> SmallVec<[PeerId; 1]> {
        let linked = if self.config.stop == Stop::Linked { self.hot.first() } else { None };
        let has_rumor = |peer| linked.is_some_and(|hot| hot.is_held_by(peer));
        let skip = |peer| has_rumor(peer) || self.called().iter().any(|call| call.0 == peer);
        let mut out = SmallVec::new();
        let mut many = Vec::new();
        if contacts == 1 {
            if let Some(peer) = cx.pick_one(&skip) {
                out.push(peer);
            }
        } else {
            cx.pick(contacts, &skip, &mut many);
            for peer in many {
                out.push(peer);
            }
        }
        if out.is_empty()
            && let Some(peer) = linked.and_then(|hot| hot.lacking(cx.peers))
        {
            out.push(peer);
        }
        out
    }

    /// Marks a pending call as answered and returns its peer. Returns `None` for an unsolicited or
    /// duplicate reply.
    fn answered(&mut self, from: Origin) -> Option<PeerId> {
        let called = &mut self.calls.as_mut()?.called;
        let call = called.iter_mut().find(|call| call.1 && from.peer == Some(call.0))?;
        call.1 = false;
        Some(call.0)
    }

    /// Returns the peers called in this cycle, each with whether its reply is still pending.
    fn called(&self) -> &[(PeerId, bool)] {
        self.calls.as_ref().map_or(&[], |calls| &calls.called)
    }

    /// Performs the initiator's half of a contact.
    fn initiate(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        if self.config.exchange.pushes() {
            self.offer(cx, peer, |cx, message| cx.send(peer, message));
        }
        if self.config.exchange.pulls() {
            cx.send(peer, Message::Ask);
        }
    }

    /// Sends or offers to a peer the rumors that were hot before this cycle, except those that the
    /// peer is known to have.
    fn offer(
        &mut self,
        cx: Cx<'_, '_, S>,
        peer: PeerId,
        mut send: impl FnMut(Cx<'_, '_, S>, Message<S::Id, S::Item>),
    ) {
        let mut removed = Vec::new();
        let answered = self.config.stop.needs_feedback() || self.config.minimize;
        let limit = if answered {
            MAX_RUMORS_PER_CONTACT.min((self.credit / 2).max(MIN_RUMORS_PER_CONTACT).into())
        } else {
            MAX_RUMORS_PER_CONTACT
        };
        let hot = self
            .hot
            .iter_mut()
            .rev()
            .filter(|hot| hot.since != self.cycle && !hot.is_held_by(peer));
        for (i, hot) in hot.take(MAX_RUMORS_PER_CONTACT).enumerate() {
            // A rumor that is withheld for lack of credit also counts as unanswered.
            hot.unanswered += 1;
            if i >= limit {
                continue;
            }
            self.credit = self.credit.saturating_sub(2);
            if self.config.minimize {
                if std::mem::take(&mut hot.offered_by) != peer {
                    send(cx, Message::Have(hot.id, hot.counter));
                }
            } else if let Some(item) = self.set.get(hot.id) {
                self.counters.told += 1;
                send(cx, Message::Tell(item, hot.hop.saturating_add(1)));
                if !self.config.stop.needs_feedback() && count_contact(self.config.stop, hot, cx) {
                    removed.push(hot.id);
                }
            }
        }
        for id in removed {
            self.remove_hot(cx, id);
        }
    }

    fn on_rumor(&mut self, cx: Cx<'_, '_, S>, from: Origin, item: S::Item, hop: u8) {
        let id = S::id(&item);
        let first = self.set.insert(item.clone());
        if first {
            cx.notify(Event::News { item, via: from.peer, hop });
            self.make_hot(cx, id, hop);
        }
        let cycle = self.cycle;
        let stop = self.config.stop;
        let hot = self.hot_mut(id);
        let is_new = first || hot.as_ref().is_some_and(|hot| hot.since == cycle);
        if let (Some(hot), Some(peer)) = (hot, from.peer) {
            hot.add_holder(peer, stop, cx.peers);
        }
        self.counters.news += u64::from(is_new);
        if self.config.stop.needs_feedback() && !self.config.minimize {
            cx.reply(from.path, Message::Heard(id, is_new));
        }
    }

    fn on_feedback(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id, is_new: bool) {
        let stop = self.config.stop;
        let Some(hot) = self.hot_mut(id) else { return };
        hot.unanswered = 0;
        if let Some(peer) = from.peer {
            hot.add_holder(peer, stop, cx.peers);
        }
        if is_new {
            hot.contacted = true;
            hot.useful = true;
        } else if count_contact(stop, hot, cx) {
            self.remove_hot(cx, id);
        }
    }

    /// Handles an offer. If both nodes have the rumor, the smaller counter advances, or both if
    /// they are equal.
    fn on_have(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id, theirs: u32) {
        if !self.set.has(id) {
            return cx.reply(from.path, Message::Want(id));
        }
        let cycle = self.cycle;
        let Some(hot) = self.hot_mut(id) else {
            return cx.reply(from.path, Message::Known(id, u32::MAX));
        };
        if hot.since == cycle {
            return cx.reply(from.path, Message::Heard(id, true));
        }
        hot.offered_by = from.peer.unwrap_or_default();
        cx.reply(from.path, Message::Known(id, hot.counter));
        self.compare(id, theirs);
    }

    fn compare(&mut self, id: S::Id, theirs: u32) {
        if let Some(hot) = self.hot_mut(id) {
            hot.contacted = hot.contacted || hot.counter <= theirs;
            hot.unanswered = 0;
        }
    }

    fn on_want(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id) {
        // The hop count is not kept once a rumor is no longer hot.
        let mut hop = u8::MAX;
        if let Some(hot) = self.hot_mut(id) {
            hot.contacted = true;
            hot.useful = true;
            hot.unanswered = 0;
            hop = hot.hop.saturating_add(1);
        }
        if let Some(item) = self.set.get(id) {
            self.counters.told += 1;
            cx.reply(from.path, Message::Tell(item, hop));
        }
    }

    fn on_call(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let mut accepts = true;
        if let (Some(calls), Some(limit)) = (&mut self.calls, self.config.connections) {
            accepts = calls.taken < limit;
            calls.taken += u32::from(accepts);
        }
        // The count of accepted contacts is reset by the local cycle, so its timer must be running.
        self.tick(cx);
        cx.reply(from.path, if accepts { Message::Accept } else { Message::Busy });
    }
}

/// Counts a contact against a rumor. Returns `true` if the coin flip removes the rumor.
fn count_contact<S: Set>(stop: Stop, hot: &mut Hot<S::Id>, cx: Cx<'_, '_, S>) -> bool {
    hot.contacted = true;
    matches!(stop, Stop::Coin { k, .. } if cx.rng.below(k) == 0)
}

impl<S: Set> Protocol for Rumor<S> {
    type Message = Message<S::Id, S::Item>;
    type Timer = Timer;
    type Event = Event<S::Id, S::Item>;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        if self.config.exchange.pulls() {
            self.tick(cx);
        }
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        if matches!(message, Message::Heard(..) | Message::Known(..) | Message::Want(_)) {
            self.credit = MAX_CREDIT.min(self.credit + CREDIT_PER_REPLY);
        }
        match message {
            Message::Tell(item, hop) => self.on_rumor(cx, from, item, hop),
            Message::Heard(id, is_new) => self.on_feedback(cx, from, id, is_new),
            Message::Ask => self.offer(cx, from.peer.unwrap_or_default(), |cx, message| {
                cx.reply(from.path, message)
            }),
            Message::Have(id, counter) => self.on_have(cx, from, id, counter),
            Message::Known(id, counter) => self.compare(id, counter),
            Message::Want(id) => self.on_want(cx, from, id),
            Message::Call => self.on_call(cx, from),
            Message::Accept => {
                if let Some(peer) = self.answered(from) {
                    self.initiate(cx, peer);
                }
            }
            Message::Busy => {
                let limit = self.config.contacts + self.config.hunt;
                if self.answered(from).is_some() && (self.called().len() as u32) < limit {
                    self.call(cx, 1);
                }
            }
        }
    }

    fn on_peer(&mut self, _: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        if matches!(change, Change::Down | Change::Left) {
            for hot in self.hot.iter_mut() {
                hot.forget(peer);
            }
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, Timer::Cycle: Timer) {
        self.ticking = false;
        self.on_cycle(cx);
    }
}

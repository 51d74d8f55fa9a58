//! Rumor mongering: nodes pass a new item on to random peers for a while, and then stop.
//!
//! 1. A node is *susceptible* until it receives the item (`on_rumor`). It is then *infective*, and
//!    the item is a *hot* rumor (`make_hot`).
//! 2. A timer divides time into *cycles*. In each, a node contacts random peers (`contact_peers`):
//!    * **Push:** an infective node sends its hot rumors (`send_rumors`).
//!    * **Pull:** every node sends `Pull`, and the peer replies with its hot rumors (`on_pull`).
//!    * **Push-pull:** each contact does both.
//! 3. **The node loses interest** in the rumor, and is then *removed*. With *feedback*, a contact
//!    counts against the rumor only if the peer replies that it already had it (`on_feedback`).
//!    Without feedback (*blind*), every copy sent counts. The node stops by one of these rules:
//!    * **Coin:** with probability 1/k at each contact that counts (`count_contact`).
//!    * **Counter**, the default with k = 3: after k cycles in which contacts counted against the
//!      rumor. By default, a peer that lacked it resets the count (`stays_hot`).
//!    * **Linked**, for a node with few peers: once all of them are known to have the rumor.
//!
//! A rumor can die out before it has reached every node. A larger k misses fewer nodes, and sends
//! more copies. The source is Demers et al. 1987, section 1.4.
//! `protocol.rs` passes the timer and the messages to the functions in this file.

use crate::config::{Config, Exchange, Stop};
use crate::connection_limit::Calls;
use crate::credit::Credit;
use crate::event::{Counters, Event};
use crate::hot::Hot;
use crate::message::Message;
use bruit_data_structures::Set;
use bruit_proto::{Context, MAX_PER_TURN, Origin, PeerId, Peers, Rng};
use smallvec::SmallVec;
use std::sync::Arc;

/// The maximum number of rumors removed, and of copies flooded, per cycle: together half of
/// [`MAX_PER_TURN`], the limit on the messages and events of one handler call. The rest wait.
pub(crate) const MAX_RUMORS_PER_CYCLE: usize = MAX_PER_TURN as usize / 4;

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
    pub(crate) is_cycle_scheduled: bool,
    pub(crate) counters: Counters,
    /// The number of rumors that may be sent before a reply arrives.
    pub(crate) credit: Credit,
    /// The contacts of this cycle, if their number is limited.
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
    pub(crate) fn on_rumor(&mut self, cx: Cx<'_, '_, S>, from: Origin, item: S::Item, hop: u8) {
        let id = S::id(&item);
        let was_susceptible = self.set.insert(item.clone());
        if was_susceptible {
            cx.notify(Event::News { item, via: from.peer, hop });
            self.make_hot(cx, id, hop);
        }
        // A duplicate in the cycle of infection still counts as new, because a cycle is one step of
        // the epidemic, and the node was susceptible when that step began.
        let was_new = was_susceptible
            || self.hot.iter().any(|hot| hot.id == id && hot.received_in == self.cycle);
        if was_new {
            self.counters.news += 1;
        }
        if self.config.sends_feedback() {
            cx.reply(from.path, Message::Feedback { id, was_new });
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
    /// Returns whether the node makes contacts. Only an infective node has something to push, but
    /// every node pulls.
    pub(crate) fn is_active(&self) -> bool {
        !self.hot.is_empty() || self.config.exchange.pulls()
    }

    /// Makes the contacts of one cycle with random peers. By default there is one, as in the paper.
    pub(crate) fn contact_peers(&mut self, cx: Cx<'_, '_, S>) {
        for peer in self.partners(cx, self.config.contacts) {
            self.contact(cx, peer);
        }
    }

    /// Sends a peer the hot rumors (push), asks for the peer's (pull), or does both.
    pub(crate) fn contact(&mut self, cx: Cx<'_, '_, S>, peer: PeerId) {
        if matches!(self.config.exchange, Exchange::Push | Exchange::PushPull) {
            self.send_rumors(cx, peer, |cx, message| cx.send(peer, message));
        }
        if self.config.exchange.pulls() {
            cx.send(peer, Message::Pull);
        }
    }

    /// Answers a pull with the hot rumors.
    pub(crate) fn on_pull(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let peer = from.peer.unwrap_or_default();
        self.send_rumors(cx, peer, |cx, message| cx.reply(from.path, message));
    }

    /// Sends a peer the rumors that were hot before this cycle or, with `minimize`, their ids.
    fn send_rumors(
        &mut self,
        cx: Cx<'_, '_, S>,
        peer: PeerId,
        send: impl Fn(Cx<'_, '_, S>, Message<S::Id, S::Item>),
    ) {
        if self.config.minimize {
            return self.offer_ids(cx, peer, send);
        }
        let stop = self.config.stop;
        let mut removed = Vec::new();
        for i in self.select_rumors(peer) {
            let hot = &mut self.hot[i];
            let Some(item) = self.set.get(hot.id) else { continue };
            self.counters.told += 1;
            send(cx, Message::Rumor { item, hop: hot.hop.saturating_add(1) });
            // Without feedback, every copy counts against the rumor.
            if !stop.needs_feedback() && hot.count_contact(stop, cx.rng) == Interest::Lost {
                removed.push(hot.id);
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
    pub(crate) fn on_feedback(&mut self, cx: Cx<'_, '_, S>, id: S::Id, was_new: bool) {
        let stop = self.config.stop;
        let Some(hot) = self.hot_mut(id) else { return };
        if was_new {
            hot.had_useful_contact = true;
        } else if hot.count_contact(stop, cx.rng) == Interest::Lost {
            self.remove_hot(cx, id);
        }
    }

    /// Ends a cycle, and stops spreading the rumors that do not stay hot.
    pub(crate) fn end_cycle(&mut self, cx: Cx<'_, '_, S>) {
        let mut removed = 0;
        self.hot.retain_mut(|hot| {
            if removed == MAX_RUMORS_PER_CYCLE || hot.stays_hot(&self.config, cx.peers) {
                return true;
            }
            removed += 1;
            cx.notify(Event::Removed(hot.id));
            false
        });
        self.cycle = self.cycle.wrapping_add(1);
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

// The rules of step 3.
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
            return false; // No peer has replied for many cycles.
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
            Stop::Linked => !self.is_held_by_all(peers),
        }
    }
}

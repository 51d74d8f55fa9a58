//! Creates and inspects a node, and combines the algorithm in `rumor.rs` with its variants.

use crate::config::Config;
use crate::credit::Credit;
use crate::event::{Counters, Event, Timer};
use crate::hot::Hot;
use crate::message::Message;
use crate::rumor::{Cx, Rumor};
use bruit_data_structures::{Invalid, Set};
use bruit_proto::{Change, Context, Origin, PeerId, Protocol};
use smallvec::SmallVec;
use std::sync::Arc;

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
        self.reset_calls();
        self.end_cycle(cx);
        if self.is_active() {
            self.schedule_cycle(cx);
            self.flood(cx);
            match self.config.connections {
                None => self.contact_peers(cx),
                Some(_) => self.call_peers(cx, self.config.contacts),
            }
        }
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        self.credit.earn(&message);
        let stop = self.config.stop;
        match message {
            Message::Rumor { item, hop } => {
                let id = S::id(&item);
                self.on_rumor(cx, from, item, hop);
                if let Some(hot) = self.hot_mut(id) {
                    hot.add_holder(from.peer, stop, cx.peers);
                }
            }
            Message::Pull => self.on_pull(cx, from),
            Message::Feedback { id, was_new } => {
                if let Some(hot) = self.hot_mut(id) {
                    hot.unanswered = 0;
                    hot.add_holder(from.peer, stop, cx.peers);
                }
                self.on_feedback(cx, id, was_new);
            }
            // Minimization.
            Message::Offer { id, counter } => self.on_offer(cx, from, id, counter),
            Message::Known { id, counter } => self.compare(id, counter),
            Message::Want(id) => self.on_want(cx, from, id),
            // The connection limit.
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

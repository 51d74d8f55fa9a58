//! Core beside the history of what operators asked for and, with the feature `state`, endpoint state: what an agent runs, and
//! the library's node.

use crate::beside::{Beside, Event, InCore, at};
#[cfg(feature = "state")]
use crate::beside::{
    KV,
    shared::{Shelf, path},
};
use crate::core::{Core, CoreConfig, Membership};
#[cfg(feature = "state")]
use crate::participants::Board;
use bruit_events::{self as events, EventId, Events, Filter};
use bruit_history::{self as history, EntryId, History, What};
use bruit_hyparview as hyparview;
use bruit_kv as kv;
use bruit_proto::{Context, Part, PeerId, Protocol, Record, Restored, Tags};
#[cfg(feature = "state")]
use bruit_state::{self as state, State};
use bruit_swim as swim;
use std::net::SocketAddr;
use std::sync::Arc;

/// What stands beside history: endpoint state.
#[cfg(feature = "state")]
pub type Third = State;
/// What stands beside history: nothing, without the feature `state`.
#[cfg(not(feature = "state"))]
pub type Third = crate::never::Never;

/// Membership, events and history; with the feature `state` there is room for endpoint state, which a node has once it is
/// given.
pub type Full = Beside<History, Third>;

/// What this node's user is told.
pub type FullEvent = Event<history::Event, <Third as Protocol>::Event>;

impl Full {
    /// The key of the row that marks the log of the key-value store as damaged. A replica that finds it is degraded.
    pub const KV_DAMAGE_MARKER: [u8; 2] = [<at::Kv<Full> as Part>::LANE, kv::DAMAGE_KEY];

    /// One node, which persists what must survive its process, and begins with what earlier ones of its name `restored`.
    /// `record` is its own; `seed` gives the dice of all parts.
    ///
    /// # Panics
    /// If the settings are out of their bounds: check them first.
    pub fn full(seed: u64, core: CoreConfig, history: history::Config, record: Arc<Record>, restored: &Restored) -> Full {
        let (me, session) = (record.id(), record.session());
        let core = Core::new(seed, core, record).keep(&restored.part::<InCore<History, Third>>());
        let history = History::new(me, session, history, &restored.part::<at::Own<Full>>());
        Beside::with(seed, core, history, None)
    }

    /// With this membership, before the start: see [`Core::with`].
    ///
    /// # Panics
    /// If `config` is out of its bounds.
    #[must_use]
    pub fn with_membership(mut self, membership: Membership, config: Arc<hyparview::Config>) -> Full {
        self.core = self.core.with(membership, config);
        self
    }

    /// Takes out what earlier processes kept of the database: what [`Kv`](kv::Kv) is made with.
    pub fn take_kv(restored: &mut Restored) -> Restored {
        restored.take::<at::Kv<Full>>()
    }

    /// Membership, to look at.
    pub fn swim(&self) -> &swim::Swim {
        self.core().swim()
    }

    /// Events, to look at.
    pub fn events(&self) -> &Events {
        self.core().events()
    }

    /// History, to look at.
    pub fn history(&self) -> &History {
        self.own()
    }

    /// As [`Core::join`].
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.in_core(cx, |core, cx| core.join(cx, contacts));
    }

    /// As [`Core::set_seeds`].
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.in_core(cx, |core, cx| core.set_seeds(cx, contacts));
    }

    /// As [`Core::leave`].
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.in_core(cx, Core::leave);
    }

    /// As [`Core::force_leave`].
    ///
    /// # Errors
    /// See there.
    pub fn force_leave(&mut self, cx: &mut Context<'_, Self>, name: &str, prune: bool) -> Result<(), swim::Refused> {
        self.in_core(cx, |core, cx| core.force_leave(cx, name, prune))?;
        #[cfg(feature = "state")]
        if prune {
            self.in_also(cx, |state, cx| state.prune(cx, PeerId::named(name)));
        }
        Ok(())
    }

    /// As [`Core::ping`].
    ///
    /// # Errors
    /// See there.
    pub fn ping(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<u32, swim::Refused> {
        self.in_core(cx, |core, cx| core.ping(cx, name))
    }

    /// As [`Core::set_addresses`].
    ///
    /// # Errors
    /// See there.
    pub fn set_addresses(&mut self, cx: &mut Context<'_, Self>, addresses: Vec<SocketAddr>) -> Result<(), swim::Refused> {
        self.in_core(cx, |core, cx| core.set_addresses(cx, addresses))
    }

    /// As [`Core::set_tags`].
    ///
    /// # Errors
    /// See there.
    pub fn set_tags(&mut self, cx: &mut Context<'_, Self>, tags: Tags) -> Result<(), swim::Refused> {
        self.in_core(cx, |core, cx| core.set_tags(cx, tags))
    }

    /// As [`Core::event`].
    ///
    /// # Errors
    /// See there.
    pub fn event(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, events::Refused> {
        self.in_core(cx, |core, cx| core.event(cx, name, payload, filter))
    }

    /// A command to events.
    pub fn in_events<R>(&mut self, cx: &mut Context<'_, Self>, f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> R) -> R {
        self.in_core(cx, |core, cx| core.in_events(cx, f))
    }

    /// As [`History::append`]: an operator `by` asked for this. Nothing but the history follows from it.
    ///
    /// # Errors
    /// See there.
    pub fn append(&mut self, cx: &mut Context<'_, Self>, what: What, node: &str, by: &str) -> Result<EntryId, history::Refused> {
        self.in_own(cx, |history, cx| history.append(cx, what, node, by))
    }

    /// A write to the database, if there is one: what it has of shared keys is within their bounds.
    ///
    /// # Errors
    /// As [`Kv::write`](kv::Kv::write); nothing was written.
    pub fn write(
        &mut self,
        cx: &mut Context<'_, Self>,
        orders: &[kv::Order],
        ack: Option<kv::Ack>,
    ) -> Option<Result<kv::Accepted, kv::Refused>> {
        #[cfg(feature = "state")]
        if let Err(why) = orders.iter().try_for_each(|order| self.may_write(cx, order)) {
            return Some(Err(kv::Refused::Shared(why)));
        }
        self.in_kv(cx, |kv, cx| kv.write(cx, orders, ack))
    }
}

#[cfg(feature = "state")]
impl Full {
    /// With endpoint state, before the start. It persists its generation and what it shares, and begins with what earlier
    /// processes `restored`; all of the node's rows, as for [`full`](Full::full).
    ///
    /// # Panics
    /// If the settings are out of their bounds: [`state::Config::check`] them first.
    #[must_use]
    pub fn with_state(mut self, config: Arc<state::Config>, restored: &Restored) -> Full {
        let me = self.swim().me().id();
        let board = Board {
            say: |state: &mut State, cx, (key, name)| _ = state.set(cx, key, name),
            says: |state, peer, (key, name)| state.get(peer, key).is_some_and(|said| said.value == *name),
            knows: |state, peer| state.endpoint(peer).is_some_and(|endpoint| !endpoint.is_blank()),
            about: |event, keys| match event {
                state::Event::Changed { node, key, .. } => {
                    (key.namespace.is_empty() && keys.contains(&&*key.name)).then_some(*node)
                }
                state::Event::Restarted(node) | state::Event::Removed(node) => Some(*node),
                _ => None,
            },
            shelf: Shelf {
                written: |state| (state.take_fresh().into_iter().map(path::done).collect(), state.wants_all()),
                keep: |state, cx, done, all| state.keep_common(cx, done.into_iter().filter_map(path::kept), all),
                look: |state, cx, without, full, settled| state.set_home(cx, state::Home { without, mark: KV, full, settled }),
            },
        };
        let state = State::new(me, config).with_session(self.swim().me().record.session());
        self.add(state.with_internal_values(crate::internal_keys::is_internal).keep(&restored.part::<at::Also<Full>>()), board);
        self
    }

    fn may_write(&mut self, cx: &mut Context<'_, Self>, order: &kv::Order) -> Result<(), String> {
        let Some(key) = path::key(&order.key) else { return Ok(()) };
        if self.is_reserved(&key, None) {
            return Err(format!(
                "{} is reserved for the ring; release slots with `bruit ring drain`, or use another key",
                order.key
            ));
        }
        let value = order.value.as_ref().map(|value| std::str::from_utf8(value)).transpose();
        let value = value.map_err(|_| format!("{key} is a shared key, which has text"))?;
        self.in_also(cx, |state, cx| state.may_keep(cx, &key, value)).unwrap_or(Ok(()))
    }

    /// Endpoint state, to look at; nothing if this node was made without. Commands go by [`in_also`](Beside::in_also).
    pub fn state(&self) -> Option<&State> {
        self.also()
    }
}

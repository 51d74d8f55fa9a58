//! The stack of an agent and of the library's node: [`Core`], the history of operator actions and,
//! with the feature `state`, endpoint state.

use crate::catch_up::CatchUp;
#[cfg(feature = "state")]
use crate::composite::shared::path;
use crate::composite::{Composite, Event, InCore, at};
use crate::core::{Core, CoreConfig, Membership};
use crate::removal::RecordedRemovals;
use bruit_events::{self as events, EventId, Events, Filter};
use bruit_history::{self as history, EntryId, History, Operation};
use bruit_hyparview as hyparview;
use bruit_kv as kv;
use bruit_proto::{Context, Part, PeerId, Protocol, Record, Restored, Tags};
#[cfg(feature = "state")]
use bruit_state::{self as state, State};
use bruit_swim as swim;
use std::net::SocketAddr;
use std::sync::Arc;

/// The optional protocol of [`Full`]: endpoint state.
#[cfg(feature = "state")]
pub type OptionalState = State;
/// The optional protocol of [`Full`]: none, because the feature `state` is disabled.
#[cfg(not(feature = "state"))]
pub type OptionalState = crate::never::Never;

/// The stack of an agent: membership, user events and history. With the feature `state`,
/// `with_state` adds endpoint state.
pub type Full = Composite<History, OptionalState>;

/// An event of the [`Full`] stack.
pub type FullEvent = Event<history::Event, <OptionalState as Protocol>::Event>;

impl Full {
    /// The key of the row that marks the log of the key-value store as damaged. A replica that
    /// finds it is degraded.
    pub const KV_DAMAGE_MARKER: [u8; 2] = [<at::Kv<Full> as Part>::LANE, kv::DAMAGE_KEY];
    /// The key of the row that holds the generation of a purged key-value store. Earlier releases
    /// would ignore it, so they must not open a log that has it.
    pub const KV_GENERATION_ROW: [u8; 2] = [<at::Kv<Full> as Part>::LANE, kv::GENERATION_KEY];

    /// Creates the stack for the node described by `record`, with persistence enabled. `restored`
    /// is the state that an earlier process of this node stored. `seed` seeds the random streams of
    /// all protocols.
    ///
    /// # Panics
    /// Panics if the settings are invalid. Check them first.
    pub fn full(
        seed: u64,
        core: CoreConfig,
        history: history::Config,
        record: Arc<Record>,
        restored: &Restored,
    ) -> Full {
        let me = record.id();
        let session = record.session();
        let core = Core::new(seed, core, record)
            .with_persistence(&restored.part::<InCore<History, OptionalState>>());
        let history = History::new(me, session, history, &restored.part::<at::Own<Full>>());
        let mut full = Composite::with(seed, core, history, None).with_default_lifecycle(restored);
        full.add_hook(CatchUp);
        full.add_hook(RecordedRemovals::default());
        full
    }

    /// Runs a command on the history.
    pub fn in_history<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut History, &mut Context<'_, History>) -> T,
    ) -> T {
        self.in_required(cx, f)
    }

    /// Runs a command on endpoint state. Returns `None` if it is not enabled.
    #[cfg(feature = "state")]
    pub fn in_state<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut State, &mut Context<'_, State>) -> T,
    ) -> Option<T> {
        self.in_optional(cx, f)
    }

    /// Sets how long a paused member stays suspect. See [`Core::with_pause_tolerance`].
    #[must_use]
    pub fn with_pause_tolerance(mut self, tolerance: std::time::Duration) -> Full {
        self.core = self.core.with_pause_tolerance(tolerance);
        self
    }

    /// Also emits the events that are not new to this node. See [`Core::with_event_marks`].
    #[must_use]
    pub fn with_event_marks(mut self) -> Full {
        self.core = self.core.with_event_marks();
        self
    }

    /// Sets the membership mode. Call this before the node starts. See [`Core::with`].
    ///
    /// # Panics
    /// Panics if `config` fails [`hyparview::Config::check`].
    #[must_use]
    pub fn with_membership(
        mut self,
        membership: Membership,
        config: Arc<hyparview::Config>,
    ) -> Full {
        self.core = self.core.with(membership, config);
        self
    }

    /// Removes the rows of the key-value store from `restored` and returns them, for constructing a
    /// [`Kv`](kv::Kv).
    pub fn take_kv(restored: &mut Restored) -> Restored {
        restored.take::<at::Kv<Full>>()
    }

    /// Panics if the state of a protocol is inconsistent. It reads all their data, so only the
    /// simulator calls it, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.swim().check_invariants();
        self.lifecycle().check_invariants(self.swim());
        #[cfg(feature = "state")]
        if let Some(state) = self.state() {
            state.check_invariants();
        }
        if let Some(kv) = self.kv() {
            kv.check_invariants();
        }
    }

    /// Returns the membership protocol.
    pub fn swim(&self) -> &swim::Swim {
        self.core().swim()
    }

    /// Returns the protocol for user events.
    pub fn events(&self) -> &Events {
        self.core().events()
    }

    /// Returns the history of operator actions.
    pub fn history(&self) -> &History {
        self.required()
    }

    /// Joins a cluster through one of `contacts`. See [`Core::join`].
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.in_core(cx, |core, cx| core.join(cx, contacts));
    }

    /// Replaces the seeds. See [`Core::set_seeds`].
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.in_core(cx, |core, cx| core.set_seeds(cx, contacts));
    }

    /// Announces a leave at once. See [`Core::leave`]. [`depart`](Full::depart) hands the data over
    /// first.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.in_core(cx, Core::leave);
    }

    /// Pings the member `name`, and returns the sequence number of the ping. See [`Core::ping`].
    ///
    /// # Errors
    /// Fails if no other member has this name, or if too many pings are in flight.
    pub fn ping(&mut self, cx: &mut Context<'_, Self>, name: &str) -> Result<u32, swim::Refused> {
        self.in_core(cx, |core, cx| core.ping(cx, name))
    }

    /// Replaces the addresses that this node advertises.
    ///
    /// # Errors
    /// Fails if the node's record would be invalid, or if this node is leaving.
    pub fn set_addresses(
        &mut self,
        cx: &mut Context<'_, Self>,
        addresses: Vec<SocketAddr>,
    ) -> Result<(), swim::Refused> {
        self.in_core(cx, |core, cx| core.set_addresses(cx, addresses))
    }

    /// Replaces this node's tags.
    ///
    /// # Errors
    /// Fails if the tags are too large, or if this node is leaving.
    pub fn set_tags(
        &mut self,
        cx: &mut Context<'_, Self>,
        tags: Tags,
    ) -> Result<(), swim::Refused> {
        self.in_core(cx, |core, cx| core.set_tags(cx, tags))
    }

    /// Broadcasts a user event to the nodes that match `filter`. See [`Core::event`].
    ///
    /// # Errors
    /// Fails if the event is too large, or if too many events are waiting to be sent.
    pub fn event(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, events::Refused> {
        self.in_core(cx, |core, cx| core.event(cx, name, payload, filter))
    }

    /// Runs a command on the protocol for user events.
    pub fn in_events<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> R,
    ) -> R {
        self.in_core(cx, |core, cx| core.in_events(cx, f))
    }

    /// Records in the history that the operator `by` requested the action `what` on `node`. It does
    /// not perform the action.
    ///
    /// # Errors
    /// Fails if a name is invalid or the history cannot accept an entry yet. See
    /// [`History::append`].
    pub fn append(
        &mut self,
        cx: &mut Context<'_, Self>,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, history::Refused> {
        self.in_history(cx, |history, cx| history.append(cx, what, node, by))
    }

    /// Writes to the key-value store. Returns `None` if the store is not enabled.
    ///
    /// # Errors
    /// Fails if a write to a shared key violates the limits or schemas of endpoint state, or if
    /// [`Kv::write`](kv::Kv::write) fails. Nothing is written in either case.
    pub fn write(
        &mut self,
        cx: &mut Context<'_, Self>,
        mutations: &[kv::Mutation],
        ack: Option<kv::Ack>,
    ) -> Option<Result<kv::Accepted, kv::Refused>> {
        #[cfg(feature = "state")]
        if let Err(why) =
            mutations.iter().try_for_each(|mutation| self.check_shared_write(cx, mutation))
        {
            return Some(Err(kv::Refused::Shared(why)));
        }
        self.in_kv(cx, |kv, cx| kv.write(cx, mutations, ack))
    }
}

#[cfg(feature = "state")]
impl Full {
    /// Adds endpoint state. Call this before the node starts.
    ///
    /// The node's generation and the shared keys that it writes are persisted. `restored` is all of
    /// the node's stored rows, as passed to [`full`](Full::full).
    ///
    /// # Panics
    /// Panics if `config` fails [`state::Config::check`].
    #[must_use]
    pub fn with_state(mut self, config: Arc<state::Config>, restored: &Restored) -> Full {
        let me = self.swim().me().id();
        self.core.swim.enable_state_streams();
        let state = State::new(me, config).with_session(self.swim().me().record.session());
        self.install_state(
            state
                .with_internal_values(crate::internal_keys::is_internal)
                .with_persistence(&restored.part::<at::Also<Full>>()),
        );
        self
    }

    /// Announces the wire revision even without an optional protocol, so that peers do not take the
    /// node for one of the first release, and finds the members that have no endpoint state.
    #[must_use]
    pub fn announcing_revision(mut self) -> Full {
        self.announces_revision = true;
        self.track_arrivals();
        self
    }

    /// Checks a write to the store against the rules of endpoint state, if its key denotes a shared
    /// key.
    fn check_shared_write(
        &mut self,
        cx: &mut Context<'_, Self>,
        mutation: &kv::Mutation,
    ) -> Result<(), String> {
        let Some(key) = path::decode(&mutation.key) else { return Ok(()) };
        if self.is_reserved(&key, None) {
            return Err(format!(
                "{} is reserved for the ring; release slots with `bruit ring drain`, or use \
                 another key",
                mutation.key
            ));
        }
        let value = mutation.value.as_ref().map(|value| std::str::from_utf8(value)).transpose();
        let value =
            value.map_err(|_| format!("invalid value for shared key {key}: must be UTF-8 text"))?;
        self.in_state(cx, |state, cx| state.check_shared_write(cx, &key, value)).unwrap_or(Ok(()))
    }

    /// Checks whether the key-value store, if there is one, accepts a write to a shared key now.
    /// `None` stands for a removal.
    ///
    /// # Errors
    /// Returns the store's refusal. Invalid and missing keys and invalid values are left for
    /// endpoint state to report. A replica that is not synced yet accepts the write, because it
    /// does not depend on the key's current value.
    pub fn check_store_accepts(
        &self,
        key: &state::Key,
        value: Option<&str>,
    ) -> Result<(), kv::Refused> {
        let mutation = kv::Mutation {
            key: path::encode(key),
            value: value.map(Into::into),
            ttl: None,
            only_if: None,
        };
        let Some(kv) = self.kv() else { return Ok(()) };
        match kv.check_write(&[mutation]) {
            Err(kv::Refused::ReplicaUnavailable) if !kv.is_leaving() => Ok(()),
            Err(kv::Refused::Key(_) | kv::Refused::TooLarge(_) | kv::Refused::Unknown(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Requests the confirmation that the last write to a shared key is on disk. See
    /// [`Kv::confirm_adopted`](kv::Kv::confirm_adopted).
    pub fn confirm_shared_write(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &state::Key,
    ) -> Option<kv::Accepted> {
        self.in_kv(cx, |kv, cx| kv.confirm_adopted(cx, &path::encode(key))).flatten()
    }

    /// Returns endpoint state, if it is enabled. Use [`in_state`](Full::in_state) to run commands
    /// on it.
    pub fn state(&self) -> Option<&State> {
        self.optional()
    }
}

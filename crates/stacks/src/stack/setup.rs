//! Creates a stack, and adds its optional protocols. All of this precedes the start of the node.

use super::shared::SharedKeySync;
use super::{AGGREGATE_KEY, Alarm, Features, KV_KEY, PROTOCOLS_KEY, Protocols, Rngs, Stack, part};
use crate::carrier::Carrier;
use crate::config::{CoreConfig, Membership};
use crate::lifecycle::Lifecycle;
use crate::participants::Participants;
use crate::slot::Slot;
use bruit_aggregate::{self as aggregate, Aggregate};
use bruit_events::Events;
use bruit_history::{self as history, History};
use bruit_hyparview::{self as hyparview, HyParView};
use bruit_kv::{self as kv, Kv};
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Part, PeerId, Record, Restored, Rng, StreamId, Time, Wiring};
use bruit_state::{self as state, State};
use bruit_swim::{Persistence, Swim};
use bruit_unicast::{self as unicast, DirectMessage, Undelivered, Unicast};
use std::sync::Arc;

/// A callback for the events of [`Aggregate`].
pub type Listener = Box<dyn FnMut(aggregate::Event) + Send>;
/// A callback for the events of [`Kv`].
pub type Watcher = Box<dyn FnMut(kv::Event) + Send>;

/// The receiver of direct messages and delivery results from [`Unicast`]. Its methods are called
/// during the node's turn.
pub trait Mailbox: Send {
    /// Handles an incoming direct message. Returns whether it was accepted.
    fn take(&mut self, from: PeerId, message: DirectMessage) -> bool;
    /// Handles the delivery result of a message sent with [`Stack::send`].
    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>);
}

impl Stack {
    /// The prefix of the key-value store's storage keys.
    pub const KV_KEY_PREFIX: u8 = <part::Kv<Stack> as Part>::INDEX;
    /// The key of the row that marks the log of the key-value store as damaged. A replica that
    /// finds it is degraded.
    pub const KV_DAMAGE_MARKER: [u8; 2] = [Stack::KV_KEY_PREFIX, kv::DAMAGE_KEY];
    /// The key of the row that holds the generation of a purged key-value store. A log that has it
    /// is in format 2.
    pub const KV_GENERATION_ROW: [u8; 2] = [Stack::KV_KEY_PREFIX, kv::GENERATION_KEY];

    /// Creates the stack for the node described by `record`, with membership, user events, the
    /// history and the lifecycle. `restored` is the state that an earlier process of this node
    /// stored. `seed` seeds the random streams of all protocols.
    ///
    /// # Panics
    /// Panics if the settings are invalid. Check them first.
    pub fn new(
        seed: u64,
        config: CoreConfig,
        history: history::Config,
        record: Arc<Record>,
        restored: &Restored,
    ) -> Stack {
        let me = record.id();
        let session = record.session();
        let carrier = Carrier::new(me, config.spread, &config.events).map(Box::new);
        let mut events = Events::new(me, session, config.events);
        if carrier.is_some() {
            events = events.carried();
        }
        events.set_name(record.name());
        events.set_tags(record.tags().clone());
        let swim =
            Swim::new(config.swim, record).with_persistence(&restored.part::<part::Swim<Stack>>());
        // The names seed the random streams, so changing one changes the result of every seed.
        let rng = |name| Rng::named(seed, me, name);
        let protocols = Protocols {
            lifecycle: Lifecycle::new(&swim, &restored.part::<part::Lifecycle<Stack>>()),
            swim,
            events: events.with_persistence(&restored.part::<part::Events<Stack>>()),
            carrier,
            view: None,
            history: History::new(me, session, history, &restored.part::<part::History<Stack>>()),
            state: None,
            custom: Slot::empty(rng("guest")),
            aggregate: Slot::empty(rng("aggregate")),
            kv: Slot::empty(rng("kv")),
            counters: None,
            agreement: Slot::empty(rng("ring")),
            ring_control: Slot::empty(rng("ring control")),
            unicast: Slot::empty(rng("unicast")),
            queries: Slot::empty(rng("queries")),
            alarm: Alarm::default(),
            rngs: Rngs {
                swim: rng("swim"),
                events: rng("events"),
                carrier: rng("carrier"),
                view: rng("view"),
                history: rng("own"),
                state: rng("also"),
                counters: rng("counters"),
                lifecycle: rng("lifecycle"),
            },
            wiring: Wiring::default(),
            needs_pass: false,
            defers_pass: false,
            announces_revision: false,
            has_announced: false,
            arrivals: None,
            next_outlook: Time::ZERO,
            next_datagram_test: Time::ZERO,
            shared: SharedKeySync::default(),
        };
        Stack { protocols, features: Features::default() }
    }

    /// Sets the membership mode. In any mode other than [`Membership::Full`], Plumtree disseminates
    /// events and [`CoreConfig::spread`] is ignored.
    ///
    /// # Panics
    /// Panics if `config` fails [`hyparview::Config::check`].
    #[must_use]
    pub fn with_membership(
        mut self,
        membership: Membership,
        config: Arc<hyparview::Config>,
    ) -> Stack {
        if membership == Membership::Full {
            return self;
        }
        let record = self.swim.me().record.clone();
        let mut view = HyParView::new(config, record).expect("the settings are valid");
        self.protocols.carrier = Some(Box::new(Carrier::plumtree(self.events.config())));
        self.protocols.events = if membership == Membership::Both {
            self.protocols.events.also_carried()
        } else {
            for record in self.protocols.swim.enable_partial_membership().iter() {
                view.add_passive(&mut self.protocols.rngs.view, record);
            }
            self.protocols.events.carried()
        };
        self.protocols.view = Some(Box::new(view));
        self
    }

    /// Also emits the events that are not new to this node. See [`Events::with_marks`].
    #[must_use]
    pub(crate) fn with_event_marks(mut self) -> Stack {
        self.protocols.events = self.protocols.events.with_marks();
        self
    }

    /// Spares a node without a disk the encoding of its events for one.
    #[must_use]
    pub(crate) fn without_event_persistence(mut self) -> Stack {
        self.protocols.events = self.protocols.events.without_persistence();
        self
    }

    /// Adds endpoint state. The node's generation and the shared keys that it writes are persisted.
    /// `restored` is all of the node's stored rows, as passed to [`new`](Stack::new).
    ///
    /// # Panics
    /// Panics if `config` fails [`state::Config::check`].
    #[must_use]
    pub(crate) fn with_state(mut self, config: Arc<state::Config>, restored: &Restored) -> Stack {
        let me = &self.swim.me().record;
        let state = State::new(me.id(), config)
            .with_session(me.session())
            .with_internal_values(crate::internal_keys::is_internal)
            .with_persistence(&restored.part::<part::State<Stack>>());
        self.protocols.state = Some(Box::new(state));
        self.protocols.swim.enable_state_streams();
        self
    }

    /// Announces the wire revision even without an optional protocol, as peers of 0.8.0 expect. Also
    /// finds the members that have no endpoint state.
    #[must_use]
    pub(crate) fn announcing_revision(mut self) -> Stack {
        self.protocols.announces_revision = true;
        self.protocols.track_arrivals();
        self
    }

    /// Removes the rows of the key-value store from `restored` and returns them, for constructing a
    /// [`Kv`].
    pub fn take_kv(restored: &mut Restored) -> Restored {
        restored.take::<part::Kv<Stack>>()
    }

    /// Adds a replica of the key-value store. `watcher` receives the store's events during the
    /// node's turn.
    ///
    /// The replica's peers are the members that announce the store in endpoint state, or all
    /// members if the stack has no endpoint state.
    #[must_use]
    pub(crate) fn with_kv(mut self, mut kv: Kv, watcher: Watcher) -> Stack {
        if !self.swim.persistence().is_some_and(Persistence::has_members) {
            kv.store_mut().set_no_stored_members();
        }
        self.protocols.kv.peers = Participants::new((KV_KEY, "1".into()));
        self.protocols.kv.install(kv, watcher);
        self.protocols.track_arrivals();
        self.protocols.invalidate_outlook();
        self
    }

    /// Adds a custom protocol.
    ///
    /// The protocol's peers are the members that announce it in endpoint state, or all members if
    /// the stack has no endpoint state.
    #[must_use]
    pub(crate) fn with_custom(mut self, custom: AnyProtocol) -> Stack {
        self.protocols.custom.peers = Participants::new((PROTOCOLS_KEY, custom.name().clone()));
        self.protocols.custom.protocol = Some(custom);
        self
    }

    /// Adds aggregation. Call this after choosing the membership mode.
    /// `listener` receives the protocol's events during the node's turn.
    ///
    /// Queries go to the members that announce aggregation in endpoint state, or to all members if
    /// the stack has no endpoint state. With partial membership they are forwarded from neighbour
    /// to neighbour.
    #[must_use]
    pub(crate) fn with_aggregate(mut self, aggregate: Aggregate, listener: Listener) -> Stack {
        let aggregate =
            if self.protocols.swim.is_partial() { aggregate.among_neighbours() } else { aggregate };
        self.protocols.aggregate.peers = Participants::new((AGGREGATE_KEY, "1".into()));
        self.protocols.aggregate.install(aggregate, listener);
        self
    }

    /// Sends aggregation queries also to members whose endpoint state has not arrived.
    /// Call this after [`with_aggregate`](Stack::with_aggregate).
    #[must_use]
    pub(crate) fn aggregating_over_all_members(mut self) -> Stack {
        self.protocols.aggregate.peers.includes_all = true;
        self
    }

    /// Enables direct messages, which are delivered to `mailbox`.
    #[must_use]
    pub(crate) fn with_mailbox(mut self, mut mailbox: Box<dyn Mailbox>) -> Stack {
        let sink = move |event| match event {
            unicast::Event::Received { from, message, .. } => mailbox.take(from, message),
            unicast::Event::Done { stream, outcome } => {
                mailbox.done(stream, outcome);
                true
            }
        };
        self.protocols.unicast.install(Unicast::default(), Box::new(sink));
        self
    }
}

//! The extensible stack: the protocols of [`Core`], the optional built-in protocols, and a custom
//! protocol.

mod announcements;
mod arrival;
mod endpoint_state;
mod hooks;
mod kv_store;
mod lifecycle;
mod outlook;
mod probes;
mod purge;
mod queries;
mod routing;
pub(crate) mod shared;

#[cfg(feature = "state")]
pub(crate) use announcements::REVISION_KEY;
pub(crate) use announcements::{AGGREGATE_KEY, KV_KEY, PROTOCOLS_KEY};
pub(crate) use hooks::TurnHook;

use crate::arrival::Arrivals;
use crate::carrier::Carrier;
use crate::core::{self, Core, CoreWiring, compose_with_core};
use crate::extension::Extensions;
use crate::lifecycle::Lifecycle;
use crate::never::Never;
use crate::participants::Participants;
use crate::slot::Slot;
use bruit_aggregate::{self as aggregate, Aggregate};
use bruit_events::Events;
use bruit_hyparview::HyParView;
use bruit_kv::{self as kv, Kv};
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Context, Part, PeerId, Peers, Protocol, Rng, StreamId, Time, Wiring};
use bruit_query::Queries;
use bruit_ring::agreement::Agreement;
use bruit_ring::control::{Control, Role};
use bruit_swim::Swim;
use bruit_unicast::{self as unicast, DirectMessage, Undelivered, Unicast};
use bruit_wire::tags;
use shared::SharedKeySync;
use std::marker::PhantomData;

/// A stack that runs further protocols next to [`Core`], on the same sockets.
///
/// `Q` is the *required* protocol. It is the history protocol in an agent and in the library's
/// node; a program that assembles its own stack can use a custom protocol instead. `R` is the
/// *optional* protocol, which is endpoint state in an agent. [`Aggregate`], [`Kv`] and a
/// type-erased custom protocol ([`AnyProtocol`]) can be added too.
///
/// All protocols take their peers from Core's membership and are notified of its changes. They do
/// not depend on each other.
pub struct Composite<Q: Protocol, R: Protocol = Never> {
    pub(crate) core: Core,
    core_rng: Rng,
    required: Q,
    required_rng: Rng,
    optional: Slot<R>,
    pub(crate) custom: Slot<AnyProtocol>,
    aggregate: Slot<Aggregate>,
    pub(crate) kv: Slot<Kv>,
    pub(crate) agreement: Slot<Agreement>,
    pub(crate) ring_control: Slot<Control, Role>,
    /// The sink replies whether it accepted an incoming message.
    unicast: Slot<Unicast, unicast::Event, bool>,
    queries: Slot<Queries>,
    pub(crate) lifecycle: Slot<Lifecycle>,
    extensions: Extensions,
    hooks: hooks::Hooks<Self>,
    as_state: Option<endpoint_state::AsState<R>>,
    /// Whether the node announces its wire revision even without an optional protocol.
    pub(crate) announces_revision: bool,
    has_announced: bool,
    /// Whether the hooks may wait for a later turn to react to the current message.
    defers_pass: bool,
    /// Present if a feature depends on the endpoint state of all members.
    arrivals: Option<Arrivals>,
    /// When the outlook of the store may next be refreshed in a large cluster.
    next_outlook: Time,
    /// When the store may next be told of members that answer only over TCP.
    next_datagram_test: Time,
    /// The progress of copying shared keys from the key-value store to endpoint state.
    shared: SharedKeySync,
    wiring: Wiring<Said<Q::Event, R::Event>>,
}

/// A callback for the events of [`Aggregate`].
pub type Listener = Box<dyn FnMut(aggregate::Event) + Send>;
/// A callback for the events of [`Kv`].
pub type Watcher = Box<dyn FnMut(kv::Event) + Send>;

/// The receiver of direct messages and delivery results from [`Unicast`]. Its methods are called
/// during the node's turn.
pub trait Mailbox: Send {
    /// Handles an incoming direct message. Returns whether it was accepted.
    fn take(&mut self, from: PeerId, message: DirectMessage) -> bool;
    /// Handles the delivery result of a message sent with [`Composite::send`].
    fn done(&mut self, id: StreamId, outcome: Result<(), Undelivered>);
}

/// An event of a [`Composite`] stack.
#[derive(Clone, Debug, PartialEq)]
pub enum Event<E, F = Never> {
    /// An event of [`Core`].
    Core(core::Event),
    /// An event of the required protocol `Q`.
    Own(E),
    /// An event of the optional protocol `R`.
    Also(F),
}

// The table of parts. Each row has these columns:
//
//     Variant: Protocol = accessor,
//         [field], [RNG], [peers],
//         [tags], index, presence;
//
// Variant    the part's name in `Message`, `Timer`, `Said` and `at`
// accessor   the generated method that runs a closure on the part, without ending the turn
// field      where the stack keeps the protocol
// RNG        where the stack keeps the part's random stream
// peers      the part's peer table: a field, or `by` and a method call
// tags       the tags of the messages that the part decodes
// index      identifies the part's streams and prefixes its storage keys, so it must never change
// presence   `optional` if a node may lack the part; `by` names a method that takes its messages
compose_with_core! {
    [
        impl [Q: Protocol, R: Protocol] Composite<Q, R>,
        tells Event<Q::Event, R::Event>,
        says [Own = Q, Also = R] and Core(core::Event),
        seats at,
        fills [Events, Swim, Own, Also, Guest, Kv, Ring, Unicast],
        on the wire;
    ]

    // The last columns of Core's rows. `under` gives a storage key prefix other than the index.
    core at [core], indices
        [3 under [0, 0], required by on_swim_message] // Swim
        [4 under [0, 1]] // Events
        [5 under [0, 2]] // Carrier
        [9]; // View

    /// The required protocol `Q`: history, or a custom protocol.
    Own: <Own = Q> = call_required,
        [required], [required_rng], [by core.swim.full_membership()],
        [tags!(history) | tags!(user)], 1;

    /// The optional protocol `R`: endpoint state.
    Also: <Also = R> = call_optional,
        [optional.protocol], [optional.rng], [core.swim],
        [tags!(state)], 2, optional;

    /// A type-erased custom protocol.
    Guest: AnyProtocol = call_custom,
        [custom.protocol], [custom.rng], [custom.peers within core.swim],
        [tags!(user)], 6, optional;

    /// Cluster-wide aggregation.
    Aggregate: Aggregate = call_aggregate,
        [aggregate.protocol], [aggregate.rng], [aggregate.peers within core.swim],
        [tags!(aggregate)], 7, optional;

    /// The key-value store.
    Kv: Kv = call_kv,
        [kv.protocol], [kv.rng], [kv.peers within core.swim],
        [tags!(kv)], 8, optional;

    /// Comparison of ring versions.
    Ring: Agreement = call_ring,
        [agreement.protocol], [agreement.rng], [core.swim],
        [tags!(ring)], 10, optional;

    /// Direct messages.
    Unicast: Unicast = call_unicast,
        [unicast.protocol], [unicast.rng], [core.swim],
        [tags!(unicast)], 11, optional;

    /// Control of the node's ring status. It has no messages, so it decodes none of its tags.
    RingControl: Control = call_control,
        [ring_control.protocol], [ring_control.rng], [core.swim],
        [tags!(ring)], 12, optional;

    /// Queries.
    Queries: Queries = call_queries,
        [queries.protocol], [queries.rng], [core.swim],
        [tags!(query)], 13, optional;

    /// The lifecycle, which [`Full`](crate::Full) always has.
    Lifecycle: Lifecycle = call_lifecycle,
        [lifecycle.protocol], [lifecycle.rng], [core.swim],
        [tags!(lifecycle)], 14, optional;

    /// Later messages of the other parts.
    Extension: Extensions = call_extensions,
        [extensions], [core_rng], [core.swim],
        [tags!(extension)], 15, required by on_extension;
}

/// The [`Part`] through which commands reach [`Core`] as a unit. Messages and timers bypass it,
/// because each of Core's protocols is a part of [`Composite`] in its own right.
#[derive(Debug)]
pub struct InCore<Q, R = Never>(PhantomData<(Q, R)>);

impl<Q: Protocol, R: Protocol> Part for InCore<Q, R> {
    type Whole = Composite<Q, R>;
    type Of = Core;
    type Said = Said<Q::Event, R::Event>;
    const LANE: u8 = 0;
    fn message(message: core::Message) -> Message<Q::Message, R::Message> {
        match message {
            core::Message::Swim(message) => Message::Swim(message),
            core::Message::Events(message) => Message::Events(message),
            core::Message::Carrier(message) => Message::Carrier(message),
            core::Message::View(message) => Message::View(message),
        }
    }
    fn back(message: Message<Q::Message, R::Message>) -> Option<core::Message> {
        match message {
            Message::Swim(message) => Some(core::Message::Swim(message)),
            Message::Events(message) => Some(core::Message::Events(message)),
            Message::Carrier(message) => Some(core::Message::Carrier(message)),
            Message::View(message) => Some(core::Message::View(message)),
            _ => None,
        }
    }
    fn timer(timer: core::Timer) -> Timer<Q::Timer, R::Timer> {
        match timer {
            core::Timer::Swim(timer) => Timer::Swim(timer),
            core::Timer::Events(timer) => Timer::Events(timer),
            core::Timer::Carrier(timer) => Timer::Carrier(timer),
            core::Timer::View(timer) => Timer::View(timer),
        }
    }
    fn said(event: core::Event) -> Self::Said {
        Said::Core(event)
    }
}

impl<Q: Protocol> Composite<Q> {
    /// Creates a stack of `core` and the protocol `required`. `seed` seeds the random streams of
    /// the protocols outside `core`.
    pub fn new(seed: u64, core: Core, required: Q) -> Composite<Q> {
        Composite::with(seed, core, required, None)
    }
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Creates a stack like [`new`](Composite::new), with a second protocol if `optional` is
    /// `Some`.
    pub fn with(seed: u64, core: Core, required: Q, optional: Option<R>) -> Self {
        let me = core.swim().me().id();
        // The names seed the random streams, so they do not follow the names of the fields.
        let rng = |name| Rng::named(seed, me, name);
        let mut optional_slot = Slot::empty(rng("also"));
        optional_slot.protocol = optional;
        Composite {
            core,
            core_rng: rng("core"),
            required,
            required_rng: rng("own"),
            optional: optional_slot,
            custom: Slot::empty(rng("guest")),
            aggregate: Slot::empty(rng("aggregate")),
            kv: Slot::empty(rng("kv")),
            agreement: Slot::empty(rng("ring")),
            ring_control: Slot::empty(rng("ring control")),
            unicast: Slot::empty(rng("unicast")),
            queries: Slot::empty(rng("queries")),
            lifecycle: Slot::empty(rng("lifecycle")),
            extensions: Extensions,
            hooks: hooks::Hooks::default(),
            as_state: None,
            announces_revision: false,
            has_announced: false,
            defers_pass: false,
            arrivals: None,
            next_outlook: Time::ZERO,
            next_datagram_test: Time::ZERO,
            shared: SharedKeySync::default(),
            wiring: Wiring::with_key_prefixes(Self::KEYS),
        }
    }

    /// Adds a custom protocol. Call this before the node starts.
    ///
    /// The protocol's peers are the members that announce it in endpoint state, or all members if
    /// the stack has no endpoint state.
    #[must_use]
    pub fn with_custom(mut self, custom: AnyProtocol) -> Self {
        self.custom.peers = Participants::new((PROTOCOLS_KEY, custom.name().clone()));
        self.custom.protocol = Some(custom);
        self
    }

    /// Adds aggregation. Call this before the node starts and after choosing the membership mode.
    /// `listener` receives the protocol's events during the node's turn.
    ///
    /// Queries go to the members that announce aggregation in endpoint state, or to all members if
    /// the stack has no endpoint state. With partial membership they are forwarded from neighbour
    /// to neighbour.
    #[must_use]
    pub fn with_aggregate(mut self, aggregate: Aggregate, listener: Listener) -> Self {
        let aggregate =
            if self.core.swim().is_partial() { aggregate.among_neighbours() } else { aggregate };
        self.aggregate.peers = Participants::new((AGGREGATE_KEY, "1".into()));
        self.aggregate.install(aggregate, listener);
        self
    }

    /// Sends aggregation queries also to members whose endpoint state has not arrived.
    /// Call this after [`with_aggregate`](Composite::with_aggregate).
    #[must_use]
    pub fn aggregating_over_all_members(mut self) -> Self {
        self.aggregate.peers.includes_all = true;
        self
    }

    /// Enables direct messages, which are delivered to `mailbox`. Call this before the node starts.
    #[must_use]
    pub fn with_mailbox(mut self, mut mailbox: Box<dyn Mailbox>) -> Self {
        let sink = move |event| match event {
            unicast::Event::Came(_, from, message) => mailbox.take(from, message),
            unicast::Event::Done(id, outcome) => {
                mailbox.done(id, outcome);
                true
            }
        };
        self.unicast.install(Unicast::default(), Box::new(sink));
        self
    }

    /// Returns the membership and event protocols.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Returns the required protocol `Q`.
    pub fn required(&self) -> &Q {
        &self.required
    }

    /// Returns the optional protocol `R`, if it is present.
    pub fn optional(&self) -> Option<&R> {
        self.optional.get()
    }

    /// Returns the custom protocol, if there is one of type `P`.
    pub fn custom<P: Protocol + 'static>(&self) -> Option<&P> {
        self.custom.get()?.protocol()
    }

    /// Runs a command on [`Core`], for example
    /// `node.command(now, |stack, cx| stack.in_core(cx, |core, cx| core.join(cx, &contacts)))`.
    pub fn in_core<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Core, &mut Context<'_, Core>) -> T,
    ) -> T {
        let outer = cx.peers;
        let result =
            cx.with_part::<InCore<Q, R>, _>(&mut self.wiring, &mut self.core_rng, outer, |cx| {
                f(&mut self.core, cx)
            });
        // Take over the streams and disk writes that Core's protocols started, so that their
        // completions are routed from here.
        let lane = |lane| {
            if lane == <core::at::View<Core> as Part>::LANE {
                <at::View<Self> as Part>::LANE
            } else {
                lane + <at::Swim<Self> as Part>::LANE
            }
        };
        self.wiring.adopt(&mut self.core.wiring, lane);
        self.end_command(cx);
        result
    }

    /// Runs a command on the required protocol `Q`.
    pub fn in_required<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Q, &mut Context<'_, Q>) -> T,
    ) -> T {
        let result = self.call_required(cx, f);
        self.end_command(cx);
        result
    }

    /// Runs a command on the optional protocol `R`. Returns `None` if it is absent.
    pub fn in_optional<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut R, &mut Context<'_, R>) -> T,
    ) -> Option<T> {
        let result = self.call_optional(cx, f);
        self.end_command(cx);
        result
    }

    /// Runs a command on the custom protocol. Returns `None` if there is none of type `P`.
    pub fn in_custom<P, T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> T,
    ) -> Option<T>
    where
        P: Protocol<Message: bruit_proto::Wire> + 'static,
    {
        let result = self.call_custom(cx, |custom, cx| custom.command(cx, f)).flatten();
        self.end_command(cx);
        result
    }

    /// Returns the aggregation protocol, if it is enabled.
    pub fn aggregate(&self) -> Option<&Aggregate> {
        self.aggregate.get()
    }

    /// Returns whether `peer` is the local node or a member that is known to run aggregation.
    pub fn runs_aggregation(&self, peer: PeerId) -> bool {
        peer == self.core.swim().me().id() || self.aggregate.peers.contains(peer)
    }

    /// Runs a command on the aggregation protocol. Returns `None` if it is not enabled.
    pub fn in_aggregate<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Aggregate, &mut Context<'_, Aggregate>) -> T,
    ) -> Option<T> {
        let result = self.call_aggregate(cx, f);
        self.end_command(cx);
        result
    }

    /// Sends a direct message with [`Unicast::send`]. Returns `None` if the stack has no
    /// [mailbox](Composite::with_mailbox).
    pub fn send(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        message: DirectMessage,
    ) -> Option<Result<StreamId, Undelivered>> {
        self.call_unicast(cx, |unicast, cx| unicast.send(cx, to, message))
    }

    /// Moves later direct messages to new connections. See [`Unicast::renew_connections`].
    pub fn renew_connections(&mut self, cx: &mut Context<'_, Self>) {
        self.call_unicast(cx, |unicast, cx| unicast.renew_connections(cx));
    }

    /// Returns the ring versions that other members have reported, or `None` if this node has no
    /// ring.
    pub fn agreement(&self) -> Option<&Agreement> {
        self.agreement.get()
    }

    /// Requests the ring version of `peer`. The response appears in
    /// [`agreement`](Composite::agreement).
    pub fn request_ring_report(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.call_ring(cx, |agreement, cx| agreement.request_version(cx, peer));
    }

    /// Runs a command on ring control. Returns `None` if the node has none.
    #[cfg(feature = "state")]
    pub(crate) fn with_ring_control<T>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Control, &mut Context<'_, Control>) -> T,
    ) -> Option<T> {
        self.call_control(cx, f)
    }
}

//! The stack that every node runs, in the library, the agent and the simulator.
//!
//! | module | purpose |
//! |---|---|
//! | `setup` | adds the optional protocols, before the node starts |
//! | `commands` | what a driver calls |
//! | `turn` | ends each turn: passes the events of the protocols on, and runs the features in order |
//! | the others | connect one protocol to the rest |

mod alarm;
mod announcements;
mod arrival;
mod commands;
mod kv_store;
mod lifecycle;
mod membership;
mod outlook;
mod probes;
mod purge;
mod queries;
mod setup;
pub(crate) mod shared;
mod turn;

pub use alarm::Alarm;
pub(crate) use announcements::{AGGREGATE_KEY, DISK_KEY, KV_KEY, PROTOCOLS_KEY};
pub use setup::{Listener, Mailbox, Watcher};

use crate::arrival::Arrivals;
use crate::carrier::Carrier;
use crate::config::Membership;
use crate::counting::CountersFeature;
use crate::event::Event;
use crate::lifecycle::{Lifecycle, LifecycleFeature};
use crate::removal::RecordedRemovals;
use crate::ring_membership::RingFeature;
use crate::service::ServiceFeature;
use crate::slot::Slot;
use bruit_aggregate::Aggregate;
use bruit_counters::Counters;
use bruit_events::Events;
use bruit_history::History;
use bruit_hyparview::HyParView;
use bruit_kv::Kv;
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Protocol, Rng, Time, Wiring, compose};
use bruit_query::Queries;
use bruit_ring::agreement::Agreement;
use bruit_ring::control::{Control, Role};
use bruit_state::State;
use bruit_swim::Swim;
use bruit_unicast::{self as unicast, Unicast};
use bruit_wire::tags;
use queries::QueryFeature;
use shared::SharedKeySync;
use std::ops::Deref;

/// The protocols of a node, and the features that act on several of them.
///
/// A driver reads the protocols through [`Deref`], and changes them with the stack's commands, each
/// of which ends a turn. [`Parts`](crate::parts::Parts) lists the optional parts.
pub struct Stack {
    pub(crate) protocols: Protocols,
    pub(crate) features: Features,
}

/// The context of a stack's turn.
pub(crate) type Cx<'a, 'b> = &'a mut bruit_proto::Context<'b, Stack>;

/// The protocols of a [`Stack`], and the state of the connections between them. They take their
/// peers from membership, and do not call each other.
pub struct Protocols {
    pub(crate) swim: Swim,
    events: Events,
    /// Disseminates events in place of `events`, which still repairs any that it misses.
    carrier: Option<Box<Carrier>>,
    /// The partial view, unless membership is [`Membership::Full`].
    view: Option<Box<HyParView>>,
    history: History,
    pub(crate) state: Option<Box<State>>,
    pub(crate) custom: Slot<AnyProtocol>,
    aggregate: Slot<Aggregate>,
    pub(crate) kv: Slot<Kv>,
    pub(crate) counters: Option<Box<Counters>>,
    pub(crate) agreement: Slot<Agreement>,
    pub(crate) ring_control: Slot<Control, Role>,
    /// The sink replies whether it accepted an incoming message.
    unicast: Slot<Unicast, unicast::Event, bool>,
    queries: Slot<Queries>,
    pub(crate) lifecycle: Lifecycle,
    alarm: Alarm,

    rngs: Rngs,
    wiring: Wiring<PartEvent>,
    /// Whether a feature has made a change that the others have not seen.
    needs_pass: bool,
    /// Whether the features may wait for a later turn to react to the current message.
    defers_pass: bool,
    /// Whether the node announces its wire revision even without an optional protocol.
    announces_revision: bool,
    has_announced: bool,
    /// Present if a feature depends on the endpoint state of all members.
    arrivals: Option<Arrivals>,
    /// When the outlook of the store may next be refreshed in a large cluster.
    next_outlook: Time,
    /// When the store may next be told of members that answer only over TCP.
    next_datagram_test: Time,
    /// The progress of copying shared keys from the key-value store to endpoint state.
    shared: SharedKeySync,
}

/// The random streams of the protocols that have no [`Slot`].
struct Rngs {
    swim: Rng,
    events: Rng,
    carrier: Rng,
    view: Rng,
    history: Rng,
    state: Rng,
    counters: Rng,
    lifecycle: Rng,
}

/// The features, which act on the [`Protocols`] at the end of each turn.
#[derive(Default)]
pub(crate) struct Features {
    /// Feeds the protocol [`Lifecycle`], and carries out a graceful leave.
    pub(crate) lifecycle: LifecycleFeature,
    removals: RecordedRemovals,
    queries: Option<QueryFeature>,
    pub(crate) ring: Option<Box<RingFeature>>,
    pub(crate) services: Option<Box<ServiceFeature>>,
    pub(crate) counters: Option<CountersFeature>,
}

// Generates `Message`, `Timer` and `PartEvent` with a variant for each part, decoding by tag, and
// the forwarding of each callback to the parts in this order. Every callback ends in
// `Stack::drain`. An index is a part's prefix on disk, so the indices keep their numbers in any
// order.
compose! {
    impl [] Stack;
    event: Event;
    markers: part;
    piggyback: [Events, Swim, History, State, Custom, Kv, Ring, Unicast, Counters];
    derive: Wire;
    parts in self.protocols: Protocols {
        /// Membership.
        Swim: Swim {
            index: 3, key_prefix: [0, 0], tags: [tags!(swim)],
            field: [swim], rng: [rngs.swim], peers: [outer],
            accessor: call_swim, handler: on_swim_message,
        }
        /// User events.
        Events: Events {
            index: 4, key_prefix: [0, 1], tags: [tags!(events)],
            field: [events], rng: [rngs.events], peers: [swim],
            accessor: call_events,
        }
        /// The dissemination protocol for user events.
        Carrier: Carrier {
            index: 5, key_prefix: [0, 2],
            tags: [tags!(rumor) | tags!(multicast) | tags!(plumtree)],
            presence: optional,
            field: [carrier], rng: [rngs.carrier], peers: [view or swim],
            accessor: call_carrier, handler: on_carrier_message,
        }
        /// The partial view.
        View: HyParView {
            index: 9, tags: [tags!(hyparview)], presence: optional,
            field: [view], rng: [rngs.view], peers: [by swim.full_membership()],
            accessor: call_view, handler: on_view_message,
        }
        /// The history of joins, leaves and removals.
        History: History {
            index: 1, tags: [tags!(history)],
            field: [history], rng: [rngs.history], peers: [by swim.full_membership()],
            accessor: call_history,
        }
        /// Endpoint state.
        State: State {
            index: 2, tags: [tags!(state)], presence: optional,
            field: [state], rng: [rngs.state], peers: [swim],
            accessor: call_state, handler: on_state_message,
        }
        /// A type-erased custom protocol.
        Custom: AnyProtocol {
            index: 6, tags: [tags!(user)], presence: optional,
            field: [custom.protocol], rng: [custom.rng], peers: [custom.peers within swim],
            accessor: call_custom,
        }
        /// Cluster-wide aggregation.
        Aggregate: Aggregate {
            index: 7, tags: [tags!(aggregate)], presence: optional,
            field: [aggregate.protocol], rng: [aggregate.rng], peers: [aggregate.peers within swim],
            accessor: call_aggregate,
        }
        /// The key-value store.
        Kv: Kv {
            index: 8, tags: [tags!(kv)], presence: optional,
            field: [kv.protocol], rng: [kv.rng], peers: [kv.peers within swim],
            accessor: call_kv,
        }
        /// Comparison of ring versions.
        Ring: Agreement {
            index: 10, tags: [tags!(ring)], presence: optional,
            field: [agreement.protocol], rng: [agreement.rng], peers: [swim],
            accessor: call_ring,
        }
        /// Direct messages.
        Unicast: Unicast {
            index: 11, tags: [tags!(unicast)], presence: optional,
            field: [unicast.protocol], rng: [unicast.rng], peers: [swim],
            accessor: call_unicast,
        }
        /// Control of the node's ring status.
        RingControl: Control {
            index: 12, presence: optional,
            field: [ring_control.protocol], rng: [ring_control.rng], peers: [swim],
            accessor: call_ring_control,
        }
        /// Queries.
        Queries: Queries {
            index: 13, tags: [tags!(query)], presence: optional,
            field: [queries.protocol], rng: [queries.rng], peers: [swim],
            accessor: call_queries,
        }
        /// Counters and rate limits.
        Counters: Counters {
            index: 16, tags: [tags!(counters)], presence: optional,
            field: [counters], rng: [rngs.counters], peers: [swim],
            accessor: call_counters,
        }
        /// The lifecycle.
        Lifecycle: Lifecycle {
            index: 14, tags: [tags!(lifecycle) | tags!(lifecycle_answer)],
            field: [lifecycle], rng: [rngs.lifecycle], peers: [swim],
            accessor: call_lifecycle, handler: on_lifecycle_message,
        }
        /// The timer for the deadlines of the features.
        Alarm: Alarm {
            index: 15,
            field: [alarm], rng: [rngs.lifecycle], peers: [swim],
            accessor: call_alarm,
        }
    }
}

impl Deref for Stack {
    type Target = Protocols;

    fn deref(&self) -> &Protocols {
        &self.protocols
    }
}

impl Protocols {
    /// Returns the membership protocol.
    pub fn swim(&self) -> &Swim {
        &self.swim
    }

    /// Returns the membership mode.
    pub fn membership(&self) -> Membership {
        match &self.view {
            None => Membership::Full,
            Some(_) if self.swim.is_partial() => Membership::Partial,
            Some(_) => Membership::Both,
        }
    }

    /// Returns the partial view, or `None` with full membership.
    pub fn view(&self) -> Option<&HyParView> {
        self.view.as_deref()
    }

    /// Returns the protocol for user events.
    pub fn events(&self) -> &Events {
        &self.events
    }

    /// Returns the dissemination protocol, or `None` if `events` disseminates without a carrier.
    pub fn carrier(&self) -> Option<&Carrier> {
        self.carrier.as_deref()
    }

    /// Returns the history of joins, leaves and removals.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the lifecycle.
    pub fn lifecycle(&self) -> &Lifecycle {
        &self.lifecycle
    }

    /// Returns endpoint state, if it is enabled.
    pub fn state(&self) -> Option<&State> {
        self.state.as_deref()
    }

    /// Returns the local replica of the key-value store, if it is enabled.
    pub fn kv(&self) -> Option<&Kv> {
        self.kv.get()
    }

    /// Returns the aggregation protocol, if it is enabled.
    pub fn aggregate(&self) -> Option<&Aggregate> {
        self.aggregate.get()
    }

    /// Returns the ring versions that other members have reported, or `None` if this node has no
    /// ring.
    pub fn agreement(&self) -> Option<&Agreement> {
        self.agreement.get()
    }

    /// Returns the custom protocol, if there is one of type `P`.
    pub fn custom<P: Protocol + 'static>(&self) -> Option<&P> {
        self.custom.get()?.protocol()
    }

    /// Panics if the state of a protocol is inconsistent. It reads all their data, so only the
    /// simulator calls it, between turns.
    pub fn check_invariants(&self) {
        self.swim().check_invariants();
        self.lifecycle().check_invariants(self.swim());
        if let Some(state) = self.state() {
            state.check_invariants();
        }
        if let Some(kv) = self.kv() {
            kv.check_invariants();
        }
    }
}

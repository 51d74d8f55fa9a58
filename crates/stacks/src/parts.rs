//! The one place that assembles a node's stack, for the library, the simulator and the tests.
//!
//! The library starts from [`Parts::default`], and each enabled feature adds its part. A simulation
//! starts from the parts of an agent, which `bruit-cluster` lists.

use crate::stack::{Listener, Mailbox, Watcher};
use crate::{Stack, aggregate, counters, kv, lifecycle, query};
use crate::{ring_membership, service, state};
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Duration, PeerId, Record, Restored};
use std::sync::Arc;

/// What a node runs besides membership, events and the history. The default is nothing.
#[derive(Default)]
#[non_exhaustive]
pub struct Parts {
    /// What the node knows about its cluster before it starts.
    pub lifecycle: lifecycle::Config,
    /// Receives the status of the lifecycle.
    pub status_listener: Option<lifecycle::Listener>,
    /// How long a paused member stays suspect, or `None` for the default.
    pub pause_tolerance: Option<Duration>,
    /// The shortest suspicion of a silent member, or `None` for the default of the profile.
    pub outage_tolerance: Option<Duration>,
    /// Whether the node also emits the events that are not new to it.
    pub marks_events: bool,
    /// Whether the driver discards what is persisted.
    pub is_diskless: bool,
    /// Direct messages.
    pub mailbox: Option<Box<dyn Mailbox>>,
    /// Queries.
    pub queries: Option<Box<dyn query::Listener>>,
    /// Endpoint state, which the ring and services need.
    pub state: Option<Arc<state::Config>>,
    /// The hash ring.
    pub ring: Option<RingPart>,
    /// Service discovery.
    pub services: Option<ServicesPart>,
    /// The results of the node's own checks, with which its service discovery starts.
    pub node_checks: Vec<service::NodeCheck>,
    /// Aggregates.
    pub aggregate: Option<AggregatePart>,
    /// The key-value store.
    pub kv: Option<KvPart>,
    /// Counters, which need endpoint state.
    pub counters: Option<counters::Counters>,
    /// A custom protocol.
    pub custom: Option<AnyProtocol>,
}

/// A node's membership of the hash ring.
pub struct RingPart {
    /// The settings of the ring.
    pub config: Arc<ring_membership::Config>,
    /// The configured status of the node.
    pub status: Option<ring_membership::RingStatus>,
    /// Receives the node's role.
    pub listener: ring_membership::RoleListener,
}

/// A node's service discovery.
pub struct ServicesPart {
    /// The instances with which the node starts.
    pub instances: Vec<service::Service>,
    /// How long a node that is cut off serves its last catalog.
    pub stale_for: Duration,
    /// Receives the catalog.
    pub listener: service::CatalogListener,
}

impl ServicesPart {
    /// Offers `instances`, with the default settings and without a listener.
    pub fn new(instances: Vec<service::Service>) -> ServicesPart {
        ServicesPart { instances, stale_for: service::DEFAULT_STALE_FOR, listener: Box::new(drop) }
    }
}

/// A node's aggregation.
pub struct AggregatePart {
    /// The protocol, with its gauges.
    pub protocol: aggregate::Aggregate,
    /// Whether queries also include the members that do not announce aggregation.
    pub queries_all_members: bool,
    /// Receives its events.
    pub listener: Listener,
}

impl AggregatePart {
    /// Creates the part without gauges or a listener.
    ///
    /// # Panics
    /// Panics if `config` is invalid.
    pub fn new(record: &Arc<Record>, config: Arc<aggregate::Config>) -> AggregatePart {
        let protocol =
            aggregate::Aggregate::new(Arc::clone(record), config).expect("the settings are valid");
        AggregatePart { protocol, queries_all_members: false, listener: Box::new(drop) }
    }
}

/// A node's key-value store.
pub struct KvPart {
    /// The replica.
    pub replica: kv::Kv,
    /// Receives its events.
    pub watcher: Watcher,
}

impl KvPart {
    /// Builds the replica from the rows of [`Stack::take_kv`], without a watcher. That takes
    /// seconds for millions of keys.
    ///
    /// # Panics
    /// Panics if `config` is invalid.
    pub fn restore(me: PeerId, mut config: kv::Config, has_seeds: bool, rows: Restored) -> KvPart {
        // A node without seeds creates the database as soon as it has started a new cluster.
        if !has_seeds {
            config.alone = Duration::ZERO;
        }
        let replica = kv::Kv::new(me, Arc::new(config), rows).expect("the settings are valid");
        KvPart { replica, watcher: Box::new(drop) }
    }
}

impl Stack {
    /// Adds `parts`. Call this before the node starts, with the rows that were passed to
    /// [`new`](Stack::new).
    ///
    /// # Panics
    /// Panics if the settings of a part are invalid.
    #[must_use]
    pub fn with_parts(self, parts: Parts, restored: &Restored) -> Stack {
        let listener = parts.status_listener.unwrap_or_else(|| Box::new(drop));
        let mut stack = self.with_lifecycle(parts.lifecycle, listener);
        let swim = &mut stack.protocols.swim;
        if let Some(tolerance) = parts.pause_tolerance {
            swim.set_pause_tolerance(tolerance);
        }
        swim.set_outage_tolerance(
            parts.outage_tolerance.unwrap_or(swim.default_outage_tolerance()),
        );
        if parts.marks_events {
            stack = stack.with_event_marks();
        }
        if parts.is_diskless {
            stack = stack.without_event_persistence();
        }
        if let Some(mailbox) = parts.mailbox {
            stack = stack.with_mailbox(mailbox);
        }
        if let Some(listener) = parts.queries {
            stack = stack.with_queries(listener);
        }
        if let Some(config) = parts.state {
            stack = stack.with_state(config, restored).announcing_revision();
        }
        stack = match parts.ring {
            Some(ring) => stack.with_ring(ring.config, ring.status, restored, ring.listener),
            None => stack.without_ring(restored),
        };
        if let Some(services) = parts.services {
            stack = stack.with_services(services, parts.node_checks);
        }
        if let Some(aggregate) = parts.aggregate {
            stack = stack.with_aggregate(aggregate.protocol, aggregate.listener);
            if aggregate.queries_all_members {
                stack = stack.aggregating_over_all_members();
            }
        }
        if let Some(kv) = parts.kv {
            stack = stack.with_kv(kv.replica, kv.watcher);
        }
        if let Some(counters) = parts.counters {
            stack = stack.with_counters(counters);
        }
        if let Some(custom) = parts.custom {
            stack = stack.with_custom(custom);
        }
        stack
    }
}

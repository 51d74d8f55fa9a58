//! The one place that assembles a node's stack, for the library, the simulator and the tests.
//!
//! The library starts from [`Parts::default`], and each enabled feature adds its part. A simulation
//! calls `Full::into_agent`, so that it runs what an agent runs unless it says otherwise.

#[cfg(feature = "state")]
mod agent;

use crate::composite::{self, Mailbox, Watcher};
use crate::{Full, aggregate, kv, lifecycle, query};
#[cfg(feature = "state")]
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
    /// The shortest suspicion of a silent member, or `None` for the default of the profile.
    pub outage_tolerance: Option<Duration>,
    /// Whether the node also emits the events that are not new to it.
    pub marks_events: bool,
    /// Direct messages.
    pub mailbox: Option<Box<dyn Mailbox>>,
    /// Queries.
    pub queries: Option<Box<dyn query::Listener>>,
    /// Endpoint state, which the ring and services need.
    #[cfg(feature = "state")]
    pub state: Option<Arc<state::Config>>,
    /// The hash ring.
    #[cfg(feature = "state")]
    pub ring: Option<RingPart>,
    /// Service discovery.
    #[cfg(feature = "state")]
    pub services: Option<ServicesPart>,
    /// The results of the node's own checks, with which its service discovery starts.
    #[cfg(feature = "state")]
    pub node_checks: Vec<service::NodeCheck>,
    /// Aggregates.
    pub aggregate: Option<AggregatePart>,
    /// The key-value store.
    pub kv: Option<KvPart>,
    /// A custom protocol.
    pub custom: Option<AnyProtocol>,
}

/// A node's membership of the hash ring.
#[cfg(feature = "state")]
pub struct RingPart {
    /// The settings of the ring.
    pub config: Arc<ring_membership::Config>,
    /// The configured status of the node.
    pub status: Option<ring_membership::RingStatus>,
    /// Receives the node's role.
    pub listener: ring_membership::RoleListener,
}

/// A node's service discovery.
#[cfg(feature = "state")]
pub struct ServicesPart {
    /// The instances with which the node starts.
    pub instances: Vec<service::Service>,
    /// How long a node that is cut off serves its last catalog.
    pub stale_for: Duration,
    /// Receives the catalog.
    pub listener: service::CatalogListener,
}

#[cfg(feature = "state")]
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
    pub listener: composite::Listener,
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
    /// Builds the replica from the rows of [`Full::take_kv`], without a watcher. That takes seconds
    /// for millions of keys.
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

impl Full {
    /// Adds `parts`. Call this before the node starts, with the rows that were passed to
    /// [`full`](Full::full).
    ///
    /// # Panics
    /// Panics if the settings of a part are invalid.
    #[must_use]
    #[cfg_attr(not(feature = "state"), expect(unused_variables))]
    pub fn with_parts(self, parts: Parts, restored: &Restored) -> Full {
        // The hooks of the parts run in this order, and endpoint state precedes those that use it.
        let listener = parts.status_listener.unwrap_or_else(|| Box::new(drop));
        let mut full = self.with_lifecycle(parts.lifecycle, listener);
        let swim = &mut full.core.swim;
        swim.set_outage_tolerance(
            parts.outage_tolerance.unwrap_or(swim.default_outage_tolerance()),
        );
        if parts.marks_events {
            full = full.with_event_marks();
        }
        if let Some(mailbox) = parts.mailbox {
            full = full.with_mailbox(mailbox);
        }
        if let Some(listener) = parts.queries {
            full = full.with_queries(listener);
        }
        #[cfg(feature = "state")]
        {
            if let Some(config) = parts.state {
                full = full.with_state(config, restored).announcing_revision();
            }
            full = match parts.ring {
                Some(ring) => full.with_ring(ring.config, ring.status, restored, ring.listener),
                None => full.without_ring(restored),
            };
            if let Some(services) = parts.services {
                full = full.with_services_part(services, parts.node_checks);
            }
        }
        if let Some(aggregate) = parts.aggregate {
            full = full.with_aggregate(aggregate.protocol, aggregate.listener);
            if aggregate.queries_all_members {
                full = full.aggregating_over_all_members();
            }
        }
        if let Some(kv) = parts.kv {
            full = full.with_kv(kv.replica, kv.watcher);
        }
        if let Some(custom) = parts.custom {
            full = full.with_custom(custom);
        }
        full
    }
}

//! The agent's features. Each folder holds one feature's routes, settings, metrics, health checks
//! and tasks, and implements [`Feature`]. The modules are private, so the rest of the crate reaches
//! them only through this file.

#![allow(
    clippy::ptr_arg,
    reason = "all setting parsers share one signature, and some of them resize the vector"
)]

mod access;
mod aggregate;
mod clock;
mod consul;
mod counters;
mod dashboard;
mod dns;
mod encryption;
mod events;
mod failure_detection;
mod handlers;
mod health;
mod history;
mod http;
mod kv;
mod lifecycle;
mod membership;
mod network;
mod process;
mod query;
mod ring;
mod service;
mod state;
mod storage;
mod tags;

use crate::agent::Agent;
use crate::api::Rule;
use crate::health::{Freshness, Health};
use crate::launch::Launch;
use crate::metrics::Exposition;
use crate::settings::{Fault, Setting, Settings, Values};
use async_trait::async_trait;
use bruit::{Builder, CallError, Event, Node, Stopped};
use bruit_http::Problem;
use std::sync::Arc;

/// The items of features that the command line uses.
pub(crate) mod exports {
    pub use super::access::tokens::token_table;
    pub use super::aggregate::function as aggregate_fn;
    pub use super::consul::routes as consul_routes;
    pub use super::events::Dissemination;
    pub use super::kv::change as kv;
    pub use super::service::{Schedule, mask_arguments};
}

/// All features. Hooks run in this order, which is also the order of the metrics and of the
/// settings. A reload stops at the first failure, so features whose reload can fail come first.
pub(crate) const FEATURES: &[&dyn Feature] = &[
    &membership::MembershipFeature,
    &lifecycle::LifecycleFeature,
    &health::HealthFeature,
    &failure_detection::FailureDetectionFeature,
    &tags::TagsFeature,
    &encryption::EncryptionFeature,
    &events::EventsFeature,
    &query::QueryFeature,
    &history::HistoryFeature,
    &state::StateFeature,
    &aggregate::AggregateFeature,
    &kv::KvFeature,
    &counters::CountersFeature,
    &ring::RingFeature,
    &service::ServiceFeature,
    &network::NetworkFeature,
    &clock::ClockFeature,
    &dns::DnsFeature,
    &consul::ConsulFeature,
    &dashboard::DashboardFeature,
    &http::HttpFeature,
    &handlers::HandlersFeature,
    &storage::StorageFeature,
    &process::ProcessFeature,
    // Last, because new tokens may end the very request that asked for the reload.
    &access::AccessFeature,
];

type Routes = bruit_http::Routes<Arc<Agent>>;
type Paths = &'static [(&'static str, &'static [Rule])];
type Outcome<E> = Result<(), E>;

/// A feature's contributions to the agent. A start runs the hooks from `complete` to `spawn` in
/// this order, with [`Prepared::new`] before `prepare` and [`State::start`] before `spawn`.
#[async_trait]
pub(crate) trait Feature: Sync {
    /// Returns its HTTP routes.
    fn routes(&self) -> Routes {
        Vec::new()
    }

    /// The rules for the requests at or below each path. The segment `*` matches any segment.
    fn paths(&self) -> Paths {
        &[]
    }

    /// Its GET routes whose responses grow with the cluster or its data. They share responses and
    /// queue for memory, so they must meet the conditions of [`bruit_http::listing`].
    fn listings(&self) -> &'static [&'static str] {
        &[]
    }

    /// Its rows of the settings table.
    fn settings(&self) -> &'static [Setting] {
        &[]
    }

    /// Reads the files that its settings name, once all layers are merged. On a reload, it also
    /// gets the settings in effect.
    fn complete(&self, _: &mut Settings, _: &Values, _: Option<&Settings>) -> Vec<Fault> {
        Vec::new()
    }

    /// Returns the conflicts between settings that prevent the agent from starting.
    fn errors(&self, _: &Settings, _: &Values) -> Vec<Fault> {
        Vec::new()
    }

    /// Returns whether its settings say who may use an API `listener` from other hosts.
    fn has_access_rules(&self, _: &Settings, _listener: &Setting) -> bool {
        false
    }

    /// Returns the likely mistakes in the settings.
    fn warnings(&self, _: &Settings, _: &Values) -> Vec<Fault> {
        Vec::new()
    }

    /// Returns the reasons that a start would fail on this machine as this user.
    fn local_obstacles(&self, _: &Settings) -> Vec<String> {
        Vec::new()
    }

    /// Reads its files in the data directory, and may block. A failure counts as invalid settings.
    fn restore(&self, _: &mut Launch) -> Outcome<String> {
        Ok(())
    }

    /// Checks, for `bruit config validate`, the files that a later hook than `restore` reads. It
    /// may block, but changes nothing.
    fn check_data(&self, _: &Settings) -> Outcome<String> {
        Ok(())
    }

    /// Binds its sockets.
    async fn listen(&self, _: &mut Launch) -> anyhow::Result<()> {
        Ok(())
    }

    /// Does the work that must precede the node's first announcement and the first request.
    fn prepare(&self, _: &Launch) {}

    /// Configures the node. It runs once for each port that the agent tries.
    fn configure(&self, node: Builder, _: &Launch, _: &Prepared) -> Builder {
        node
    }

    /// Subscribes to the node before it runs.
    fn subscribe(&self, _: &Launch, _: &Node) {}

    /// Starts its background tasks.
    fn spawn(&self, _: &Arc<Agent>) {}

    /// Receives each event of the node, before the event stream does. It must not block.
    fn on_event(&self, _: &Agent, _: &Event) {}

    /// Returns the reasons that the running agent cannot take valid settings. It runs before any of
    /// them is applied.
    fn reload_errors(&self, _: &Agent, _: &Settings) -> Vec<Fault> {
        Vec::new()
    }

    /// Applies reloaded settings, given the names of those that changed.
    async fn reload(&self, _: &Agent, _: &Settings, _: &[&str]) -> Outcome<CallError> {
        Ok(())
    }

    /// Adds its health checks.
    async fn health(&self, _: &mut Health, _: &Agent, _: Freshness) -> Outcome<Stopped> {
        Ok(())
    }

    /// Writes the metrics that it adds to those of the library's node.
    async fn metrics(&self, _: &mut Exposition, _: &Agent) -> Outcome<Problem> {
        Ok(())
    }

    /// Saves what only the node's memory holds, after the leave and before the node stops.
    async fn finish(&self, _: &Agent) -> Outcome<Stopped> {
        Ok(())
    }
}

/// What `restore` and `listen` leave for the later steps. A listener is `None` unless configured.
#[derive(Default)]
pub(crate) struct LaunchState {
    tags: tags::Restored,
    forward: Option<ring::ForwardListener>,
    dns: Option<Arc<dns::DnsServer>>,
    consul_keys: Option<consul::Keys>,
    consul: Option<consul::Listening>,
}

/// The state that needs the bound listeners, and without which the node cannot start.
pub(crate) struct Prepared {
    services: service::Restored,
}

impl Prepared {
    pub(crate) async fn new(launch: &Launch) -> anyhow::Result<Prepared> {
        let listeners = launch.http_addresses.as_slice().into();
        Ok(Prepared { services: service::Restored::start(&launch.settings, listeners).await? })
    }
}

/// The state of the features of a running agent. Its fields are hidden from the core.
pub(crate) struct State {
    tags: tags::AgentTags,
    pending_queries: query::PendingQueries,
    standing_queries: aggregate::StandingQueries,
    replica: kv::Replica,
    forwarder: Option<ring::Forwarder>,
    registry: Arc<service::Registry>,
    clock_problem: clock::ClockProblem,
    dns: Option<Arc<dns::DnsServer>>,
    consul: Option<consul::Listening>,
    recorder: Arc<dashboard::Recorder>,
}

impl State {
    /// Takes over the started node, in the order of [`FEATURES`], before the API is served.
    pub(crate) async fn start(
        launch: &mut Launch,
        prepared: Prepared,
        node: &Node,
    ) -> anyhow::Result<State> {
        let tags = tags::AgentTags::start(launch, node).await;
        bruit::rotation::agent::flush(node).await?;
        aggregate::add_gauges(node).await?;
        let forwarder = ring::start(launch, node);
        let registry = service::Registry::start(prepared.services, node).await;
        if let Some(server) = &launch.state.dns {
            server.attach(node);
        }
        Ok(State {
            tags,
            pending_queries: Default::default(),
            standing_queries: Default::default(),
            replica: Default::default(),
            forwarder,
            registry,
            clock_problem: Default::default(),
            dns: launch.state.dns.take(),
            consul: launch.state.consul.take(),
            recorder: Default::default(),
        })
    }
}

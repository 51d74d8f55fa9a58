//! The agent's features. Each folder holds one feature's routes, settings, metrics, health checks
//! and tasks, and describes them in a [`Feature`]. The modules are private, so the rest of the
//! crate reaches them only through [`FEATURES`].

#![allow(
    clippy::ptr_arg,
    reason = "all setting parsers share one signature, and some of them resize the vector"
)]

mod access;
mod aggregate;
mod clock;
mod consul;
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
use crate::type_map::TypeMap;
use bruit::{Builder, CallError, Event, Node, Stopped};
use bruit_http::{Problem, Routes};
use futures_util::future::{BoxFuture, LocalBoxFuture};
use std::any::Any;
use std::future::ready;
use std::sync::Arc;

/// The items of features that the command line uses.
pub(crate) mod exports {
    pub use super::access::tokens::token_table;
    pub use super::aggregate::function as aggregate_fn;
    pub use super::consul::routes as consul_routes;
    pub use super::events::Dissemination;
    pub use super::kv::change as kv;
    pub use super::service::mask_arguments;
}

/// All features. Hooks run in this order, which is also the order of the metrics and of the
/// settings. A reload stops at the first failure, so features whose reload can fail come first.
pub(crate) const FEATURES: &[Feature] = &[
    membership::FEATURE,
    lifecycle::FEATURE,
    health::FEATURE,
    failure_detection::FEATURE,
    tags::FEATURE,
    encryption::FEATURE,
    events::FEATURE,
    query::FEATURE,
    history::FEATURE,
    state::FEATURE,
    aggregate::FEATURE,
    kv::FEATURE,
    ring::FEATURE,
    service::FEATURE,
    network::FEATURE,
    clock::FEATURE,
    dns::FEATURE,
    consul::FEATURE,
    dashboard::FEATURE,
    http::FEATURE,
    handlers::FEATURE,
    storage::FEATURE,
    process::FEATURE,
    // Last, because new tokens may end the very request that asked for the reload.
    access::FEATURE,
];

/// The future of an asynchronous hook.
type Hook<'a, E> = BoxFuture<'a, Result<(), E>>;
/// The future of a step of the start, whose failure ends the agent.
type Step<'a> = LocalBoxFuture<'a, anyhow::Result<()>>;

/// A feature's contributions to the agent. A feature takes those that it does not need from
/// [`Feature::EMPTY`]. A start runs the hooks from `complete` to `spawn` in this order.
pub(crate) struct Feature {
    /// Returns its HTTP routes.
    pub(crate) routes: fn() -> Routes<Arc<Agent>>,
    /// The rules for the requests at or below each path. The segment `*` matches any segment.
    pub(crate) paths: &'static [(&'static str, &'static [Rule])],
    /// Its GET routes whose responses grow with the cluster or its data. They share responses and
    /// queue for memory, so they must meet the conditions of [`bruit_http::listing`].
    pub(crate) listings: &'static [&'static str],
    /// Its rows of the settings table.
    pub(crate) settings: &'static [Setting],
    /// Reads the files that its settings name, once all layers are merged. On a reload, it also
    /// gets the settings in effect.
    pub(crate) complete: fn(&mut Settings, &Values, Option<&Settings>) -> Result<(), Fault>,
    /// Returns the conflicts between settings that prevent the agent from starting.
    pub(crate) errors: fn(&Settings, &Values) -> Vec<Fault>,
    /// Returns the likely mistakes in the settings.
    pub(crate) warnings: fn(&Settings, &Values) -> Vec<Fault>,
    /// Returns the reasons that a start would fail on this machine as this user.
    pub(crate) local_obstacles: fn(&Settings) -> Vec<String>,
    /// Reads its files in the data directory, and may block. A failure counts as invalid settings.
    pub(crate) restore: fn(&mut Launch) -> Result<(), String>,
    /// Checks, for `bruit config validate`, the files that a later hook than `restore` reads. It
    /// may block, but changes nothing.
    pub(crate) check_data: fn(&Settings) -> Result<(), String>,
    /// Binds its sockets.
    pub(crate) listen: for<'a> fn(&'a mut Launch) -> Step<'a>,
    /// Does the work that must precede the node's first announcement and the first request.
    pub(crate) prepare: for<'a> fn(&'a mut Launch) -> Step<'a>,
    /// Configures the node, given the state of the launch. It runs once for each port that the
    /// agent tries.
    pub(crate) configure: fn(Builder, &Settings, &TypeMap) -> Builder,
    /// Subscribes to the node before it runs.
    pub(crate) subscribe: fn(&Launch, &Node),
    /// Takes over the started node and adds the state for [`Agent::state`], before the API is
    /// served.
    pub(crate) start: for<'a> fn(&'a mut Launch, &'a Node) -> Step<'a>,
    /// Starts its background tasks.
    pub(crate) spawn: fn(&Arc<Agent>),
    /// Receives each event of the node, before the event stream does. It must not block.
    pub(crate) on_event: fn(&Agent, &Event),
    /// Returns the reasons that the running agent cannot take valid settings. It runs before any of
    /// them is applied.
    pub(crate) reload_errors: fn(&Agent, &Settings) -> Vec<Fault>,
    /// Applies reloaded settings, given the names of those that changed.
    pub(crate) reload:
        for<'a> fn(&'a Agent, &'a Settings, &'a [&'static str]) -> Hook<'a, CallError>,
    /// Adds its health checks.
    pub(crate) health: for<'a> fn(&'a mut Health, &'a Agent, Freshness) -> Hook<'a, Stopped>,
    /// Writes the metrics that it adds to those of the library's node.
    pub(crate) metrics: for<'a> fn(&'a mut Exposition, &'a Agent) -> Hook<'a, Problem>,
    /// Saves what only the node's memory holds, after the leave and before the node stops.
    pub(crate) finish: for<'a> fn(&'a Agent) -> Hook<'a, Stopped>,
}

impl Feature {
    /// A feature that contributes nothing.
    const EMPTY: Feature = Feature {
        routes: Vec::new,
        paths: &[],
        listings: &[],
        settings: &[],
        complete: |_, _, _| Ok(()),
        errors: |_, _| Vec::new(),
        warnings: |_, _| Vec::new(),
        local_obstacles: |_| Vec::new(),
        restore: |_| Ok(()),
        check_data: |_| Ok(()),
        listen: |_| Box::pin(ready(Ok(()))),
        prepare: |_| Box::pin(ready(Ok(()))),
        configure: |node, _, _| node,
        subscribe: |_, _| (),
        start: |_, _| Box::pin(ready(Ok(()))),
        spawn: |_| (),
        on_event: |_, _| (),
        reload_errors: |_, _| Vec::new(),
        reload: |_, _, _| Box::pin(ready(Ok(()))),
        health: |_, _, _| Box::pin(ready(Ok(()))),
        metrics: |_, _| Box::pin(ready(Ok(()))),
        finish: |_| Box::pin(ready(Ok(()))),
    };
}

/// The `start` hook of a feature whose state begins with its default.
fn add_state<'a, T: Any + Default + Send + Sync>(launch: &'a mut Launch, _: &'a Node) -> Step<'a> {
    launch.state.insert(Arc::<T>::default());
    Box::pin(ready(Ok(())))
}

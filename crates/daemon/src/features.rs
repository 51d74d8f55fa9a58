//! The agent's features. Each folder holds one feature's routes, settings, metrics, health checks and tasks, and describes them
//! in a [`Feature`].

#![allow(clippy::ptr_arg, reason = "all setting parsers share one signature, and some of them resize the vector")]

pub(crate) mod access;
pub(crate) mod aggregate;
pub(crate) mod dns;
pub(crate) mod encryption;
pub(crate) mod events;
pub(crate) mod failure_detection;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod http;
pub(crate) mod kv;
pub(crate) mod lifecycle;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod query;
pub(crate) mod ring;
pub(crate) mod service;
pub(crate) mod state;
pub(crate) mod storage;
pub(crate) mod tags;

use crate::agent::Agent;
use crate::health::{Freshness, Health};
use crate::metrics::Exposition;
use crate::settings::{Fault, Setting, Settings, Values};
use bruit::{Builder, CallError, Node, Stopped};
use bruit_http::{Problem, Routes};
use futures_util::future::BoxFuture;
use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;

/// All features. Hooks run in this order, which is also the order of the metrics and of the settings. A reload stops at the first
/// failure, so features whose reload can fail come first.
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
    dns::FEATURE,
    http::FEATURE,
    storage::FEATURE,
    process::FEATURE,
    // Last, because new tokens may end the very request that asked for the reload.
    access::FEATURE,
];

/// The future of an asynchronous hook.
type Hook<'a, E> = BoxFuture<'a, Result<(), E>>;

/// A feature's contributions to the agent. A feature takes those that it does not need from [`Feature::EMPTY`].
pub(crate) struct Feature {
    /// Returns its HTTP routes.
    pub(crate) routes: fn() -> Routes<Arc<Agent>>,
    /// The path prefixes that require full membership, each with a name for the error message.
    pub(crate) full_membership_paths: &'static [(&'static str, &'static str)],
    /// The path prefixes whose answers depend on the whole cluster. Requests to them wait while the agent starts.
    pub(crate) cluster_paths: &'static [&'static str],
    /// Its rows of the settings table.
    pub(crate) settings: &'static [Setting],
    /// Returns the conflicts between settings that prevent the agent from starting.
    pub(crate) errors: fn(&Settings, &Values) -> Vec<Fault>,
    /// Returns the likely mistakes in the settings.
    pub(crate) warnings: fn(&Settings, &Values) -> Vec<Fault>,
    /// Configures the node. The last argument is the bound address of `forward`.
    pub(crate) configure: fn(Builder, &Settings, Option<SocketAddr>) -> Builder,
    /// Prepares the started node, before the first request is served.
    pub(crate) prepare: for<'a> fn(&'a Node) -> Hook<'a, CallError>,
    /// Starts its background tasks.
    pub(crate) spawn: fn(&Arc<Agent>),
    /// Returns the reasons that the running agent cannot take valid settings. It runs before any of them is applied.
    pub(crate) reload_errors: fn(&Agent, &Settings) -> Vec<Fault>,
    /// Applies reloaded settings, given the names of those that changed.
    pub(crate) reload: for<'a> fn(&'a Agent, &'a Settings, &'a [&'static str]) -> Hook<'a, CallError>,
    /// Adds its health checks.
    pub(crate) health: for<'a> fn(&'a mut Health, &'a Agent, Freshness) -> Hook<'a, Stopped>,
    /// Writes its metrics.
    pub(crate) metrics: for<'a> fn(&'a mut Exposition, &'a Agent) -> Hook<'a, Problem>,
}

impl Feature {
    /// A feature that contributes nothing.
    const EMPTY: Feature = Feature {
        routes: Vec::new,
        full_membership_paths: &[],
        cluster_paths: &[],
        settings: &[],
        errors: |_, _| Vec::new(),
        warnings: |_, _| Vec::new(),
        configure: |node, _, _| node,
        prepare: |_| Box::pin(ready(Ok(()))),
        spawn: |_| (),
        reload_errors: |_, _| Vec::new(),
        reload: |_, _, _| Box::pin(ready(Ok(()))),
        health: |_, _, _| Box::pin(ready(Ok(()))),
        metrics: |_, _| Box::pin(ready(Ok(()))),
    };
}

//! Service discovery: the agent's services and their health checks, and the catalog of the cluster.

mod catalog;
mod check_state;
mod commands;
mod definition;
mod metrics;
mod monitor;
mod probe;
mod prometheus;
mod registry;
mod restore;
mod settings;
mod table;
mod target;
mod tls;

use super::Feature;
use crate::agent::Agent;
use crate::health::Health;
use crate::settings::{Fault, Location, Settings};
use axum::routing::{delete, get, post, put};
use bruit::service::MAX_SERVICES_PER_NODE;
use bruit::{Builder, CallError, Membership, Stopped};
use bruit_api::health::HealthCheck;
use bruit_http::Routes;
use std::future::ready;
use std::sync::Arc;
use table::Source;

pub(crate) use registry::Registry;
pub(crate) use restore::{RestoreError, Restored};
pub(crate) use settings::{FIELDS, ServiceSettings, to_fields};

const LOG: &str = "bruit::agent::service";
/// The maximum number of members that a health check names.
const MAX_NAMED_MEMBERS: usize = 3;

pub(super) const FEATURE: Feature = Feature {
    cluster_paths: &["/v1/services", "/v1/instances", "/v1/sd"],
    routes,
    full_membership_paths: &[
        ("/v1/services", "service discovery"),
        ("/v1/instances", "service discovery"),
        ("/v1/sd", "service discovery"),
    ],
    settings: settings::SETTINGS,
    errors: settings::errors,
    configure: |node, settings, _| configure(node, settings),
    reload_errors,
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    health: |health, agent, _| Box::pin(check(health, agent)),
    metrics: |page, agent| {
        metrics::write(page, agent);
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};

fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/services", get(catalog::services)),
        ("GET", "/v1/services/{name}", get(catalog::service)),
        ("GET", "/v1/instances", get(catalog::instances)),
        ("GET", "/v1/sd/prometheus", get(prometheus::targets)),
        ("PUT", "/v1/services/{name}", put(commands::add)),
        ("DELETE", "/v1/services/{name}", delete(commands::remove)),
        ("POST", "/v1/services/{name}/drain", post(commands::drain)),
        ("POST", "/v1/services/{name}/resume", post(commands::resume)),
        ("POST", "/v1/services/{name}/pass", post(commands::pass)),
        ("POST", "/v1/services/{name}/fail", post(commands::fail)),
    ]
}

fn configure(node: Builder, settings: &Settings) -> Builder {
    if settings.membership == Membership::Partial {
        return node;
    }
    settings.services.initial.iter().cloned().fold(node.services_stale_for(settings.services.stale_for), Builder::service)
}

fn reload_errors(agent: &Agent, new: &Settings) -> Vec<Fault> {
    let configured = &new.services.configured;
    let is_registered = |(name, source): &(&String, Source)| *source == Source::Api && !configured.contains_key(*name);
    let registered = agent.services.table().instances.iter().map(|(name, one)| (name, one.source)).filter(is_registered).count();
    let (message, help) = if !configured.is_empty() && agent.loaded().settings.membership == Membership::Partial {
        ("services require full membership, but the running agent has partial membership".into(), "restart the agent")
    } else if configured.len() + registered > MAX_SERVICES_PER_NODE {
        let total = format!("{} services are configured and {registered} are registered over the API", configured.len());
        (format!("{total}, but the limit is {MAX_SERVICES_PER_NODE}"), "remove some from the file, or with `bruit service rm`")
    } else {
        return Vec::new();
    };
    vec![Fault { message, at: Location::Argument("services".into()), help: Some(help.into()) }]
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"services") {
        // A task of its own completes the change even if the client disconnects.
        let (registry, configured) = (Arc::clone(&agent.services), new.services.configured.clone());
        _ = tokio::spawn(async move { registry.reconfigure(&configured).await }).await;
    }
    Ok(())
}

/// A rolling restart moves on once this agent is ready, so by then the members must have its instances with their true status.
async fn check(health: &mut Health, agent: &Agent) -> Result<(), Stopped> {
    if agent.services.table().instances.is_empty() {
        return Ok(());
    }
    let problem = if agent.services.is_starting() {
        Some("the first check of a service has not finished yet".into())
    } else {
        agent.services.services.unconfirmed().await.ok().flatten().map(|members| describe_unconfirmed(&members))
    };
    health.require(HealthCheck::Services, problem);
    Ok(())
}

fn describe_unconfirmed(members: &[String]) -> String {
    let names = members[..members.len().min(MAX_NAMED_MEMBERS)].join(", ");
    let problem = "this agent's services are not confirmed by";
    match members.len().saturating_sub(MAX_NAMED_MEMBERS) {
        _ if members.is_empty() => {
            format!("{problem} any member yet, because it is not in contact with its cluster; see the other checks")
        }
        0 => format!("{problem} {names} yet; if this lasts, check that UDP reaches them"),
        more => format!("{problem} {names} and {more} more yet; if this lasts, check that UDP reaches them"),
    }
}

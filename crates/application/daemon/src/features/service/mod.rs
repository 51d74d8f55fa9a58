//! Service discovery: the agent's services and their health checks, and the catalog of the cluster.

mod catalog;
mod check;
mod check_state;
mod commands;
mod definition;
mod exchange;
mod fields;
mod local;
mod metrics;
mod monitor;
mod probe;
mod prometheus;
mod publication;
mod registry;
mod restore;
mod saved;
mod settings;
mod table;
mod target;
mod tls;

pub(super) use catalog::problem;
pub(super) use local::{InstanceOverview, Local};
pub(super) use registry::{Checks, Report};

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule;
use crate::health::{Health, name_some};
use crate::launch::Launch;
use crate::settings::{Fault, Location, Settings};
use crate::type_map::TypeMap;
use axum::routing::{delete, get, post, put};
use bruit::service::{MAX_SERVICES_PER_NODE, MAX_TAG_BYTES};
use bruit::{Builder, CallError, Full, Membership, Stopped};
use bruit_api::health::HealthCheck;
use bruit_http::Routes;
use registry::Registry;
use restore::Restored;
use settings::ServiceSettings;
use std::future::ready;
use std::sync::Arc;
use table::Source;

const LOG: &str = "bruit::agent::service";
/// The maximum number of members that a health check names.
const MAX_NAMED_MEMBERS: usize = 3;
const RULES: &[Rule] = &[Rule::FullMembership("service discovery"), Rule::WaitsForCluster];

pub(super) const FEATURE: Feature = Feature {
    routes,
    paths: &[("/v1/services", RULES), ("/v1/instances", RULES), ("/v1/sd", RULES)],
    settings: settings::SETTINGS,
    errors: settings::errors,
    check_data: |settings| restore::read(settings).map(drop).map_err(|error| error.to_string()),
    prepare: |launch| Box::pin(prepare(launch)),
    configure,
    start: |launch, node| Box::pin(Registry::start(launch, node)),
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
        ("POST", "/v1/instances/drain", post(commands::drain_node)),
        ("POST", "/v1/instances/resume", post(commands::resume_node)),
    ]
}

async fn prepare(launch: &mut Launch) -> anyhow::Result<()> {
    let restored =
        Restored::start(&launch.settings, launch.http_addresses.as_slice().into()).await?;
    launch.state.insert(Arc::new(restored));
    Ok(())
}

fn configure(node: Builder, settings: &Settings, state: &TypeMap) -> Builder {
    if settings.membership == Membership::Partial {
        return node;
    }
    let services = state.get::<Restored>().map(|restored| restored.services()).unwrap_or_default();
    services.into_iter().fold(
        node.services_stale_for(settings.get::<ServiceSettings>().stale_for),
        Builder::service,
    )
}

fn reload_errors(agent: &Agent, new: &Settings) -> Vec<Fault> {
    let configured = &new.get::<ServiceSettings>().configured;
    let is_registered = |(name, source): &(&String, Source)| {
        *source == Source::Api && !configured.contains_key(*name)
    };
    let registry = agent.state::<Registry>();
    let registered = registry
        .table()
        .instances
        .iter()
        .map(|(name, one)| (name, one.source))
        .filter(is_registered)
        .count();
    let (message, help) = if !configured.is_empty()
        && agent.loaded().settings.membership == Membership::Partial
    {
        (
            "services require full membership, but the running agent has partial membership".into(),
            "restart the agent",
        )
    } else if configured.len() + registered > MAX_SERVICES_PER_NODE {
        let total = format!(
            "{} services are configured and {registered} are registered over the API",
            configured.len()
        );
        (
            format!("{total}, but the limit is {MAX_SERVICES_PER_NODE}"),
            "remove some from the file, or with `bruit service rm`",
        )
    } else {
        return Vec::new();
    };
    vec![Fault { message, at: Location::Argument("services".into()), help: Some(help.into()) }]
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    let registry = agent.state::<Registry>();
    let settings = new.get::<ServiceSettings>();
    registry.set_networks(&settings);
    if changed.contains(&"services") {
        // A task of its own completes the change even if the client disconnects.
        _ = tokio::spawn(async move { registry.reconfigure(&settings).await }).await;
    }
    Ok(())
}

/// A rolling restart moves on once this agent is ready, so by then the members must have its
/// instances with their true status.
async fn check(health: &mut Health, agent: &Agent) -> Result<(), Stopped> {
    let registry = agent.state::<Registry>();
    if registry.services.catalog().is_ok_and(|catalog| !catalog.is_empty()) {
        let old = agent.node.handle().inspect(Full::members_missing_instances).await?;
        health.report(HealthCheck::Compatible, (!old.is_empty()).then(|| describe_old(&old)));
    }
    if registry.table().instances.is_empty() {
        return Ok(());
    }
    let problem = if registry.is_starting() {
        Some(
            "the first check of a service has not finished yet, or has failed before this agent \
             had synced"
                .into(),
        )
    } else {
        registry
            .services
            .unconfirmed()
            .await
            .ok()
            .flatten()
            .map(|members| describe_unconfirmed(&members))
    };
    health.require(HealthCheck::Services, problem);
    Ok(())
}

fn describe_unconfirmed(members: &[String]) -> String {
    let problem = "this agent's services are not confirmed by";
    if members.is_empty() {
        return format!(
            "{problem} any member yet, because it is not in contact with its cluster; see the \
             other checks"
        );
    }
    format!(
        "{problem} {} yet; if this lasts, check that UDP reaches them",
        name_some(members, MAX_NAMED_MEMBERS)
    )
}

fn describe_old(members: &[String]) -> String {
    format!(
        "some members are too old to list all instances: {}; they list one instance of a service \
         for each node, and none with an address of its own, over {MAX_TAG_BYTES} bytes of tags, \
         or `_` or `.` in its name; upgrade them",
        name_some(members, MAX_NAMED_MEMBERS)
    )
}

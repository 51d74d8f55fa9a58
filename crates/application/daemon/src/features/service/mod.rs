//! Service discovery: the agent's services and their health checks, and the catalog of the cluster.

mod catalog;
mod check;
mod check_state;
mod commands;
mod connection;
mod credentials;
mod definition;
mod description;
mod endpoint;
mod exchange;
mod fields;
mod grpc;
mod instance;
mod local;
mod mask;
mod metrics;
mod monitor;
mod output;
mod probe;
mod prometheus;
mod publication;
mod refusal;
mod registry;
mod request;
mod restore;
mod running;
mod saved;
mod settings;
mod shell;
mod table;
mod target;
mod tls;

pub(super) use catalog::problem;
pub use credentials::mask_arguments;
pub(super) use local::{InstanceOverview, Local, Overview};
pub(super) use table::{OtherChecks, Removable};

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule;
use crate::health::{Health, name_some};
use crate::launch::Launch;
use crate::settings::{Fault, Location, Settings};
use crate::type_map::TypeMap;
use axum::routing::{delete, get, post, put};
use bruit::service::check_capacity;
use bruit::{Builder, CallError, Full, Membership, Stopped};
use bruit_api::health::HealthCheck;
use bruit_http::Routes;
use registry::Registry;
use restore::Restored;
use running::Source;
use settings::ServiceSettings;
use std::future::ready;
use std::sync::Arc;

const LOG: &str = "bruit::agent::service";
/// The maximum number of members that a health check names.
const MAX_NAMED_MEMBERS: usize = 3;
const RULES: &[Rule] = &[Rule::FullMembership("service discovery"), Rule::WaitsForCluster];

pub(super) const FEATURE: Feature = Feature {
    routes,
    paths: &[
        ("/v1/services", RULES),
        ("/v1/instances", RULES),
        ("/v1/sd", RULES),
        ("/v1/checks", &[Rule::FullMembership("service discovery")]),
    ],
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
    listings: &[
        "/v1/checks",
        "/v1/services",
        "/v1/services/{name}",
        "/v1/instances",
        "/v1/sd/prometheus",
    ],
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
        ("POST", "/v1/services/{name}/report", post(commands::report)),
        ("GET", "/v1/checks", get(commands::checks)),
        ("PUT", "/v1/checks/{id}", put(commands::add_check)),
        ("DELETE", "/v1/checks/{id}", delete(commands::remove_check)),
        ("POST", "/v1/checks/{id}/report", post(commands::report_check)),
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
    let settings = new.get::<ServiceSettings>();
    let configured = &settings.configured;
    let registered: Vec<_> = agent
        .state::<Registry>()
        .table()
        .instances
        .iter()
        .filter(|(id, one)| one.source == Source::Api && !configured.contains_key(*id))
        .map(|(_, one)| Arc::clone(&one.definition))
        .collect();
    let all = configured.values().chain(&registered).map(|definition| &definition.service);
    let (message, help) = if !settings.is_empty()
        && agent.loaded().settings.membership == Membership::Partial
    {
        (
            "services require full membership, but the running agent has partial membership".into(),
            "restart the agent",
        )
    } else if let Err(error) = check_capacity(all) {
        let total = format!(
            "{} services are configured and {} are registered over the API",
            configured.len(),
            registered.len()
        );
        (format!("{total}: {error}"), "remove some from the file, or with `bruit service rm`")
    } else {
        return Vec::new();
    };
    vec![Fault { message, at: Location::Argument("services".into()), help: Some(help.into()) }]
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    let registry = agent.state::<Registry>();
    let settings = new.get::<ServiceSettings>();
    registry.set_networks(&settings);
    if changed.contains(&"services") || changed.contains(&"checks") {
        // A task of its own completes the change even if the client disconnects.
        _ = tokio::spawn(async move { registry.reconfigure(&settings).await }).await;
    }
    tls::reload_roots().await;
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
        "some members are too old to list all instances: {}; they omit those that they \
         cannot represent, such as one with large tags or without a port; upgrade them",
        name_some(members, MAX_NAMED_MEMBERS)
    )
}

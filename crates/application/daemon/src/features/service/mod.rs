//! Service discovery: the agent's services and their health checks, and the catalog of the cluster.

mod catalog;
mod check;
mod check_state;
mod commands;
mod connection;
pub(super) mod consul_format;
mod credentials;
mod definition;
mod description;
mod directory;
mod endpoint;
mod exchange;
mod fields;
mod grpc;
mod instance;
mod local;
mod mask;
mod monitor;
mod output;
mod probe;
mod prometheus;
mod publication;
mod refusal;
mod registry;
mod rendering;
mod request;
mod restore;
mod running;
mod saved;
mod schedule;
mod settings;
mod table;
mod target;
mod tls;

pub(super) use catalog::{problem, status_of};
pub use credentials::mask_arguments;
pub(super) use local::{InstanceOverview, Local, Overview};
pub(super) use registry::Registry;
pub(super) use rendering::render;
pub(super) use restore::Restored;
pub use schedule::Schedule;
pub(super) use table::{OtherChecks, Removable, is_due_to};

use super::{
    Agent, Builder, CallError, Exposition, Fault, Feature, Freshness, Health, Launch, Outcome,
    Paths, Prepared, Problem, Routes, Setting, Settings, Stopped, Values, async_trait,
};
use crate::api::Rule;
use crate::settings::Location;
use axum::routing::{delete, get, post, put};
use bruit::Membership;
use bruit::service::{ServiceError, check_capacity};
use bruit::text::name_some;
use bruit_api::health::HealthCheck;
use running::Source;
use settings::ServiceSettings;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

const LOG: &str = "bruit::agent::service";
/// The maximum number of members that a health check names.
const MAX_NAMED_MEMBERS: usize = 3;
const RULES: &[Rule] = &[Rule::FullMembership("service discovery"), Rule::WaitsForCluster];

pub(super) struct ServiceFeature;

#[async_trait]
impl Feature for ServiceFeature {
    fn routes(&self) -> Routes {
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

    fn paths(&self) -> Paths {
        &[
            ("/v1/services", RULES),
            ("/v1/instances", RULES),
            ("/v1/sd", RULES),
            ("/v1/checks", &[Rule::FullMembership("service discovery")]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/checks", "/v1/services", "/v1/services/{name}", "/v1/instances", "/v1/sd/prometheus"]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn complete(&self, settings: &mut Settings, _: &Values, _: Option<&Settings>) -> Vec<Fault> {
        directory::read(settings)
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::warnings(settings, values)
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    fn check_data(&self, settings: &Settings) -> Outcome<String> {
        restore::read(settings).map(drop).map_err(|error| error.to_string())
    }

    fn configure(&self, node: Builder, launch: &Launch, prepared: &Prepared) -> Builder {
        if launch.settings.membership == Membership::Partial {
            return node;
        }
        let node = node.node_checks(prepared.services.table.node_results());
        prepared.services.services().into_iter().fold(
            node.services_stale_for(launch.settings.get::<ServiceSettings>().stale_for),
            Builder::service,
        )
    }

    fn reload_errors(&self, agent: &Agent, new: &Settings) -> Vec<Fault> {
        let settings = new.get::<ServiceSettings>();
        let configured = &settings.configured;
        let registered: Vec<_> = agent
            .state
            .registry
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
                "services require full membership, but the running agent has partial membership"
                    .into(),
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

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        let registry = Arc::clone(&agent.state.registry);
        let settings = new.get::<ServiceSettings>();
        registry.set_networks(&settings);
        // An instance that has failed for too long is missing, although its file is unchanged.
        let is_missing = |id| !registry.table().instances.contains_key(id);
        let any_missing = settings.configured.keys().any(is_missing);
        if any_missing || changed.contains(&"services") || changed.contains(&"checks") {
            // A task of its own completes the change even if the client disconnects.
            _ = tokio::spawn(async move { registry.reconfigure(&settings).await }).await;
        }
        tls::reload_roots().await;
        Ok(())
    }

    /// A rolling restart moves on once this agent is ready, so by then the members must have its
    /// instances with their true status.
    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        let registry = &agent.state.registry;
        if registry.table().instances.is_empty() {
            return Ok(());
        }
        let problem = if registry.is_starting() {
            Some(
                "the first check of a service has not finished yet, or has failed before this \
                 agent had synced"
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

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        let registry = &agent.state.registry;
        if matches!(registry.services.catalog(), Err(ServiceError::PartialMembership)) {
            return Ok(());
        }
        let results = [
            ("pass", registry.signals.passed.load(Relaxed)),
            ("fail", registry.signals.failed.load(Relaxed)),
        ];
        page.counters(
            "service_checks_total",
            "Results of this agent's checks, including reports for TTL checks.",
            "result",
            results,
        );
        Ok(())
    }

    async fn finish(&self, agent: &Agent) -> Outcome<Stopped> {
        // The latest renewals may still be waiting. A disk that fails has been reported.
        _ = agent.state.registry.flush().await;
        Ok(())
    }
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

//! Cluster-wide aggregates of gauges.

pub mod function;
mod metrics;
mod routes;
mod settings;
mod standing_queries;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use crate::{cgroup, process};
use bruit::{CallError, Node};

pub(crate) use settings::AggregateSettings;
pub(crate) use standing_queries::StandingQueries;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    settings: settings::SETTINGS,
    configure: |node, settings, _| node.aggregate(settings.aggregate.config(settings.profile)),
    prepare: |node| Box::pin(register_gauges(node)),
    spawn: |agent| agent.standing_queries.set(&agent.node, &agent.loaded().settings.aggregate.keep),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

/// Registers the built-in gauges that the system can provide. They are only available on Linux.
async fn register_gauges(node: &Node) -> Result<(), CallError> {
    if process::load().is_ok() {
        node.aggregate().set_with("load1", || process::load().unwrap_or(f64::NAN)).await?;
    }
    let memory = cgroup::MemoryScope::detect();
    if memory.used().is_ok() {
        node.aggregate().set_with("memory_used", move || memory.used().unwrap_or(f64::NAN)).await?;
    }
    Ok(())
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"aggregate.schema") {
        agent.node.aggregate().set_schemas(new.aggregate.schemas.clone()).await?;
    }
    agent.standing_queries.set(&agent.node, &new.aggregate.keep);
    Ok(())
}

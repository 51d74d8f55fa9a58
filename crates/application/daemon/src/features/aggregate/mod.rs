//! Cluster-wide aggregates of gauges.

pub mod function;
mod metrics;
mod routes;
mod settings;
mod standing_queries;

use super::Feature;
use crate::agent::Agent;
use crate::launch::Launch;
use crate::settings::Settings;
use crate::{cgroup, process};
use bruit::{CallError, Node};
use settings::AggregateSettings;
use standing_queries::StandingQueries;
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    settings: settings::SETTINGS,
    configure: |node, settings, _| {
        node.aggregate(settings.get::<AggregateSettings>().config(settings.profile))
    },
    start: |launch, node| Box::pin(start(launch, node)),
    spawn: |agent| run_standing_queries(agent, &agent.loaded().settings),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

async fn start(launch: &mut Launch, node: &Node) -> anyhow::Result<()> {
    launch.state.insert(Arc::<StandingQueries>::default());
    // The built-in gauges are only available on Linux.
    if process::load().is_ok() {
        node.aggregate().set_with("load1", || process::load().unwrap_or(f64::NAN)).await?;
    }
    let memory = cgroup::MemoryScope::detect();
    if memory.used().is_ok() {
        node.aggregate().set_with("memory_used", move || memory.used().unwrap_or(f64::NAN)).await?;
    }
    Ok(())
}

fn run_standing_queries(agent: &Agent, settings: &Settings) {
    agent.state::<StandingQueries>().set(&agent.node, &settings.get::<AggregateSettings>().keep);
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"aggregate.schema") {
        agent.node.aggregate().set_schemas(new.get::<AggregateSettings>().schemas.clone()).await?;
    }
    run_standing_queries(agent, new);
    Ok(())
}

//! Cluster-wide aggregates of gauges.

pub mod function;
mod metrics;
mod routes;
mod settings;
mod standing_queries;

use super::{
    Agent, Builder, CallError, Exposition, Feature, Launch, Node, Outcome, Prepared, Problem,
    Routes, Setting, Settings, async_trait,
};
use crate::{cgroup, process};
use settings::AggregateSettings;
use std::sync::Arc;

pub(super) use standing_queries::StandingQueries;

pub(super) struct AggregateFeature;

#[async_trait]
impl Feature for AggregateFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        node.aggregate(launch.settings.get::<AggregateSettings>().config(launch.settings.profile))
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        run_standing_queries(agent, &agent.loaded().settings);
    }

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        if changed.contains(&"aggregate.schema") {
            let schemas = new.get::<AggregateSettings>().schemas.clone();
            agent.node.aggregate().set_schemas(schemas).await?;
        }
        run_standing_queries(agent, new);
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        metrics::write(page, agent).await
    }
}

pub(super) async fn add_gauges(node: &Node) -> anyhow::Result<()> {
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
    agent.state.standing_queries.set(&agent.node, &settings.get::<AggregateSettings>().keep);
}

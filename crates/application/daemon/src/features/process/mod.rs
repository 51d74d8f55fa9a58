//! The agent process: its description, settings, log and resource use.

mod metrics;
mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use bruit::CallError;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"log") {
        agent.log.set(new.log.clone());
    }
    Ok(())
}

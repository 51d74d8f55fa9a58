//! Endpoint state, and the phi accrual failure detector that its heartbeats feed.

mod metrics;
mod phi;
mod routes;
mod settings;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use bruit::{CallError, Membership};

pub(super) const FEATURE: Feature = Feature {
    cluster_paths: &["/v1/state"],
    routes: routes::routes,
    full_membership_paths: &[("/v1/state", "endpoint state"), ("/v1/phi", "endpoint state")],
    settings: settings::SETTINGS,
    configure: |node, settings, _| {
        if settings.membership == Membership::Partial { node } else { node.state(settings.state.clone()) }
    },
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"state.schema") {
        agent.node.state().set_schemas(new.state.schemas.clone()).await?;
    }
    Ok(())
}

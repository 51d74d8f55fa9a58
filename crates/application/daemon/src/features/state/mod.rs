//! Endpoint state, and the phi accrual failure detector that its heartbeats feed.

mod phi;
mod routes;
mod settings;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, ReadsStore, WaitsForCluster};
use crate::settings::Settings;
use bruit::{CallError, Membership, StateConfig};

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/state", &[FullMembership("endpoint state"), WaitsForCluster]),
        ("/v1/state/namespaces", &[ReadsStore]),
        ("/v1/phi", &[FullMembership("endpoint state")]),
    ],
    settings: settings::SETTINGS,
    configure: |node, settings, _| {
        if settings.membership == Membership::Partial {
            node
        } else {
            node.state(StateConfig::clone(&settings.get()))
        }
    },
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    listings: &["/v1/state", "/v1/phi"],
    ..Feature::EMPTY
};

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.contains(&"state.schema") {
        agent.node.state().set_schemas(new.get::<StateConfig>().schemas.clone()).await?;
    }
    Ok(())
}

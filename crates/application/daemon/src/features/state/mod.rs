//! Endpoint state, and the phi accrual failure detector that its heartbeats feed.

mod phi;
mod routes;
mod settings;

use super::{
    Agent, Builder, CallError, Feature, Launch, Outcome, Paths, Prepared, Routes, Setting,
    Settings, async_trait,
};
use crate::api::Rule::{FullMembership, ReadsStore, WaitsForCluster};
use bruit::{Membership, StateConfig};

pub(super) struct StateFeature;

#[async_trait]
impl Feature for StateFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/state", &[FullMembership("endpoint state"), WaitsForCluster]),
            ("/v1/state/namespaces", &[ReadsStore]),
            ("/v1/phi", &[FullMembership("endpoint state")]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/state", "/v1/phi"]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        if launch.settings.membership == Membership::Partial {
            return node;
        }
        node.state(StateConfig::clone(&launch.settings.get()))
    }

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        if changed.contains(&"state.schema") {
            agent.node.state().set_schemas(new.get::<StateConfig>().schemas.clone()).await?;
        }
        Ok(())
    }
}

//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::{
    Agent, Builder, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes, Stopped,
    async_trait,
};
use crate::api::Rule::{FullMembership, WaitsForCluster};
use bruit::text::name_some;
use bruit_api::health::HealthCheck;

/// The maximum number of members that a health check names.
const MAX_NAMED_MEMBERS: usize = 3;

pub(super) struct MembershipFeature;

#[async_trait]
impl Feature for MembershipFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/force-leave", &[FullMembership("force-leave")]),
            ("/v1/force-leave/left", &[WaitsForCluster]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/members"]
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        node.membership(launch.settings.membership).seeds(&launch.settings.join)
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        let outdated = agent.node.handle().inspect(|stack| stack.outdated_members()).await?;
        let problem = (!outdated.is_empty()).then(|| {
            format!(
                "some members run a release before 0.7.0, which cannot share a cluster with this \
                 one: {}; upgrade all agents to 0.7.0 first",
                name_some(&outdated, MAX_NAMED_MEMBERS)
            )
        });
        health.report(HealthCheck::Compatible, problem);
        Ok(())
    }
}

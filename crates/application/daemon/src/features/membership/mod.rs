//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::{
    Agent, Builder, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes, Stopped,
    async_trait,
};
use crate::api::Rule::{FullMembership, WaitsForCluster};
use bruit_api::health::HealthCheck;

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

    async fn health(&self, health: &mut Health, _: &Agent, _: Freshness) -> Outcome<Stopped> {
        // It cannot fail, but clients and dashboards may read it.
        health.report(HealthCheck::Compatible, None);
        Ok(())
    }
}

//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::{
    Agent, Builder, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes, Stopped,
    async_trait,
};
use crate::api::Rule::{FullMembership, WaitsForCluster};
use bruit::Member;
use bruit::stacks::Stack;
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
        let problem = agent.node.handle().inspect(describe_outdated).await?;
        health.report(HealthCheck::Compatible, problem);
        Ok(())
    }
}

fn describe_outdated(stack: &Stack) -> Option<String> {
    let outdated = stack.outdated_members();
    let members = outdated.iter().filter_map(|peer| stack.swim().member(*peer));
    let names = Vec::from_iter(members.map(Member::name).take(MAX_NAMED_MEMBERS));
    (!outdated.is_empty()).then(|| {
        format!(
            "some members run a release before 0.7.0, which cannot share a cluster with this one: \
             {} ({} in total); upgrade all agents to 0.7.0 first",
            names.join(", "),
            outdated.len()
        )
    })
}

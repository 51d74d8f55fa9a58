//! Membership: the member list, joining and leaving.

mod peers;
mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, WaitsForCluster};
use crate::metrics::Exposition;
use bruit_http::Problem;
use bruit_observer::census;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/force-leave", &[FullMembership("force-leave")]),
        ("/v1/force-leave/left", &[WaitsForCluster]),
    ],
    configure: |node, settings, _| node.membership(settings.membership).seeds(&settings.join),
    metrics: |page, agent| Box::pin(metrics(page, agent)),
    listings: &["/v1/members"],
    ..Feature::EMPTY
};

async fn metrics(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let by_state = census(&agent.node.members().await?)
        .by_status()
        .map(|(state, n)| (format!("state=\"{state}\""), n));
    page.family("members", "gauge", "Known members by status, including the local node.", by_state);
    page.counters(
        "member_transitions_total",
        "Member status changes, by new status.",
        "to",
        agent.observer.journal.transitions(),
    );
    Ok(())
}

//! Reports the results of the checks that the other features contribute.

mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::health::{Freshness, Health};
use crate::metrics::Exposition;
use bruit_http::Problem;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    metrics: |page, agent| Box::pin(metrics(page, agent)),
    ..Feature::EMPTY
};

async fn metrics(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    let health = Health::with(agent, Freshness::Cached).await?;
    page.readiness(health.ready);
    for (check, passes) in health.results() {
        page.check(check, passes);
    }
    Ok(())
}

//! Reports the results of the checks that the other features contribute.

mod routes;

use super::{Agent, Exposition, Feature, Freshness, Health, Outcome, Problem, Routes, async_trait};

pub(super) struct HealthFeature;

#[async_trait]
impl Feature for HealthFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        let health = Health::with(agent, Freshness::Cached).await?;
        page.readiness(health.ready);
        for (check, passes) in health.results() {
            page.check(check, passes);
        }
        Ok(())
    }
}

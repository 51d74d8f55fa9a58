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
    let checks =
        health.results().map(|(check, passes)| (format!("check=\"{check}\""), u8::from(passes)));
    page.family(
        "health_check",
        "gauge",
        "1 if the check passes. `bruit health` shows the cause and remedy of a failure.",
        checks,
    );
    Ok(())
}

//! What the dashboard shows first: the failures of the cluster, and its recent changes.

mod change_log;
mod changes;
mod overview;
mod vanished;

use super::{Agent, Event, Exposition, Feature, Outcome, Paths, Problem, Routes, async_trait};
use crate::api::Rule::{FullMembership, WaitsForCluster};
use axum::routing::get;
use bruit::service::Instance;
use bruit_api::dashboard::ChangeStatus;
use std::sync::Arc;

pub(super) use changes::Recorder;

pub(super) struct DashboardFeature;

#[async_trait]
impl Feature for DashboardFeature {
    fn routes(&self) -> Routes {
        vec![
            ("GET", "/v1/overview", get(overview::failures)),
            ("GET", "/v1/overview/services", get(overview::services)),
            ("GET", "/v1/changes", get(changes::list)),
        ]
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/overview/services", &[FullMembership("service discovery"), WaitsForCluster]),
            ("/v1/changes", &[FullMembership("the list of recent changes")]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/overview", "/v1/overview/services", "/v1/changes"]
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        changes::spawn(agent);
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        let vanished = agent.state.recorder.vanished();
        page.gauge(
            "services_vanished",
            "Services that lost their last instance within the last hour, without a drain.",
            vanished.len(),
        );
        page.gauge(
            "services_lost",
            "Those of the vanished services that were not deregistered on purpose.",
            vanished.iter().filter(|removal| !removal.is_deregistered).count(),
        );
        Ok(())
    }

    fn on_event(&self, agent: &Agent, event: &Event) {
        changes::on_event(agent, event);
    }
}

fn status_of(instance: &Instance) -> ChangeStatus {
    super::service::status_of(instance).as_str().into()
}

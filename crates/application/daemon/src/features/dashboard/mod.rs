//! What the dashboard shows first: the failures of the cluster, and its recent changes.

mod change_log;
mod changes;
mod overview;

use super::{Feature, add_state};
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, WaitsForCluster};
use axum::routing::get;
use bruit::service::{Instance, Status};
use bruit_api::dashboard::ChangeStatus;
use bruit_http::Routes;
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    routes,
    paths: &[
        ("/v1/overview/services", &[FullMembership("service discovery"), WaitsForCluster]),
        ("/v1/changes", &[FullMembership("the list of recent changes")]),
    ],
    listings: &["/v1/overview", "/v1/overview/services", "/v1/changes"],
    start: add_state::<changes::Recorder>,
    spawn: changes::spawn,
    on_event: changes::on_event,
    ..Feature::EMPTY
};

fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/overview", get(overview::failures)),
        ("GET", "/v1/overview/services", get(overview::services)),
        ("GET", "/v1/changes", get(changes::list)),
    ]
}

/// A drained instance stays so when its node dies, because it was not expected to serve.
fn status_of(instance: &Instance) -> ChangeStatus {
    match instance.status() {
        Status::Draining => ChangeStatus::Draining,
        _ if !instance.is_member_up() => ChangeStatus::Dead,
        Status::Passing => ChangeStatus::Passing,
        Status::Warning => ChangeStatus::Warning,
        _ => ChangeStatus::Failing,
    }
}

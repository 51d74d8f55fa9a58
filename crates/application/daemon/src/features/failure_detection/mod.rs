//! Failure detection: direct pings, the explanation of a suspicion, and the counters of SWIM.

mod findings;
mod ping;
mod settings;
mod why;

pub(super) use findings::stall_problem;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::ReadsLiveView;
use axum::routing;
use bruit_http::Routes;
use settings::PauseTolerance;
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    configure: |node, settings, _| node.pause_tolerance(settings.get::<PauseTolerance>().0),
    routes,
    paths: &[("/v1/members/*/ping", &[ReadsLiveView])],
    ..Feature::EMPTY
};

fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/members/{name}/why", routing::get(why::why)),
        ("POST", "/v1/members/{name}/ping", routing::post(ping::ping)),
        ("POST", "/v1/reachability", routing::post(ping::reachability)),
    ]
}

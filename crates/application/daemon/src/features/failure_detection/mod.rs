//! Failure detection: direct pings, the explanation of a suspicion, and the counters of SWIM.

mod cause;
mod findings;
mod ping;
mod settings;
mod why;

pub(super) use cause::packet_loss;
pub(super) use findings::stall_problem;

use super::{Builder, Feature, Launch, Paths, Prepared, Routes, Setting};
use crate::api::Rule::ReadsLiveView;
use axum::routing;
use settings::Tolerances;

pub(super) struct FailureDetectionFeature;

impl Feature for FailureDetectionFeature {
    fn routes(&self) -> Routes {
        vec![
            ("GET", "/v1/members/{name}/why", routing::get(why::why)),
            ("POST", "/v1/members/{name}/ping", routing::post(ping::ping)),
            ("POST", "/v1/reachability", routing::post(ping::reachability)),
        ]
    }

    fn paths(&self) -> Paths {
        &[("/v1/members/*/ping", &[ReadsLiveView])]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        let tolerances = launch.settings.get::<Tolerances>();
        let node = node.pause_tolerance(tolerances.pause);
        match tolerances.outage {
            Some(outage) => node.outage_tolerance(outage),
            None => node,
        }
    }
}

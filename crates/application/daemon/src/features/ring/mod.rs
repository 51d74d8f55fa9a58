//! The consistent hash ring, and the forwarding of requests to the owners of their keys.

mod forward;
mod metrics;
mod role;
mod routes;
mod settings;
mod upstream;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, NeedsCluster, WaitsForCluster};
use crate::health::{Freshness, Health};
use crate::settings::Settings;
use crate::type_map::TypeMap;
use bruit::ring::Config;
use bruit::{Builder, Stopped};
use bruit_api::health::HealthCheck;
use forward::{ForwardListener, Forwarder};
use std::future::ready;
use std::sync::Arc;

pub(super) use settings::RingSettings;

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/ring", &[FullMembership("the ring"), WaitsForCluster]),
        // Without the other members, the list of the slots that would move is empty.
        ("/v1/ring/plan", &[NeedsCluster]),
    ],
    settings: settings::SETTINGS,
    errors: settings::errors,
    listen: |launch| Box::pin(forward::listen(launch)),
    configure,
    start: |launch, node| {
        forward::start(launch, node);
        Box::pin(ready(Ok(())))
    },
    spawn,
    health: |health, agent, freshness| Box::pin(check(health, agent, freshness)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

fn configure(node: Builder, settings: &Settings, state: &TypeMap) -> Builder {
    let ring = settings.get::<RingSettings>();
    let Some(status) = ring.status else { return node };
    let serves = state.get::<ForwardListener>().map(|listener| listener.address);
    node.ring(Config { serves, on_crash: ring.on_crash, ..Config::default() }).ring_status(status)
}

fn spawn(agent: &Arc<Agent>) {
    if let Some(configured) = agent.loaded().settings.get::<RingSettings>().status {
        tokio::spawn(role::log_role(agent.node.clone(), configured));
    }
}

async fn check(health: &mut Health, agent: &Agent, freshness: Freshness) -> Result<(), Stopped> {
    if let Some(forwarder) = agent.state.get::<Forwarder>() {
        health.require(HealthCheck::Upstream, forwarder.upstream.problem(freshness).await);
    }
    Ok(())
}

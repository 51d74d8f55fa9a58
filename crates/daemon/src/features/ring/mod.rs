//! The consistent hash ring, and the forwarding of requests to the owners of their keys.

mod forward;
mod metrics;
mod role;
mod routes;
mod settings;
mod upstream;

use super::Feature;
use crate::agent::Agent;
use crate::health::{Freshness, Health};
use crate::settings::Settings;
use bruit::ring::Config;
use bruit::{Builder, Stopped};
use bruit_api::health::HealthCheck;
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) use forward::Forwarder;
pub(crate) use settings::RingSettings;

pub(super) const FEATURE: Feature = Feature {
    cluster_paths: &["/v1/ring"],
    routes: routes::routes,
    full_membership_paths: &[("/v1/ring", "the ring")],
    settings: settings::SETTINGS,
    errors: settings::errors,
    configure,
    spawn,
    health: |health, agent, freshness| Box::pin(check(health, agent, freshness)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

fn configure(node: Builder, settings: &Settings, serves: Option<SocketAddr>) -> Builder {
    let Some(status) = settings.ring.status else { return node };
    node.ring(Config { serves, on_crash: settings.ring.on_crash, ..Config::default() }).ring_status(status)
}

fn spawn(agent: &Arc<Agent>) {
    if let Some(configured) = agent.loaded().settings.ring.status {
        tokio::spawn(role::log_role(agent.node.clone(), configured));
    }
}

async fn check(health: &mut Health, agent: &Agent, freshness: Freshness) -> Result<(), Stopped> {
    if let Some(forwarder) = &agent.forwarder {
        health.require(HealthCheck::Upstream, forwarder.upstream.problem(freshness).await);
    }
    Ok(())
}

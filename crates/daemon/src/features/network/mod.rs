//! The gossip sockets, and the agent's contact with the cluster.

mod health;
mod metrics;
mod seed_lookup;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use bruit::Builder;
use seed_lookup::SeedLookup;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub(super) const FEATURE: Feature = Feature {
    configure: |node, settings, _| configure(node, settings),
    spawn,
    health: |health, agent, freshness| Box::pin(health::check(health, agent, freshness)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

/// What the network checks remember between runs.
#[derive(Default)]
pub(crate) struct NetworkState {
    seed_lookup: Arc<SeedLookup>,
    /// Whether the agent has been in contact with another member since it started.
    has_met_peers: AtomicBool,
}

fn configure(mut node: Builder, settings: &Settings) -> Builder {
    if let Some(group) = settings.multicast {
        node = node.multicast(group);
    }
    settings.advertise.iter().fold(node, |node, at| node.advertise(*at))
}

fn spawn(agent: &Arc<Agent>) {
    tokio::spawn(health::log_faults(Arc::clone(agent)));
    tokio::spawn(health::log_merges(Arc::clone(agent)));
    tokio::spawn(health::record_first_contact(Arc::clone(agent)));
}

//! The gossip sockets, and faults of the network.

mod health;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use bruit::Builder;
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    configure: |node, settings, _| configure(node, settings),
    spawn,
    health: |health, agent, _| Box::pin(health::check(health, agent)),
    ..Feature::EMPTY
};

fn configure(mut node: Builder, settings: &Settings) -> Builder {
    if let Some(group) = settings.multicast {
        node = node.multicast(group);
    }
    settings.advertise.iter().fold(node, |node, at| node.advertise(*at))
}

fn spawn(agent: &Arc<Agent>) {
    tokio::spawn(health::log_faults(Arc::clone(agent)));
    tokio::spawn(health::log_merges(Arc::clone(agent)));
}

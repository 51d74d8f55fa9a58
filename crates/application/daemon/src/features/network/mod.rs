//! The gossip sockets, and faults of the network.

mod health;

use super::{
    Agent, Builder, Feature, Freshness, Health, Launch, Outcome, Prepared, Stopped, async_trait,
};
use crate::settings::Advertise;
use std::sync::Arc;

pub(super) struct NetworkFeature;

#[async_trait]
impl Feature for NetworkFeature {
    fn configure(&self, mut node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        node = node.transport(launch.settings.transport);
        if let Some(group) = launch.settings.multicast {
            node = node.multicast(group);
        }
        launch.settings.advertise.iter().fold(node, |node, entry| match *entry {
            Advertise::Address(address) => node.advertise(address),
            Advertise::Network(network) => node.advertise_network(network),
        })
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(health::log_faults(Arc::clone(agent)));
        tokio::spawn(health::log_merges(Arc::clone(agent)));
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        health::check(health, agent).await
    }
}

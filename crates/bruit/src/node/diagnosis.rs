//! Finds the mistake in a setup that keeps a node from its cluster.

use crate::node::Node;
use crate::types::error::Stopped;
use bruit_node::Mismatch;
use bruit_stacks::Full;
use bruit_stacks::lifecycle::Obstacle;
use std::net::SocketAddr;

impl Node {
    /// Returns the mistake in the setup that keeps this node from a seed or from its cluster, if it
    /// has evidence of one. A seed that is only silent is no such evidence.
    ///
    /// [`wait_for_cluster`](Node::wait_for_cluster) and the agent's health checks report the same
    /// diagnosis. This method also finds an [unknown seed](Obstacle::UnknownSeed), which fails no
    /// wait by itself.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn obstacle(&self) -> Result<Option<Obstacle>, Stopped> {
        if self.has_lost_name().await? {
            return Ok(Some(Obstacle::NameTaken { by: None }));
        }
        if let Some(obstacle) = self.seed_obstacle().await? {
            return Ok(Some(obstacle));
        }
        if let Some((sender, "packet from myself")) = self.last_rejection().await?
            && !self.has_address(sender)
        {
            return Ok(Some(Obstacle::NameTaken { by: Some(sender) }));
        }
        let is_seed_unknown = |full: &Full| {
            full.is_alone_without_seed() && full.lifecycle().missing_seeds().next().is_none()
        };
        Ok(self.handle.inspect(is_seed_unknown).await?.then_some(Obstacle::UnknownSeed))
    }

    pub(super) async fn has_lost_name(&self) -> Result<bool, Stopped> {
        self.handle.inspect(|full| full.swim().has_lost_name()).await
    }

    /// Examines the last connection to each seed that has not answered.
    async fn seed_obstacle(&self) -> Result<Option<Obstacle>, Stopped> {
        let has_key = !self.key_ids().await?.is_empty();
        let seeds = self.handle.call(|node, _| {
            let missing: Vec<_> = node.protocol().lifecycle().missing_seeds().collect();
            let with_mismatch = |seed| {
                let contact = node.contact(seed);
                (seed, node.mismatch(contact))
            };
            missing.into_iter().map(with_mismatch).collect::<Vec<_>>()
        });
        Ok(seeds.await?.into_iter().find_map(|(seed, mismatch)| match mismatch {
            Some(Mismatch::HungUp) if has_key => Some(Obstacle::WrongKey { seed }),
            Some(Mismatch::HungUp) => Some(Obstacle::NoKey { seed }),
            Some(Mismatch::Name) => Some(Obstacle::NameTaken { by: Some(seed) }),
            Some(why) => Some(Obstacle::Incompatible { seed, why }),
            None => self.loopback_obstacle(seed),
        }))
    }

    pub(super) fn loopback_obstacle(&self, peer: SocketAddr) -> Option<Obstacle> {
        let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        let bound = self.local_addr();
        (is_loopback(bound) && !is_loopback(peer)).then_some(Obstacle::Loopback { bound })
    }
}

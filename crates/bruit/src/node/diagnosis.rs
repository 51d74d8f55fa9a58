//! Finds the mistake in a setup that keeps a node from its cluster.

use crate::node::Node;
use crate::types::error::Stopped;
use bruit_node::{Mismatch, Refusal};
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
        if let Some(obstacle) = self.peer_obstacle().await? {
            return Ok(Some(obstacle));
        }
        let is_seed_unknown = |full: &Full| {
            full.is_alone_without_seed() && full.lifecycle().missing_seeds().next().is_none()
        };
        Ok(self.handle.inspect(is_seed_unknown).await?.then_some(Obstacle::UnknownSeed))
    }

    pub(super) async fn has_lost_name(&self) -> Result<bool, Stopped> {
        self.handle.inspect(|full| full.swim().has_lost_name()).await
    }

    /// Examines the last connections to each seed that has not answered and, if the node is not in
    /// contact with its cluster, to each member that it misses.
    async fn peer_obstacle(&self) -> Result<Option<Obstacle>, Stopped> {
        let bound = self.local_addr();
        let find = self.handle.call(move |node, _| {
            let has_key = !node.key_ids().is_empty();
            let rejected_by = |seed| match has_key {
                true => Obstacle::WrongKey { seed },
                false => Obstacle::NoKey { seed },
            };
            let is_apart = node.protocol().missing_contact().is_some();
            let seeds: Vec<_> = node.protocol().lifecycle().missing_seeds().collect();
            let at_seed = seeds.into_iter().find_map(|seed| {
                let contact = node.contact(seed);
                match (node.mismatch(contact), node.refusal(seed)) {
                    (_, Some(Refusal::HungUpRepeatedly)) => Some(rejected_by(seed)),
                    (Some(Mismatch::HungUp), _) => None,
                    // A node that is in its cluster owns the name.
                    (Some(Mismatch::Name), _) => {
                        is_apart.then_some(Obstacle::NameTaken { by: Some(seed) })
                    }
                    (Some(why), _) => Some(Obstacle::Incompatible { seed, why }),
                    (None, refusal) => loopback_obstacle(bound, seed, refusal.is_some()),
                }
            });
            if at_seed.is_some() || !is_apart {
                return at_seed;
            }
            let members = node.protocol().swim().missing_members();
            members
                .flat_map(|member| member.record.addresses().iter().copied())
                .find(|address| node.refusal(*address) == Some(Refusal::HungUpRepeatedly))
                .map(rejected_by)
        });
        find.await
    }
}

/// Blames a loopback address for a failed connection to `peer`, unless its host was reached. Even a
/// refusal shows that, and comes from another address of this machine.
pub(super) fn loopback_obstacle(
    bound: SocketAddr,
    peer: SocketAddr,
    was_reached: bool,
) -> Option<Obstacle> {
    let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    (is_loopback(bound) && !is_loopback(peer) && !was_reached)
        .then_some(Obstacle::Loopback { bound })
}

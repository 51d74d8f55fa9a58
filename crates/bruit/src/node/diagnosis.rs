//! Finds the mistake in a setup that keeps a node from its cluster.

use crate::node::Node;
use crate::node::extension::Extension;
use crate::node::identity::find_refused;
use crate::runtime::handle::CommandSender;
use crate::runtime::task::LOG_TARGET;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_node::{Mismatch, Refusal};
use bruit_proto::Time;
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::Obstacle;
use bruit_stacks::lifecycle::Wait;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tracing::warn;

/// How often the node looks for a split to log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum time between two warnings about another cluster.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Whether the node has stopped because another process has its name.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostName(Arc<AtomicBool>);

impl Extension for LostName {}

impl LostName {
    pub(crate) fn observe(&self, event: &Event) {
        if matches!(event, Event::NameTaken) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

impl Node {
    /// Returns the mistake in the setup that keeps this node from a seed or from its cluster, if it
    /// has evidence of one. A seed that is only silent is no such evidence.
    ///
    /// [`wait_for_cluster`](Node::wait_for_cluster) and the agent's health checks report the same
    /// diagnosis. This method also finds a [split cluster](Obstacle::SplitByKey), which fails no
    /// wait by itself.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped, unless that is because its name is taken.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn obstacle(&self) -> Result<Option<Obstacle>, Stopped> {
        if self.has_lost_name() {
            return Ok(Some(Obstacle::NameTaken { by: None }));
        }
        // A seed in the other part of a split may have rejected this node too, which says less.
        if let Some(split) = find_split(self.handle.commands()).await? {
            return Ok(Some(split));
        }
        if let Some(obstacle) = self.peer_obstacle().await? {
            return Ok(Some(obstacle));
        }
        let is_seed_unknown = |stack: &Stack| {
            stack.is_alone_without_seed() && stack.lifecycle().missing_seeds().next().is_none()
        };
        Ok(self.handle.inspect(is_seed_unknown).await?.then_some(Obstacle::UnknownSeed))
    }

    pub(super) fn has_lost_name(&self) -> bool {
        self.extension::<LostName>().is_some_and(|lost| lost.0.load(Ordering::Relaxed))
    }

    /// Returns the error of a wait for the cluster if the node has lost its name.
    pub(super) fn check_name(&self) -> Result<(), CallError> {
        if self.has_lost_name() {
            return Err(CallError::NoCluster(Wait::Blocked(Obstacle::NameTaken { by: None })));
        }
        Ok(())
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
                    // That seed may belong to another cluster.
                    (Some(Mismatch::Name), _) if node.protocol().lifecycle().is_manual() => None,
                    // A node that is in its cluster owns the name.
                    (Some(Mismatch::Name), _) => {
                        is_apart.then_some(Obstacle::NameTaken { by: Some(seed) })
                    }
                    (Some(why), _) => Some(Obstacle::Incompatible { seed, why }),
                    (None, Some(Refusal::NoRoute)) => loopback_obstacle(bound, seed, false),
                    (None, refusal) => loopback_obstacle(bound, seed, refusal.is_some()),
                }
            });
            if at_seed.is_some() || !is_apart {
                return at_seed;
            }
            let members = node.protocol().swim().missing().iter();
            members
                .flat_map(|member| member.record.addresses().iter().copied())
                .find(|address| node.refusal(*address) == Some(Refusal::HungUpRepeatedly))
                .map(rejected_by)
        });
        find.await
    }
}

/// Looks for an [`Obstacle::SplitByKey`]. A node that has peers stops joining, so no connection is
/// rejected. The evidence is the pings with which the other part calls its missing members.
async fn find_split(commands: &CommandSender<Stack>) -> Result<Option<Obstacle>, Stopped> {
    let find = commands.call(|node, now| {
        let stack = node.protocol();
        let senders: Vec<_> = node.unknown_key_senders(now).collect();
        if senders.is_empty() || stack.missing_contact().is_some() {
            return None;
        }
        let has_other_key = |address: &SocketAddr| senders.contains(address);
        if let Some(seed) = stack.lifecycle().missing_seeds().find(has_other_key) {
            return Some(seed);
        }
        let missing = stack.swim().missing().iter();
        let others: Vec<_> = missing
            .filter_map(|member| member.record.addresses().iter().copied().find(has_other_key))
            .collect();
        let live = stack.swim().members().filter(|member| member.is_live()).count();
        others.first().copied().filter(|_| others.len() >= live)
    });
    Ok(find.await?.map(|peer| Obstacle::SplitByKey { peer }))
}

/// Logs each [`Obstacle::SplitByKey`] when it begins, and contacts with other clusters.
pub(crate) async fn log_splits(commands: CommandSender<Stack>) {
    let mut was_split = false;
    let mut quiet_until = Time::ZERO;
    loop {
        commands.idle_for(LOG_INTERVAL).await;
        let Ok(split) = find_split(&commands).await else { return };
        if !was_split && let Some(split) = split {
            warn!(target: LOG_TARGET, "{split}");
        }
        was_split = split.is_some();
        if let Ok(Some(refused)) = find_refused(&commands).await
            && refused.at >= quiet_until
        {
            quiet_until = refused.at + REFUSAL_LOG_INTERVAL;
            warn!(
                target: LOG_TARGET,
                "{refused}, so they exchange nothing; if this lasts, look for an outdated address \
                 among the seeds and missing members of both clusters"
            );
        }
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

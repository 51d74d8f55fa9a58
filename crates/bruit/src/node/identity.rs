//! Creates a cluster on request, and reports contacts with other clusters.

use crate::node::Node;
use crate::runtime::handle::CommandSender;
use crate::types::error::Stopped;
use bruit_node::Mismatch;
use bruit_proto::{PeerId, Time};
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::InitRefusal;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a contact with another cluster is reported. Calls repeat several times within it.
const REPORT_TIME: Duration = Duration::from_secs(10);

/// An error from [`Node::init`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    /// The node has not created a cluster. After [`InitRefusal::Unconfirmed`] it still may.
    #[error(transparent)]
    Refused(#[from] InitRefusal),
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// A contact with a node of another cluster, returned by [`Node::refused_cluster`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedCluster {
    /// The id of that cluster.
    pub id: u64,
    /// The id of this node's cluster.
    pub own_id: u64,
    /// The address of that node, if it is known.
    pub address: Option<SocketAddr>,
    /// Whether that address is one of this node's seeds.
    pub is_seed: bool,
    /// The time of the contact, on the clock of [`Node::now`].
    pub at: Time,
}

impl fmt::Display for RefusedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            Some(address) => write!(f, "the node at {address}")?,
            None => f.write_str("a seed or another contact")?,
        }
        let RefusedCluster { id, own_id, .. } = self;
        write!(f, " belongs to another cluster, {id:016x}, and this node to {own_id:016x}")
    }
}

impl Node {
    /// Creates a cluster, which the nodes that wait for one then join.
    ///
    /// Every seed must confirm that it belongs to no cluster. With `force`, seeds that are silent
    /// or do not resolve are skipped. This takes up to about 10 s, or 40 s with the WAN profile.
    ///
    /// # When to call it
    /// * With [manual bootstrap](crate::Builder::bootstrap), call `init(false)` once, on one node,
    ///   when an operator asks for it. A program that calls it at every start loses the protection
    ///   of that mode.
    /// * In either mode, call `init(true)` on one node if a first start waits for [a seed that is
    ///   down](crate::Builder::seeds), and you know that no cluster is running. If the seed is only
    ///   unreachable, this creates a second cluster, which owns the whole ring and lacks the keys
    ///   and services of the first.
    /// * A program that can tolerate that, such as a cache without a disk, may call `init(true)` on
    ///   every node on which [`wait_for_cluster`](Node::wait_for_cluster) fails with
    ///   [`Wait::Seeds`](crate::lifecycle::Wait::Seeds). Of the nodes that reach a common seed, at
    ///   most one succeeds. The others get an error, and should wait for the cluster again.
    ///
    /// # Errors
    /// Returns [`InitError`] with the reason.
    ///
    /// # Cancel safety
    /// The attempt continues.
    pub async fn init(&self, force: bool) -> Result<(), InitError> {
        let (respond, response) = oneshot::channel();
        let listener = Box::new(move |outcome| _ = respond.send(outcome));
        self.handle.command(move |stack, cx| stack.init(cx, force, listener)).await?;
        Ok(response.await.map_err(|_| Stopped)??)
    }

    /// Returns the id of the node's cluster, which is that of its key-value database. There is none
    /// before the node has a cluster, without the store, or while a database that was created
    /// automatically has had neither a value nor a second replica.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn cluster_id(&self) -> Result<Option<u64>, Stopped> {
        self.handle.inspect(|stack| stack.lifecycle().cluster_id()).await
    }

    /// Returns the latest contact with another cluster in the last ten seconds. It was refused
    /// because one side uses [manual bootstrap](crate::Builder::bootstrap).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn refused_cluster(&self) -> Result<Option<RefusedCluster>, Stopped> {
        find_refused(self.handle.commands()).await
    }

    /// Returns whether a contact that has refused a join is running, and may have done so only
    /// because it is not in this node's cluster.
    #[doc(hidden)]
    pub async fn is_outside_cluster(&self, contact: PeerId) -> Result<bool, Stopped> {
        let is_running = self.handle.call(move |node, _| {
            node.address(contact).is_some_and(|address| node.refusal(address).is_none())
        });
        Ok(is_running.await?
            && (self.is_manual().await? || self.refused_cluster().await?.is_some()))
    }

    /// Returns whether the node uses manual bootstrap.
    #[doc(hidden)]
    pub async fn is_manual(&self) -> Result<bool, Stopped> {
        self.handle.inspect(|stack| stack.lifecycle().is_manual()).await
    }

    /// Describes a seed that has this node's name, which is no obstacle with manual bootstrap.
    #[doc(hidden)]
    pub async fn seed_with_same_name(&self) -> Result<Option<String>, Stopped> {
        let find = self.handle.call(|node, _| {
            let seeds: Vec<_> = node.protocol().lifecycle().missing_seeds().collect();
            seeds.into_iter().find(|seed| {
                let contact = node.contact(*seed);
                node.mismatch(contact) == Some(Mismatch::Name)
            })
        });
        Ok(find.await?.map(|seed| format!("the seed at {seed} {}", Node::SAME_NAME)))
    }

    /// Replaces the text of [`Mismatch::Name`] with manual bootstrap. Nodes
    /// of one name cannot exchange their cluster ids.
    #[doc(hidden)]
    pub const SAME_NAME: &str =
        "has the same name as this node; unless it belongs to another cluster, rename one of them";
}

pub(super) async fn find_refused(
    commands: &CommandSender<Stack>,
) -> Result<Option<RefusedCluster>, Stopped> {
    let find = commands.call(|node, now| {
        let lifecycle = node.protocol().lifecycle();
        let foreign = lifecycle.foreign_cluster().filter(|it| now.mono < it.at + REPORT_TIME)?;
        let address = foreign.contact.and_then(|contact| node.address(contact));
        Some(RefusedCluster {
            id: foreign.id,
            own_id: lifecycle.cluster_id()?,
            address,
            is_seed: lifecycle.missing_seeds().any(|seed| Some(seed) == address),
            at: foreign.at,
        })
    });
    find.await
}

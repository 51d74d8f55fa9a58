//! The active and passive views of a node with partial membership.

use crate::node::Node;
use crate::types::error::Stopped;
use bruit_proto::Record;
use bruit_stacks::Membership;
use std::sync::Arc;

/// A node's partial view of the cluster, returned by [`Node::view`].
/// [`Builder::membership`](crate::Builder::membership) enables partial views.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// The node's membership mode. With [`Membership::Both`] it also has the full member list.
    pub membership: Membership,
    /// The active view, sorted by name: five neighbours unless the cluster is smaller. These
    /// records have no tags.
    pub neighbours: Vec<Arc<Record>>,
    /// The passive view, sorted by name: up to 100 nodes that can replace failed neighbours.
    pub reserve: Vec<Arc<Record>>,
    /// The cluster size, including this node. It is exact up to 16, and otherwise an estimate that
    /// is usually within a third.
    pub size: u32,
    /// The name of a seed that supports only full membership, if this node tried to join one.
    /// Joining that cluster requires [`Membership::Both`].
    pub full: Option<Arc<str>>,
}

impl Node {
    /// Returns the node's active and passive views, or `None` under full membership.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn view(&self) -> Result<Option<View>, Stopped> {
        let read = self.handle().inspect(|stack| {
            let view = stack.view()?;
            let by_name = |mut records: Vec<Arc<Record>>| {
                records.sort_unstable_by(|a, b| a.name().cmp(b.name()));
                records
            };
            Some(View {
                membership: stack.membership(),
                neighbours: by_name(
                    view.neighbours().map(|descriptor| descriptor.record()).collect(),
                ),
                reserve: by_name(
                    view.passive_descriptors().map(|descriptor| descriptor.record()).collect(),
                ),
                size: view.size(),
                full: stack.swim().full_membership_peer().cloned(),
            })
        });
        read.await
    }

    /// Returns whether the node uses partial membership only.
    pub(crate) async fn is_partial(&self) -> Result<bool, Stopped> {
        self.handle().inspect(|stack| stack.swim().is_partial()).await
    }
}

//! Removes members that have failed or left.

use super::Node;
use super::extension::Extensions;
use crate::types::error::CallError;
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
use bruit_stacks::history::Operation;
use std::sync::Arc;

/// The number of members that are pruned together: half of the entries that the history writes at
/// once.
const PRUNE_BATCH: usize = 32;

impl Node {
    /// Marks a failed member as left, and with `prune` also removes it from the member list. A live
    /// member refutes this.
    ///
    /// On return, the action is recorded in the history and any ring slots held for the member are
    /// released.
    ///
    /// A node that has restarted or joined since a member left does not list that member. It can
    /// still prune it, if the member's last entry in the history is a leave.
    ///
    /// # Errors
    /// Returns [`CallError`] and changes nothing if the member is unknown, or this node is leaving
    /// or has stopped. After [`CallError::NotRecorded`] the member is marked as left, but the
    /// history entry could not be written.
    ///
    /// # Cancel safety
    /// The member may or may not have been marked, and the action recorded.
    pub async fn force_leave(&self, name: &str, prune: bool) -> Result<(), CallError> {
        if self.is_partial().await? {
            return Err(CallError::Partial("a force-leave"));
        }
        let departed = name.to_owned();
        let extensions = Arc::clone(&self.extensions);
        self.handle
            .command(move |stack, cx| remove(stack, cx, &extensions, &departed, prune))
            .await??;
        let operation = if prune { Operation::Prune } else { Operation::ForceLeave };
        self.record(operation, &[name.to_owned()]).await
    }

    /// Gives up the missing members that [`members`](Node::members) does not list, and returns the
    /// names of those that it knows.
    ///
    /// Members that died more than a day ago are removed as by [`force_leave`](Node::force_leave).
    /// A restarted node that waits because its seeds are silent, and
    /// [`bootstrap_expect`](crate::Builder::bootstrap_expect) is above 1, resumes alone.
    ///
    /// # Errors
    /// Fails like [`force_leave`](Node::force_leave).
    ///
    /// # Cancel safety
    /// The members may or may not have been removed, and the action recorded.
    pub async fn force_leave_unlisted(&self, prune: bool) -> Result<Vec<String>, CallError> {
        if self.is_partial().await? {
            return Err(CallError::Partial("a force-leave"));
        }
        let extensions = Arc::clone(&self.extensions);
        let give_up = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
            let names = stack.give_up_missing(cx, prune);
            for name in &names {
                notify_features(stack, cx, &extensions, name)?;
            }
            Ok::<_, CallError>(names)
        };
        let names = self.handle.command(give_up).await??;
        self.record(if prune { Operation::Prune } else { Operation::ForceLeave }, &names).await?;
        Ok(names)
    }

    /// Prunes every member that has left, as [`force_leave`](Node::force_leave) does for one, and
    /// returns their sorted names. This includes members that only the history names, and those
    /// that were stopped for a restart and have not returned yet.
    ///
    /// # Errors
    /// Returns [`CallError::NoCluster`] if the node is not in contact with its cluster, since it
    /// cannot tell then which members have returned. Otherwise it fails like
    /// [`force_leave`](Node::force_leave), and may have pruned some of the members.
    ///
    /// # Cancel safety
    /// Some of the members may have been pruned. Another call prunes the rest.
    pub async fn prune_left(&self) -> Result<Vec<String>, CallError> {
        if self.is_partial().await? {
            return Err(CallError::Partial("a force-leave"));
        }
        let list = |stack: &Stack| stack.check_cluster().map(|()| stack.left_members());
        let left = self.handle.inspect(list).await?.map_err(CallError::NoCluster)?;
        let mut pruned = Vec::new();
        for batch in left.chunks(PRUNE_BATCH) {
            let mut names = batch.to_vec();
            let extensions = Arc::clone(&self.extensions);
            let prune = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
                // A member may have returned since the list was made.
                names.retain(|name| stack.has_left(name));
                for name in &names {
                    remove(stack, cx, &extensions, name, true)?;
                }
                Ok::<_, CallError>(names)
            };
            let names = self.handle.command(prune).await??;
            self.record(Operation::Prune, &names).await?;
            pruned.extend(names);
        }
        Ok(pruned)
    }
}

fn remove(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    extensions: &Extensions,
    name: &str,
    prune: bool,
) -> Result<(), CallError> {
    stack.force_leave(cx, name, prune)?;
    notify_features(stack, cx, extensions, name)
}

fn notify_features(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    extensions: &Extensions,
    name: &str,
) -> Result<(), CallError> {
    extensions
        .iter()
        .try_for_each(|extension| extension.on_force_leave(stack, cx, PeerId::named(name)))
}

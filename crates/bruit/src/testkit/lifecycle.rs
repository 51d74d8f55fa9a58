//! The lifecycle of simulated nodes: their seeds, and leaving.

use super::{Cluster, SimNode, World};
use crate::node::lifecycle::handover_result;
use crate::types::error::{CallError, Stopped};
use bruit_sim::name;
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Phase, Seed, Status};
use std::time::Duration;

/// Passes node `i` the address of its seed, as a lookup would.
pub(super) fn report_seed(world: &mut World<Stack>, i: u32, seed: u32) {
    let seed = Seed::at(world.contact(i, seed), world.address(seed));
    world.command(i, |stack, cx| stack.report_seeds(cx, &[seed]));
}

impl Cluster<Stack> {
    /// Starts a graceful leave of node `i`, as [`Node::leave`](crate::Node::leave) does. As time
    /// advances, the node hands its data over, notifies its peers and stops. [`SimNode::leave`]
    /// waits for the outcome.
    ///
    /// The final state of the node stays readable through this cluster until the node is
    /// [restarted](Cluster::restart).
    ///
    /// # Panics
    /// Panics if the node was killed.
    pub fn leave(&mut self, i: u32) {
        self.check_node(i);
        if !self.departures.stopped.contains_key(&i) {
            self.depart(i, DEFAULT_HANDOVER_TIMEOUT, false);
        }
    }

    fn depart(&mut self, i: u32, handover: Duration, stays_on_failure: bool) {
        let request =
            Departure { handover: Some(handover), stays_on_failure, requester: name(i).into() };
        self.command(i, |stack, cx| stack.depart(cx, request));
        self.departures.running.insert(i, |stack| stack.lifecycle().status().phase == Phase::Left);
    }
}

impl SimNode<'_> {
    /// Returns the status of the node's lifecycle, as [`Node::lifecycle`](crate::Node::lifecycle)
    /// does.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node was killed.
    pub fn lifecycle(&self) -> Result<Status, Stopped> {
        let stopped = self.cluster.departures.stopped.get(&self.index).map(|node| node.protocol());
        Ok(stopped.map_or_else(|| self.stack(), Ok)?.lifecycle().status())
    }

    /// Advances virtual time until the node is in contact with its cluster.
    ///
    /// # Errors
    /// Fails like [`Node::wait_for_cluster`](crate::Node::wait_for_cluster).
    pub fn wait_for_cluster(&mut self, within: Duration) -> Result<(), CallError> {
        let wait = |node: &SimNode<'_>| {
            node.stack().ok().and_then(|stack| stack.lifecycle().status().wait)
        };
        self.wait_until(Duration::MAX, |node| !node.lifecycle().is_ok_and(Status::is_listening));
        self.wait_until(within, |node| wait(node).is_none());
        self.stack()?.check_cluster().map_err(CallError::NoCluster)
    }

    /// Leaves the cluster, and advances virtual time until the node has stopped.
    ///
    /// # Errors
    /// Fails like [`Node::leave`](crate::Node::leave).
    pub fn leave(&mut self) -> Result<(), CallError> {
        handover_result(self.depart(DEFAULT_HANDOVER_TIMEOUT, false)?, DEFAULT_HANDOVER_TIMEOUT)
    }

    /// Leaves the cluster only if other nodes confirm the node's data and events within `handover`.
    ///
    /// # Errors
    /// Fails like [`Node::try_leave`](crate::Node::try_leave).
    pub fn try_leave(&mut self, handover: Duration) -> Result<(), CallError> {
        handover_result(self.depart(handover, true)?, handover)
    }

    fn depart(&mut self, handover: Duration, stays_on_failure: bool) -> Result<Status, Stopped> {
        self.stack()?;
        self.cluster.depart(self.index, handover, stays_on_failure);
        self.wait_until(Duration::MAX, |node| {
            !node.stack().is_ok_and(|stack| stack.lifecycle().status().phase.is_departing())
        });
        self.cluster.departures.running.remove(&self.index);
        self.lifecycle()
    }
}

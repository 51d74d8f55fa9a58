//! The hash ring on simulated nodes.

use super::{Cluster, SimNode};
use crate::features::ring::{
    Config, EFFECT_TIMEOUT, RingSnapshot, RingState, RingStatus, Role, Route,
};
use crate::types::error::{CallError, Stopped};
use bruit_proto::PeerId;
use bruit_stacks::Stack;
use bruit_stacks::ring::control::Lifetime;
use bruit_stacks::ring_membership::{DRAIN_PORT, drain_message};
use std::sync::Arc;
use std::time::Duration;

impl Cluster<Stack> {
    /// Makes each node a member of the ring, as [`Builder::ring`](crate::Builder::ring) and
    /// [`Builder::ring_status`](crate::Builder::ring_status) do.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    #[must_use]
    pub fn ring(self, config: Config, status: RingStatus) -> Cluster<Stack> {
        self.with_features(|settings| {
            settings.enable_ring(config);
            settings.set(status);
        })
    }
}

impl SimNode<'_> {
    /// Returns a handle to the node's hash ring, which [`Cluster::ring`] enables.
    pub fn ring(&mut self) -> SimRing<'_> {
        SimRing(self.reborrow())
    }

    fn ring_state(&self) -> Result<RingState, CallError> {
        self.process().extensions.get().cloned().ok_or(CallError::NoRing)
    }

    /// Computes the ring, unless its members are the same as when it was last read.
    fn ring_snapshot(&self) -> Result<Arc<RingSnapshot>, CallError> {
        let state = self.ring_state()?;
        let process = self.process();
        if state.has_departed() {
            return Ok(Arc::new(RingSnapshot::empty(self.id())));
        }
        let members = self.stack()?.ring_members(&state.config);
        let mut last = process.ring.borrow_mut();
        let snapshot = last.get_or_insert_with(|| Arc::new(RingSnapshot::empty(self.id())));
        if snapshot.members() != members {
            *snapshot = Arc::new(snapshot.next(members, &state.config));
        }
        Ok(Arc::clone(snapshot))
    }
}

/// The hash ring of a simulated node. It mirrors [`RingHandle`](crate::ring::RingHandle).
///
/// The ring is computed when it is read, so [`RingSnapshot::moved`] refers to the previous read.
/// Simulated nodes do not compare their ring versions, and do not emit
/// [`Event::Ring`](crate::Event::Ring).
#[derive(Debug)]
pub struct SimRing<'a>(SimNode<'a>);

impl SimRing<'_> {
    fn command(
        &mut self,
        status: RingStatus,
        drain: Option<Duration>,
    ) -> Result<RingStatus, CallError> {
        self.0.ring_state()?;
        Ok(self
            .0
            .command(|stack, cx| stack.command_ring(cx, status, drain, Lifetime::Stored))??)
    }

    fn wait_for(&mut self, condition: impl Fn(&RingSnapshot) -> bool) {
        self.0.wait_until(EFFECT_TIMEOUT, |node| {
            node.ring_snapshot().is_ok_and(|snapshot| condition(&snapshot))
        });
    }

    /// Returns this node's current snapshot of the ring. It is empty once the node has left the
    /// cluster or crashed.
    ///
    /// # Errors
    /// Fails like [`RingHandle::snapshot`](crate::ring::RingHandle::snapshot).
    pub fn snapshot(&self) -> Result<Arc<RingSnapshot>, CallError> {
        self.0.ring_snapshot()
    }

    /// Returns the member that should handle a request for `key`, according to this node.
    ///
    /// # Errors
    /// Fails like [`RingHandle::route`](crate::ring::RingHandle::route).
    pub fn route(&self, key: impl AsRef<[u8]>) -> Result<Route, CallError> {
        if self.0.ring_state()?.has_departed() {
            return Err(Stopped.into());
        }
        Ok(self.snapshot()?.route(key)?)
    }

    /// Sets this node's ring status, and waits up to five seconds for it to take effect.
    ///
    /// # Errors
    /// Fails like [`RingHandle::set_status`](crate::ring::RingHandle::set_status).
    pub fn set_status(&mut self, status: RingStatus) -> Result<(), CallError> {
        let status = self.command(status, None)?;
        let me = self.0.id();
        self.wait_for(|snapshot| {
            snapshot.get(me).is_some_and(|me| me.standing == status && me.is_live())
        });
        Ok(())
    }

    /// Makes a member, possibly this node, give up its slots after `within`, and returns its
    /// status.
    ///
    /// # Errors
    /// Fails like [`RingHandle::drain`](crate::ring::RingHandle::drain).
    pub fn drain(&mut self, member: &str, within: Duration) -> Result<RingStatus, CallError> {
        let id = PeerId::named(member);
        if id == self.0.id() {
            self.command(RingStatus::Leaving, Some(within))?;
        } else if self
            .snapshot()?
            .get(id)
            .ok_or_else(|| CallError::NotInRing(member.into()))?
            .is_live()
        {
            self.0.send(id, DRAIN_PORT, &drain_message(within))?;
        } else {
            self.0.command(|stack, cx| stack.release_claim(cx, id))??;
        }
        let status = |snapshot: &RingSnapshot| {
            snapshot.get(id).map_or(RingStatus::Left, |member| member.standing)
        };
        let minimum = if within.is_zero() { RingStatus::Left } else { RingStatus::Leaving };
        self.wait_for(|snapshot| status(snapshot) >= minimum);
        Ok(status(&*self.snapshot()?))
    }

    /// Returns this node's role, which includes the status that was requested and the one that it
    /// has published.
    ///
    /// # Errors
    /// Fails like [`RingHandle::role`](crate::ring::RingHandle::role).
    pub fn role(&self) -> Result<Role, CallError> {
        Ok(self.0.ring_state()?.role.borrow().clone())
    }
}

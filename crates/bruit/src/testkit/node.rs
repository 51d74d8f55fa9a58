//! The handle to a simulated node, and its direct messages.

use super::assembly::Process;
use super::{Cluster, RUN_TIMEOUT};
use crate::features::inbox::{APPLICATION_PORT, Inbox, Inboxes};
use crate::types::error::{CallError, Stopped};
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
use bruit_stacks::unicast::DirectMessage;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The steps in which virtual time advances while a call waits.
const STEP: Duration = Duration::from_millis(1);

/// A node of a simulated cluster, returned by [`Cluster::node`]. It mirrors [`Node`](crate::Node).
///
/// Where the real method waits, this one advances the virtual time of the whole cluster, and panics
/// if the call has not completed after [`RUN_TIMEOUT`]. Calls to a node that was
/// [killed](Cluster::kill) fail with [`Stopped`].
pub struct SimNode<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) index: u32,
}

impl Cluster<Stack> {
    /// Returns a handle to node `i`.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn node(&mut self, i: u32) -> SimNode<'_> {
        self.check_node(i);
        self.world();
        SimNode { cluster: self, index: i }
    }
}

impl SimNode<'_> {
    /// Returns the node's name.
    pub fn name(&self) -> String {
        bruit_sim::name(self.index)
    }

    /// Returns the node's id.
    pub fn id(&self) -> PeerId {
        bruit_sim::id(self.index)
    }

    /// Sends a direct message and waits until it is in the member's inbox, as
    /// [`Node::send_to`](crate::Node::send_to) does.
    ///
    /// # Errors
    /// Returns [`CallError::Undelivered`] with the reason if the message was not acknowledged, or
    /// [`CallError::Stopped`].
    ///
    /// # Panics
    /// Panics if the cluster was created by [`Cluster::with_protocol`] and has no features.
    pub fn send_to(&mut self, member: PeerId, payload: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.send(member, APPLICATION_PORT, payload.as_ref())
    }

    /// Opens the inbox, as [`Node::inbox`](crate::Node::inbox) does. Read it with
    /// [`Inbox::try_next`]. A crash closes it.
    ///
    /// # Panics
    /// Panics if the cluster was created by [`Cluster::with_protocol`] and has no features.
    pub fn inbox(&mut self) -> Inbox {
        self.inboxes().open(APPLICATION_PORT)
    }

    fn inboxes(&self) -> Arc<Inboxes> {
        self.process().extensions.get().cloned().expect("the cluster was created by `Cluster::new`")
    }

    pub(super) fn send(&mut self, to: PeerId, port: u8, payload: &[u8]) -> Result<(), CallError> {
        let message = DirectMessage { port, payload: payload.into() };
        let inboxes = self.inboxes();
        message.check()?;
        if to == self.id() {
            return inboxes.take(to, message);
        }
        let (report, mut outcome) = oneshot::channel();
        self.command(|stack, cx| inboxes.submit(stack, cx, (to, message), report, None))??;
        Ok(self.wait(|| outcome.try_recv().ok())?)
    }

    #[cfg(feature = "state")]
    pub(super) fn reborrow(&mut self) -> SimNode<'_> {
        SimNode { cluster: self.cluster, index: self.index }
    }

    pub(super) fn process(&self) -> Rc<Process> {
        self.cluster
            .assembly
            .as_ref()
            .and_then(|assembly| assembly.borrow().processes.get(&self.id()).cloned())
            .unwrap_or_default()
    }

    pub(super) fn stack(&self) -> Result<&Stack, Stopped> {
        self.cluster
            .world
            .as_ref()
            .filter(|world| world.is_up(self.index))
            .map(|world| world.protocol(self.index))
            .ok_or(Stopped)
    }

    pub(super) fn command<R>(
        &mut self,
        f: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> R,
    ) -> Result<R, Stopped> {
        self.stack()?;
        Ok(self.cluster.command(self.index, f))
    }

    /// Advances virtual time until `done` returns true, for `timeout` at most. Returns whether it
    /// did.
    pub(super) fn wait_until(
        &mut self,
        timeout: Duration,
        mut done: impl FnMut(&SimNode<'_>) -> bool,
    ) -> bool {
        let index = self.index;
        self.cluster.poll(STEP, timeout, |cluster| done(&SimNode { cluster, index })).is_some()
    }

    /// Advances virtual time until a call that the node has accepted has its `outcome`.
    pub(super) fn wait<R>(&mut self, mut outcome: impl FnMut() -> Option<R>) -> R {
        let mut result = None;
        self.wait_until(RUN_TIMEOUT, |_| {
            result = outcome();
            result.is_some()
        });
        result.unwrap_or_else(|| {
            panic!(
                "a call to {} did not complete within {RUN_TIMEOUT:?} of virtual time",
                self.name()
            )
        })
    }
}

impl fmt::Debug for SimNode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimNode({})", self.name())
    }
}

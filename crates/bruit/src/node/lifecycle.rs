//! Whether the node has found its cluster, and leaving it. The decisions are made in
//! [`bruit_stacks::lifecycle`].

use crate::node::Node;
use crate::types::error::{CallError, Stopped};
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Obstacle, Phase, Status, Wait};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

/// A timeout of zero is invalid.
const MIN_TIME_LEFT: Duration = Duration::from_millis(1);

/// Returns the outcome of a handover that was limited to `timeout`.
pub(crate) fn handover_result(status: Status, timeout: Duration) -> Result<(), CallError> {
    if status.data_unconfirmed {
        Err(CallError::NotHandedOver { timeout })
    } else if status.events_unconfirmed {
        Err(CallError::EventsNotHandedOver { timeout })
    } else {
        Ok(())
    }
}

impl Node {
    /// Returns whether the node is searching for its cluster, is a member of it, is cut off from it
    /// or is leaving it. A node that has stopped keeps its last status: see
    /// [`is_running`](Node::is_running).
    pub fn lifecycle(&self) -> Status {
        *self.lifecycle.borrow()
    }

    /// Waits until the [lifecycle](Node::lifecycle) satisfies `condition`, and returns that status.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node stops first.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_for_lifecycle(
        &self,
        mut condition: impl FnMut(Status) -> bool,
    ) -> Result<Status, Stopped> {
        let mut lifecycle = self.lifecycle.clone();
        lifecycle.wait_for(|status| condition(*status)).await.map_err(|_| Stopped)
    }

    /// Waits until the node is in contact with its cluster, or has determined that it is the first
    /// node. The first seconds, in which a node [listens](Status::is_listening) for its cluster, do
    /// not count towards `within`.
    ///
    /// # Errors
    /// Returns [`CallError::NoCluster`] with the cause after `within`, or [`CallError::Stopped`].
    /// The cause is [`Wait::Blocked`] for a wrong or missing key, a duplicate name or another
    /// [`Obstacle`], [`Wait::Seeds`] for a silent seed, and [`Wait::Lookup`] for a failed lookup.
    /// The node keeps trying, unless it has lost its name to a member, which stops it at once.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_for_cluster(&self, within: Duration) -> Result<(), CallError> {
        self.time_left_with_cluster(within).await.map(drop)
    }

    /// Waits like [`wait_for_cluster`](Node::wait_for_cluster), and returns what is left of
    /// `within`.
    pub(crate) async fn time_left_with_cluster(
        &self,
        within: Duration,
    ) -> Result<Duration, CallError> {
        let outcome = self.wait_for_contact(within).await;
        self.check_name()?;
        outcome
    }

    async fn wait_for_contact(&self, within: Duration) -> Result<Duration, CallError> {
        if !self.is_running() {
            return Err(Stopped.into());
        }
        let status = self.wait_for_lifecycle(|status| !status.is_listening()).await?;
        if status.wait.is_none() && !status.phase.is_departing() {
            return Ok(within);
        }
        let start = Instant::now();
        let contact = self.wait_for_lifecycle(|status| status.wait.is_none());
        if let Ok(result) = timeout(within, contact).await {
            result?;
        } else if let Some(wait) = self.diagnose_wait().await? {
            return Err(CallError::NoCluster(wait));
        }
        Ok(within.saturating_sub(start.elapsed()).max(MIN_TIME_LEFT))
    }

    /// Returns what the node waits for. To the lifecycle, a peer that rejects the node looks the
    /// same as one that is down.
    #[doc(hidden)]
    pub async fn diagnose_wait(&self) -> Result<Option<Wait>, Stopped> {
        Ok(match (self.obstacle().await?, self.lifecycle().wait) {
            (Some(obstacle), Some(Wait::Seeds | Wait::Members | Wait::Init)) => {
                Some(Wait::Blocked(obstacle))
            }
            (Some(obstacle @ Obstacle::UnknownSeed), Some(Wait::Lookup)) => {
                Some(Wait::Blocked(obstacle))
            }
            (None, Some(Wait::Init)) if self.names.has_unresolved() => Some(Wait::Lookup),
            (_, wait) => wait,
        })
    }

    /// Leaves the cluster gracefully and stops the node.
    ///
    /// The node first hands its key-value data and its events over, for up to eight seconds, and
    /// then leaves even if that failed. [`try_leave`](Node::try_leave) keeps the node running
    /// instead. The rest is as in [`leave_now`](Node::leave_now).
    ///
    /// This does not move the data that your program holds for its ring slots. Call
    /// `ring().hand_over` or `ring().leave` first, which leave only the ring.
    ///
    /// # Errors
    /// Returns [`CallError::NotHandedOver`] or [`CallError::EventsNotHandedOver`] if the node has
    /// left without a handover. Events that only this node had are then lost, and so are such
    /// writes without a data directory. Also fails if the node had already stopped.
    ///
    /// # Cancel safety
    /// Once this has been polled, the node completes the leave and stops by itself.
    pub async fn leave(&self) -> Result<(), CallError> {
        let status = self.depart(Some(DEFAULT_HANDOVER_TIMEOUT), false).await?;
        handover_result(status, DEFAULT_HANDOVER_TIMEOUT)
    }

    /// Leaves the cluster like [`leave`](Node::leave), but only if other nodes confirm its data and
    /// events within `handover`. A node with a data directory counts only the nodes that have one.
    ///
    /// # Errors
    /// Returns [`CallError::NotHandedOver`] if the data is not confirmed, or else
    /// [`CallError::EventsNotHandedOver`] if an event is not. The node then keeps running, and
    /// accepts writes again. Also fails if the node has stopped.
    ///
    /// # Cancel safety
    /// Once this has been polled, the node either leaves and stops by itself, or accepts writes
    /// again after `handover`.
    pub async fn try_leave(&self, handover: Duration) -> Result<(), CallError> {
        let status = self.depart(Some(handover), true).await?;
        handover_result(status, handover)
    }

    /// Leaves the cluster without handing data or events over, and stops the node.
    ///
    /// The request is recorded in the history and passed to another node, if that takes at most two
    /// seconds. The node then notifies its peers and waits up to ten seconds for their
    /// acknowledgement.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node had already stopped.
    ///
    /// # Cancel safety
    /// Once this has been polled, the node completes the leave and stops by itself.
    pub async fn leave_now(&self) -> Result<(), Stopped> {
        self.depart(None, false).await.map(drop)
    }

    /// Runs a leave in a task of its own, which outlives the caller. Returns the final status.
    async fn depart(
        &self,
        handover: Option<Duration>,
        stays_on_failure: bool,
    ) -> Result<Status, Stopped> {
        if !self.is_running() {
            return Err(Stopped);
        }
        let request =
            Departure { handover, stays_on_failure, requester: Arc::clone(self.requester()) };
        let node = self.clone();
        let departure = async move {
            node.handle().command(move |stack, cx| stack.depart(cx, request)).await?;
            let status = node
                .wait_for_lifecycle(|status| {
                    !matches!(status.phase, Phase::HandingOver | Phase::Leaving)
                })
                .await?;
            if status.phase == Phase::Left {
                if status.events_unconfirmed {
                    warn!(
                        target: "bruit::driver",
                        "left the cluster with an event that no other node has confirmed"
                    );
                }
                if status.data_unconfirmed {
                    warn!(
                        target: "bruit::driver",
                        "left the cluster although no other replica has confirmed the key-value \
                         data"
                    );
                }
                if status.was_last_replica {
                    info!(
                        target: "bruit::driver",
                        "left as the last replica, which ends the cluster; its keys remain only in \
                         data directories"
                    );
                }
                node.handle().finish().await;
            }
            Ok(status)
        };
        let (respond, response) = oneshot::channel();
        self.handle().spawn(async move { _ = respond.send(departure.await) });
        response.await.unwrap_or(Err(Stopped))
    }
}

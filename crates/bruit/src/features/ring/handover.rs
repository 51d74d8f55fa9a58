//! Giving up a node's slots after their data has been handed over.

use super::{EFFECT_TIMEOUT, RingHandle, RingSnapshot, RingStatus};
use crate::types::error::{CallError, Stopped};
use bruit_stacks::ring::control::Lifetime;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The time for the statuses of members that leave at the same moment to arrive, so that no data is
/// sent to them.
const SETTLE_TIME: Duration = Duration::from_millis(250);
/// The pause after a transfer has failed, unless the plan changes sooner.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

impl RingHandle<'_> {
    /// Hands this node's data over and then gives up its slots, while it stays a member of the
    /// cluster. Unlike a [drain](RingHandle::drain), this ends with the process: after a restart,
    /// the node has its [initial status](crate::Builder::ring_status) again.
    ///
    /// `transfer` must send everything that this node holds to its [planned
    /// owner](RingSnapshot::planned_route), keep its own copy, and return whether all of it was
    /// accepted. It runs again if it fails. If the plan changes meanwhile, because a member joins,
    /// leaves, crashes or restarts, it is cancelled and runs again with the new plan.
    ///
    /// A receiver must refuse data once its own status no longer [stays](RingStatus::stays).
    /// Otherwise data can reach it after its own transfer. The example `cache` shows both sides.
    ///
    /// # Errors
    /// Returns [`CallError::SlotsNotHandedOver`] if the data is not handed over `within` that time.
    /// The slots are given up all the same. Also fails if the node is not a member of the ring, or
    /// has stopped.
    ///
    /// # Cancel safety
    /// The node gives up its slots five seconds after `within`.
    pub async fn hand_over<F: Future<Output = bool>>(
        &self,
        within: Duration,
        mut transfer: impl FnMut(Arc<RingSnapshot>) -> F,
    ) -> Result<(), CallError> {
        self.announce_leave(within).await?;
        let attempts = async {
            loop {
                let plan = self.snapshot()?;
                if self.state()?.has_departed() {
                    return Err(Stopped.into());
                }
                let attempt = async {
                    while !transfer(Arc::clone(&plan)).await {
                        sleep(RETRY_INTERVAL).await;
                    }
                };
                tokio::select! {
                    biased;
                    changed = self.plan_changes(&plan) => changed?,
                    () = attempt => return Ok::<(), CallError>(()),
                }
            }
        };
        let is_in_time = timeout(within, attempts).await.ok().transpose()?.is_some();
        self.give_up_slots(is_in_time, within).await
    }

    /// Leaves the ring, but not the cluster: the node keeps running until you call
    /// [`Node::leave`](crate::Node::leave).
    ///
    /// This is like [`hand_over`](RingHandle::hand_over), but runs `hand_over` only once. Its
    /// snapshot accounts for members that began to leave at the same time, but not for later
    /// changes.
    ///
    /// # Errors
    /// Returns [`CallError::SlotsNotHandedOver`] if the data is not handed over `within` that time.
    /// The slots are given up all the same. Also fails if the node is not a member of the ring, or
    /// has stopped.
    ///
    /// # Cancel safety
    /// The node gives up its slots five seconds after `within`.
    pub async fn leave<F: Future<Output = ()>>(
        &self,
        within: Duration,
        hand_over: impl FnOnce(Arc<RingSnapshot>) -> F,
    ) -> Result<(), CallError> {
        self.announce_leave(within).await?;
        let is_in_time = timeout(within, hand_over(self.snapshot()?)).await.is_ok();
        self.give_up_slots(is_in_time, within).await
    }

    async fn announce_leave(&self, within: Duration) -> Result<(), CallError> {
        // The deadline only matters if the caller's future is dropped, so it lies after the
        // caller's timeouts.
        let drain = within.saturating_add(EFFECT_TIMEOUT);
        self.change_status(RingStatus::Leaving, Some(drain), Lifetime::Process).await?;
        if self.snapshot()?.members().len() > 1 {
            sleep(SETTLE_TIME.min(within)).await;
        }
        Ok(())
    }

    async fn give_up_slots(&self, is_in_time: bool, timeout: Duration) -> Result<(), CallError> {
        self.change_status(RingStatus::Left, None, Lifetime::Process).await?;
        if is_in_time { Ok(()) } else { Err(CallError::SlotsNotHandedOver { timeout }) }
    }

    async fn plan_changes(&self, plan: &RingSnapshot) -> Result<(), CallError> {
        let mut snapshots = self.state()?.snapshot.clone();
        snapshots.wait_for(|snapshot| !snapshot.has_same_plan(plan)).await.map_err(|_| Stopped)?;
        Ok(())
    }
}

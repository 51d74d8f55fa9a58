//! Whether a node should receive traffic.

use crate::node::Node;
use crate::types::error::CallError;
use bruit_stacks::lifecycle::Unready;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Some conditions of readiness end with time, which no event reports.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Node {
    /// Returns whether the node should receive traffic, by the rules of the agent's `/readyz`: it
    /// is part of its cluster, serves every feature that it runs, and is not leaving. Answer your
    /// own readiness probe with this.
    ///
    /// # Errors
    /// Returns [`CallError::NotReady`] with the first reason why not, or [`CallError::Stopped`].
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn readiness(&self) -> Result<(), CallError> {
        let extensions = Arc::clone(&self.extensions);
        let verdict = self.handle().call(move |node, now| {
            let stack = node.protocol();
            stack.readiness(now.mono)?;
            extensions.iter().find_map(|extension| extension.unready(stack)).map_or(Ok(()), Err)
        });
        verdict.await?.map_err(CallError::NotReady)?;
        match self.network_fault().await? {
            Some(fault) if fault.is_local => Err(CallError::NotReady(Unready::Network)),
            _ => Ok(()),
        }
    }

    /// Waits until the node is [ready](Node::readiness): it has found its cluster, its store has
    /// caught up, its ring and its list of services are complete, and the members have its own
    /// services.
    ///
    /// # Errors
    /// After `within`, returns [`CallError::NoCluster`] like
    /// [`wait_for_cluster`](Node::wait_for_cluster), or else [`CallError::NotReady`]. Fails at once
    /// if the node stops.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_until_ready(&self, within: Duration) -> Result<(), CallError> {
        let start = Instant::now();
        loop {
            let verdict = self.readiness().await;
            self.check_name()?;
            let Err(CallError::NotReady(reason)) = verdict else { return verdict };
            let left = within.saturating_sub(start.elapsed());
            if left.is_zero() {
                let wait = self.diagnose_wait().await?;
                return Err(match (reason, wait) {
                    (Unready::Searching | Unready::CutOff, Some(wait)) => {
                        CallError::NoCluster(wait)
                    }
                    _ => CallError::NotReady(reason),
                });
            }
            sleep(left.min(POLL_INTERVAL)).await;
        }
    }
}

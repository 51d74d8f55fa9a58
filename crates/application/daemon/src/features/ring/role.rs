//! Logs why an agent's ring status differs from the configured one.

use crate::LOG;
use bruit::ring::RingStatus;
use bruit::{CallError, Node};
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// The interval between checks. An agent that reaches its seeds is ready sooner.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the agent owns slots, or stops.
pub(crate) async fn log_role(node: Node, configured: RingStatus) -> Result<(), CallError> {
    let role = async || {
        node.handle()
            .inspect(|stack| stack.ring_control().map(|control| control.role().clone()))
            .await
    };
    if let Some(role) = role().await?.filter(|role| role.wanted != configured) {
        info!(
            target: LOG, status = %role.wanted, setting = %configured,
            "a stored ring command overrides the setting `ring`; `bruit ring ready` or `bruit ring \
             drain` replaces it"
        );
    }
    let mut was_withheld = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(role) = role().await?.filter(|role| !role.published.owns()) else { return Ok(()) };
        if role.wanted.owns() && !std::mem::replace(&mut was_withheld, true) {
            warn!(
                target: LOG,
                "this agent owns no ring keys until it reaches the cluster; check `join` and the \
                 network"
            );
        }
    }
}

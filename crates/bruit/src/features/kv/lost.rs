//! The writes that a purge or a merge of two databases has discarded.

use super::{Database, LostWrite};
use crate::node::Node;
use crate::types::error::CallError;
use std::time::Duration;
use tracing::warn;

/// The minimum interval between checks for the warning, so that a busy store is not asked after
/// every change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Database<'_> {
    /// Returns the writes that purges and automatic merges have discarded on this node.
    ///
    /// A database that is less than a minute old is merged into an older one without being asked.
    /// For a key that both have, the older one keeps its entry. A replica that has missed a
    /// [purge](Database::purge) drops its values from before the horizon that the others lack.
    /// [`LostWrite::cause`] tells the two cases apart.
    ///
    /// The discarded writes are kept until [`forget_lost`](Database::forget_lost) is called, and
    /// with a [data directory](crate::Builder::data_dir) they survive restarts.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn lost(&self) -> Result<Vec<LostWrite>, CallError> {
        self.inspect(|kv| kv.table().lost().collect()).await
    }

    /// Returns the writes that a [`merge`](Database::merge) has overwritten on this node. They are
    /// kept like [lost](Database::lost) ones, but fail no health check.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn overwritten(&self) -> Result<Vec<LostWrite>, CallError> {
        self.inspect(|kv| kv.store().overwritten().collect()).await
    }

    /// Removes writes that [`lost`](Database::lost) or [`overwritten`](Database::overwritten) has
    /// returned, once they have been saved or reviewed.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// The writes may or may not have been removed.
    pub async fn forget_lost(&self, writes: &[LostWrite]) -> Result<(), CallError> {
        let writes: Vec<_> =
            writes.iter().map(|write| (write.key.clone(), write.version)).collect();
        self.handle
            .command(move |stack, cx| stack.in_kv(cx, |kv, cx| kv.forget_lost(cx, &writes)))
            .await?
            .ok_or(CallError::NoKv)
    }
}

/// Logs a warning whenever writes have been lost, until the node stops.
pub(super) fn warn_of_losses(node: &Node) -> impl Future<Output = ()> + Send + 'static {
    let commands = node.handle().commands().clone();
    let changed = node.kv().waiters.map(|waiters| waiters.changed.subscribe());
    async move {
        let Some(mut changed) = changed else { return };
        let mut reported = 0;
        while let Ok(Some(total)) =
            commands.call(|node, _| node.protocol().kv().map(|kv| kv.store().lost_total())).await
        {
            if total > reported {
                let writes = total - reported;
                warn!(
                    target: "bruit::kv",
                    writes,
                    "a purge or an automatic merge has set conflicting writes aside"
                );
                reported = total;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            if changed.changed().await.is_err() {
                return;
            }
        }
    }
}

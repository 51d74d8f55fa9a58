//! Reports stalled repair to the program, the log and the metrics.

use crate::node::Node;
use crate::runtime::handle::CommandSender;
use crate::runtime::task::LOG_TARGET;
use crate::types::error::Stopped;
use crate::types::exposition::Exposition;
use bruit_stacks::Stack;
use bruit_stacks::progress::{DataSet, StalledRepair};
use std::time::Duration;
use tracing::{info, warn};

/// How often repair is checked for the log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

impl Node {
    /// Returns the data that is known to differ from other members', and whose repair has made no
    /// progress for 45 seconds. The list is empty on a healthy node.
    ///
    /// The node keeps serving what it has, which may be stale. It logs the start and the end of
    /// each stall.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn stalled_repairs(&self) -> Result<Vec<StalledRepair>, Stopped> {
        read(self.handle().commands()).await
    }
}

async fn read(commands: &CommandSender<Stack>) -> Result<Vec<StalledRepair>, Stopped> {
    commands.call(|node, now| node.protocol().stalled_repairs(now.mono)).await
}

/// Logs a stall when it begins or its cause changes, and when it ends.
pub(crate) async fn log_stalls(commands: CommandSender<Stack>) {
    let mut previous: Vec<StalledRepair> = Vec::new();
    loop {
        commands.idle_for(LOG_INTERVAL).await;
        let Ok(current) = read(&commands).await else { return };
        for stall in &current {
            if !previous.iter().any(|old| old.data == stall.data && old.cause == stall.cause) {
                warn!(target: LOG_TARGET, "{stall}");
            }
        }
        for old in &previous {
            if !current.iter().any(|stall| stall.data == old.data) {
                info!(target: LOG_TARGET, "the repair of {} is no longer stalled", old.data.name());
            }
        }
        previous = current;
    }
}

pub(super) async fn write_metrics(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let stalls = node.stalled_repairs().await?;
    let seconds = DataSet::ALL.iter().map(|data| {
        let stall = stalls.iter().find(|stall| stall.data == *data);
        (format!("data=\"{}\"", data.name()), stall.map_or(0, |stall| stall.duration.as_secs()))
    });
    page.family(
        "repair_stalled_seconds",
        "gauge",
        "Time for which a stalled repair has made no progress, or 0 if none is stalled.",
        seconds,
    );
    page.check("progress", stalls.is_empty());
    Ok(())
}

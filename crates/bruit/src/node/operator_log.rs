//! Records operator actions in the history, and waits until their entries are persisted.

use crate::node::Node;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::Context;
use bruit_stacks::Full;
use bruit_stacks::history::{EntryId, Operation, Refused};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval between attempts to append. The history refuses entries while a new node is fetching it, which takes up to five
/// seconds, and while the disk is behind.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a caller waits for its entry: five seconds to fetch the history, and five for the disk.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether the last entry about another node is a leave or a force-leave.
pub(super) fn has_left(full: &Full, name: &str) -> bool {
    let last = full.history().log().iter().filter(|entry| &*entry.node == name).max_by_key(|entry| entry.id);
    name != full.swim().me().record.name()
        && last.is_some_and(|entry| matches!(entry.what, Operation::Leave | Operation::ForceLeave))
}

/// Appends an entry, after the pending joins, as soon as the node knows the history.
async fn append(node: &Node, operation: Operation, subject: &str) -> Result<EntryId, CallError> {
    loop {
        let subject = subject.to_owned();
        let requester = Arc::clone(node.requester());
        let append = move |full: &mut Full, cx: &mut Context<'_, Full>| full.record(cx, operation, &subject, &requester);
        match node.handle().command(append).await? {
            Err(Refused::Joining | Refused::Waiting) => sleep(RETRY_INTERVAL).await,
            result => return Ok(result?),
        }
    }
}

impl Node {
    /// Records an action, and waits until it is persisted or the timeout expires.
    pub(crate) async fn record(&self, operation: Operation, node: String) -> Result<EntryId, CallError> {
        timeout(RECORD_TIMEOUT, self.append_and_wait(operation, node)).await.unwrap_or(Err(CallError::NotRecorded))
    }

    async fn append_and_wait(&self, operation: Operation, node: String) -> Result<EntryId, CallError> {
        let mut events = self.events();
        let id = append(self, operation, &node).await?;
        loop {
            match events.next().await.ok_or(Stopped)? {
                Event::Recorded(entry) if entry.id == id => return Ok(id),
                Event::NotRecorded(lost) if lost == id => return Err(CallError::NotRecorded),
                // The confirmation may be among the dropped events.
                Event::Lagged(_) if self.handle().inspect(move |full| full.history().log().get(&id).is_some()).await? => {
                    return Ok(id);
                }
                _ => {}
            }
        }
    }
}

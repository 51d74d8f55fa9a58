//! Records operator actions in the history, and waits until their entries are persisted.

use crate::node::Node;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::Context;
use bruit_stacks::Stack;
use bruit_stacks::history::{EntryId, Operation, Refused};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval between attempts to append. The history refuses entries while a new node is
/// fetching it, which takes up to five seconds, and while the disk is behind.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a caller waits for its entry: five seconds to fetch the history, and five for the disk.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Appends an entry, after the pending joins, as soon as the node knows the history.
async fn append(node: &Node, operation: Operation, subject: &str) -> Result<EntryId, CallError> {
    loop {
        let subject = subject.to_owned();
        let requester = Arc::clone(node.requester());
        let append = move |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
            stack.record(cx, operation, &subject, &requester)
        };
        match node.handle().command(append).await? {
            Err(Refused::Joining | Refused::Waiting) => sleep(RETRY_INTERVAL).await,
            result => return Ok(result?),
        }
    }
}

impl Node {
    /// Records an action on each of `subjects`, and waits until the entries are persisted or the
    /// timeout expires.
    pub(crate) async fn record(
        &self,
        operation: Operation,
        subjects: &[String],
    ) -> Result<(), CallError> {
        timeout(RECORD_TIMEOUT, self.append_and_wait(operation, subjects))
            .await
            .unwrap_or(Err(CallError::NotRecorded))
    }

    async fn append_and_wait(
        &self,
        operation: Operation,
        subjects: &[String],
    ) -> Result<(), CallError> {
        let mut events = self.internal_events();
        let mut pending = Vec::new();
        for subject in subjects {
            pending.push(append(self, operation, subject).await?);
        }
        while !pending.is_empty() {
            match events.next().await.ok_or(Stopped)? {
                Event::Recorded(entry) => pending.retain(|id| *id != entry.id),
                Event::NotRecorded(lost) if pending.contains(&lost) => {
                    return Err(CallError::NotRecorded);
                }
                // Confirmations may be among the dropped events.
                Event::Lagged(_) => {
                    let unrecorded = move |stack: &Stack| {
                        pending.retain(|id| stack.history().log().get(id).is_none());
                        pending
                    };
                    pending = self.handle().inspect(unrecorded).await?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

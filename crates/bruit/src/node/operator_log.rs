//! Records operator actions in the history, and waits until their entries are persisted.

use crate::node::Node;
use crate::runtime::handle::CommandSender;
use crate::runtime::subscribers::Events;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::{Context, Peers};
use bruit_stacks::Full;
use bruit_stacks::history::{EntryId, Operation, Refused};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval between attempts to append. The history refuses entries while a new node is fetching it, which takes up to five
/// seconds, and while the disk is behind.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a caller waits for its entry: five seconds to fetch the history, and five for the disk.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Joins that are not in the history yet, each with the name of its requester. A node learns the history before it appends to it,
/// so they wait here and go before any later entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingJoins(Arc<Mutex<VecDeque<Arc<str>>>>);

impl PendingJoins {
    pub(crate) fn push(&self, requester: Arc<str>) {
        self.lock().push_back(requester);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends all of them. Fails if the history cannot take one yet.
    fn flush(&self, full: &mut Full, cx: &mut Context<'_, Full>) -> Result<(), Refused> {
        let (mut pending, me) = (self.lock(), Arc::clone(&full.swim().me().record));
        while let Some(requester) = pending.front() {
            if let Err(busy @ (Refused::Joining | Refused::Waiting)) = full.append(cx, Operation::Join, me.name(), requester) {
                return Err(busy);
            }
            pending.pop_front();
        }
        Ok(())
    }
}

/// Returns whether the last entry about another node is a leave or a force-leave.
pub(super) fn has_left(full: &Full, name: &str) -> bool {
    let last = full.history().log().iter().filter(|entry| &*entry.node == name).max_by_key(|entry| entry.id);
    name != full.swim().me().record.name()
        && last.is_some_and(|entry| matches!(entry.what, Operation::Leave | Operation::ForceLeave))
}

/// Appends an entry, after the pending joins, as soon as the node knows the history.
async fn append(node: &Node, operation: Operation, subject: &str) -> Result<EntryId, CallError> {
    loop {
        let (subject, requester, joins) = (subject.to_owned(), Arc::clone(node.requester()), node.pending_joins.clone());
        let append = move |full: &mut Full, cx: &mut Context<'_, Full>| {
            // The join through the seeds is pending from the start, but has happened only if there is a peer.
            if !full.swim().is_empty() {
                joins.flush(full, cx)?;
            }
            full.append(cx, operation, &subject, &requester)
        };
        match node.handle().command(append).await? {
            Err(Refused::Joining | Refused::Waiting) => sleep(RETRY_INTERVAL).await,
            result => return Ok(result?),
        }
    }
}

/// Records the pending joins in the background. Does not keep the node alive.
pub(crate) async fn record_joins(commands: CommandSender<Full>, joins: PendingJoins) {
    let record = async {
        loop {
            let joins = joins.clone();
            match commands.call(move |node, now| node.command(now, |full, cx| joins.flush(full, cx))).await {
                Ok(Err(_)) => sleep(RETRY_INTERVAL).await,
                Ok(Ok(())) | Err(_) => return,
            }
        }
    };
    tokio::select! {
        () = commands.0.closed() => {}
        () = record => {}
    }
}

/// Records the join of a new node through its seeds, once it has a peer. Does not keep the node alive.
pub(crate) async fn record_first_join(mut events: Events<Event>, commands: CommandSender<Full>, joins: PendingJoins) {
    while let Some(event) = events.next().await {
        if matches!(event, Event::Joined { .. } | Event::Up(_)) {
            return record_joins(commands, joins).await;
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

    /// Records an action on this node, and waits until a peer has a copy of the entry, unless there are no live peers.
    pub(crate) async fn record_and_replicate(&self, operation: Operation) -> Result<(), CallError> {
        // The history is not replicated under partial membership.
        if self.is_partial().await? {
            return Ok(());
        }
        let mut events = self.events();
        let id = self.record(operation, self.name().into()).await?;
        let alone = self.handle().inspect(|full| full.swim().members().filter(|m| m.is_live()).count() <= 1).await?;
        if alone {
            return Ok(());
        }
        loop {
            match events.next().await.ok_or(Stopped)? {
                Event::HandedOn(newest) if newest >= id => return Ok(()),
                _ => {}
            }
        }
    }
}

//! What an operator asks a node for is recorded: when it is safe, whoever asked is answered.

use crate::error::{CallError, Stopped};
use crate::event::Event;
use crate::handle::Orders;
use crate::node::Node;
use crate::subscribers::Events;
use bruit_proto::{Context, Peers};
use bruit_stacks::Full;
use bruit_stacks::history::{EntryId, Refused, What};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A node that has just started does not know the history yet, for five seconds at most, and a disk may be behind: it is
/// asked again so often.
const AGAIN: Duration = Duration::from_millis(100);
/// Whoever waits for an entry waits no longer: the history may be learned for five seconds, and as much is for the disk.
const RECORDED: Duration = Duration::from_secs(10);

/// Joins that are not in the history yet, each with the name of its requester. A node learns the history before it appends to it,
/// so they wait here and go before any later entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingJoins(Arc<Mutex<VecDeque<Arc<str>>>>);

impl PendingJoins {
    pub(crate) fn push(&self, by: Arc<str>) {
        self.lock().push_back(by);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<str>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends all of them. Fails if the history cannot take one yet.
    fn flush(&self, full: &mut Full, cx: &mut Context<'_, Full>) -> Result<(), Refused> {
        let (mut pending, me) = (self.lock(), Arc::clone(&full.swim().me().record));
        while let Some(by) = pending.front() {
            if let Err(busy @ (Refused::Joining | Refused::Waiting)) = full.append(cx, What::Join, me.name(), by) {
                return Err(busy);
            }
            pending.pop_front();
        }
        Ok(())
    }
}

/// Appends an entry, after the pending joins, as soon as the node knows the history.
async fn append(node: &Node, what: What, subject: &str) -> Result<EntryId, CallError> {
    loop {
        let (subject, by, joins) = (subject.to_owned(), Arc::clone(node.by()), node.pending_joins.clone());
        let append = move |full: &mut Full, cx: &mut Context<'_, Full>| {
            // The join through the seeds is pending from the start, but has happened only if there is a peer.
            if !full.swim().is_empty() {
                joins.flush(full, cx)?;
            }
            full.append(cx, what, &subject, &by)
        };
        match node.handle().command(append).await? {
            Err(Refused::Joining | Refused::Waiting) => sleep(AGAIN).await,
            result => return Ok(result?),
        }
    }
}

/// Records the pending joins in the background. Does not keep the node alive.
pub(crate) async fn record_joins(orders: Orders<Full>, joins: PendingJoins) {
    let record = async {
        loop {
            let joins = joins.clone();
            match orders.order(move |node, now| node.command(now, |full, cx| joins.flush(full, cx))).await {
                Ok(Err(_)) => sleep(AGAIN).await,
                Ok(Ok(())) | Err(_) => return,
            }
        }
    };
    tokio::select! {
        () = orders.0.closed() => {}
        () = record => {}
    }
}

/// Records the join of a new node through its seeds, once it has a peer. Does not keep the node alive.
pub(crate) async fn record_first_join(mut events: Events<Event>, orders: Orders<Full>, joins: PendingJoins) {
    while let Some(event) = events.next().await {
        if matches!(event, Event::Joined { .. } | Event::Up(_)) {
            return record_joins(orders, joins).await;
        }
    }
}

impl Node {
    /// Records what was asked for; done when it is safe, or too late.
    pub(crate) async fn record(&self, what: What, node: String) -> Result<EntryId, CallError> {
        timeout(RECORDED, self.record_in_time(what, node)).await.unwrap_or(Err(CallError::NotRecorded))
    }

    async fn record_in_time(&self, what: What, node: String) -> Result<EntryId, CallError> {
        let mut events = self.events();
        let id = append(self, what, &node).await?;
        loop {
            match events.next().await.ok_or(Stopped)? {
                Event::Recorded(entry) if entry.id == id => return Ok(id),
                Event::NotRecorded(lost) if lost == id => return Err(CallError::NotRecorded),
                // The news may be among what was lost.
                Event::Lagged(_) if self.handle().look(move |full| full.history().book().get(&id).is_some()).await? => {
                    return Ok(id);
                }
                _ => {}
            }
        }
    }

    /// Records what was asked for of this node; done when somebody else has it, if there is somebody.
    pub(crate) async fn record_for_others(&self, what: What) -> Result<(), CallError> {
        // Who knows its neighbours alone has nobody for it.
        if self.is_partial().await? {
            return Ok(());
        }
        let mut events = self.events();
        let id = self.record(what, self.name().into()).await?;
        let alone = self.handle().look(|full| full.swim().members().filter(|m| m.is_live()).count() <= 1).await?;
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

//! Wakes the requests that wait for keys. One watch serves them all, so a write costs the node's
//! task the same however many wait.

use bruit::Node;
use bruit::kv::WatchEvent;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// The keys that a request waits for.
#[derive(Clone, PartialEq)]
pub(super) enum Interest {
    Key(String),
    Prefix(String),
}

impl Interest {
    fn includes(&self, key: &str) -> bool {
        match self {
            Interest::Key(wanted) => key == wanted,
            Interest::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

type Subscribers = HashMap<u64, (Interest, Arc<Notify>)>;

/// The subscriptions, of which there is at most one for each connection.
#[derive(Default)]
pub(super) struct KeyChanges {
    subscribers: Mutex<Subscribers>,
    next_id: AtomicU64,
}

impl KeyChanges {
    fn subscribers(&self) -> MutexGuard<'_, Subscribers> {
        self.subscribers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn subscribe(&self, interest: Interest) -> Subscription<'_> {
        let subscription = Subscription {
            changes: self,
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            notify: Arc::default(),
        };
        self.subscribers().insert(subscription.id, (interest, Arc::clone(&subscription.notify)));
        subscription
    }

    /// Passes the changes on until the node stops.
    pub(super) async fn follow(&self, node: &Node) {
        // After a gap, a new watch skips the snapshot, and all requests read again instead.
        while let Ok(mut watch) = node.kv().watch("", None).await {
            self.wake(|_| true);
            loop {
                match watch.next().await {
                    Some(WatchEvent::Put(entry)) => {
                        self.wake(|interest| interest.includes(&entry.key))
                    }
                    Some(WatchEvent::Gone { key, .. }) => {
                        self.wake(|interest| interest.includes(&key))
                    }
                    Some(WatchEvent::Gap | WatchEvent::Caught) => break,
                    None => return,
                }
            }
        }
    }

    fn wake(&self, is_affected: impl Fn(&Interest) -> bool) {
        for (interest, notify) in self.subscribers().values() {
            if is_affected(interest) {
                notify.notify_one();
            }
        }
    }
}

pub(super) struct Subscription<'a> {
    changes: &'a KeyChanges,
    id: u64,
    notify: Arc<Notify>,
}

impl Subscription<'_> {
    /// Changes the interest. A new one counts as a change, because its keys were not followed so
    /// far.
    pub(super) fn set_interest(&self, interest: Interest) {
        if let Some((current, notify)) =
            self.changes.subscribers().get_mut(&self.id).filter(|(current, _)| *current != interest)
        {
            *current = interest;
            notify.notify_one();
        }
    }

    /// Completes if a key has changed since the subscription, or since this last completed.
    pub(super) async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        self.changes.subscribers().remove(&self.id);
    }
}

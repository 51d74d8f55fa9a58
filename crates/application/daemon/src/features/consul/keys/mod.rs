//! Keys, with indexes that each agent counts for itself.

mod counter;
mod deletions;
mod mirror;
mod query;
mod routes;

pub(super) use routes::{delete, get, put};

use super::interest::Subscriptions;
use bruit::kv::Cursor;
use bruit::{CallError, Node};
use counter::Counter;
use mirror::Mirror;
use std::path::Path;
use tokio::sync::{Mutex, MutexGuard, Notify};

pub(crate) struct Keys {
    /// Locked while a listing is rendered, which makes it atomic without holding up the replica.
    mirror: Mutex<Mirror>,
    waiting: Subscriptions,
    counter: Counter,
    /// The mirror stays empty until the first read.
    used: Notify,
}

impl Keys {
    /// Reads the counter from the data directory, which blocks.
    pub(super) fn restore(data_dir: Option<&Path>) -> Keys {
        let counter = Counter::restore(data_dir);
        Keys {
            mirror: Mutex::new(Mirror::new(counter.first())),
            waiting: Subscriptions::default(),
            counter,
            used: Notify::new(),
        }
    }

    /// Returns the mirror, with every write that has returned so far.
    async fn current(&self, node: &Node) -> Result<MutexGuard<'_, Mirror>, CallError> {
        self.used.notify_one();
        let mut mirror = self.mirror.lock().await;
        mirror.catch_up(node, &self.waiting).await?;
        Ok(mirror)
    }

    /// Waits until the indexes so far may be shown to a client.
    async fn reserve(&self) {
        let latest = self.mirror.lock().await.latest();
        self.counter.reserve(latest).await;
    }

    /// Keeps the mirror and the counter's file up to date.
    pub(super) async fn run(&self, node: &Node) {
        tokio::join!(self.follow(node), self.counter.save());
    }

    async fn follow(&self, node: &Node) {
        self.used.notified().await;
        loop {
            // From the default cursor, a watch has an event as soon as the replica is readable.
            let cursor = self.current(node).await.map_or(Cursor::default(), |done| done.cursor());
            let Ok(watch) = node.kv().watch_from("", cursor) else { return };
            if watch.truncate(0).next().await.is_none() {
                return;
            }
        }
    }
}

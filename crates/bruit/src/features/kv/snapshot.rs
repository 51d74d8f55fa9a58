//! A copy of the keys under a prefix that can be read without waiting.

use super::{Database, Watch, WatchEvent};
use crate::runtime::owned_task::OwnedTask;
use crate::runtime::watch;
use crate::types::error::{CallError, Stopped};
use futures_core::Stream;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The values of a [`LiveSnapshot`] at one moment, by their whole keys.
pub type Values = BTreeMap<String, Arc<[u8]>>;

/// The keys under a prefix, which follow the local replica and can be read synchronously. Returned
/// by [`Database::snapshot`]. Clones share one copy.
///
/// A change shows a moment after the replica has applied it, so a write of this node may not show
/// yet when it returns. While the replica is not [readable](super::SyncState::is_readable), the
/// snapshot keeps its last complete contents.
#[derive(Clone)]
pub struct LiveSnapshot {
    prefix: Arc<str>,
    values: watch::Receiver<Arc<Values>>,
    _task: Arc<OwnedTask>,
}

impl fmt::Debug for LiveSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LiveSnapshot({:?})", self.prefix)
    }
}

impl Database<'_> {
    /// Returns a copy of the keys that start with `prefix`, which stays current and can be read
    /// without waiting, as in a request handler. Like [`get`](Database::get), it reads the local
    /// replica, so call this once the node [is ready](crate::Node::wait_until_ready). While the
    /// replica is not readable, this waits without a limit.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn snapshot(&self, prefix: &str) -> Result<LiveSnapshot, CallError> {
        let mut watch = self.watch(prefix)?;
        let first = read_all(&mut watch).await.ok_or(Stopped)?;
        let (sender, values) = watch::channel(Arc::new(first));
        let following = Box::pin(async move { _ = follow(watch, sender).await });
        let task = OwnedTask::spawn(&**self.handle.platform(), following);
        Ok(LiveSnapshot { prefix: prefix.into(), values, _task: Arc::new(task) })
    }
}

impl LiveSnapshot {
    /// Returns the value of a key, which includes the prefix.
    ///
    /// # Errors
    /// Returns [`CallError::OutsideSnapshot`] if the key lacks the prefix, or
    /// [`CallError::Stopped`].
    pub fn get(&self, key: &str) -> Result<Option<Arc<[u8]>>, CallError> {
        if !key.starts_with(&*self.prefix) {
            return Err(CallError::OutsideSnapshot {
                key: key.into(),
                prefix: self.prefix.to_string(),
            });
        }
        self.values.has_changed().map_err(|_| Stopped)?;
        Ok(self.values.borrow().get(key).cloned())
    }

    /// Returns all keys as they are now. Holding the result makes the next change copy the map.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    pub fn current(&self) -> Result<Arc<Values>, Stopped> {
        self.values.has_changed().map_err(|_| Stopped)?;
        Ok(Arc::clone(&self.values.borrow()))
    }

    /// Waits until the keys have changed since this last returned, or since the snapshot was taken.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn changed(&mut self) -> Result<(), Stopped> {
        self.values.changed().await.map_err(|_| Stopped)
    }
}

/// Reads a watch's snapshot to its end. Returns `None` if the node stops first.
async fn read_all(watch: &mut Watch) -> Option<Values> {
    let mut values = Values::new();
    loop {
        match watch.next().await? {
            WatchEvent::Caught => return Some(values),
            change => apply(&mut values, change),
        }
    }
}

/// Publishes the changes until the node stops.
async fn follow(mut watch: Watch, sender: watch::Sender<Arc<Values>>) -> Option<()> {
    loop {
        let first = watch.next().await?;
        if first == WatchEvent::Gap {
            sender.send_replace(Arc::new(read_all(&mut watch).await?));
            continue;
        }
        // What has been read together shows together, and copies the map at most once.
        let mut changes = vec![first];
        while watch.size_hint().0 > 0 {
            changes.push(watch.next().await?);
        }
        sender.send_modify(|values| {
            let values = Arc::make_mut(values);
            for change in changes {
                apply(values, change);
            }
        });
    }
}

fn apply(values: &mut Values, event: WatchEvent) {
    match event {
        WatchEvent::Put(entry) => _ = values.insert(entry.key, entry.value.into()),
        WatchEvent::Gone { key, .. } => _ = values.remove(&key),
        WatchEvent::Gap => values.clear(),
        WatchEvent::Caught => {}
    }
}

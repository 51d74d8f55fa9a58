//! An eventually consistent key-value store, fully replicated on every node. Requires the feature
//! `kv`.
//!
//! Each node serves reads and writes from its own replica, also during a partition, and the last
//! write wins. The store is not linearizable, and has no locks, elections or unique names.
//!
//! Enable it with [`Builder::kv`](crate::Builder::kv) and use it through
//! [`Node::kv`](crate::Node::kv). With a [data directory](crate::Builder::data_dir) the replica
//! survives restarts.
//!
//! ```
//! use bruit::Node;
//! use bruit::kv::{Config, WatchEvent, Write};
//! use std::time::Duration;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::bind("127.0.0.1:0").kv(Config::default()).start().await?;
//! let kv = node.kv();
//! kv.ready(Duration::from_secs(30)).await?;
//!
//! kv.put("config/colour", "blue").await?;
//! assert_eq!(kv.get("config/colour").await?.map(|entry| entry.value), Some(b"blue".to_vec()));
//!
//! let mut watch = kv.watch_from("sessions/", kv.cursor().await?)?;
//! kv.write(Write::new().put_with_ttl("sessions/17", "alice", Duration::from_secs(600))).await?;
//! let event = watch.next().await;
//! assert!(matches!(event, Some(WatchEvent::Put(entry)) if entry.key == "sessions/17"));
//!
//! let config = node.kv().snapshot("config/").await?;
//! assert_eq!(config.get("config/colour")?.as_deref(), Some(&b"blue"[..]));
//! # Ok(()) }
//! ```

mod delete;
mod health;
mod idle;
mod lost;
mod memory;
pub(super) mod metrics;
mod mirror;
pub(crate) mod purge;
pub(super) mod setup;
mod snapshot;
pub(crate) mod watch;
pub(crate) mod write;

pub use self::delete::{DeleteError, DeletePrefix, Deleted};
#[doc(hidden)]
pub use self::health::Verdicts;
pub use self::memory::{max_for_memory, memory_for_max};
pub use self::purge::{PurgeError, PurgeProgress, Tombstones};
pub use self::snapshot::{LiveSnapshot, Values};
pub use self::watch::{Watch, WatchEvent};
pub use self::write::{Versions, Write};
pub use crate::types::write::{InvalidWrite, Written};

use crate::runtime::handle::Handle;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::{Context, PeerId};
pub use bruit_stacks::kv::{
    Ack, Awaiting, Config, Counters, Cursor, Degradation, Durability, Expected, LossCause,
    LostWrite, MAX_CHANGES, MAX_KEY, MAX_VALUE, MAX_WRITE, MergeEffect, PURGE_WRITER,
    PurgeError as PurgeRefusal, PurgeOptions, PurgeStage, PurgeStatus, Refused, SyncState,
    SyncStatus, Version,
};
use bruit_stacks::kv::{HandoverState, Kv, Row};
use bruit_stacks::lifecycle::Unready;
use bruit_stacks::{Stack, kv};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The maximum number of entries that are read at a time. That occupies the node's task for 0.2 ms.
pub const PAGE: usize = 1000;
/// A page ends once its values reach this many bytes. It always has room for one entry.
const PAGE_BYTES: usize = 1 << 20;

/// The pending writes and watches that wait for events from the replica.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    writes: Mutex<BTreeMap<u32, oneshot::Sender<(Durability, bool)>>>,
    /// Signalled whenever the data or the sync state changes.
    changed: crate::runtime::watch::Sender<()>,
    /// How often the node has become synced. A watch restarts its snapshot when this changes.
    syncs: AtomicU64,
    idle: idle::IdleWatches,
}

/// Owned by the protocol stack. Passes the replica's events to the waiters, and wakes them when the
/// node stops.
struct ChangeSender(Arc<Waiters>);

impl ChangeSender {
    fn dispatch(&self, event: &kv::Event) {
        if *event == kv::Event::Whole {
            self.0.syncs.fetch_add(1, Ordering::Relaxed);
        }
        match event {
            kv::Event::Written { id, safe, done } => {
                let write = self.0.writes.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
                // The caller may have been cancelled. The write is applied regardless.
                if let Some(write) = write {
                    _ = write.send((*safe, *done));
                }
            }
            kv::Event::Changed(_) | kv::Event::Whole | kv::Event::Apart(_) => {
                self.0.changed.send_modify(|()| ());
                self.0.idle.on_change();
            }
        }
    }
}

impl Drop for ChangeSender {
    fn drop(&mut self) {
        self.0.writes.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.0.idle.on_stop();
        self.0.changed.send_modify(|()| ());
    }
}

/// A key, its value and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Vec<u8>,
    /// The version of the value, for use in conditional writes.
    pub version: Version,
    /// The remaining time to live, or `None` if the value does not expire.
    #[cfg_attr(feature = "serde", serde(rename = "ttl"))]
    pub left: Option<Duration>,
    /// The peer from which this node received the value, or `None` if it was written locally or
    /// loaded from disk.
    pub via: Option<PeerId>,
}

impl Entry {
    /// Returns the remaining time to live, [`left`](Entry::left).
    pub fn ttl(&self) -> Option<Duration> {
        self.left
    }

    fn new(kv: &Kv, row: &Row) -> Entry {
        Entry::truncated(kv, row, MAX_VALUE)
    }

    fn truncated(kv: &Kv, row: &Row, max_len: usize) -> Entry {
        Entry {
            key: row.key().into(),
            value: row.value()[..row.value().len().min(max_len)].into(),
            version: row.version(),
            left: kv.table().remaining_ttl(row).map(Duration::from_millis),
            via: kv.table().received_from(row),
        }
    }

    pub(crate) fn get(kv: &Kv, key: &str) -> Result<Option<Entry>, Refused> {
        Ok(kv.get(key)?.map(|row| Entry::new(kv, row)))
    }
}

/// The result of [`Database::list`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Listing {
    /// The entries, in the byte order of their keys.
    pub entries: Vec<Entry>,
    /// Whether more keys match than the limit allowed. To read them, pass the last key as `after`.
    pub more: bool,
}

impl Listing {
    /// Reads up to `limit` entries, and stops early once their values have `max_bytes`.
    pub(crate) fn read(
        kv: &Kv,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Listing, Refused> {
        kv.store().check_readable()?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for row in kv.table().scan(prefix, after) {
            if entries.len() == limit || bytes >= max_bytes {
                return Ok(Listing { entries, more: true });
            }
            bytes += row.value().len();
            entries.push(Entry::new(kv, row));
        }
        Ok(Listing { entries, more: false })
    }
}

/// The status of the local replica, returned by [`Database::status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// How complete the replica's copy is.
    pub state: SyncState,
    /// The random id of the database, or zero if the replica does not have one yet.
    pub id: u64,
    /// The number of keys that have a value.
    pub keys: usize,
    /// The number of tombstones.
    pub deleted: usize,
    /// The memory that the data takes, in bytes.
    pub bytes: u64,
    /// The limit on `bytes`.
    pub max: u64,
    /// A checksum of the data. Replicas with the same data have the same checksum.
    pub sum: u64,
    /// The number of changes that are not yet on this node's disk.
    pub unsaved: usize,
    /// Whether the latest write to disk failed.
    pub failing: bool,
    /// The other members that replicate this database.
    pub with: Vec<PeerId>,
    /// The members that hold a different, independently created database. [`Database::merge`]
    /// resolves the conflict.
    pub apart: Vec<PeerId>,
    /// The last writer whose clock was over a minute ahead of this node's, and by how much. One of
    /// the two clocks is wrong.
    pub fast_clock: Option<(PeerId, Duration)>,
    /// The replica's write and replication counters.
    pub counters: Counters,
}

impl Status {
    /// Returns the checksum of the data, [`sum`](Status::sum).
    pub fn checksum(&self) -> u64 {
        self.sum
    }

    /// Returns the other replicas of this database, [`with`](Status::with).
    pub fn replicas(&self) -> &[PeerId] {
        &self.with
    }

    /// Returns the members that hold another database, [`apart`](Status::apart).
    pub fn foreign_replicas(&self) -> &[PeerId] {
        &self.apart
    }

    pub(crate) fn of(kv: &Kv) -> Status {
        let table = kv.table();
        let (unsaved, failing) = kv.store().unsaved();
        Status {
            state: kv.state(),
            id: kv.id(),
            keys: table.len(),
            deleted: table.tombstones(),
            bytes: table.bytes(),
            max: kv.store().max(),
            sum: table.checksum(),
            unsaved,
            failing,
            with: kv.replicas().to_vec(),
            apart: kv.links().conflicting_peers().collect(),
            fast_clock: table
                .fast_clock()
                .map(|(peer, ahead)| (peer, Duration::from_millis(ahead))),
            counters: kv.counters(),
        }
    }
}

/// A handle to the local replica of the key-value store, returned by [`Node::kv`](crate::Node::kv).
#[derive(Clone, Copy, Debug)]
pub struct Database<'a> {
    pub(crate) handle: &'a Handle<Stack, Event>,
    pub(crate) waiters: Option<&'a Arc<Waiters>>,
}

impl Database<'_> {
    async fn inspect<R: Send + 'static>(
        &self,
        f: impl FnOnce(&Kv) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.handle.inspect(move |stack| stack.kv().map(f)).await?.ok_or(CallError::NoKv)
    }

    /// Waits until `check` returns a value. It is called at once and after each change.
    async fn wait_for<R: Send + 'static>(
        &self,
        check: impl Fn(&Kv) -> Option<R> + Copy + Send + 'static,
    ) -> Result<R, CallError> {
        let mut changed = self.waiters.ok_or(CallError::NoKv)?.changed.subscribe();
        loop {
            if let Some(result) = self.inspect(check).await? {
                return Ok(result);
            }
            changed.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Waits at most `within` for the replica to become [ready](SyncStatus::ready).
    /// [`Node::wait_until_ready`](crate::Node::wait_until_ready) waits for all features.
    ///
    /// A node without seeds and data starts a new cluster, and is ready when it has started. Once
    /// [`join`](crate::Node::join) has returned, it is not ready until it has the cluster's data.
    /// [`sync_status`](Database::sync_status) shows what a node is waiting for.
    ///
    /// # Errors
    /// Returns [`CallError::NotReady`] after `within`. Also fails if the store is not enabled or
    /// the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ready(&self, within: Duration) -> Result<(), CallError> {
        let ready = self.wait_for(|kv| kv.is_ready().then_some(()));
        tokio::time::timeout(within, ready)
            .await
            .map_err(|_| CallError::NotReady(Unready::Store))?
    }

    /// Returns the sync state of the replica, what it is waiting for, and how far it lags.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn sync_status(&self) -> Result<SyncStatus, CallError> {
        self.handle
            .call(|node, now| node.protocol().kv().map(|kv| kv.sync_status(now.mono)))
            .await?
            .ok_or(CallError::NoKv)
    }

    /// Prepares the node to leave: refuses further writes, and waits until other replicas have
    /// persisted everything that this one holds. The last node of a cluster has nothing to wait
    /// for.
    ///
    /// # Errors
    /// Returns [`CallError::NotHandedOver`] after `timeout`, and then accepts writes again. Also
    /// fails if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// The handover continues.
    pub async fn hand_over(&self, timeout: Duration) -> Result<(), CallError> {
        self.handle.command(move |stack, cx| stack.hand_over_kv(cx, timeout)).await?;
        match self
            .wait_for(|kv| kv.handover().state().filter(|state| *state != HandoverState::Running))
            .await?
        {
            HandoverState::Complete => Ok(()),
            _ => Err(CallError::NotHandedOver { timeout }),
        }
    }

    /// Reads a key from the local replica. Returns `None` if the key has no value.
    ///
    /// # Errors
    /// Returns [`CallError::Kv`] with [`Refused::ReplicaUnavailable`] if the replica is not
    /// synced and may be missing the key. Also fails if the store is not enabled or the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>, CallError> {
        let key = key.to_owned();
        Ok(self.inspect(move |kv| Entry::get(kv, &key)).await??)
    }

    /// Returns up to `limit` entries whose keys start with `prefix`, in byte order, starting after
    /// the key `after` if given.
    ///
    /// A long listing is read one [`PAGE`] at a time, so it is not a snapshot of one instant.
    ///
    /// # Errors
    /// Returns [`CallError::Kv`] with [`Refused::ReplicaUnavailable`] if the replica is not
    /// synced. Also fails if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Listing, CallError> {
        let mut entries: Vec<Entry> = Vec::new();
        loop {
            let prefix = prefix.to_owned();
            let after = entries.last().map(|last| &*last.key).or(after).map(str::to_owned);
            let count = PAGE.min(limit - entries.len());
            let read =
                move |kv: &Kv| Listing::read(kv, &prefix, after.as_deref(), count, PAGE_BYTES);
            let page = self.inspect(read).await??;
            entries.extend(page.entries);
            if !page.more || entries.len() == limit {
                return Ok(Listing { entries, more: page.more });
            }
        }
    }

    /// Sets the value of a key. Returns once the local replica has stored it; replication continues
    /// in the background.
    ///
    /// # Errors
    /// Fails in the same cases as [`write`](Database::write).
    ///
    /// # Cancel safety
    /// The write may or may not be applied.
    pub async fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> Result<Written, CallError> {
        self.write(Write::new().put(key, value)).await
    }

    /// Deletes a key. Returns once the local replica has stored the tombstone; replication
    /// continues in the background.
    ///
    /// # Errors
    /// Fails with [`Refused::Unknown`] if the key has no value, and in the same cases as
    /// [`write`](Database::write).
    ///
    /// # Cancel safety
    /// The delete may or may not be applied.
    pub async fn delete(&self, key: &str) -> Result<Written, CallError> {
        self.write(Write::new().delete(key)).await
    }

    /// Watches the keys that start with `prefix`. The watch begins with a
    /// [snapshot](WatchEvent::Gap) of them. On a node that is not synced, it waits.
    ///
    /// # Errors
    /// Returns [`CallError::NoKv`] if the store is not enabled.
    pub fn watch(&self, prefix: &str) -> Result<Watch, CallError> {
        self.watch_from(prefix, Cursor::default())
    }

    /// Watches the changes under `prefix` that follow the cursor of [an earlier
    /// watch](Watch::cursor) or of [the replica](Database::cursor). If those are no longer known,
    /// the watch begins with a snapshot.
    ///
    /// # Errors
    /// Returns [`CallError::NoKv`] if the store is not enabled.
    pub fn watch_from(&self, prefix: &str, cursor: Cursor) -> Result<Watch, CallError> {
        let waiters = Arc::clone(self.waiters.ok_or(CallError::NoKv)?);
        Ok(Watch::new(self.handle.commands().clone(), waiters, prefix, cursor))
    }

    /// Returns the cursor from which [a watch](Database::watch_from) gets only future changes.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn cursor(&self) -> Result<Cursor, CallError> {
        self.inspect(|kv| kv.table().cursor()).await
    }

    /// Returns the size, health and counters of the local replica.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn status(&self) -> Result<Status, CallError> {
        self.inspect(Status::of).await
    }

    /// Forces the replica out of a stalled bootstrap or a conflict between databases. This cannot
    /// be undone.
    ///
    /// A replica that is not [readable](SyncState::is_readable) accepts the data that it has as
    /// complete. A readable one merges its database with an independently created one, as after
    /// joining two clusters; for a key in both, the last write wins, and the other is
    /// [kept](Database::overwritten). A node that is searching for its cluster stops doing so,
    /// unless it is readable and has a peer.
    ///
    /// # Errors
    /// Returns [`CallError::MergeWhileCopying`], [`CallError::MergeWhileManual`] or
    /// [`CallError::MergeWhileDiverged`] if the merge is refused. Also fails if the store is not
    /// enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// The merge may or may not have been started.
    pub async fn merge(&self) -> Result<(), CallError> {
        self.handle.command(merge).await?
    }

    /// Returns what [`merge`](Database::merge) would do to the replica now.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn merge_effect(&self) -> Result<MergeEffect, CallError> {
        let now = self.handle.now();
        self.inspect(move |kv| kv.merge_effect(now)).await
    }
}

fn merge(stack: &mut Stack, cx: &mut Context<'_, Stack>) -> Result<(), CallError> {
    match stack.kv().and_then(|kv| CallError::of_merge(kv.merge_effect(cx.now))) {
        Some(refusal) => Err(refusal),
        None => stack.merge_kv(cx).ok_or(CallError::NoKv),
    }
}

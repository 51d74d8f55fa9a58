//! An eventually consistent key-value store, fully replicated on every node: [`Node::kv`](crate::Node::kv).
//!
//! Each node serves reads and writes from its own replica, also during a partition, and the last write wins. The store is not
//! linearizable, and has no locks, elections or unique names.

mod delete;
mod memory;
pub(crate) mod seed_check;
mod watch;
mod write;

pub use self::delete::{DeleteError, DeletePrefix, Deleted};
pub use self::memory::{max_for_memory, memory_for_max};
pub use self::watch::{Seen, Watch};
pub use self::write::{InvalidWrite, Versions, Write};

use crate::error::{CallError, Stopped};
use crate::event::Event;
use crate::handle::Handle;
use bruit_proto::{Context, PeerId};
pub use bruit_stacks::kv::{
    Ack, Awaiting, Config, Counters, Degradation, Expected, MAX_CHANGES, MAX_KEY, MAX_VALUE, MAX_WRITE, Place, Refused, Safe,
    Stage, Stamp, SyncState, SyncStatus,
};
use bruit_stacks::kv::{HandoverState, Kv, Row};
use bruit_stacks::{Full, kv};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The most entries that come at once: a look at them takes the node a fifth of a millisecond. And their bytes, or one: 1 MiB.
pub const PAGE: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// As many rows as a page has.
fn page<'a>(rows: impl Iterator<Item = &'a Row>) -> impl Iterator<Item = &'a Row> {
    let mut left = PAGE_BYTES;
    rows.take(PAGE).take_while(move |row| {
        let fits = left > 0;
        left = left.saturating_sub(row.value().len());
        fits
    })
}

/// Who waits for what the database says.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    writes: Mutex<BTreeMap<u32, oneshot::Sender<(Safe, bool)>>>,
    /// Marked when something changed.
    changed: tokio::sync::watch::Sender<()>,
    /// How often the node has become synced. A watch restarts its snapshot when this changes.
    syncs: AtomicU64,
}

/// The protocol's end of it: gone when the node is.
struct ChangeSender(Arc<Waiters>);

impl ChangeSender {
    fn tell(&self, event: &kv::Event) {
        if *event == kv::Event::Whole {
            self.0.syncs.fetch_add(1, Ordering::Relaxed);
        }
        match event {
            kv::Event::Written { id, safe, done } => {
                let write = self.0.writes.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
                // Nobody waits any more: it is written all the same.
                write.into_iter().for_each(|write| _ = write.send((*safe, *done)));
            }
            kv::Event::Changed(_) | kv::Event::Whole | kv::Event::Apart(_) => self.0.changed.send_modify(|()| ()),
        }
    }
}

impl Drop for ChangeSender {
    fn drop(&mut self) {
        self.0.writes.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.0.changed.send_modify(|()| ());
    }
}

/// Builds the database from its restored rows, which takes seconds for millions of keys.
pub(crate) fn restore(me: PeerId, config: Config, memory_limit: u64, restored: &mut bruit_proto::Restored) -> Kv {
    let mut kv = Kv::new(me, Arc::new(config), Full::take_kv(restored)).expect("its settings are checked at the start");
    kv.limit_memory(memory::cap(memory_limit));
    kv
}

/// Adds a replica to the stack. If the node `has_seeds`, [`seed_check`] must run.
pub(crate) fn add(full: Full, mut part: Kv, has_seeds: bool, waiting: Arc<Waiters>) -> Full {
    part.set_awaiting_seeds(has_seeds);
    let telling = ChangeSender(waiting);
    full.with_kv(part, Box::new(move |event| telling.tell(&event)))
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Vec<u8>,
    /// Its version: what a conditional write is given.
    pub version: Stamp,
    /// How long it still holds, if it has an end.
    pub left: Option<Duration>,
    /// Who brought it to this node; nothing: it was written here, or was on the disk.
    pub via: Option<PeerId>,
}

impl Entry {
    fn new(kv: &Kv, row: &Row) -> Entry {
        Entry {
            key: row.key().into(),
            value: row.value().into(),
            version: row.stamp(),
            left: kv.base().left(row).map(Duration::from_millis),
            via: kv.base().via(row),
        }
    }
}

/// A write that is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The version that all its keys have now.
    pub version: Stamp,
    /// Where it is safe. A node without a data directory has it in memory alone.
    pub safe: Safe,
}

/// How the database is, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// How much of it is here.
    pub stage: Stage,
    /// Its number, by chance; zero: none yet.
    pub id: u64,
    /// Keys that have a value.
    pub keys: usize,
    /// Deleted keys that are remembered.
    pub deleted: usize,
    /// Bytes that all of it takes in memory.
    pub bytes: u64,
    /// The most that it may take.
    pub max: u64,
    /// The sum of all: equal databases have the same.
    pub sum: u64,
    /// Changes that are not on this node's disk yet.
    pub unsaved: usize,
    /// Whether the disk lost what was written last.
    pub failing: bool,
    /// Members that have this database, too.
    pub with: Vec<PeerId>,
    /// Members that have another, which was written apart from this one: see [`Database::merge`].
    pub apart: Vec<PeerId>,
    /// The last writer whose clock was over a minute ahead of this node's, and by how much. One of the two is wrong.
    pub fast_clock: Option<(PeerId, Duration)>,
    /// What this node did for it.
    pub counters: Counters,
}

/// The database, as this node has it.
#[derive(Clone, Copy, Debug)]
pub struct Database<'a> {
    pub(crate) handle: &'a Handle<Full, Event>,
    pub(crate) waiting: Option<&'a Arc<Waiters>>,
}

impl Database<'_> {
    async fn look<R: Send + 'static>(&self, f: impl FnOnce(&Kv) -> R + Send + 'static) -> Result<R, CallError> {
        self.handle.look(move |full| full.kv().map(f)).await?.ok_or(CallError::NoKv)
    }

    async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Kv, &mut Context<'_, Kv>) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.handle.command(move |full, cx| full.in_kv(cx, f)).await?.ok_or(CallError::NoKv)
    }

    /// Waits until `check` returns a value. It is called at once and after each change.
    async fn wait_for<R: Send + 'static>(&self, check: fn(&Kv) -> Option<R>) -> Result<R, CallError> {
        let mut changed = self.waiting.ok_or(CallError::NoKv)?.changed.subscribe();
        loop {
            if let Some(result) = self.look(check).await? {
                return Ok(result);
            }
            changed.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Waits at most `within` for the replica to become [ready](SyncStatus::ready), and returns whether it did.
    ///
    /// A node without seeds and data starts a new cluster and is ready at once. Once [`join`](crate::Node::join) has returned, it
    /// is not ready until it has the cluster's data. [`sync_status`](Database::sync_status) shows what a node is waiting for.
    ///
    /// # Errors
    /// [`CallError`] if the node has no database or has stopped.
    ///
    /// Cancellation: nothing happened.
    pub async fn ready(&self, within: Duration) -> Result<bool, CallError> {
        let ready = self.wait_for(|kv| kv.is_ready().then_some(()));
        tokio::time::timeout(within, ready).await.map_or(Ok(false), |ready| ready.map(|()| true))
    }

    /// The sync state of the replica, what it is waiting for, and how far it lags.
    ///
    /// # Errors
    /// [`CallError`] if the node has no database or has stopped.
    ///
    /// Cancellation: nothing happened.
    pub async fn sync_status(&self) -> Result<SyncStatus, CallError> {
        self.handle.order(|node, now| node.protocol().kv().map(|kv| kv.sync_status(now.mono))).await?.ok_or(CallError::NoKv)
    }

    /// Prepares the node to leave: refuses further writes, and waits until other replicas have persisted everything that this one
    /// holds. The last node of a cluster has nothing to wait for.
    ///
    /// # Errors
    /// [`CallError::NotHandedOver`] after `timeout`, after which writes are accepted again. Or the node has no database, or has
    /// stopped.
    ///
    /// Cancellation: the handover continues.
    pub async fn hand_over(&self, timeout: Duration) -> Result<(), CallError> {
        self.handle.command(move |full, cx| full.hand_over_kv(cx, timeout)).await?;
        match self.wait_for(|kv| kv.handover().filter(|state| *state != HandoverState::Running)).await? {
            HandoverState::Complete => Ok(()),
            _ => Err(CallError::NotHandedOver { timeout }),
        }
    }

    /// What a key has; nothing: no value.
    ///
    /// # Errors
    /// [`CallError::Kv`] with [`Refused::NotWhole`] if it may have a value that is not here yet; or the node has no database, or has
    /// stopped.
    ///
    /// Cancellation: nothing happened.
    pub async fn get(&self, key: &str) -> Result<Option<Entry>, CallError> {
        let key = key.to_owned();
        Ok(self.look(move |kv| kv.get(&key).map(|row| row.map(|row| Entry::new(kv, row)))).await??)
    }

    /// Up to `most` keys that begin like this, in the order of their bytes; those after `after`, if it is given. At most [`PAGE`] come at
    /// once, or about a mebibyte: fewer than `most` are not the end, none are.
    ///
    /// # Errors
    /// As [`get`](Database::get).
    ///
    /// Cancellation: nothing happened.
    pub async fn list(&self, prefix: &str, after: Option<&str>, most: usize) -> Result<Vec<Entry>, CallError> {
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        let rows = move |kv: &Kv| {
            kv.must_be_whole()?;
            let rows = page(kv.base().scan(&prefix, after.as_deref())).take(most);
            Ok::<_, Refused>(rows.map(|row| Entry::new(kv, row)).collect())
        };
        Ok(self.look(rows).await??)
    }

    /// A key is to have this value.
    ///
    /// # Errors
    /// As [`write`](Database::write).
    ///
    /// Cancellation: as there.
    pub async fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> Result<Written, CallError> {
        self.write(Write::new().put(key, value)).await
    }

    /// A key is to have no value.
    ///
    /// # Errors
    /// As [`write`](Database::write); [`Refused::Unknown`] if it has none.
    ///
    /// Cancellation: as there.
    pub async fn delete(&self, key: &str) -> Result<Written, CallError> {
        self.write(Write::new().delete(key)).await
    }

    /// Watches the keys that start with `prefix`: from now on, or `from` the [cursor](Watch::place) of an earlier watch.
    /// `Place::default()` starts with a snapshot. On a node that is not synced, the watch waits.
    ///
    /// # Errors
    /// [`CallError`] if the node has no database or has stopped.
    ///
    /// Cancellation: nothing happened.
    pub async fn watch(&self, prefix: &str, from: Option<Place>) -> Result<Watch, CallError> {
        let waiters = Arc::clone(self.waiting.ok_or(CallError::NoKv)?);
        let place = match from {
            Some(place) => place,
            None => self.look(|kv| kv.base().place()).await?,
        };
        Ok(Watch::new(self.handle.orders().clone(), waiters, prefix, place))
    }

    /// How it is.
    ///
    /// # Errors
    /// [`CallError`] if the node has no database or has stopped.
    ///
    /// Cancellation: nothing happened.
    pub async fn status(&self) -> Result<Status, CallError> {
        self.look(|kv| {
            let (base, (unsaved, failing)) = (kv.base(), kv.unsaved());
            Status {
                stage: kv.stage(),
                id: kv.id(),
                keys: base.len(),
                deleted: base.gone(),
                bytes: base.bytes(),
                max: kv.max(),
                sum: base.sum(),
                unsaved,
                failing,
                with: kv.friends().to_vec(),
                apart: kv.apart().collect(),
                fast_clock: base.fast_clock().map(|(peer, ahead)| (peer, Duration::from_millis(ahead))),
                counters: kv.counters(),
            }
        })
        .await
    }

    /// The operator's override, which cannot be undone.
    ///
    /// A replica that is not [readable](SyncState::is_readable) accepts the data that it has as complete. A readable one merges
    /// its database with an independently created one, as after joining two clusters; for a key in both, the last write wins.
    ///
    /// # Errors
    /// [`CallError`] if the node has no database or has stopped.
    ///
    /// Cancellation: it is said, or not.
    pub async fn merge(&self) -> Result<(), CallError> {
        self.command(Kv::merge).await
    }
}

//! The key-value store on simulated nodes.

use super::{Cluster, RUN_TIMEOUT, SimNode};
use crate::features::kv::Listing;
use crate::features::kv::write::PendingWrite;
use crate::features::kv::{
    Config, Cursor, Entry, LostWrite, PurgeError, PurgeOptions, PurgeProgress, Status, Tombstones,
    Waiters, WatchEvent, Write, Written, purge, watch,
};
use crate::types::error::CallError;
use bruit_proto::Context;
use bruit_stacks::Stack;
use bruit_stacks::kv::Kv;
use bruit_stacks::lifecycle::Unready;
use bruit_stacks::state::Key;
use std::sync::Arc;
use std::time::Duration;

impl Cluster<Stack> {
    /// Enables the key-value store on every node, as [`Builder::kv`](crate::Builder::kv) does with
    /// a data directory.
    ///
    /// # Panics
    /// Panics if the cluster is already running. An invalid configuration causes a panic when the
    /// cluster is first used.
    #[must_use]
    pub fn kv(self, config: impl Into<Arc<Config>>) -> Cluster<Stack> {
        self.with_features(|settings| settings.enable_kv(config.into()))
    }
}

impl SimNode<'_> {
    /// Returns a handle to the node's replica of the key-value store, which [`Cluster::kv`]
    /// enables.
    pub fn kv(&mut self) -> SimDatabase<'_> {
        SimDatabase(self.reborrow())
    }
}

/// The key-value store of a simulated node. It mirrors [`Database`](crate::kv::Database).
#[derive(Debug)]
pub struct SimDatabase<'a>(SimNode<'a>);

impl SimDatabase<'_> {
    fn replica(&self) -> Result<&Kv, CallError> {
        self.0.stack()?.kv().ok_or(CallError::NoKv)
    }

    fn waiters(&self) -> Result<Arc<Waiters>, CallError> {
        self.0.process().extensions.get().cloned().ok_or(CallError::NoKv)
    }

    fn wait(&mut self, mut pending: PendingWrite) -> Result<Written, CallError> {
        let outcome = self.0.wait(|| pending.outcome.try_recv().ok());
        pending.result(outcome)
    }

    /// Waits at most `within` for the replica to become ready.
    ///
    /// # Errors
    /// Fails like [`Database::ready`](crate::kv::Database::ready).
    pub fn ready(&mut self, within: Duration) -> Result<(), CallError> {
        self.replica()?;
        let is_ready = self.0.wait_until(within, |node| {
            node.stack().is_ok_and(|stack| stack.kv().is_some_and(Kv::is_ready))
        });
        if is_ready { Ok(()) } else { Err(CallError::NotReady(Unready::Store)) }
    }

    /// Reads a key from the local replica. Returns `None` if the key has no value.
    ///
    /// # Errors
    /// Fails like [`Database::get`](crate::kv::Database::get).
    pub fn get(&self, key: &str) -> Result<Option<Entry>, CallError> {
        Ok(Entry::get(self.replica()?, key)?)
    }

    /// Returns up to `limit` entries whose keys start with `prefix`, starting after the key
    /// `after` if given.
    ///
    /// # Errors
    /// Fails like [`Database::list`](crate::kv::Database::list).
    pub fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Listing, CallError> {
        Ok(Listing::read(self.replica()?, prefix, after, limit, usize::MAX)?)
    }

    /// Sets the value of a key, and waits until it is on the node's disk.
    ///
    /// # Errors
    /// Fails like [`Database::put`](crate::kv::Database::put).
    pub fn put(&mut self, key: &str, value: impl Into<Vec<u8>>) -> Result<Written, CallError> {
        self.write(Write::new().put(key, value))
    }

    /// Deletes a key, and waits until the tombstone is on the node's disk.
    ///
    /// # Errors
    /// Fails like [`Database::delete`](crate::kv::Database::delete).
    pub fn delete(&mut self, key: &str) -> Result<Written, CallError> {
        self.write(Write::new().delete(key))
    }

    /// Applies all changes of `write` or none, and waits until enough nodes have stored them.
    ///
    /// # Errors
    /// Fails like [`Database::write`](crate::kv::Database::write).
    pub fn write(&mut self, write: Write) -> Result<Written, CallError> {
        let waiters = self.waiters()?;
        let write = write.validate()?;
        let pending = self.0.command(|stack, cx| waiters.submit(stack, cx, write))??;
        pending.map_or(Ok(Written::skipped()), |pending| self.wait(pending))
    }

    pub(super) fn write_shared<R>(
        &mut self,
        write: (&Key, Option<&str>),
        change: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, CallError>,
    ) -> Result<R, CallError> {
        let waiters = self.waiters()?;
        let (result, pending) =
            self.0.command(|stack, cx| waiters.submit_shared(stack, cx, write, change))??;
        if let Some(pending) = pending {
            self.wait(pending)?;
        }
        Ok(result)
    }

    /// Returns the events that a [`Watch`](crate::kv::Watch) of `prefix` would have delivered since
    /// `cursor`, and advances the cursor. `Cursor::default()` starts with a snapshot. A replica
    /// that is not synced has no events.
    ///
    /// # Errors
    /// Fails like [`Database::watch`](crate::kv::Database::watch).
    pub fn watch(&self, prefix: &str, cursor: &mut Cursor) -> Result<Vec<WatchEvent>, CallError> {
        Ok(watch::read_all(self.replica()?, prefix, cursor))
    }

    /// Removes old tombstones, and waits until all live replicas have followed.
    ///
    /// # Errors
    /// Fails like [`Database::purge`](crate::kv::Database::purge).
    ///
    /// # Panics
    /// Panics if the purge does not end within [`RUN_TIMEOUT`].
    pub fn purge(&mut self, options: PurgeOptions) -> Result<PurgeProgress, PurgeError> {
        let id = self.0.command(|stack, cx| purge::start(stack, cx, options))??.status.id;
        let has_ended = self.0.wait_until(RUN_TIMEOUT, |node| {
            node.stack().ok().and_then(|stack| stack.kv()).is_none_or(|kv| purge::has_ended(kv, id))
        });
        assert!(has_ended, "the purge did not end within {RUN_TIMEOUT:?} of virtual time");
        purge::result(self.0.stack()?, id)
    }

    /// Returns the size of the tombstones, and the purge horizon.
    ///
    /// # Errors
    /// Fails like [`Database::tombstones`](crate::kv::Database::tombstones).
    pub fn tombstones(&self) -> Result<Tombstones, CallError> {
        self.replica().map(Tombstones::of)
    }

    /// Returns the writes that purges and automatic merges have discarded on this node.
    ///
    /// # Errors
    /// Fails like [`Database::lost`](crate::kv::Database::lost).
    pub fn lost(&self) -> Result<Vec<LostWrite>, CallError> {
        Ok(self.replica()?.table().lost().collect())
    }

    /// Returns the size, health and counters of the replica.
    ///
    /// # Errors
    /// Fails like [`Database::status`](crate::kv::Database::status).
    pub fn status(&self) -> Result<Status, CallError> {
        self.replica().map(Status::of)
    }
}

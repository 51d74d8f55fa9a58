//! A cache of the shared keys in the key-value store, and the writes that have not been passed to
//! the store yet.

use crate::{Key, Value};
use bruit_data_structures::Hlc;
use bruit_proto::PeerId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The last write to a shared key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedWrite {
    /// The timestamp of the write.
    pub stamp: Hlc,
    /// The node that made the write.
    pub writer: PeerId,
    /// The value, or `None` if the key was removed.
    pub value: Option<Arc<str>>,
}

impl SharedWrite {
    /// Returns the write by `writer` that produced `value`.
    pub(crate) fn from_value(writer: PeerId, value: &Value) -> SharedWrite {
        SharedWrite {
            stamp: value.stamp.unwrap_or_default(),
            writer,
            value: Some(Arc::clone(&value.value)),
        }
    }

    fn order(&self) -> (Hlc, PeerId) {
        (self.stamp, self.writer)
    }
}

/// The shared keys of the key-value store. The cache stays empty on a node without a store.
#[derive(Debug, Default)]
pub(crate) struct StoreCache {
    /// The values, and tombstones for removed keys that some node still publishes.
    cached: BTreeMap<Key, Cached>,
    /// The writes to pass to the store, which takes them after each turn. `None` until a store is
    /// attached.
    pending: Option<BTreeMap<Key, SharedWrite>>,
    /// Whether all shared keys must be reloaded from the store.
    needs_reload: bool,
    /// The store may have purged its tombstones up to this timestamp.
    horizon: Hlc,
}

#[derive(Debug)]
enum Cached {
    /// A value and its writer. The value's version is its wall-clock timestamp in milliseconds,
    /// which increases like a version and is the same at all nodes.
    Value(PeerId, Value),
    Tombstone(Hlc, PeerId),
}

impl Cached {
    fn order(&self) -> (Hlc, PeerId) {
        match self {
            Cached::Value(writer, value) => (value.stamp.unwrap_or_default(), *writer),
            Cached::Tombstone(stamp, writer) => (*stamp, *writer),
        }
    }
}

impl StoreCache {
    /// The maximum number of cached keys: 65,536, or about 60 MB at the maximum key and value size.
    pub(crate) const MAX: usize = 1 << 16;

    pub(crate) fn len(&self) -> usize {
        self.cached.len() + self.pending.as_ref().map_or(0, BTreeMap::len)
    }

    pub(crate) fn request_reload(&mut self) {
        self.needs_reload = true;
    }

    pub(crate) fn take_reload_request(&mut self) -> bool {
        std::mem::take(&mut self.needs_reload)
    }

    pub(crate) fn set_horizon(&mut self, horizon: Hlc) {
        self.horizon = horizon;
    }

    /// Starts collecting writes for the store. Returns `true` on the first call.
    pub(crate) fn attach(&mut self) -> bool {
        let new = self.pending.is_none();
        self.pending.get_or_insert_default();
        new
    }

    pub(crate) fn take_pending(&mut self) -> BTreeMap<Key, SharedWrite> {
        self.pending.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Queues a write that the store may lack. Does nothing if no store is attached.
    pub(crate) fn queue_write(&mut self, key: &Key, write: impl FnOnce() -> SharedWrite) {
        if let Some(pending) = &mut self.pending {
            pending.insert(key.clone(), write());
        }
    }

    pub(crate) fn has_room(&self, key: &Key) -> bool {
        self.cached.len() < StoreCache::MAX || self.cached.contains_key(key)
    }

    /// Records a write unless a later one is cached. A removal leaves a tombstone only if the key
    /// `is_published` by some node.
    ///
    /// A tombstone that the store has purged does not hide a value of the store, which can get an
    /// older one from a merge with another database.
    pub(crate) fn put(&mut self, key: &Key, write: &SharedWrite, is_published: bool) {
        let is_superseded = self.cached.get(key).is_some_and(|cached| match cached {
            Cached::Tombstone(at, _) if *at <= self.horizon && write.value.is_some() => false,
            _ => cached.order() > write.order(),
        });
        if is_superseded {
            return;
        }
        let cached = match &write.value {
            Some(value) => {
                let value = Value {
                    value: Arc::clone(value),
                    version: write.stamp.wall().0,
                    stamp: Some(write.stamp),
                };
                Cached::Value(write.writer, value)
            }
            None if is_published => Cached::Tombstone(write.stamp, write.writer),
            None => return drop(self.cached.remove(key)),
        };
        self.cached.insert(key.clone(), cached);
    }

    /// Returns the cached value of `key` if it has the given timestamp and writer.
    pub(crate) fn value(&self, key: &Key, order: (Hlc, PeerId)) -> Option<&Value> {
        match self.cached.get(key)? {
            Cached::Value(writer, value) if (value.stamp?, *writer) == order => Some(value),
            _ => None,
        }
    }

    /// Returns the timestamp and writer of the cached value of `key`.
    pub(crate) fn latest(&self, key: &Key) -> Option<(Hlc, PeerId)> {
        self.cached.get(key).filter(|cached| matches!(cached, Cached::Value(..))).map(Cached::order)
    }

    /// Returns whether a published value is redundant: the key has since been removed, or the value
    /// is a copy of the store's, possibly republished by a node other than its writer.
    pub(crate) fn covers(&self, key: &Key, value: &Value) -> bool {
        match self.cached.get(key) {
            Some(Cached::Value(_, cached)) => {
                cached.stamp == value.stamp && cached.value == value.value
            }
            Some(Cached::Tombstone(at, _)) => Some(*at) >= value.stamp,
            None => false,
        }
    }

    /// Returns whether the store has this value, a later value or a later removal.
    pub(crate) fn has(&self, key: &Key, value: &Value) -> bool {
        self.cached.get(key).is_some_and(|cached| Some(cached.order().0) >= value.stamp)
    }

    /// Returns the values in key order, starting after `from`.
    pub(crate) fn values(
        &self,
        from: Option<&Key>,
    ) -> impl Iterator<Item = (&Key, PeerId, &Value)> {
        let from = from.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        self.cached.range::<Key, _>((from, std::ops::Bound::Unbounded)).filter_map(
            |(key, cached)| match cached {
                Cached::Value(writer, value) => Some((key, *writer, value)),
                Cached::Tombstone(..) => None,
            },
        )
    }

    /// Drops the entries that other nodes wrote in a namespace, and requests a reload. Returns
    /// their keys and writers.
    pub(crate) fn forget(&mut self, me: PeerId, namespace: &str) -> Vec<(Key, PeerId)> {
        let mut gone = Vec::new();
        self.cached.retain(|key, cached| {
            let writer = cached.order().1;
            let stays = &*key.namespace != namespace || writer == me;
            if !stays {
                gone.push((key.clone(), writer));
            }
            stays
        });
        self.needs_reload |= !gone.is_empty();
        gone
    }
}

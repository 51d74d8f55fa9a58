//! Writes values to the table, and tracks which value of each shared key is visible.

use super::{KeyChanges, Table};
use crate::endpoint::{Endpoint, EndpointFull, Status};
use crate::store_cache::{SharedWrite, StoreCache};
use crate::{Cx, Delta, Event, Key, Value};
use bruit_proto::{PeerId, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of keys whose text is shared between endpoints. The keys that all nodes have are
/// among the first to be written.
const MAX_INTERNED: usize = 32;

/// The first keys that were written, each with its first value. Endpoints that have the same text
/// share its allocation.
#[derive(Debug, Default)]
pub(super) struct Interner(BTreeMap<Key, Arc<str>>);

impl Interner {
    fn intern(&mut self, key: &Key, value: Value) -> (Key, Value) {
        match self.0.get_key_value(key) {
            Some((key, text)) if *text == value.value => {
                (key.clone(), Value { value: Arc::clone(text), ..value })
            }
            Some((key, _)) => (key.clone(), value),
            None => {
                if self.0.len() < MAX_INTERNED && !key.is_shared() {
                    self.0.insert(key.clone(), Arc::clone(&value.value));
                }
                (key.clone(), value)
            }
        }
    }
}

impl Table {
    /// Returns the writer and latest value of a shared key. The writer's id breaks ties between
    /// timestamps.
    pub(crate) fn visible(&self, key: &Key) -> Option<(PeerId, &Value)> {
        let latest = self.visible.get(key)?;
        let cached = self.store_cache.value(key, *latest);
        Some((latest.1, cached.or_else(|| self.entries.get(latest.1)?.endpoint.get(key))?))
    }

    pub(crate) fn store_cache(&self) -> &StoreCache {
        &self.store_cache
    }

    /// Returns the cache for queueing writes. Its values must only be modified through
    /// [`cache_write`](Table::cache_write).
    pub(crate) fn store_cache_mut(&mut self) -> &mut StoreCache {
        &mut self.store_cache
    }

    /// Returns whether a write from the store is acceptable: its timestamp is not too far ahead, it
    /// satisfies its schema, and the cache has room.
    pub(crate) fn accepts_stored(&mut self, cx: Cx, key: &Key, write: &SharedWrite) -> bool {
        if !self.validator.accepts_stamp(write.stamp, cx.wall) {
            return false;
        }
        let Some(text) = &write.value else { return true };
        let value = Value { value: text.clone(), version: 0, stamp: Some(write.stamp) };
        let is_valid = self.validator.accepts_stored(write.writer, key, &value, cx.now);
        let has_room = self.store_cache.has_room(key);
        self.full += u64::from(!has_room);
        is_valid && has_room
    }

    /// Caches a write of the key-value store, and updates the key's visible value.
    pub(crate) fn cache_write(&mut self, key: &Key, write: &SharedWrite) {
        let is_published = self.published(key).next().is_some();
        self.store_cache.put(key, write, is_published);
        self.update_visible(key);
    }

    /// Returns all shared keys.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &Key> {
        self.visible.keys()
    }

    /// Stores a value in the endpoint of `node`. Returns whether it is now the visible value of its
    /// key.
    pub(crate) fn put(
        &mut self,
        node: PeerId,
        key: &Key,
        value: Value,
    ) -> Result<bool, EndpointFull> {
        let stamp = value.stamp.unwrap_or_default();
        let text = Arc::clone(&value.value);
        let is_covered = self.store_cache.covers(key, &value);
        let (interned, value) = self.interner.intern(key, value);
        self.change(node, |endpoint| endpoint.put(interned, value)).unwrap_or(Ok(()))?;
        if !key.is_shared() {
            return Ok(true);
        }
        if is_covered {
            return Ok(false);
        }
        let visible = self.visible.entry(key.clone()).or_insert((stamp, node));
        let latest = (stamp, node) >= *visible || mutant("the earliest stamp is shown");
        if latest {
            *visible = (stamp, node);
            self.store_cache.queue_write(key, || SharedWrite {
                stamp,
                writer: node,
                value: Some(text),
            });
        }
        Ok(latest)
    }

    /// Recomputes the visible value of each shared key of a dropped endpoint.
    pub(super) fn update_visible_keys(&mut self, gone: &Endpoint) {
        for (key, _) in gone.values() {
            self.update_visible(key);
        }
    }

    /// Recomputes the visible value of a shared key from all endpoints and the store.
    fn update_visible(&mut self, key: &Key) {
        if !key.is_shared() {
            return;
        }
        let candidates = self.published(key).filter(|entry| !self.store_cache.covers(key, entry.1));
        let stamps = candidates.filter_map(|(node, value)| Some((value.stamp?, node)));
        match stamps.chain(self.store_cache.latest(key)).max() {
            Some(latest) => self.visible.insert(key.clone(), latest),
            None => self.visible.remove(key),
        };
    }

    /// Returns the values that nodes publish under `key`.
    pub(crate) fn published(&self, key: &Key) -> impl Iterator<Item = (PeerId, &Value)> {
        self.entries.iter().filter_map(|(node, entry)| Some((node, entry.endpoint.get(key)?)))
    }

    /// Returns the nodes that publish `key`, from the oldest write to the latest.
    pub(crate) fn writers(&self, key: &Key) -> Vec<PeerId> {
        let mut all: Vec<_> =
            self.published(key).map(|(node, value)| (value.stamp, node)).collect();
        all.sort();
        all.into_iter().map(|(_, node)| node).collect()
    }

    /// Returns whether the value that `node` publishes under `key` is the visible one.
    pub(crate) fn is_visible(&self, node: PeerId, key: &Key) -> bool {
        self.visible.get(key).is_none_or(|visible| visible.1 == node)
    }

    /// Removes `key` from the endpoint of `node`.
    pub(crate) fn remove_key(&mut self, node: PeerId, key: &Key) {
        self.change(node, |endpoint| endpoint.remove(key));
        self.update_visible(key);
    }

    /// Updates the visible value of `key` after the value of `node` was dropped. Returns whether
    /// that value was the visible one.
    pub(super) fn hide(&mut self, node: PeerId, key: &Key) -> bool {
        let visible = self.is_visible(node, key);
        self.update_visible(key);
        visible
    }

    /// Drops the cached store values that other nodes wrote in a namespace. Returns their writers.
    pub(crate) fn forget_cached(&mut self, namespace: &str) -> BTreeSet<PeerId> {
        let gone = self.store_cache.forget(self.me, namespace);
        for (key, _) in gone.iter() {
            self.update_visible(key);
        }
        gone.into_iter().map(|(_, writer)| writer).collect()
    }

    /// Drops the values that other nodes published in a namespace. Returns their writers.
    pub(crate) fn forget(&mut self, namespace: &str) -> Vec<PeerId> {
        let me = self.me;
        let mut gone = Vec::new();
        for node in self.entries.iter().map(|x| x.0).filter(|node| *node != me).collect::<Vec<_>>()
        {
            let Some(old) = self.entries.get(node).map(|entry| entry.endpoint.clone()) else {
                continue;
            };
            if old.status != Status::Removed
                && self.change(node, |endpoint| endpoint.forget(namespace)) == Some(true)
            {
                self.update_visible_keys(&old);
                gone.push(node);
            }
        }
        gone
    }

    /// Restores the dropped values of a namespace from a delta of the known generation. Reports
    /// those that become visible.
    pub(crate) fn restore(&mut self, cx: Cx, delta: &Delta, namespace: &str) {
        let node = delta.node;
        for (key, value) in delta.values.iter().filter(|x| &*x.0.namespace == namespace) {
            let absent = self.entries.get(delta.node).is_some_and(|entry| {
                entry.endpoint.heart_beat.generation == delta.generation
                    && entry.endpoint.get(key).is_none()
                    && !entry.endpoint.is_removed(key, value)
            });
            if absent
                && self.validator.accepts(node, key, value, cx.now, cx.wall)
                && self.put(node, key, value.clone()) == Ok(true)
            {
                cx.notify(Event::Changed { node, key: key.clone(), value: value.value.clone() });
            }
        }
    }

    /// Returns the values of `node` that reads return: its own keys, and the shared keys that it
    /// wrote last.
    pub(crate) fn visible_values(&self, node: PeerId) -> Vec<(Key, Arc<str>)> {
        let values = self.get(node).into_iter().flat_map(|entry| entry.endpoint.values());
        values
            .filter_map(|(key, _)| Some((key, self.read(node, key)?)))
            .filter(|(key, _)| self.is_visible(node, key))
            .map(|(key, value)| (key.clone(), Arc::clone(&value.value)))
            .collect()
    }

    /// Returns the keys of `before`, an earlier result of
    /// [`visible_values`](Table::visible_values), whose value is gone.
    pub(crate) fn vanished(&self, node: PeerId, before: Vec<(Key, Arc<str>)>) -> Vec<Key> {
        let gone = before
            .into_iter()
            .filter(|(key, old)| self.read(node, key).is_none_or(|value| value.value != *old));
        gone.map(|(key, _)| key).collect()
    }

    /// Returns the visible value of a shared key, or the value of one of `node`'s own keys.
    fn read(&self, node: PeerId, key: &Key) -> Option<&Value> {
        if key.is_shared() {
            self.visible(key).map(|(_, value)| value)
        } else {
            self.get(node)?.endpoint.get(key)
        }
    }
}

// The events for changes of the table.
impl Table {
    pub(crate) fn notify_keys(&self, cx: Cx, node: PeerId, keys: KeyChanges) {
        for (key, value) in keys.changed {
            cx.notify(Event::Changed { node, key, value });
        }
        for key in keys.gone {
            self.notify_key_removed(cx, node, key);
        }
    }

    /// Emits the events for a node that was removed or has expired, and for the keys that vanished
    /// with it.
    pub(crate) fn notify_node_removed(&self, cx: Cx, node: PeerId, keys: Vec<Key>) {
        cx.notify(Event::Removed(node));
        for key in keys {
            self.notify_key_removed(cx, node, key);
        }
    }

    /// Emits the event for a key that `node` no longer publishes. For a shared key, it contains the
    /// value that is now visible.
    pub(crate) fn notify_key_removed(&self, cx: Cx, node: PeerId, key: Key) {
        let visible = self.visible(&key).map(|(writer, value)| (writer, value.value.clone()));
        let (node, value) = visible.unwrap_or_else(|| (node, "".into()));
        cx.notify(Event::Changed { node, key, value });
    }
}

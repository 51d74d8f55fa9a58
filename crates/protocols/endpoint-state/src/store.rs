//! Shared keys on a node that runs the key-value store.
//!
//! The store holds the shared keys. While some members lack the store, each key is also published
//! in endpoint state for them: by its writer or, if the writer is gone, by the next node in id
//! order that has the store.

use crate::endpoint::{Endpoint, Status};
use crate::event::Event;
use crate::remove::NotRemoved;
use crate::state::State;
use crate::store_cache::SharedWrite;
use crate::value::{Key, Value};
use bruit_data_structures::Hlc;
use bruit_proto::{Context, PeerId};
use std::collections::BTreeMap;

/// The number of shared keys checked for mirroring in one call. It equals the number of values that
/// a node can publish.
const MIRROR_BATCH: usize = 256;

/// The status of the key-value store that holds this node's shared keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreStatus {
    /// The members with endpoint state that have no store or a different database, sorted by id.
    pub without: Vec<PeerId>,
    /// The key under which a node announces that it runs the store.
    pub mark: &'static str,
    /// Whether the store has reached its size limit.
    pub full: bool,
    /// Whether the store is synced and persisted, and all members have had it for some time. Its
    /// keys then need not be published in endpoint state.
    pub settled: bool,
}

/// The connection to the key-value store that holds shared keys.
#[derive(Debug, Default)]
pub(crate) struct StoreLink {
    /// The status of the store, if there is one.
    status: Option<StoreStatus>,
    /// The last key that was checked for mirroring to members without the store.
    mirror_cursor: Option<Key>,
    /// The values that commands have set since the store last took the writes.
    commands: BTreeMap<Key, Value>,
    /// The values from commands among the writes that the store has just taken.
    submitted: BTreeMap<Key, Value>,
}

impl StoreLink {
    pub(crate) fn is_present(&self) -> bool {
        self.status.is_some()
    }

    pub(crate) fn record_command(&mut self, key: &Key, value: &Value) {
        if self.is_present() && key.is_shared() {
            self.commands.insert(key.clone(), value.clone());
        }
    }
}

impl State {
    /// Takes the writes to shared keys that the store must be given: those made since the last
    /// call, locally or by members without the store. The first call returns all shared keys.
    pub fn take_shared_writes(&mut self) -> BTreeMap<Key, SharedWrite> {
        if self.table.store_cache.attach() {
            for key in self.table.shared().cloned().collect::<Vec<_>>() {
                if let Some(write) = self
                    .table
                    .visible(&key)
                    .map(|(writer, value)| SharedWrite::from_value(writer, value))
                {
                    self.table.store_cache.queue_write(&key, || write);
                }
            }
        }
        self.store.submitted = std::mem::take(&mut self.store.commands);
        self.table.store_cache.take_pending()
    }

    /// Returns whether all shared keys must be reloaded through
    /// [`apply_store_changes`](State::apply_store_changes), and clears the request.
    pub fn take_reload_request(&mut self) -> bool {
        std::mem::take(&mut self.table.store_cache.needs_reload)
    }

    /// Returns the shared keys for which a node, live or not, publishes a value in its own state. A
    /// key appears once for each such node, even if it has since been removed from the store.
    pub fn published_shared_keys(&self) -> impl Iterator<Item = &Key> {
        let values = self.nodes().flat_map(|(_, endpoint)| endpoint.values());
        values.map(|(key, _)| key).filter(|key| key.is_shared())
    }

    /// Sets the timestamp up to which the store purges tombstones. Later writes to shared keys get
    /// higher timestamps, even if the wall clock is behind.
    pub fn set_store_horizon(&mut self, horizon: Hlc) {
        self.hlc = self.hlc.max(horizon);
        self.table.store_cache.horizon = horizon;
    }

    /// Applies changes to shared keys from the store. If `is_reload` is set, `changes` is complete,
    /// and other keys are removed. Values that violate their schema are ignored.
    ///
    /// If a removal supersedes a value that a command has just set, the value is set again with a
    /// later timestamp.
    pub fn apply_store_changes(
        &mut self,
        cx: &mut Context<'_, Self>,
        changes: impl IntoIterator<Item = (Key, SharedWrite)>,
        is_reload: bool,
    ) {
        let mut removed = Vec::new();
        let mut changes = changes.into_iter().collect::<BTreeMap<Key, SharedWrite>>();
        if is_reload {
            let gone = self
                .table
                .store_cache
                .values(None)
                .filter(|cached| !changes.contains_key(cached.0));
            let gone = gone.map(|(key, writer, value)| {
                (key.clone(), SharedWrite { value: None, ..SharedWrite::from_value(writer, value) })
            });
            changes.extend(gone.collect::<Vec<_>>());
        }
        for (key, write) in changes {
            let known = self.table.visible(&key).is_some_and(|(_, value)| {
                value.stamp == Some(write.stamp)
                    && write.value.as_ref().is_some_and(|text| *text == value.value)
            });
            if !known && !self.accepts_write(cx, &key, &write) {
                continue;
            }
            // The store keeps tombstones without their keys, so the clock may have missed this one.
            if write.value.is_none()
                && let Some(value) = self.store.submitted.remove(&key)
                && self.set_in(cx, &key.namespace, &key.name, &value.value).is_ok()
            {
                continue;
            }
            self.apply_write(cx, &key, &write);
            if write.value.is_none()
                && self.own().get(&key).is_some_and(|own| own.stamp <= Some(write.stamp))
            {
                removed.push(key);
            }
        }
        self.withdraw_with_tombstones(cx, &removed);
    }

    /// Caches a write that the store has or will receive, and emits an event if the visible value
    /// or its writer changes.
    fn apply_write(&mut self, cx: &mut Context<'_, Self>, key: &Key, write: &SharedWrite) {
        let before =
            self.table.visible(key).map(|(writer, value)| SharedWrite::from_value(writer, value));
        self.table.cache_write(key, write);
        match (
            before,
            self.table.visible(key).map(|(writer, value)| SharedWrite::from_value(writer, value)),
        ) {
            (None, None) => {}
            (Some(old), None) => self.notify_key_removed(cx, old.writer, key.clone()),
            (Some(old), Some(new))
                if old.value == new.value
                    && (old.writer == new.writer || old.stamp == new.stamp) => {}
            (_, Some(new)) => {
                cx.notify(Event::Changed {
                    node: new.writer,
                    key: key.clone(),
                    value: new.value.unwrap_or_default(),
                });
            }
        }
    }

    /// Returns whether a write from the store is acceptable: its timestamp is not too far ahead, it
    /// satisfies its schema, and the cache has room.
    fn accepts_write(&mut self, cx: &Context<'_, Self>, key: &Key, write: &SharedWrite) -> bool {
        if self.hlc.witness(write.stamp, cx.wall).is_err() {
            self.counters.too_far += 1;
            return false;
        }
        let Some(text) = &write.value else { return true };
        let value = Value { value: text.clone(), version: 0, stamp: Some(write.stamp) };
        let is_valid =
            text.len() <= Value::MAX && self.validator.admits(write.writer, key, &value, cx.now);
        self.counters.breaches += u64::from(!is_valid);
        let room = self.table.store_cache.has_room(key);
        self.table.full += u64::from(!room);
        is_valid && room
    }

    /// Updates the status of the store, and publishes or withdraws shared keys accordingly. Call
    /// this about once a second.
    pub fn set_store_status(&mut self, cx: &mut Context<'_, Self>, status: StoreStatus) {
        let settled = status.settled && status.without.is_empty();
        let status = self.store.status.insert(status);
        if !status.without.is_empty() {
            self.mirror_shared_keys(cx);
        } else if settled && self.is_running() {
            let own = self
                .own()
                .values()
                .filter(|(key, value)| key.is_shared() && self.table.store_cache.has(key, value));
            let own: Vec<Key> = own.map(|x| x.0.clone()).collect();
            self.withdraw(cx, &own);
        }
    }

    /// Returns the state of every node, including the shared keys that it wrote to the store. A
    /// node that was removed or has expired appears with those keys only.
    pub fn snapshot(&self) -> BTreeMap<PeerId, Endpoint> {
        let present = self.nodes().filter(|(_, endpoint)| endpoint.status != Status::Removed);
        let mut all: BTreeMap<PeerId, Endpoint> =
            present.map(|(node, endpoint)| (node, endpoint.clone())).collect();
        for (key, writer, value) in self.table.store_cache.values(None) {
            all.entry(writer).or_default().insert_unchecked(key, value);
        }
        all
    }

    /// Returns the entry of [`snapshot`](State::snapshot) for one node.
    pub fn snapshot_of(&self, node: PeerId) -> Option<Endpoint> {
        let mut endpoint =
            self.endpoint(node).filter(|endpoint| endpoint.status != Status::Removed).cloned();
        for (key, _, value) in self.table.store_cache.values(None).filter(|cached| cached.1 == node)
        {
            endpoint.get_or_insert_default().insert_unchecked(key, value);
        }
        endpoint
    }

    /// Checks whether `text` may be written to a shared key in the store. `None` stands for a
    /// removal.
    ///
    /// # Errors
    /// Returns a human-readable reason if the value is invalid, or if a member without the store
    /// would keep publishing the key.
    pub fn check_shared_write(
        &mut self,
        cx: &Context<'_, Self>,
        key: &Key,
        text: Option<&str>,
    ) -> Result<(), String> {
        let Some(text) = text else {
            let publisher = self.remaining_publisher(key);
            return publisher.map_or(Ok(()), |writer| {
                Err(NotRemoved::Elsewhere { key: key.clone(), writer }.to_string())
            });
        };
        let value = Value { value: text.into(), version: 0, stamp: None };
        self.check(cx, key, &value, self.config.value).map_err(|refused| refused.to_string())
    }

    /// Returns whether shared keys are written only to the store, because all members have it.
    pub(crate) fn uses_store_only(&self) -> bool {
        self.store.status.as_ref().is_some_and(|status| status.without.is_empty())
    }

    /// Publishes keys of the store for the members that lack it. Each call checks the next batch of
    /// keys.
    fn mirror_shared_keys(&mut self, cx: &mut Context<'_, Self>) {
        let mut checked = 0;
        let mut unpublished = Vec::new();
        let mut last = None;
        for (key, writer, value) in
            self.table.store_cache.values(self.store.mirror_cursor.as_ref()).take(MIRROR_BATCH)
        {
            checked += 1;
            last = Some(key.clone());
            let is_current = |(_, other): (PeerId, &Value)| other.stamp >= value.stamp;
            if self.is_publisher_for(cx, writer) && !self.table.published(key).any(is_current) {
                unpublished.push((key.clone(), value.clone()));
            }
        }
        self.store.mirror_cursor = if checked == MIRROR_BATCH { last } else { None };
        self.republish_all(cx, &unpublished);
    }

    /// Returns whether this node must publish the keys of `writer`: it is the writer, or the writer
    /// is no longer a member and this node is the next in id order that has the store.
    fn is_publisher_for(&self, cx: &Context<'_, Self>, writer: PeerId) -> bool {
        let lacks = |peer: &PeerId| {
            self.store
                .status
                .as_ref()
                .is_some_and(|status| status.without.binary_search(peer).is_ok())
        };
        if writer == self.me || (cx.peers.is_member(writer) && !self.is_stateless(writer)) {
            return writer == self.me;
        }
        let after = |peer: PeerId| peer.0.wrapping_sub(writer.0).wrapping_sub(1);
        let mut ring = std::iter::successors(cx.peers.next(writer), |peer| cx.peers.next(*peer))
            .take(cx.peers.len() as usize);
        ring.find(|peer| !lacks(peer) && !self.is_stateless(*peer))
            .is_none_or(|first| after(self.me) < after(first))
    }

    /// Writes a shared key only to the store. Returns its version, or `None` if the store or the
    /// cache is full.
    pub(crate) fn write_to_store(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: Key,
        write: SharedWrite,
    ) -> Option<u64> {
        if self.store.status.as_ref().is_some_and(|status| status.full)
            || !self.table.store_cache.has_room(&key)
        {
            return None;
        }
        self.apply_write(cx, &key, &write);
        let version = write.stamp.wall().0;
        self.table.store_cache.queue_write(&key, || write);
        Some(version)
    }

    /// Returns a node, live or not, that would keep publishing `key` after its removal from the
    /// store.
    fn remaining_publisher(&self, key: &Key) -> Option<PeerId> {
        let status = self.store.status.as_ref()?;
        let lacks_store = |node| {
            status.without.binary_search(&node).is_ok() || self.get(node, status.mark).is_none()
        };
        self.table
            .published(key)
            .map(|published| published.0)
            .find(|node| *node != self.me && lacks_store(*node))
    }

    /// Removes a shared key from the store. Fails with the id of a node that lacks the store and
    /// still publishes the key.
    pub(crate) fn remove_from_store(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &Key,
    ) -> Result<(), PeerId> {
        if let Some(node) = self.remaining_publisher(key) {
            return Err(node);
        }
        self.store.commands.remove(key);
        let stamp = self.hlc.tick(cx.wall);
        let write = SharedWrite { stamp, writer: self.me, value: None };
        self.apply_write(cx, key, &write);
        self.table.store_cache.queue_write(key, || write);
        if self.own().get(key).is_some() {
            self.withdraw_with_tombstones(cx, std::slice::from_ref(key));
        }
        Ok(())
    }
}

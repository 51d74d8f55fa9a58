//! Shared keys on a node that runs the key-value store.
//!
//! The store holds the shared keys. While some members lack the store, each key is also published
//! in endpoint state for them: by its writer or, if the writer is gone, by the next node in id
//! order that has the store.

use crate::{Cx, Endpoint, Event, Key, NotRemoved, Refused, SharedWrite, Table, Value};
use bruit_proto::{PeerId, Peers};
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

/// What the status of the store requires of the local node's state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    None,
    /// Publish these values for the members without the store.
    Publish(Vec<(Key, Value)>),
    /// Stop publishing these keys, which all members read from the store.
    Withdraw(Vec<Key>),
}

impl StoreLink {
    pub(crate) fn is_present(&self) -> bool {
        self.status.is_some()
    }

    /// Returns whether shared keys are written only to the store, because all members have it.
    pub(crate) fn is_on_all_members(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.without.is_empty())
    }

    pub(crate) fn record_command(&mut self, key: &Key, value: &Value) {
        if self.is_present() && key.is_shared() {
            self.commands.insert(key.clone(), value.clone());
        }
    }

    /// Takes the writes that the store must be given. The first call returns all shared keys.
    pub(crate) fn take_writes(&mut self, table: &mut Table) -> BTreeMap<Key, SharedWrite> {
        if table.store_cache_mut().attach() {
            for key in table.shared().cloned().collect::<Vec<_>>() {
                if let Some(write) = visible_write(table, &key) {
                    table.store_cache_mut().queue_write(&key, || write);
                }
            }
        }
        self.submitted = std::mem::take(&mut self.commands);
        table.store_cache_mut().take_pending()
    }

    /// Takes the value that a command has just set, if `write` removes it. The store keeps
    /// tombstones without their keys, so the clock may have missed this one.
    pub(crate) fn take_overruled(&mut self, key: &Key, write: &SharedWrite) -> Option<Value> {
        if write.value.is_none() { self.submitted.remove(key) } else { None }
    }

    pub(crate) fn set_status(&mut self, cx: Cx, table: &Table, status: StoreStatus) -> Duty {
        let status = self.status.insert(status);
        if !status.without.is_empty() {
            return Duty::Publish(self.unpublished(cx.peers, table));
        }
        if !status.settled {
            return Duty::None;
        }
        let own = table.endpoint(table.me()).into_iter().flat_map(Endpoint::values);
        let stored = own.filter(|(key, it)| key.is_shared() && table.store_cache().has(key, it));
        Duty::Withdraw(stored.map(|(key, _)| key.clone()).collect())
    }

    /// Returns keys of the store that this node must publish for the members that lack it. Each
    /// call checks the next batch of keys.
    fn unpublished(&mut self, peers: &dyn Peers, table: &Table) -> Vec<(Key, Value)> {
        let mut checked = 0;
        let mut unpublished = Vec::new();
        let mut last = None;
        for (key, writer, value) in
            table.store_cache().values(self.mirror_cursor.as_ref()).take(MIRROR_BATCH)
        {
            checked += 1;
            last = Some(key.clone());
            let is_current = |(_, other): (PeerId, &Value)| other.stamp >= value.stamp;
            if self.is_publisher_for(peers, table, writer) && !table.published(key).any(is_current)
            {
                unpublished.push((key.clone(), value.clone()));
            }
        }
        self.mirror_cursor = if checked == MIRROR_BATCH { last } else { None };
        unpublished
    }

    /// Returns whether this node must publish the keys of `writer`: it is the writer, or the writer
    /// is no longer a member and this node is the next in id order that has the store.
    fn is_publisher_for(&self, peers: &dyn Peers, table: &Table, writer: PeerId) -> bool {
        let without = self.status.as_ref().map_or(&[][..], |status| &status.without);
        let lacks = |peer: &PeerId| without.binary_search(peer).is_ok();
        if writer == table.me()
            || (peers.is_member(writer) && !table.partners().is_stateless(writer))
        {
            return writer == table.me();
        }
        let after = |peer: PeerId| peer.0.wrapping_sub(writer.0).wrapping_sub(1);
        let mut ring = std::iter::successors(peers.next(writer), |peer| peers.next(*peer))
            .take(peers.len() as usize);
        ring.find(|peer| !lacks(peer) && !table.partners().is_stateless(*peer))
            .is_none_or(|first| after(table.me()) < after(first))
    }

    /// Writes a shared key only to the store, unless it or the cache is full. Returns the version.
    pub(crate) fn write(
        &mut self,
        cx: Cx,
        table: &mut Table,
        key: &Key,
        value: &Value,
    ) -> Result<u64, Refused> {
        if self.status.as_ref().is_some_and(|it| it.full) || !table.store_cache().has_room(key) {
            return Err(Refused::Full);
        }
        let write = SharedWrite::from_value(table.me(), value);
        let version = write.stamp.wall().0;
        apply_write(cx, table, key, &write);
        table.store_cache_mut().queue_write(key, || write);
        self.record_command(key, value);
        Ok(version)
    }

    /// Fails if a node without the store, live or not, would keep publishing a removed `key`.
    pub(crate) fn check_removal(&self, table: &Table, key: &Key) -> Result<(), NotRemoved> {
        let Some(status) = &self.status else { return Ok(()) };
        let lacks_store = |node| {
            status.without.binary_search(&node).is_ok()
                || table.endpoint(node).is_none_or(|it| it.find("", status.mark).is_none())
        };
        match table.published(key).find(|(node, _)| *node != table.me() && lacks_store(*node)) {
            Some((writer, _)) => Err(NotRemoved::Elsewhere { key: key.clone(), writer }),
            None => Ok(()),
        }
    }

    /// Removes a shared key from the store.
    pub(crate) fn remove(
        &mut self,
        cx: Cx,
        table: &mut Table,
        key: &Key,
    ) -> Result<(), NotRemoved> {
        table.visible(key).ok_or_else(|| NotRemoved::Unknown(key.clone()))?;
        self.check_removal(table, key)?;
        self.commands.remove(key);
        let stamp = table.validator_mut().stamp(cx.wall);
        let write = SharedWrite { stamp, writer: table.me(), value: None };
        apply_write(cx, table, key, &write);
        table.store_cache_mut().queue_write(key, || write);
        Ok(())
    }
}

/// Adds a removal for each cached key that the complete contents of the store lack.
pub(crate) fn add_removals(table: &Table, contents: &mut BTreeMap<Key, SharedWrite>) {
    for (key, writer, value) in table.store_cache().values(None) {
        if !contents.contains_key(key) {
            let removal = SharedWrite { value: None, ..SharedWrite::from_value(writer, value) };
            contents.insert(key.clone(), removal);
        }
    }
}

pub(crate) fn is_visible(table: &Table, key: &Key, write: &SharedWrite) -> bool {
    table.visible(key).is_some_and(|(_, value)| {
        value.stamp == Some(write.stamp) && write.value.as_ref() == Some(&value.value)
    })
}

/// Caches a write that the store has or will receive, and emits an event if the visible value
/// or its writer changes.
pub(crate) fn apply_write(cx: Cx, table: &mut Table, key: &Key, write: &SharedWrite) {
    let before = visible_write(table, key);
    table.cache_write(key, write);
    match (before, visible_write(table, key)) {
        (None, None) => {}
        (Some(old), None) => table.notify_key_removed(cx, old.writer, key.clone()),
        (Some(old), Some(new))
            if old.value == new.value && (old.writer == new.writer || old.stamp == new.stamp) => {}
        (_, Some(new)) => {
            let value = new.value.unwrap_or_default();
            cx.notify(Event::Changed { node: new.writer, key: key.clone(), value });
        }
    }
}

fn visible_write(table: &Table, key: &Key) -> Option<SharedWrite> {
    table.visible(key).map(|(writer, value)| SharedWrite::from_value(writer, value))
}

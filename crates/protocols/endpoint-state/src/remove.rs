//! Key removal.
//!
//! A node removes a key by publishing a [key list](crate::key_list).
//!
//! If the list would exceed a value, the node starts a new generation instead, which contains all
//! its other keys. Its version counter continues, which shows peers that the process has not
//! restarted. They [carry the old values over](crate::carried) until the new generation is
//! complete, and then report the missing keys as removed.

use crate::event::Event;
use crate::heart_beat::HeartBeat;
use crate::key_list;
use crate::state::{Phase, State};
use crate::value::{Key, Value};
use bruit_data_structures::Hlc;
use bruit_proto::{Context, PeerId, Wall};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of local tombstones for shared keys, which take at most 140 kB. A peer that
/// was partitioned before all of these removals could restore a key that was removed earlier.
const MAX_REMOVED: usize = 1_024;

/// The reason why a key was not removed. A failed removal changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotRemoved {
    /// The key has no value.
    #[error("key {0} not found")]
    Unknown(Key),
    /// Another node wrote the key, and it must be removed there.
    #[error("{writer:?} wrote {key}; remove it at that node")]
    Elsewhere {
        /// The key.
        key: Key,
        /// The node that wrote it last.
        writer: PeerId,
    },
    /// Another node has an older value for the key, which would become visible again. That value
    /// must be removed first.
    #[error(
        "an older value of {key} by {writer:?} would become visible again; remove it at that node \
         first"
    )]
    Older {
        /// The key.
        key: Key,
        /// The node whose value would become visible.
        writer: PeerId,
    },
    /// This node has shut down or was removed.
    #[error("this node has shut down or was removed; restart it")]
    Stopped,
}

/// The shared keys that this node removed, with the timestamps of the removals.
#[derive(Debug, Default)]
pub(crate) struct Tombstones(BTreeMap<Key, Hlc>);

impl Tombstones {
    pub(crate) fn get(&self, key: &Key) -> Option<Hlc> {
        self.0.get(key).copied()
    }

    pub(crate) fn timestamps(&self) -> impl ExactSizeIterator<Item = Hlc> {
        self.0.values().copied()
    }

    /// Adds a tombstone that an earlier process stored.
    pub(crate) fn restore(&mut self, key: Key, at: Hlc) {
        self.0.insert(key, at);
    }

    /// Drops the tombstone of a key that was written again.
    pub(crate) fn clear(&mut self, key: &Key) {
        self.0.remove(key);
    }
}

impl State {
    /// Removes one of this node's own keys, which frees its space immediately.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if the key has no value or this node has stopped.
    pub fn remove(&mut self, cx: &mut Context<'_, Self>, key: &str) -> Result<(), NotRemoved> {
        self.remove_key(cx, Key::own(key))
    }

    /// Removes several of this node's own keys in one change. Keys without a value are skipped.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if this node has stopped.
    pub fn remove_all(
        &mut self,
        cx: &mut Context<'_, Self>,
        names: &[impl AsRef<str>],
    ) -> Result<(), NotRemoved> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(NotRemoved::Stopped);
        }
        let keys =
            self.own().values().map(|(key, _)| key).filter(|key| {
                !key.is_shared() && names.iter().any(|name| name.as_ref() == &*key.name)
            });
        let keys: Vec<Key> = keys.cloned().collect();
        self.withdraw(cx, &keys);
        for key in keys {
            self.notify_key_removed(cx, self.me, key);
        }
        Ok(())
    }

    /// Removes a shared key. Without the key-value store, this only withdraws the value that this
    /// node wrote, and a later value from another node stays.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if the key has no value, this node has stopped, the key must be
    /// removed at another node, or another node's older value would become visible again.
    pub fn remove_in(
        &mut self,
        cx: &mut Context<'_, Self>,
        namespace: &str,
        key: &str,
    ) -> Result<(), NotRemoved> {
        self.remove_key(cx, Key::shared(namespace, key))
    }

    fn remove_key(&mut self, cx: &mut Context<'_, Self>, key: Key) -> Result<(), NotRemoved> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(NotRemoved::Stopped);
        }
        if key.is_shared() && self.store.is_present() {
            if self.table.visible(&key).is_none() {
                return Err(NotRemoved::Unknown(key));
            }
            return self
                .remove_from_store(cx, &key)
                .map_err(|writer| NotRemoved::Elsewhere { key, writer });
        }
        let writers = if key.is_shared() { self.table.writers(&key) } else { vec![] };
        let wrote = self.own().get(&key).is_some();
        match writers[..] {
            [.., writer] if !wrote => return Err(NotRemoved::Elsewhere { key, writer }),
            [.., writer, last] if last == self.me => return Err(NotRemoved::Older { key, writer }),
            [] if !wrote => return Err(NotRemoved::Unknown(key)),
            _ => {}
        }
        let visible = self.table.is_visible(self.me, &key);
        if key.is_shared() {
            self.withdraw_with_tombstones(cx, std::slice::from_ref(&key));
        } else {
            self.withdraw(cx, std::slice::from_ref(&key));
        }
        if visible {
            self.notify_key_removed(cx, self.me, key);
        }
        Ok(())
    }

    /// Withdraws shared keys like [`withdraw`](State::withdraw), and records tombstones so that
    /// peers cannot restore them.
    pub(crate) fn withdraw_with_tombstones(&mut self, cx: &mut Context<'_, Self>, keys: &[Key]) {
        for key in keys {
            self.table.remove_key(self.me, key);
            self.add_tombstone(cx, key.clone());
        }
        self.publish_removals(cx, keys);
    }

    /// Stops publishing `keys`.
    pub(crate) fn withdraw(&mut self, cx: &mut Context<'_, Self>, keys: &[Key]) {
        for key in keys {
            self.table.remove_key(self.me, key);
            self.persist_shared(cx, key);
        }
        self.publish_removals(cx, keys);
    }

    fn publish_removals(&mut self, cx: &mut Context<'_, Self>, removed: &[Key]) {
        // During the shadow round, peers have not seen any generation of this process.
        if removed.is_empty() || !self.is_running() {
            return;
        }
        let above = self.own().max_version();
        for bucket in removed.iter().map(key_list::bucket).collect::<BTreeSet<_>>() {
            let version = self.versions.issue();
            let remaining = self.own().values().map(|(key, _)| key);
            let Some((key, list)) = key_list::encode(bucket, remaining, version) else {
                return self.advance_generation(cx);
            };
            self.table.change(self.me, |own| own.put_key_list(&key, &list));
        }
        self.pacer.record_change(cx.now);
        self.disseminate(cx, self.me, above, None);
    }

    /// Starts the next generation, which replaces every copy of this node's state.
    fn advance_generation(&mut self, cx: &mut Context<'_, Self>) {
        let current = self.own().heart_beat.generation;
        self.switch_generation(cx, HeartBeat::next_generation(Some(current), None, 0));
        self.pacer.record_change(cx.now);
    }

    /// Records a tombstone for a shared key, because a partitioned peer may later send the old
    /// value back. The tombstone expires when no peer can still hold that value.
    fn add_tombstone(&mut self, cx: &mut Context<'_, Self>, key: Key) {
        self.tombstones.0.insert(key.clone(), self.hlc.tick(cx.wall));
        self.persist_shared(cx, &key);
        let oldest = Hlc::at(Wall(cx.wall.0.saturating_sub(self.config.expire.as_millis() as u64)));
        let mut forgotten: Vec<Key> =
            self.tombstones.0.iter().filter(|x| *x.1 < oldest).map(|x| x.0.clone()).collect();
        if self.tombstones.0.len() > MAX_REMOVED {
            forgotten.extend(self.tombstones.0.iter().min_by_key(|x| x.1).map(|x| x.0.clone()));
        }
        for key in forgotten {
            self.tombstones.0.remove(&key);
            self.persist_shared(cx, &key);
        }
    }

    /// Returns whether this node removed `key` after `value` was written.
    pub(crate) fn was_removed(&self, key: &Key, value: &Value) -> bool {
        self.tombstones.0.get(key).is_some_and(|at| value.stamp <= Some(*at))
    }

    /// Emits the events for a node that was removed or has expired, and for the keys that vanished
    /// with it.
    pub(crate) fn notify_node_removed(
        &self,
        cx: &mut Context<'_, Self>,
        node: PeerId,
        keys: Vec<Key>,
    ) {
        cx.notify(Event::Removed(node));
        for key in keys {
            self.notify_key_removed(cx, node, key);
        }
    }

    /// Emits the event for a key that `node` no longer publishes. For a shared key, it contains the
    /// value that is now visible.
    pub(crate) fn notify_key_removed(&self, cx: &mut Context<'_, Self>, node: PeerId, key: Key) {
        let visible = self.table.visible(&key).map(|(writer, value)| (writer, value.value.clone()));
        let (node, value) = visible.unwrap_or_else(|| (node, "".into()));
        cx.notify(Event::Changed { node, key, value });
    }
}

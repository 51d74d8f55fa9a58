//! The commands by which an application writes and removes keys.

use super::{Phase, State};
use crate::process::Process;
use crate::writer::{Action, NotRemoved, Removal, Route, Write, check_removal};
use crate::{Cx, Key, Refused};
use bruit_data_structures::Schema;
use std::collections::BTreeMap;

impl State {
    /// Sets one of this node's own keys, and returns the version of the value.
    ///
    /// # Errors
    /// Returns [`Refused`] if the key or value is invalid, the node's state is full, or the node
    /// has stopped. Nothing is changed.
    pub fn set(&mut self, cx: Cx, key: &str, value: &str) -> Result<u64, Refused> {
        check_name(key)?;
        self.write(cx, Key::own(key), value, Route::Push)
    }

    /// Sets a key like [`set`](State::set), and lets peers tell that it comes from the process
    /// whose member record has this `session`.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    #[doc(hidden)]
    pub fn set_from(
        &mut self,
        cx: Cx,
        session: u64,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        check_name(key)?;
        self.write(cx, Key::own(key), value, Route::Marked(Process::of_session(session)))
    }

    /// Sets a key like [`set`](State::set), for a value that a protocol writes. It may have
    /// [`Value::MAX`](crate::Value::MAX) bytes, whatever the limit on the application's values.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    pub fn set_internal(&mut self, cx: Cx, key: &str, value: &str) -> Result<u64, Refused> {
        check_name(key)?;
        self.write(cx, Key::own(key), value, Route::Internal)
    }

    /// Sets a key like [`set`](State::set), but disseminates the value twice, so that it takes
    /// different paths.
    ///
    /// Use this for values that all nodes need quickly. At 5 % packet loss a single dissemination
    /// misses one node in 3,000, which then receives the value a second later through the exchange.
    /// Both disseminations miss one node in ten million.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    pub fn announce(&mut self, cx: Cx, key: &str, value: &str) -> Result<u64, Refused> {
        let version = self.set(cx, key, value)?;
        if self.is_running() {
            self.writer.repeat_later(cx, Key::own(key));
        }
        Ok(version)
    }

    pub(super) fn repeat_announcements(&mut self, cx: Cx) {
        for key in self.writer.take_repeats() {
            if let Some(value) = self.table.own().get(&key).map(|current| current.value.clone()) {
                // If the repeat is refused, the value has still been disseminated once.
                _ = self.write(cx, key, &value, Route::Push);
            }
        }
    }

    /// Sets a key like [`set`](State::set), for values that many nodes publish at the same time,
    /// such as when they join.
    ///
    /// The value travels along a spanning tree, in one copy per node and in batches with other
    /// nodes' values. That takes a fraction of the traffic, but tens of milliseconds longer. A node
    /// takes part in the tree from its first call. The value is pushed like any other while
    /// heartbeats are enabled, or while the node has no place in the tree.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    pub fn advertise(&mut self, cx: Cx, key: &str, value: &str) -> Result<u64, Refused> {
        check_name(key)?;
        if self.is_running() {
            self.gossip.enable_tree(cx, &self.table, &mut self.outbox);
        }
        self.write(cx, Key::own(key), value, Route::Tree)
    }

    /// Announces this node's wire revision in a value that reads do not return and limits do not
    /// count. Peers report its arrival as a change.
    #[doc(hidden)]
    pub fn announce_revision(&mut self, cx: Cx, revision: u8) {
        let above = self.table.own().max_version();
        self.writer.put_revision(&mut self.table, revision);
        if self.is_running() {
            self.gossip.enable_tree(cx, &self.table, &mut self.outbox);
            self.gossip.advertise(cx, &self.table, &mut self.outbox, above);
        }
    }

    /// Sets a shared key, and returns the version of the value.
    ///
    /// Any node can write a shared key, and the last write wins. Without a key-value store, the
    /// value is held in the writer's state, and another node takes it over before that state
    /// expires.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    pub fn set_in(
        &mut self,
        cx: Cx,
        namespace: &str,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        check_name(namespace)?;
        check_name(key)?;
        self.write(cx, Key::shared(namespace, key), value, Route::Push)
    }

    fn write(&mut self, cx: Cx, key: Key, text: &str, route: Route) -> Result<u64, Refused> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(Refused::Stopped);
        }
        let write = self.writer.prepare(cx, &mut self.table, key, text, route)?;
        let Write { key, value, .. } = &write;
        if key.is_shared() && self.store.is_on_all_members() {
            return self.store.write(cx, &mut self.table, key, value);
        }
        let above = self.table.own().max_version();
        self.writer.put(cx, &mut self.table, &write)?;
        self.store.record_command(key, value);
        self.gossip.record_change(cx.now);
        match route {
            _ if !self.is_running() => {}
            Route::Tree => self.gossip.advertise(cx, &self.table, &mut self.outbox, above),
            _ => self.act(cx, Action::Push(above)),
        }
        Ok(value.version)
    }

    /// Removes one of this node's own keys, which frees its space immediately.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if the key has no value or this node has stopped.
    pub fn remove(&mut self, cx: Cx, key: &str) -> Result<(), NotRemoved> {
        self.remove_key(cx, Key::own(key))
    }

    /// Removes several of this node's own keys in one change. Keys without a value are skipped.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if this node has stopped.
    pub fn remove_all(&mut self, cx: Cx, names: &[impl AsRef<str>]) -> Result<(), NotRemoved> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(NotRemoved::Stopped);
        }
        let keys =
            self.table.own().values().map(|(key, _)| key).filter(|key| {
                !key.is_shared() && names.iter().any(|name| name.as_ref() == &*key.name)
            });
        let keys: Vec<Key> = keys.cloned().collect();
        self.withdraw(cx, &keys, Removal::Plain);
        for key in keys {
            self.table.notify_key_removed(cx, self.table.me(), key);
        }
        Ok(())
    }

    /// Removes a shared key. Without the key-value store, this only withdraws the value that this
    /// node wrote, and a later value from another node stays.
    ///
    /// # Errors
    /// Returns [`NotRemoved`] if the key has no value, this node has stopped, the key must be
    /// removed at another node, or another node's older value would become visible again.
    pub fn remove_in(&mut self, cx: Cx, namespace: &str, key: &str) -> Result<(), NotRemoved> {
        self.remove_key(cx, Key::shared(namespace, key))
    }

    fn remove_key(&mut self, cx: Cx, key: Key) -> Result<(), NotRemoved> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(NotRemoved::Stopped);
        }
        if key.is_shared() && self.store.is_present() {
            self.store.remove(cx, &mut self.table, &key)?;
            if self.table.own().get(&key).is_some() {
                self.withdraw(cx, &[key], Removal::WithTombstone);
            }
            return Ok(());
        }
        let key = check_removal(&self.table, key)?;
        let was_visible = self.table.is_visible(self.table.me(), &key);
        let removal = if key.is_shared() { Removal::WithTombstone } else { Removal::Plain };
        self.withdraw(cx, std::slice::from_ref(&key), removal);
        if was_visible {
            self.table.notify_key_removed(cx, self.table.me(), key);
        }
        Ok(())
    }

    /// Stops publishing `keys`.
    pub(super) fn withdraw(&mut self, cx: Cx, keys: &[Key], removal: Removal) {
        self.writer.withdraw(cx, &mut self.table, keys, removal);
        // During the shadow round, peers have not seen any generation of this process.
        if !keys.is_empty() && self.is_running() {
            let action = self.writer.publish_removals(cx, &mut self.table, keys);
            self.gossip.record_change(cx.now);
            self.act(cx, action);
        }
    }

    /// Replaces the schemas for local writes and received values. Values that the old schemas
    /// rejected and the new ones allow are fetched again. Values that are already held stay until
    /// their namespace is [`reset`](State::reset) or they are overwritten.
    pub fn set_schemas(&mut self, schemas: BTreeMap<Key, Schema>) {
        let Some(owners) = self.table.validator_mut().replace(schemas) else { return };
        self.table.store_cache_mut().request_reload();
        for owner in owners {
            self.repair.mark_stale(&self.table, owner);
        }
    }

    /// Drops the values that other nodes wrote in a namespace, and fetches them from peers one
    /// packet at a time. This node's own values stay, because it is their source. Returns the
    /// number of writers.
    ///
    /// # Errors
    /// Returns [`Refused`] if this node has stopped, the namespace has no keys, or another
    /// namespace is being rebuilt.
    pub fn reset(&mut self, cx: Cx, namespace: &str) -> Result<usize, Refused> {
        if !self.is_running() {
            return Err(Refused::Stopped);
        }
        self.rebuild.start(cx, &mut self.table, &mut self.outbox, namespace)
    }
}

fn check_name(name: &str) -> Result<(), Refused> {
    if (1..=Key::MAX).contains(&name.len()) { Ok(()) } else { Err(Refused::Name(name.len())) }
}

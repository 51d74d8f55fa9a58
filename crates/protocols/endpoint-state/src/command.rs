//! The commands that an application can run on endpoint state.

use crate::endpoint::{Status, is_marker_key};
use crate::event::{Event, Refused};
use crate::key_list::is_key_list;
use crate::message::Message;
use crate::process::Process;
use crate::state::{Phase, State, Timer};
use crate::store_cache::SharedWrite;
use crate::table::LastSeen;
use crate::value::{Key, Value};
use bruit_proto::{Context, Duration, PeerId, mutant};
use std::collections::BTreeSet;

/// The maximum number of peers that are notified of a shutdown directly. They forward it to the
/// rest.
const MAX_SHUTDOWN_NOTICES: usize = 1_000;
/// The delay before an announcement is repeated. On a LAN, the first copy has reached every node
/// well before then.
const ANNOUNCE_REPEAT_DELAY: Duration = Duration::from_millis(100);

/// The preferred way to disseminate a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Push,
    Tree,
    /// A push of a value to which the configured size limit does not apply.
    Internal,
    /// A push, with the marker of this process unless that has been published.
    Marked(Process),
}

/// The announced keys that are waiting for their second dissemination.
#[derive(Debug, Default)]
pub(crate) struct Repeats(BTreeSet<Key>);

impl State {
    /// Sets one of this node's own keys, and returns the version of the value.
    ///
    /// # Errors
    /// Returns [`Refused`] if the key or value is invalid, the node's state is full, or the node
    /// has stopped. Nothing is changed.
    pub fn set(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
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
        cx: &mut Context<'_, Self>,
        session: u64,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        check_name(key)?;
        self.write(cx, Key::own(key), value, Route::Marked(Process::of_session(session)))
    }

    /// Sets a key like [`set`](State::set), for a value that a protocol writes. It may have
    /// [`Value::MAX`] bytes, whatever the limit on the application's values.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set).
    pub fn set_internal(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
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
    pub fn announce(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        let version = self.set(cx, key, value)?;
        if self.is_running() {
            self.repeats.0.insert(Key::own(key));
            cx.set(Timer::Announce, ANNOUNCE_REPEAT_DELAY);
        }
        Ok(version)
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
    pub fn advertise(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        check_name(key)?;
        self.enable_tree(cx);
        self.write(cx, Key::own(key), value, Route::Tree)
    }

    pub(crate) fn repeat_announcements(&mut self, cx: &mut Context<'_, Self>) {
        for key in std::mem::take(&mut self.repeats.0) {
            if let Some(value) = self.own().get(&key).map(|current| current.value.clone()) {
                // If the repeat is refused, the value has still been disseminated once.
                _ = self.write(cx, key, &value, Route::Push);
            }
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
        cx: &mut Context<'_, Self>,
        namespace: &str,
        key: &str,
        value: &str,
    ) -> Result<u64, Refused> {
        check_name(namespace)?;
        check_name(key)?;
        self.write(cx, Key::shared(namespace, key), value, Route::Push)
    }

    fn write(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: Key,
        text: &str,
        route: Route,
    ) -> Result<u64, Refused> {
        if matches!(self.phase, Phase::Stopped) {
            return Err(Refused::Stopped);
        }
        if is_key_list(&key, text) || is_marker_key(&key) {
            return Err(Refused::Name(key.name.len()));
        }
        let me = self.me;
        let above = self.own().max_version();
        let marker = match route {
            Route::Marked(process) if self.own().process().is_none() => Some(process),
            _ => None,
        };
        // The marker comes first, so that no peer has the value without it.
        let version = self.versions.peek() + u64::from(marker.is_some());
        let stamp = key.is_shared().then(|| self.hlc.tick(cx.wall));
        let value = Value { value: text.into(), version, stamp };
        let limit = if route == Route::Internal { Value::MAX } else { self.config.value };
        self.check(cx, &key, &value, limit)?;
        if let Some(stamp) = stamp
            && self.uses_store_only()
        {
            let write = SharedWrite { stamp, writer: me, value: Some(value.value.clone()) };
            let version = self.write_to_store(cx, key.clone(), write).ok_or(Refused::Full)?;
            self.store.record_command(&key, &value);
            return Ok(version);
        }
        let same = self.own().get(&key).is_some_and(|old| old.value == value.value);
        self.table.put(me, &key, value.clone()).map_err(|_| Refused::Full)?;
        if let Some(process) = marker {
            let (key, value) = process.encode(self.versions.issue());
            self.table.change(me, |own| own.insert_hidden(&key, &value));
        }
        self.versions.issue();
        self.tombstones.clear(&key);
        self.store.record_command(&key, &value);
        self.persist_shared(cx, &key);
        self.pacer.record_change(cx.now);
        if !same {
            cx.notify(Event::Changed { node: me, key, value: value.value });
        }
        if self.is_running() && !(route == Route::Tree && self.publish_on_tree(cx, above)) {
            self.disseminate(cx, me, above, None);
        }
        Ok(version)
    }

    /// Validates a local write against a size limit and the key's schema.
    pub(crate) fn check(
        &mut self,
        cx: &Context<'_, Self>,
        key: &Key,
        value: &Value,
        limit: usize,
    ) -> Result<(), Refused> {
        let size = value.value.len();
        if size > limit {
            return Err(Refused::Value { size, limit });
        }
        let result = self.validator.check(self.me, key, value, cx.now, true);
        result.map_err(|breach| Refused::Schema {
            key: key.clone(),
            value: value.value.clone(),
            breach,
        })
    }

    /// Announces a graceful shutdown and stops the protocol. Peers mark this node as dead
    /// immediately, and only a higher generation can bring it back.
    pub fn shutdown(&mut self, cx: &mut Context<'_, Self>) {
        if !self.is_running() {
            return self.stop(cx);
        }
        let me = self.me;
        let above = self.own().max_version();
        self.beat();
        self.table.change(me, |own| own.status = Status::Shutdown);
        if let Some(delta) = self.table.delta(me, above, cx.now) {
            for peer in self.detection.live().iter().take(MAX_SHUTDOWN_NOTICES) {
                cx.send(*peer, Message::Push(delta.clone()));
            }
        }
        self.stop(cx);
    }

    /// Removes a dead node from the state of all nodes. Only a higher generation of it can return.
    ///
    /// # Errors
    /// Returns [`Refused`] if the node is unknown, alive or the local node, if the local node has
    /// stopped, or if the membership protocol decides liveness.
    pub fn assassinate(&mut self, cx: &mut Context<'_, Self>, node: PeerId) -> Result<(), Refused> {
        self.liveness().may_remove()?;
        if node == self.me {
            return Err(Refused::Own);
        }
        if !self.is_running() {
            return Err(Refused::Stopped);
        }
        let entry = self.table.get(node).ok_or(Refused::Unknown(node))?;
        if entry.alive {
            return Err(Refused::Alive(node));
        }
        if entry.endpoint.status == Status::Removed {
            return Ok(());
        }
        let generation = entry.endpoint.heart_beat.generation;
        let mut gone = Vec::new();
        if mutant("a removal is a drop") {
            self.table.remove(node);
        } else {
            gone = self.table.mark_removed(node, generation);
            self.table.set_last_seen(node, LastSeen::from(cx.now));
            self.update_retirement(cx.now, node);
        }
        self.validator.forget(node);
        self.spread.forget(node);
        self.notify_node_removed(cx, node, gone);
        self.disseminate(cx, node, 0, None);
        Ok(())
    }
}

fn check_name(name: &str) -> Result<(), Refused> {
    if (1..=Key::MAX).contains(&name.len()) { Ok(()) } else { Err(Refused::Name(name.len())) }
}

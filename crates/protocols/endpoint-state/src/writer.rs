//! Writes the local node's own state: its values, [generations](versions) and [removals](remove).
//!
//! [`Writer`] changes the table and [persists](persistence) what a restart needs. It returns an
//! [`Action`], because it sends nothing itself.

mod persistence;
mod remove;
mod versions;

pub use remove::NotRemoved;
pub(crate) use remove::{Removal, check_removal};

use crate::endpoint::is_marker_key;
use crate::process::Process;
use crate::{Cx, Event, Key, Refused, Table, Timer, Value, is_key_list, revision};
use bruit_proto::Duration;
use persistence::Persistence;
use remove::Tombstones;
use std::collections::BTreeSet;
use versions::Versions;

/// The delay before an announcement is repeated. On a LAN, the first copy has reached every node
/// well before then.
const ANNOUNCE_REPEAT_DELAY: Duration = Duration::from_millis(100);

/// The preferred way to disseminate a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Push,
    Tree,
    /// A push of a value to which the configured size limit does not apply.
    Internal,
    /// A push, with the marker of this process unless that has been published.
    Marked(Process),
}

/// A valid write of the local node.
pub(crate) struct Write {
    pub(crate) key: Key,
    pub(crate) value: Value,
    /// The process whose marker must be published with it.
    marker: Option<Process>,
}

/// What must follow a call of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Action {
    None,
    /// Push the local node's values above this version.
    Push(u64),
    /// Push its whole state, which is in a new generation.
    PushGeneration,
    /// Stop, because another node has removed this one.
    Stop,
}

#[derive(Debug, Default)]
pub(crate) struct Writer {
    versions: Versions,
    tombstones: Tombstones,
    /// The announced keys that are waiting for their second dissemination.
    repeats: BTreeSet<Key>,
    persistence: Option<Box<Persistence>>,
    renewed: u64,
}

impl Writer {
    /// Validates a write, and gives it the next version and timestamp.
    pub(crate) fn prepare(
        &self,
        cx: Cx,
        table: &mut Table,
        key: Key,
        text: &str,
        route: Route,
    ) -> Result<Write, Refused> {
        if is_key_list(&key, text) || is_marker_key(&key) {
            return Err(Refused::Name(key.name.len()));
        }
        let me = table.me();
        let marker = match route {
            Route::Marked(process) if table.own().process().is_none() => Some(process),
            _ => None,
        };
        // The marker comes first, so that no peer has the value without it.
        let version = self.versions.peek() + u64::from(marker.is_some());
        let stamp = key.is_shared().then(|| table.validator_mut().stamp(cx.wall));
        let value = Value { value: text.into(), version, stamp };
        let limit = if route == Route::Internal { Value::MAX } else { table.config().value };
        table.validator_mut().check_write(me, &key, &value, cx.now, limit)?;
        Ok(Write { key, value, marker })
    }

    /// Stores the write that [`prepare`](Writer::prepare) has just returned.
    pub(crate) fn put(&mut self, cx: Cx, table: &mut Table, write: &Write) -> Result<(), Refused> {
        let Write { key, value, marker } = write;
        let me = table.me();
        let same = table.own().get(key).is_some_and(|old| old.value == value.value);
        table.put(me, key, value.clone()).map_err(|_| Refused::Full)?;
        if let Some(process) = marker {
            let (key, value) = process.encode(self.versions.issue());
            table.change(me, |own| own.insert_hidden(&key, &value));
        }
        self.versions.issue();
        self.tombstones.clear(key);
        self.persist_shared(cx, table, key);
        if !same {
            cx.notify(Event::Changed { node: me, key: key.clone(), value: value.value.clone() });
        }
        Ok(())
    }

    pub(crate) fn put_revision(&mut self, table: &mut Table, revision: u8) {
        let (key, value) = revision::encode(revision, self.versions.issue());
        table.change(table.me(), |own| own.insert_hidden(&key, &value));
    }

    /// Schedules the second dissemination of an announced key.
    pub(crate) fn repeat_later(&mut self, cx: Cx, key: Key) {
        self.repeats.insert(key);
        cx.set(Timer::Announce, ANNOUNCE_REPEAT_DELAY);
    }

    pub(crate) fn take_repeats(&mut self) -> BTreeSet<Key> {
        std::mem::take(&mut self.repeats)
    }

    /// Republishes shared values of an earlier generation of this node, unless they have since been
    /// overwritten or removed.
    pub(crate) fn adopt(&mut self, cx: Cx, table: &mut Table, values: &[(Key, Value)]) -> Action {
        let above = table.own().max_version();
        let me = table.me();
        let mut adopted = false;
        for (key, value) in values.iter().filter(|x| x.0.is_shared()) {
            let newer = table.visible(key).is_none_or(|(_, visible)| visible.stamp < value.stamp);
            let validator = table.validator_mut();
            let is_valid =
                newer && value.stamp.is_some_and(|stamp| validator.witness(stamp, cx.wall));
            if !is_valid
                || self.tombstones.covers(key, value)
                || !validator.admits(me, key, value, cx.now)
            {
                continue;
            }
            if self.republish(cx, table, key, value) {
                adopted = true;
                let value = value.value.clone();
                cx.notify(Event::Changed { node: me, key: key.clone(), value });
            }
        }
        if adopted { Action::Push(above) } else { Action::None }
    }

    /// Republishes shared values with their original timestamps. A value that does not fit is left
    /// to the next successor.
    pub(crate) fn take_over(
        &mut self,
        cx: Cx,
        table: &mut Table,
        values: &[(Key, Value)],
    ) -> Action {
        let above = table.own().max_version();
        for (key, value) in values {
            _ = self.republish(cx, table, key, value);
        }
        if table.own().max_version() > above { Action::Push(above) } else { Action::None }
    }

    /// Adds a shared value to this node's state with its original timestamp. Returns whether there
    /// was room.
    fn republish(&mut self, cx: Cx, table: &mut Table, key: &Key, value: &Value) -> bool {
        let version = self.versions.issue();
        let is_stored = table.put(table.me(), key, Value { version, ..value.clone() }).is_ok();
        if is_stored {
            self.persist_shared(cx, table, key);
        }
        is_stored
    }
}

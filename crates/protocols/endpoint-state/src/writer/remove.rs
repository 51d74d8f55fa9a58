//! Key removal.
//!
//! A node removes a key by publishing a [key list](crate::key_list).
//!
//! If the list would exceed a value, the node starts a new generation instead, which contains all
//! its other keys. Its version counter continues, which shows peers that the process has not
//! restarted. They [carry the old values over](crate::carried) until the new generation is
//! complete, and then report the missing keys as removed.

use super::{Action, Writer};
use crate::{Cx, HeartBeat, Key, Table, Value, key_list};
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Wall};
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

/// What remains of a key that is no longer published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    Plain,
    /// A local tombstone, so that peers cannot restore a shared key.
    WithTombstone,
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

    /// Returns whether this node removed `key` after `value` was written.
    pub(crate) fn covers(&self, key: &Key, value: &Value) -> bool {
        self.0.get(key).is_some_and(|at| value.stamp <= Some(*at))
    }
}

/// Checks that withdrawing this node's value of `key` would remove the key.
pub(crate) fn check_removal(table: &Table, key: Key) -> Result<Key, NotRemoved> {
    let writers = if key.is_shared() { table.writers(&key) } else { vec![] };
    let wrote = table.own().get(&key).is_some();
    match writers[..] {
        [.., writer] if !wrote => Err(NotRemoved::Elsewhere { key, writer }),
        [.., writer, last] if last == table.me() => Err(NotRemoved::Older { key, writer }),
        [] if !wrote => Err(NotRemoved::Unknown(key)),
        _ => Ok(key),
    }
}

impl Writer {
    /// Drops `keys` from this node's state.
    pub(crate) fn withdraw(&mut self, cx: Cx, table: &mut Table, keys: &[Key], removal: Removal) {
        for key in keys {
            table.remove_key(table.me(), key);
            match removal {
                Removal::Plain => self.persist_shared(cx, table, key),
                Removal::WithTombstone => self.add_tombstone(cx, table, key),
            }
        }
    }

    /// Writes the key lists that make peers drop `keys`.
    pub(crate) fn publish_removals(&mut self, cx: Cx, table: &mut Table, keys: &[Key]) -> Action {
        let above = table.own().max_version();
        for bucket in keys.iter().map(key_list::bucket).collect::<BTreeSet<_>>() {
            let version = self.versions.issue();
            let remaining = table.own().values().map(|(key, _)| key);
            let Some((key, list)) = key_list::encode(bucket, remaining, version) else {
                // The next generation replaces every copy of this node's state.
                let current = table.own().heart_beat.generation;
                let next = HeartBeat::next_generation(Some(current), None, 0);
                return self.switch_to(cx, table, next);
            };
            table.change(table.me(), |own| own.put_key_list(&key, &list));
        }
        Action::Push(above)
    }

    /// Records a tombstone for a shared key, because a partitioned peer may later send the old
    /// value back. The tombstone expires when no peer can still hold that value.
    fn add_tombstone(&mut self, cx: Cx, table: &mut Table, key: &Key) {
        self.tombstones.0.insert(key.clone(), table.validator_mut().stamp(cx.wall));
        self.persist_shared(cx, table, key);
        let oldest =
            Hlc::at(Wall(cx.wall.0.saturating_sub(table.config().expire.as_millis() as u64)));
        let mut forgotten: Vec<Key> =
            self.tombstones.0.iter().filter(|x| *x.1 < oldest).map(|x| x.0.clone()).collect();
        if self.tombstones.0.len() > MAX_REMOVED {
            forgotten.extend(self.tombstones.0.iter().min_by_key(|x| x.1).map(|x| x.0.clone()));
        }
        for key in forgotten {
            self.tombstones.0.remove(&key);
            self.persist_shared(cx, table, &key);
        }
    }

    pub(crate) fn tombstone_count(&self) -> usize {
        self.tombstones.0.len()
    }
}

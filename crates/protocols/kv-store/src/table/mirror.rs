//! Entries as a [mirror](crate::mirror) reads and writes them.

use super::{Entry, Table, tombstone};
use crate::item::{KeyVersion, key_version};
use crate::key_hash::KeyHash;
use crate::mirror::{CopyOrigin, KeyState};
use crate::row::{Lifetime, NEVER, Row};
use bruit_proto::Duration;

impl Table {
    /// Returns the value or tombstone of a key, or `None` if it has neither.
    pub fn key_state(&self, key: &str) -> Option<KeyState<'_>> {
        let entry = self.entry(KeyHash::of(key))?;
        let remaining = |until: u64| Duration::from_millis(until.saturating_sub(self.now));
        Some(KeyState {
            version: entry.version(),
            value: entry.row().map(Row::value),
            ttl: entry.row().and(entry.until()).map(remaining),
            keep: (entry.horizon() != NEVER).then(|| remaining(entry.horizon())),
        })
    }

    pub(crate) fn is_copy(&self, hash: KeyHash) -> bool {
        self.version_of(hash).is_some_and(|version| CopyOrigin::of_writer(version.by).is_some())
    }

    /// Applies a copy that supersedes the key's entry. Returns its version and its log position.
    pub(crate) fn put_copy(&mut self, key: &str, copy: KeyState) -> (KeyVersion, u64) {
        let deadline = |remaining: Duration| {
            let remaining = u64::try_from(remaining.as_millis()).unwrap_or(NEVER);
            self.now.saturating_add(remaining).min(NEVER - 1)
        };
        let horizon = copy.keep.map_or(NEVER, deadline);
        let entry = match copy.value {
            Some(value) => {
                let lifetime = copy.ttl.map(|ttl| Lifetime { until: deadline(ttl), horizon });
                Entry::Value(Row::new(copy.version, lifetime, key, value))
            }
            None => tombstone(copy.version, horizon),
        };
        let hash = KeyHash::of(key);
        (key_version(hash, copy.version), self.replace(hash, entry))
    }
}

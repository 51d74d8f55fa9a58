//! The values of an endpoint that are replicated, but that reads do not return: its
//! [key lists](crate::key_list), the markers of its [revision](crate::revision) and
//! [process](crate::process), and deferred values.
//!
//! A copy can receive a new key before it learns of the removal that made room for it. It then
//! *defers* the value, because it does not know yet which of its keys to drop.

use super::{Endpoint, EndpointFull};
use crate::key_list::{KeyList, is_key_list};
use crate::process::{PROCESS_MARKER_KEY, Process};
use crate::{Key, REVISION_MARKER_KEY, Value, is_revision_marker};

/// Returns whether a value is a marker. Its arrival is reported as a change, but reads do not
/// return it, and limits do not count it.
#[doc(hidden)]
pub fn is_marker(key: &Key, value: &str) -> bool {
    is_revision_marker(key, value) || Process::decode(key, value).is_some()
}

pub(crate) fn is_marker_key(key: &Key) -> bool {
    !key.is_shared() && [REVISION_MARKER_KEY, PROCESS_MARKER_KEY].contains(&&*key.name)
}

fn is_metadata(key: &Key, value: &Value) -> bool {
    is_key_list(key, &value.value) || is_marker(key, &value.value)
}

fn is_deferred((key, value): &(Key, Value)) -> bool {
    !is_metadata(key, value)
}

impl Endpoint {
    pub(crate) fn hidden(&self) -> &[(Key, Value)] {
        self.values.as_ref().map_or(&[][..], |values| &values.hidden)
    }

    /// Returns the latest value that has arrived under `key`, even if it is hidden.
    pub(crate) fn latest(&self, key: &Key) -> Option<&Value> {
        let hidden = self.hidden().iter().find(|(held, _)| held == key);
        hidden.map(|(_, value)| value).or_else(|| self.get(key))
    }

    fn key_lists(&self) -> impl Iterator<Item = KeyList<'_>> {
        self.hidden().iter().filter_map(|(key, value)| KeyList::decode(key, value))
    }

    /// Returns whether `key` is known to have been removed after `value` was written.
    pub(crate) fn is_removed(&self, key: &Key, value: &Value) -> bool {
        !is_metadata(key, value) && self.key_lists().any(|list| list.removes(key, value))
    }

    /// Stores a key list, and returns the keys that it removes.
    pub(crate) fn put_key_list(&mut self, key: &Key, value: &Value) -> Vec<Key> {
        let Some(list) = KeyList::decode(key, value) else { return Vec::new() };
        let values = self.values.get_or_insert_default();
        values.hidden.retain(|held| !(is_deferred(held) && list.removes(&held.0, &held.1)));
        let removed = values.by_key.iter().filter(|(key, value)| list.removes(key, value));
        let removed: Vec<Key> = removed.map(|(key, _)| key.clone()).collect();
        values.retain(|key, _| !removed.contains(key));
        self.insert_hidden(key, value);
        removed
    }

    /// Drops the local node's key lists, which a new generation makes redundant.
    pub(crate) fn clear_key_lists(&mut self) {
        if let Some(values) = &mut self.values {
            values.hidden.retain(|(key, value)| !is_key_list(key, &value.value));
            let remaining = values.by_key.iter().chain(&values.hidden);
            values.latest = remaining.map(|(_, value)| value.version).max().unwrap_or(0);
        }
    }

    /// Holds back a value for which there is no room yet.
    ///
    /// Deferred values have the same limits as the others. They exceed them only if the owner
    /// replaces its keys faster than they arrive. This then fails, and returns the copy to the
    /// version before its first deferred value, from which it is fetched again.
    pub(crate) fn defer(&mut self, key: &Key, value: &Value) -> Result<(), EndpointFull> {
        self.insert_hidden(key, value);
        let deferred = || self.hidden().iter().filter(|held| is_deferred(held));
        let bytes: usize = deferred().map(|(key, value)| value.size(key)).sum();
        if deferred().count() <= Endpoint::MAX_VALUES && bytes <= Endpoint::MAX_BYTES {
            return Ok(());
        }
        let first = self.take_deferred().iter().map(|(_, value)| value.version).min();
        let version = first.unwrap_or(0).saturating_sub(1);
        self.heart_beat.version = self.heart_beat.version.min(version);
        self.values.get_or_insert_default().latest = version;
        Err(EndpointFull)
    }

    pub(crate) fn take_deferred(&mut self) -> Vec<(Key, Value)> {
        let Some(values) = &mut self.values else { return Vec::new() };
        values.hidden.extract_if(.., |held| is_deferred(held)).collect()
    }

    pub(super) fn drop_deferred(&mut self, key: &Key) {
        if let Some(values) = &mut self.values {
            values.hidden.retain(|held| !(held.0 == *key && is_deferred(held)));
        }
    }

    pub(crate) fn insert_hidden(&mut self, key: &Key, value: &Value) {
        let hidden = &mut self.values.get_or_insert_default().hidden;
        match hidden.binary_search_by(|(held, _)| held.cmp(key)) {
            Ok(i) => hidden[i].1 = value.clone(),
            Err(i) => hidden.insert(i, (key.clone(), value.clone())),
        }
        self.advance(value.version);
    }
}

mod hidden;

pub use hidden::is_marker;
pub(crate) use hidden::is_marker_key;

use crate::process::Process;
use crate::{Digest, HeartBeat, Key, Value};
use bruit_proto::{PeerId, mutant};

/// The lifecycle status of a node in its current generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Status {
    /// The node is running.
    #[default]
    Running,
    /// The node shut down gracefully. Only a higher generation can return.
    Shutdown,
    /// Another node removed it. Only a higher generation can return.
    Removed,
}

/// The state that one node has published.
#[doc(alias = "EndpointState")]
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Endpoint {
    /// The node's generation and heartbeat version.
    pub heart_beat: HeartBeat,
    /// Whether the node is running, has shut down or was removed.
    pub status: Status,
    /// Boxed and optional, because most nodes publish no values.
    values: Option<Box<Values>>,
}

/// The values that a node has published.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
struct Values {
    /// Sorted by key, without spare capacity: a table holds a few values for each of thousands of
    /// nodes.
    by_key: Vec<(Key, Value)>,
    bytes: usize,
    /// The version up to which values have arrived.
    latest: u64,
    /// The version that the copy must reach to be complete, or zero once it has.
    end: u64,
    /// Whether some values may be carried over from the previous generation. They have version 0,
    /// and remain until the current generation has arrived completely.
    has_carried_over: bool,
    /// The process that published the carried-over values, if it had a marker.
    carried_over_from: Option<Process>,
    /// Key lists, markers and deferred values, sorted by key.
    hidden: Vec<(Key, Value)>,
}

/// The error for a write that would exceed the limits of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndpointFull;

impl Endpoint {
    /// The maximum number of values per node.
    pub const MAX_VALUES: usize = 256;
    /// The maximum encoded size of a node's values: 64 KiB, or about sixty packets.
    pub const MAX_BYTES: usize = 64 << 10;

    /// Returns the version up to which this copy is complete: that of the heartbeat or of the
    /// latest value.
    pub fn max_version(&self) -> u64 {
        if self.status == Status::Removed {
            return HeartBeat::REMOVED;
        }
        self.heart_beat.version.max(self.values.as_ref().map_or(0, |values| values.latest))
    }

    /// Returns whether no state of the node has arrived yet, so that only its id is known.
    pub fn is_blank(&self) -> bool {
        self.heart_beat.generation == 0 || self.max_version() == 0
    }

    /// Returns whether the copy has had a value for every key of its generation: a heartbeat has
    /// arrived, and so has the highest version that any of its pieces has named as the end.
    pub fn is_complete(&self) -> bool {
        self.heart_beat.version > 0 && self.awaited_version().is_none()
    }

    /// Returns whether only a part of the current generation has arrived.
    pub(crate) fn is_partial(&self) -> bool {
        !self.is_complete() && self.status != Status::Removed && !self.is_blank()
    }

    /// Returns the end of the whole, if the pieces so far stop short of it.
    pub(crate) fn awaited_version(&self) -> Option<u64> {
        self.values.as_ref().map(|values| values.end).filter(|end| *end > self.max_version())
    }

    /// Records the `end` of a piece that is about to be applied. A complete copy stays complete: it
    /// has an older value of every key that a piece omits.
    pub(crate) fn expect(&mut self, end: u64) {
        if !self.is_complete() {
            let values = self.values.get_or_insert_default();
            values.end = values.end.max(end);
        }
    }

    /// Forgets an end that has been reached, so that the copy equals its original.
    pub(crate) fn clear_reached_end(&mut self) {
        let end = self.awaited_version().unwrap_or(0);
        if let Some(values) = &mut self.values {
            values.end = end;
        }
    }

    pub(crate) fn has_shared_values(&self) -> bool {
        self.by_key().last().is_some_and(|(key, _)| key.is_shared())
    }

    /// Returns the value of `key`. Version 0 marks a value of the previous generation that has not
    /// been republished yet.
    pub fn get(&self, key: &Key) -> Option<&Value> {
        self.find(&key.namespace, &key.name)
    }

    pub(crate) fn find(&self, namespace: &str, name: &str) -> Option<&Value> {
        let values = self.values.as_ref()?;
        Some(&values.by_key[values.position(namespace, name).ok()?].1)
    }

    /// Returns all values, sorted by key.
    pub fn values(&self) -> impl ExactSizeIterator<Item = (&Key, &Value)> {
        self.by_key().iter().map(|(key, value)| (key, value))
    }

    fn by_key(&self) -> &[(Key, Value)] {
        self.values.as_ref().map_or(&[][..], |values| &values.by_key)
    }

    /// Returns the digest of this endpoint, which belongs to `node`.
    pub fn digest(&self, node: PeerId) -> Digest {
        Digest { node, generation: self.heart_beat.generation, version: self.max_version() }
    }

    /// Returns the values that peers are sent.
    fn replicated(&self) -> impl Iterator<Item = (&Key, &Value)> {
        let max = self.max_version();
        let all = self.by_key().iter().chain(self.hidden());
        all.filter(move |(_, value)| value.version <= max).map(|(key, value)| (key, value))
    }

    /// Records that the values up to `version` have arrived, whether or not they are stored.
    pub(crate) fn advance(&mut self, version: u64) {
        let values = self.values.get_or_insert_default();
        values.latest = values.latest.max(version);
    }

    /// Returns the highest value version that is at most `version`. A peer that has it lacks no
    /// value up to `version`.
    pub(crate) fn floor(&self, version: u64) -> u64 {
        self.replicated()
            .map(|(_, value)| value.version)
            .filter(|v| *v <= version)
            .max()
            .unwrap_or(0)
    }

    /// Returns the values above `version`, in ascending version order.
    pub(crate) fn above(&self, version: u64) -> Vec<(&Key, &Value)> {
        let mut newer: Vec<_> = self.replicated().filter(|x| x.1.version > version).collect();
        newer.sort_by_key(|x| x.1.version);
        newer
    }

    /// Adds a value from the key-value store to a snapshot, without checking limits or updating
    /// versions.
    pub(crate) fn insert_unchecked(&mut self, key: &Key, value: &Value) {
        self.values.get_or_insert_default().insert(key.clone(), value.clone());
    }

    pub(crate) fn put(&mut self, key: Key, value: Value) -> Result<(), EndpointFull> {
        let had = self.by_key().len();
        let held = self.values.as_ref().map_or(0, |values| values.bytes);
        let old = self.get(&key).map_or(0, |old| old.size(&key));
        let bytes = held - old + value.size(&key);
        let len = had + usize::from(old == 0);
        if bytes > Endpoint::MAX_BYTES || len > Endpoint::MAX_VALUES {
            return Err(EndpointFull);
        }
        self.drop_deferred(&key);
        let values = self.values.get_or_insert_default();
        values.bytes = bytes + usize::from(mutant("endpoint miscounts its size"));
        values.latest = values.latest.max(value.version);
        values.by_key.reserve_exact(len - had);
        values.insert(key, value);
        Ok(())
    }

    /// Drops the values of a namespace, but keeps the highest version. Returns whether any were
    /// dropped.
    pub(crate) fn forget(&mut self, namespace: &str) -> bool {
        let Some(values) = &mut self.values else { return false };
        values.retain(|key, _| &*key.namespace != namespace)
    }

    /// Removes the value of `key`.
    pub(crate) fn remove(&mut self, key: &Key) {
        if let Some(values) = &mut self.values {
            values.retain(|held, _| held != key);
        }
    }

    /// Starts a new generation. The values are dropped unless it belongs to the `same_process`, in
    /// which case they are carried over.
    pub(crate) fn start_generation(&mut self, generation: u64, same_process: bool) {
        let carried_over_from = self.carried_over_from().or(self.process());
        let mut values = if same_process { self.values.take() } else { None };
        if let Some(values) = &mut values {
            for (_, value) in values.by_key.iter_mut() {
                value.version = 0;
            }
            values.latest = 0;
            values.end = 0;
            values.hidden = Vec::new();
            values.has_carried_over = true;
            values.carried_over_from = carried_over_from;
            values.retain(|_, _| true);
        }
        *self = Endpoint {
            heart_beat: HeartBeat { generation, version: 0 },
            status: Status::Running,
            values,
        };
    }

    pub(crate) fn check_invariants(&self) {
        let Some(values) = &self.values else { return };
        let bytes: usize = self.values().map(|(key, value)| value.size(key)).sum();
        assert_eq!(values.bytes, bytes, "the size of an endpoint is that of its values");
        assert!(values.by_key.is_sorted_by(|a, b| a.0 < b.0), "the keys are sorted and distinct");
        let has_old_value = self.values().any(|(_, value)| value.version == 0);
        assert!(values.has_carried_over || !has_old_value, "old values are marked as carried over");
    }

    pub(crate) fn has_carried_over(&self) -> bool {
        self.values.as_ref().is_some_and(|values| values.has_carried_over)
    }

    pub(crate) fn carried_over_from(&self) -> Option<Process> {
        self.values.as_ref()?.carried_over_from
    }

    /// Returns the sorted keys that the current generation has not republished.
    pub(crate) fn carried_over(&self) -> impl Iterator<Item = &Key> {
        let old = self.values().filter(|(_, value)| value.version == 0).map(|(key, _)| key);
        old.filter(|key| self.latest(key).is_some_and(|latest| latest.version == 0))
    }

    /// Drops the carried-over values that the current generation did not republish, and returns
    /// their keys.
    pub(crate) fn drop_carried_over(&mut self) -> Vec<Key> {
        if !self.has_carried_over() {
            return Vec::new();
        }
        let dropped: Vec<Key> = self.carried_over().cloned().collect();
        let values = self.values.get_or_insert_default();
        values.has_carried_over = false;
        values.carried_over_from = None;
        values.retain(|key, _| dropped.binary_search(key).is_err());
        dropped
    }
}

impl Values {
    fn position(&self, namespace: &str, name: &str) -> Result<usize, usize> {
        self.by_key
            .binary_search_by(|(key, _)| (&*key.namespace, &*key.name).cmp(&(namespace, name)))
    }

    fn insert(&mut self, key: Key, value: Value) {
        match self.position(&key.namespace, &key.name) {
            Ok(i) => self.by_key[i].1 = value,
            Err(i) => self.by_key.insert(i, (key, value)),
        }
    }

    /// Keeps the values for which `keep` is true. Returns whether any were dropped.
    fn retain(&mut self, keep: impl Fn(&Key, &Value) -> bool) -> bool {
        let before = self.by_key.len();
        self.by_key.retain(|(key, value)| keep(key, value));
        self.bytes = self.by_key.iter().map(|(key, value)| value.size(key)).sum();
        self.by_key.len() < before
    }
}

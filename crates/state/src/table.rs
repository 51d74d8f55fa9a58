use crate::delta::Delta;
use crate::digest::Digest;
use crate::endpoint::{Endpoint, Status};
use crate::heart_beat::HeartBeat;
use crate::node_map::NodeMap;
use crate::store_cache::{SharedWrite, StoreCache};
use crate::value::{Key, Value};
use bruit_kit::{ArrivalWindow, Hlc};
use bruit_proto::{Duration, PeerId, Time, mix, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::sync::Arc;

/// A node's published state, and the local node's observations of it.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) endpoint: Endpoint,
    pub(crate) alive: bool,
    pub(crate) last_seen: LastSeen,
    /// The time of the outstanding echo request.
    pub(crate) echo: Option<EchoSent>,
    pub(crate) arrivals: Option<ArrivalWindow>,
    /// Whether the last evaluation of phi contradicted `alive`.
    pub(crate) phi_disagrees: bool,
    /// Whether membership reported a graceful leave.
    pub(crate) left: bool,
    /// Whether the node ignores the checksum of omitted digests, as agents of version 0.1.0 do, and so must be sent all digests.
    pub(crate) needs_all_digests: bool,
}

impl Entry {
    pub(crate) fn new(now: Time) -> Entry {
        Entry {
            endpoint: Endpoint::default(),
            alive: false,
            last_seen: LastSeen::from(now),
            echo: None,
            arrivals: None,
            phi_disagrees: false,
            left: false,
            needs_all_digests: false,
        }
    }

    /// Returns whether the node has stopped, or has been dead for `threshold`, so that its digest no longer changes.
    pub(crate) fn is_dormant(&self, now: Time, threshold: Duration) -> bool {
        let gone = self.left || self.endpoint.status != Status::Running;
        !self.alive && (gone || self.last_seen.age(now) >= threshold)
    }

    /// Returns the seconds since the last sign of life, for a delta. It rounds up, so that forwarding never makes a copy younger.
    pub(crate) fn age(&self, now: Time) -> u32 {
        if self.alive {
            return 0;
        }
        let age = self.last_seen.age(now) + Duration::from_millis(999);
        u32::try_from(age.as_secs()).unwrap_or(u32::MAX)
    }
}

/// The time of a node's last sign of life, in microseconds of local time. It accounts for the age that forwarded copies carry,
/// so it is negative if it precedes the local node's start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastSeen(i64);

impl LastSeen {
    pub(crate) fn from(now: Time) -> LastSeen {
        LastSeen(now.0 as i64)
    }

    /// Returns the time `seconds` before `now`.
    pub(crate) fn aged(seconds: u32, now: Time) -> LastSeen {
        LastSeen(now.0 as i64 - i64::from(seconds) * 1_000_000)
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        Duration::from_micros((now.0 as i64).saturating_sub(self.0).max(0) as u64)
    }
}

/// The time of an echo request, stored plus one microsecond so that `Option<EchoSent>` needs no extra space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EchoSent(NonZero<u64>);

impl EchoSent {
    pub(crate) fn at(now: Time) -> EchoSent {
        EchoSent(NonZero::<u64>::MIN.saturating_add(now.0))
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        now.since(Time(self.0.get() - 1))
    }
}

/// The effect of a delta on the table's entry for its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The node was unknown.
    Joined,
    /// The node started a generation. Previously only its id or an earlier generation was known.
    NewGeneration {
        /// Whether an earlier generation was known.
        restarted: bool,
        /// The shared values of the earlier generation that the delta does not contain.
        lost: Vec<(Key, Value)>,
    },
    /// The same process started a new generation to remove keys. Contains the shared values that the delta does not republish.
    Continued(Vec<(Key, Value)>),
    /// The known generation advanced.
    Newer,
    /// The node shut down gracefully.
    Shutdown,
    /// The node was removed.
    Removed,
    /// The delta contained nothing new.
    Duplicate,
    /// The delta skips versions. Everything above this version must be requested.
    Gap(u64),
    /// The delta exceeds a limit, for the given reason.
    Refused(&'static str),
}

/// The effects of a delta on its node and on keys.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) effect: Effect,
    pub(crate) changed: Vec<(Key, Arc<str>)>,
    /// The keys that no longer have a value.
    pub(crate) gone: Vec<Key>,
}

impl From<Effect> for Outcome {
    fn from(effect: Effect) -> Self {
        Outcome { effect, changed: Vec::new(), gone: Vec::new() }
    }
}

/// The state of all tracked nodes, including the local node.
#[derive(Debug)]
pub(crate) struct Table {
    entries: NodeMap<Entry>,
    /// The timestamp and writer of the latest value of each shared key.
    visible: BTreeMap<Key, (Hlc, PeerId)>,
    /// The shared keys of the key-value store.
    pub(crate) store_cache: StoreCache,
    checksum: u64,
    max: usize,
    pub(crate) full: u64,
}

impl Table {
    pub(crate) fn new(max: usize) -> Table {
        Table { entries: NodeMap::new(), visible: BTreeMap::new(), store_cache: StoreCache::default(), checksum: 0, max, full: 0 }
    }

    pub(crate) fn get(&self, node: PeerId) -> Option<&Entry> {
        self.entries.get(node)
    }

    /// Returns an entry for updating local observations. The endpoint must only be modified through [`change`](Table::change).
    pub(crate) fn get_mut(&mut self, node: PeerId) -> Option<&mut Entry> {
        self.entries.get_mut(node)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (PeerId, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (PeerId, &mut Entry)> {
        self.entries.iter_mut()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the entry of `node`, creating it if necessary. Returns `None` if the table is full.
    pub(crate) fn entry(&mut self, node: PeerId, now: Time) -> Option<&mut Entry> {
        if self.entries.len() >= self.max && self.entries.get(node).is_none() {
            self.full += 1;
            return None;
        }
        Some(self.entries.get_or_insert_with(node, || Entry::new(now)))
    }

    /// Modifies the endpoint of `node`, and updates the checksum accordingly.
    pub(crate) fn change<R>(&mut self, node: PeerId, change: impl FnOnce(&mut Endpoint) -> R) -> Option<R> {
        let entry = self.entries.get_mut(node)?;
        let before = hash(node, &entry.endpoint);
        let result = change(&mut entry.endpoint);
        let after = hash(node, &entry.endpoint);
        self.checksum = self.checksum.wrapping_sub(before).wrapping_add(after);
        Some(result)
    }

    pub(crate) fn remove(&mut self, node: PeerId) -> Option<Entry> {
        let entry = self.entries.remove(node)?;
        self.checksum = self.checksum.wrapping_sub(hash(node, &entry.endpoint));
        self.update_visible_keys(&entry.endpoint);
        Some(entry)
    }

    /// Returns the checksum of all digests.
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum
    }

    /// Returns the digests of the nodes in an id range, sorted by id.
    pub(crate) fn digests(&self, from: PeerId, to: PeerId) -> impl Iterator<Item = Digest> {
        self.known(from, to).map(|(node, entry)| entry.endpoint.digest(node))
    }

    /// Returns the nodes in an id range whose state has arrived, sorted by id.
    pub(crate) fn known(&self, from: PeerId, to: PeerId) -> impl Iterator<Item = (PeerId, &Entry)> {
        self.entries.range(from, to).filter(|x| !x.1.endpoint.is_blank())
    }

    /// Returns the state of `node` above a version.
    pub(crate) fn delta(&self, node: PeerId, above: u64, now: Time) -> Option<Delta> {
        let entry = self.entries.get(node).filter(|entry| !entry.endpoint.is_blank())?;
        Some(Delta::from_endpoint(node, &entry.endpoint, above, entry.age(now)))
    }

    /// Returns the writer and latest value of a shared key. The writer's id breaks ties between timestamps.
    pub(crate) fn visible(&self, key: &Key) -> Option<(PeerId, &Value)> {
        let latest = self.visible.get(key)?;
        let cached = self.store_cache.value(key, *latest);
        Some((latest.1, cached.or_else(|| self.entries.get(latest.1)?.endpoint.get(key))?))
    }

    /// Caches a write of the key-value store, and updates the key's visible value.
    pub(crate) fn cache_write(&mut self, key: &Key, write: &SharedWrite) {
        let is_published = self.published(key).next().is_some();
        self.store_cache.put(key, write, is_published);
        self.update_visible(key);
    }

    /// Returns all shared keys.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &Key> {
        self.visible.keys()
    }

    /// Stores a value in the endpoint of `node`. Returns whether it is now the visible value of its key.
    pub(crate) fn put(&mut self, node: PeerId, key: &Key, value: Value) -> Result<bool, crate::endpoint::EndpointFull> {
        let (stamp, text, is_covered) =
            (value.stamp.unwrap_or_default(), Arc::clone(&value.value), self.store_cache.covers(key, &value));
        self.change(node, |endpoint| endpoint.put(key.clone(), value)).unwrap_or(Ok(()))?;
        if !key.is_shared() {
            return Ok(true);
        }
        if is_covered {
            return Ok(false);
        }
        let visible = self.visible.entry(key.clone()).or_insert((stamp, node));
        let latest = (stamp, node) >= *visible || mutant("the earliest stamp is shown");
        if latest {
            *visible = (stamp, node);
            self.store_cache.queue_write(key, || SharedWrite { stamp, writer: node, value: Some(text) });
        }
        Ok(latest)
    }

    /// Recomputes the visible value of each shared key of a dropped endpoint.
    fn update_visible_keys(&mut self, gone: &Endpoint) {
        gone.values().for_each(|(key, _)| self.update_visible(key));
    }

    /// Recomputes the visible value of a shared key from all endpoints and the store.
    fn update_visible(&mut self, key: &Key) {
        if !key.is_shared() {
            return;
        }
        let candidates = self.published(key).filter(|entry| !self.store_cache.covers(key, entry.1));
        let stamps = candidates.filter_map(|(node, value)| Some((value.stamp?, node)));
        match stamps.chain(self.store_cache.latest(key)).max() {
            Some(latest) => self.visible.insert(key.clone(), latest),
            None => self.visible.remove(key),
        };
    }

    /// Applies a delta if it is new and within the limits. `accept` decides which of its values are stored.
    pub(crate) fn apply(&mut self, delta: &Delta, now: Time, accept: &mut dyn FnMut(&Key, &Value) -> bool) -> Outcome {
        let known = self.entries.get(delta.node).is_some();
        let held = self.entries.get(delta.node).map_or(HeartBeat::default(), |entry| entry.endpoint.heart_beat);
        let (status, max) = self
            .entries
            .get(delta.node)
            .map_or((Status::Running, 0), |entry| (entry.endpoint.status, entry.endpoint.max_version()));
        if held.generation > 0 && delta.generation > held.generation.saturating_add(HeartBeat::MAX_GENERATION_JUMP) {
            return Effect::Refused("generation from too far ahead").into();
        }
        let removes = delta.status == Status::Removed;
        let later = delta.generation > held.generation;
        if delta.generation < held.generation {
            return Effect::Duplicate.into();
        }
        if !later && status == Status::Removed {
            return Effect::Duplicate.into();
        }
        let have = if later { 0 } else { max };
        if delta.above > have && !removes && !mutant("gaps are not seen") {
            return Effect::Gap(have).into();
        }
        if !later && !removes && delta.digest().version <= max {
            return Effect::Duplicate.into();
        }
        let Some(entry) = self.entry(delta.node, now) else { return Effect::Refused("more nodes than there may be").into() };
        entry.last_seen = LastSeen::aged(delta.age, now);
        if removes {
            return Outcome { gone: self.mark_removed(delta.node, delta.generation), ..Effect::Removed.into() };
        }
        let (mut lost, same_process) = (Vec::new(), later && status == Status::Running && self.is_same_process(delta, max));
        let discarded = if later && !same_process { self.visible_values(delta.node) } else { Vec::new() };
        if later {
            lost = self.start_generation(delta.node, delta.generation, same_process);
            lost.retain(|(key, _)| delta.values.iter().all(|entry| entry.0 != *key));
        }
        let (changed, mut gone) = self.apply_values(delta, accept);
        gone.extend(self.vanished(delta.node, discarded).into_iter().filter(|key| changed.iter().all(|new| new.0 != *key)));
        let effect = match (known, later) {
            (_, false) if delta.status == Status::Shutdown && status != Status::Shutdown => Effect::Shutdown,
            (false, _) => Effect::Joined,
            _ if same_process => Effect::Continued(lost),
            (true, true) => Effect::NewGeneration { restarted: held.generation > 0, lost },
            (true, false) => Effect::Newer,
        };
        Outcome { effect, changed, gone }
    }

    /// Returns whether a new generation appears to come from the same process: it continues the version counter, which a new
    /// process restarts at one, or repeats a known value. A false positive loses no data.
    fn is_same_process(&self, delta: &Delta, max: u64) -> bool {
        let Some(entry) = self.entries.get(delta.node).filter(|entry| !entry.endpoint.is_blank()) else { return false };
        let is_repeated = |(key, value): &(Key, Value)| entry.endpoint.get(key) == Some(value);
        delta.status == Status::Running && (delta.digest().version > max || delta.values.iter().any(is_repeated))
    }

    /// Returns the values that nodes publish under `key`.
    pub(crate) fn published(&self, key: &Key) -> impl Iterator<Item = (PeerId, &Value)> {
        self.entries.iter().filter_map(|(node, entry)| Some((node, entry.endpoint.get(key)?)))
    }

    /// Returns the nodes that publish `key`, from the oldest write to the latest.
    pub(crate) fn writers(&self, key: &Key) -> Vec<PeerId> {
        let mut all: Vec<_> = self.published(key).map(|(node, value)| (value.stamp, node)).collect();
        all.sort();
        all.into_iter().map(|(_, node)| node).collect()
    }

    /// Returns whether the value that `node` publishes under `key` is the visible one.
    pub(crate) fn is_visible(&self, node: PeerId, key: &Key) -> bool {
        self.visible.get(key).is_none_or(|visible| visible.1 == node)
    }

    /// Removes `key` from the endpoint of `node`.
    pub(crate) fn remove_key(&mut self, node: PeerId, key: &Key) {
        self.change(node, |endpoint| endpoint.remove(key));
        self.update_visible(key);
    }

    /// Drops the carried-over values of `node` that it did not republish. Returns the keys of those that were visible.
    fn drop_carried_over(&mut self, node: PeerId) -> Vec<Key> {
        let mut gone = self.change(node, Endpoint::drop_carried_over).unwrap_or_default();
        gone.retain(|key| self.hide(node, key));
        gone
    }

    /// Updates the visible value of `key` after the value of `node` was dropped. Returns whether that value was the visible one.
    fn hide(&mut self, node: PeerId, key: &Key) -> bool {
        let visible = self.is_visible(node, key);
        self.update_visible(key);
        visible
    }

    /// Drops the cached store values that other nodes wrote in a namespace. Returns their writers.
    pub(crate) fn forget_cached(&mut self, me: PeerId, namespace: &str) -> BTreeSet<PeerId> {
        let gone = self.store_cache.forget(me, namespace);
        gone.iter().for_each(|(key, _)| self.update_visible(key));
        gone.into_iter().map(|(_, writer)| writer).collect()
    }

    /// Drops the values that other nodes published in a namespace. Returns their writers.
    pub(crate) fn forget(&mut self, me: PeerId, namespace: &str) -> Vec<PeerId> {
        let mut gone = Vec::new();
        for node in self.entries.iter().map(|x| x.0).filter(|node| *node != me).collect::<Vec<_>>() {
            let Some(old) = self.entries.get(node).map(|entry| entry.endpoint.clone()) else { continue };
            if old.status != Status::Removed && self.change(node, |endpoint| endpoint.forget(namespace)) == Some(true) {
                self.update_visible_keys(&old);
                gone.push(node);
            }
        }
        gone
    }

    /// Restores the dropped values of a namespace from a delta of the known generation. Returns those that became visible.
    pub(crate) fn restore(
        &mut self,
        delta: &Delta,
        namespace: &str,
        accept: &mut dyn FnMut(&Key, &Value) -> bool,
    ) -> Vec<(Key, Arc<str>)> {
        let mut visible = Vec::new();
        for (key, value) in delta.values.iter().filter(|x| &*x.0.namespace == namespace) {
            let absent = self.entries.get(delta.node).is_some_and(|entry| {
                entry.endpoint.heart_beat.generation == delta.generation && entry.endpoint.get(key).is_none()
            });
            if absent && accept(key, value) && self.put(delta.node, key, value.clone()) == Ok(true) {
                visible.push((key.clone(), value.value.clone()));
            }
        }
        visible
    }

    /// Starts a new generation of `node`. Returns the shared values of the previous one.
    pub(crate) fn start_generation(&mut self, node: PeerId, generation: u64, same_process: bool) -> Vec<(Key, Value)> {
        let Some(old) = self.change(node, |endpoint| {
            let old = endpoint.clone();
            endpoint.start_generation(generation, same_process);
            old
        }) else {
            return Vec::new();
        };
        if !same_process {
            if let Some(entry) = self.entries.get_mut(node) {
                entry.arrivals = None;
            }
            self.update_visible_keys(&old);
        }
        old.values().filter(|x| x.0.is_shared()).map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Sets the time from which the expiry of `node` is measured: its last sign of life, or its removal.
    pub(crate) fn set_last_seen(&mut self, node: PeerId, last_seen: LastSeen) {
        if let Some(entry) = self.entries.get_mut(node) {
            entry.last_seen = last_seen;
        }
    }

    /// Replaces the state of `node` with a tombstone for `generation` and all earlier ones. Returns the keys that lost their value.
    pub(crate) fn mark_removed(&mut self, node: PeerId, generation: u64) -> Vec<Key> {
        let before = self.visible_values(node);
        self.start_generation(node, generation, false);
        self.change(node, |endpoint| endpoint.status = Status::Removed);
        if let Some(entry) = self.entries.get_mut(node) {
            entry.alive = false;
        }
        self.vanished(node, before)
    }

    /// Stores the values and heartbeat of a delta. Returns the visible values that changed, and the keys that were removed.
    fn apply_values(&mut self, delta: &Delta, accept: &mut dyn FnMut(&Key, &Value) -> bool) -> (Vec<(Key, Arc<str>)>, Vec<Key>) {
        let (mut changed, mut gone) = (Vec::new(), Vec::new());
        for (key, value) in &delta.values {
            let old = self.entries.get(delta.node).and_then(|entry| entry.endpoint.get(key));
            if old.is_some_and(|old| old.version >= value.version) {
                continue;
            }
            let same = old.is_some_and(|old| old.value == value.value);
            let mut put = || {
                let first = self.put(delta.node, key, value.clone());
                first.or_else(|_| {
                    gone.extend(self.drop_carried_over(delta.node));
                    self.put(delta.node, key, value.clone())
                })
            };
            match accept(key, value).then(&mut put) {
                Some(Ok(visible)) if visible && !same => changed.push((key.clone(), value.value.clone())),
                Some(Ok(_)) => {}
                // The value is not stored, but the version advances so that it is not requested again.
                Some(Err(_)) | None => self.advance_version(delta.node, value.version),
            }
        }
        let (node, heartbeat, status) = (delta.node, delta.heartbeat, delta.status);
        self.change(node, |endpoint| {
            endpoint.heart_beat.version = endpoint.heart_beat.version.max(heartbeat);
            endpoint.status = endpoint.status.max(status);
        });
        // Only a complete delta has a heartbeat.
        if heartbeat > 0 {
            gone.extend(self.drop_carried_over(node));
        }
        gone.retain(|key| self.entries.get(node).is_some_and(|entry| entry.endpoint.get(key).is_none()));
        (changed, gone)
    }

    fn advance_version(&mut self, node: PeerId, version: u64) {
        self.change(node, |endpoint| endpoint.heart_beat.version = endpoint.heart_beat.version.max(version));
    }
}

fn hash(node: PeerId, endpoint: &Endpoint) -> u64 {
    if endpoint.is_blank() { 0 } else { hash_digest(&endpoint.digest(node)) }
}

/// Returns the order-independent checksum of `digests`.
pub(crate) fn checksum_of(digests: impl Iterator<Item = Digest>) -> u64 {
    digests.fold(0, |sum, digest| sum.wrapping_add(hash_digest(&digest)))
}

fn hash_digest(digest: &Digest) -> u64 {
    mix(digest.node.0 ^ mix(digest.generation ^ mix(digest.version)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(1_000_000);

    fn delta(generation: u64, above: u64, heartbeat: u64, versions: &[u64]) -> Delta {
        let value = |version: u64| Value { value: format!("v{version}").into(), version, stamp: None };
        let values = versions.iter().map(|v| (Key::own(&format!("k{}", v % 10)), value(*v))).collect();
        Delta { node: PeerId(7), generation, status: Status::Running, above, heartbeat, age: 0, values }
    }

    fn removal(generation: u64) -> Delta {
        Delta { status: Status::Removed, ..delta(generation, 0, 0, &[]) }
    }

    fn new_generation(restarted: bool) -> Effect {
        Effect::NewGeneration { restarted, lost: vec![] }
    }

    /// Applies `update` to a table that holds generation 5 of node 7, with value versions 3 and 4 and heartbeat 9.
    fn check(update: Delta, effect: Effect, digest: (u64, u64)) {
        let mut table = Table::new(2);
        assert_eq!(table.apply(&delta(5, 0, 9, &[3, 4]), NOW, &mut |_, _| true).effect, Effect::Joined);
        assert_eq!(table.apply(&update, NOW, &mut |_, _| true).effect, effect, "{update:?}");
        let held = table.get(PeerId(7)).unwrap().endpoint.digest(PeerId(7));
        assert_eq!((held.generation, held.version), digest, "{update:?}");
        assert_eq!(table.checksum(), checksum_of(table.digests(PeerId(1), PeerId(9))), "the checksum is up to date");
    }

    #[test]
    fn effect_of_each_kind_of_delta() {
        // the same generation, with and without new versions
        check(delta(5, 4, 10, &[]), Effect::Newer, (5, 10));
        check(delta(5, 9, 0, &[13]), Effect::Newer, (5, 13));
        check(delta(5, 0, 9, &[3, 4]), Effect::Duplicate, (5, 9));
        check(delta(5, 0, 2, &[]), Effect::Duplicate, (5, 9));
        // gaps
        check(delta(5, 11, 0, &[13]), Effect::Gap(9), (5, 9));
        check(delta(6, 2, 8, &[]), Effect::Gap(0), (5, 9));
        // other generations
        check(delta(6, 0, 1, &[]), new_generation(true), (6, 1));
        check(delta(4, 0, 99, &[]), Effect::Duplicate, (5, 9));
        check(delta(6 + HeartBeat::MAX_GENERATION_JUMP, 0, 1, &[]), Effect::Refused("generation from too far ahead"), (5, 9));
        // shutdown, and removal of the current, an earlier and a later generation
        check(Delta { status: Status::Shutdown, ..delta(5, 4, 10, &[]) }, Effect::Shutdown, (5, 10));
        check(removal(5), Effect::Removed, (5, HeartBeat::REMOVED));
        check(removal(4), Effect::Duplicate, (5, 9));
        check(removal(6), Effect::Removed, (6, HeartBeat::REMOVED));
    }

    #[test]
    fn removed_node_returns_only_in_a_higher_generation() {
        let mut table = Table::new(2);
        let mut apply = |delta: Delta| table.apply(&delta, NOW, &mut |_, _| true).effect;
        assert_eq!(apply(removal(5)), Effect::Removed);
        assert_eq!(apply(delta(5, 0, 99, &[3])), Effect::Duplicate);
        assert_eq!(apply(delta(6, 0, 1, &[])), new_generation(true));
        assert_eq!(apply(removal(5)), Effect::Duplicate);
    }

    #[test]
    fn rejected_value_is_not_requested_again() {
        let mut table = Table::new(2);
        table.apply(&delta(5, 0, 0, &[3, 4]), NOW, &mut |key, _| key.name.as_ref() != "k4");
        let endpoint = &table.get(PeerId(7)).unwrap().endpoint;
        assert_eq!((endpoint.max_version(), endpoint.values().len()), (4, 1));
    }

    #[test]
    fn node_limit_is_enforced() {
        let mut table = Table::new(2);
        let mut apply = |node| table.apply(&Delta { node: PeerId(node), ..delta(5, 0, 1, &[]) }, NOW, &mut |_, _| true).effect;
        assert_eq!(
            [apply(1), apply(2), apply(3)],
            [Effect::Joined, Effect::Joined, Effect::Refused("more nodes than there may be")]
        );
        assert_eq!((table.len(), table.full), (2, 1));
    }

    #[test]
    fn latest_timestamp_wins_and_id_breaks_ties() {
        let mut table = Table::new(4);
        let key = Key::shared("bucket", "n_val");
        let mut put = |node: u64, stamp: u64| {
            let value = Value { value: format!("{node}").into(), version: stamp, stamp: Some(Hlc(stamp)) };
            let update = Delta { node: PeerId(node), values: vec![(key.clone(), value)], ..delta(5, 0, 0, &[]) };
            table.apply(&update, NOW, &mut |_, _| true).changed.len()
        };
        assert_eq!([put(2, 50), put(3, 40), put(1, 50), put(4, 50)], [1, 0, 0, 1]);
        assert_eq!(table.visible(&key).unwrap().0, PeerId(4));
        table.remove(PeerId(4));
        assert_eq!(table.visible(&key).unwrap().0, PeerId(2));
        table.mark_removed(PeerId(2), 5);
        assert_eq!(table.visible(&key).unwrap().0, PeerId(1));
    }
}

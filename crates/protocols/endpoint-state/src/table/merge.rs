//! Merges a delta into the table, which is the last step of the [exchange](crate::exchange).

use super::{LastSeen, Table};
use crate::endpoint::{Endpoint, EndpointFull, Status, is_marker};
use crate::exchange::is_newer;
use crate::{Delta, Digest, HeartBeat, Key, Value, is_key_list, is_revision_marker};
use bruit_proto::{PeerId, Time, Wall, mutant};
use std::sync::Arc;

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
    /// The same process started a new generation to remove keys. Contains the shared values that
    /// the delta does not republish.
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

impl Effect {
    /// Returns whether the delta was applied.
    pub(crate) fn is_new(&self) -> bool {
        !matches!(self, Effect::Duplicate | Effect::Gap(_) | Effect::Refused(_))
    }
}

/// The effects of a delta on its node and on keys.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) effect: Effect,
    pub(crate) keys: KeyChanges,
}

#[derive(Debug, Default)]
pub(crate) struct KeyChanges {
    /// The visible values that changed.
    pub(crate) changed: Vec<(Key, Arc<str>)>,
    /// The keys that no longer have a value.
    pub(crate) gone: Vec<Key>,
}

impl From<Effect> for Outcome {
    fn from(effect: Effect) -> Self {
        Outcome { effect, keys: KeyChanges::default() }
    }
}

impl Table {
    /// Applies a delta if it is new and within the limits. Invalid values are dropped.
    pub(crate) fn apply(&mut self, delta: &Delta, now: Time, wall: Wall) -> Outcome {
        let held = self.local_digest(delta.node);
        if delta.generation > held.generation && delta.above == 0 {
            self.validator.forget(delta.node);
        }
        let outcome = match self.obstacle(delta, held) {
            Some(effect) => effect.into(),
            None => self.apply_new(delta, held, now, wall),
        };
        match outcome.effect {
            Effect::Duplicate => self.same += 1,
            Effect::Gap(_) => self.gaps += 1,
            Effect::Refused(_) => self.refused += 1,
            _ => self.news += 1,
        }
        outcome
    }

    /// Returns why a delta is not applied, or `None` if it is newer than the copy and builds on it.
    fn obstacle(&self, delta: &Delta, held: Digest) -> Option<Effect> {
        if held.generation > 0
            && delta.generation > held.generation.saturating_add(HeartBeat::MAX_GENERATION_JUMP)
        {
            return Some(Effect::Refused("generation too far ahead"));
        }
        let later = delta.generation > held.generation;
        let is_removed = self.endpoint(delta.node).is_some_and(|it| it.status == Status::Removed);
        if delta.generation < held.generation || (!later && is_removed) {
            return Some(Effect::Duplicate);
        }
        if delta.status == Status::Removed {
            return None;
        }
        let have = if later { 0 } else { held.version };
        if delta.above > have && !mutant("gaps are not seen") {
            return Some(Effect::Gap(have));
        }
        (!is_newer(delta.digest(), held)).then_some(Effect::Duplicate)
    }

    /// Replaces the copy if the delta has a later generation, and stores the delta's values.
    fn apply_new(&mut self, delta: &Delta, held: Digest, now: Time, wall: Wall) -> Outcome {
        let known = self.get(delta.node).is_some();
        let status = self.endpoint(delta.node).map_or(Status::Running, |held| held.status);
        let max = held.version;
        let later = delta.generation > held.generation;
        let Some(entry) = self.entry(delta.node, now) else {
            return Effect::Refused("the node limit of endpoint state is reached").into();
        };
        entry.last_seen = LastSeen::aged(delta.age, now);
        if delta.status == Status::Removed {
            let gone = self.mark_removed(delta.node, delta.generation);
            return Outcome { effect: Effect::Removed, keys: KeyChanges { changed: vec![], gone } };
        }
        // In Cassandra a later generation simply replaces the copy. Here one process can raise its
        // generation, and then keeps its values until it confirms them (`carried.rs`). Shared
        // values that the new generation has `lost` are returned to it.
        let mut lost = Vec::new();
        let same_process = later && status == Status::Running && self.is_same_process(delta, max);
        let discarded =
            if later && !same_process { self.visible_values(delta.node) } else { Vec::new() };
        if later {
            lost = self.start_generation(delta.node, delta.generation, same_process);
            lost.retain(|(key, _)| delta.values.iter().all(|entry| entry.0 != *key));
        }
        let mut keys = self.apply_values(delta, now, wall);
        // The same process would have continued its versions, so there is nothing to confirm.
        if same_process && (1..=max).contains(&delta.heartbeat) {
            self.drop_values(delta.node, &mut keys, Endpoint::drop_carried_over);
        }
        let KeyChanges { changed, mut gone } = keys;
        gone.extend(
            self.vanished(delta.node, discarded)
                .into_iter()
                .filter(|key| changed.iter().all(|new| new.0 != *key)),
        );
        let effect = match (known, later) {
            (_, false) if delta.status == Status::Shutdown && status != Status::Shutdown => {
                Effect::Shutdown
            }
            (false, _) => Effect::Joined,
            _ if same_process => Effect::Continued(lost),
            (true, true) => Effect::NewGeneration { restarted: held.generation > 0, lost },
            (true, false) => Effect::Newer,
        };
        Outcome { effect, keys: KeyChanges { changed, gone } }
    }

    /// Returns whether a new generation appears to come from the same process: it continues the
    /// version counter, which a new process restarts at one, or repeats a known value. A false
    /// positive loses no data.
    fn is_same_process(&self, delta: &Delta, max: u64) -> bool {
        let Some(entry) = self.entries.get(delta.node).filter(|entry| !entry.endpoint.is_blank())
        else {
            return false;
        };
        let is_repeated = |(key, value): &(Key, Value)| {
            entry.endpoint.latest(key) == Some(value) && !is_revision_marker(key, &value.value)
        };
        delta.status == Status::Running
            && (delta.digest().version > max || delta.values.iter().any(is_repeated))
    }

    /// Starts a new generation of `node`. Returns the shared values of the previous one.
    pub(crate) fn start_generation(
        &mut self,
        node: PeerId,
        generation: u64,
        same_process: bool,
    ) -> Vec<(Key, Value)> {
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
        old.values()
            .filter(|x| x.0.is_shared())
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Replaces the state of `node` with a tombstone for `generation` and all earlier ones. Returns
    /// the keys that lost their value.
    pub(crate) fn mark_removed(&mut self, node: PeerId, generation: u64) -> Vec<Key> {
        let before = self.visible_values(node);
        self.start_generation(node, generation, false);
        self.change(node, |endpoint| endpoint.status = Status::Removed);
        self.clear_alive(node);
        self.validator.forget(node);
        self.vanished(node, before)
    }

    /// Stores the values and heartbeat of a delta.
    fn apply_values(&mut self, delta: &Delta, now: Time, wall: Wall) -> KeyChanges {
        let node = delta.node;
        let mut keys = KeyChanges::default();
        let mut last_rejected = 0;
        if delta.end > 0 {
            self.change(node, |endpoint| endpoint.expect(delta.end));
        }
        for (key, value) in &delta.values {
            let is_outdated = self.get(node).is_some_and(|entry| {
                entry.endpoint.latest(key).is_some_and(|old| old.version >= value.version)
                    || entry.endpoint.is_removed(key, value)
            });
            if is_outdated {
                self.change(node, |endpoint| endpoint.advance(value.version));
            } else if is_key_list(key, &value.value) {
                self.drop_values(node, &mut keys, |endpoint| endpoint.put_key_list(key, value));
            } else if is_marker(key, &value.value) {
                self.change(node, |endpoint| endpoint.insert_hidden(key, value));
                keys.changed.push((key.clone(), Arc::clone(&value.value)));
            } else if !self.validator.accepts(node, key, value, now, wall) {
                // The version advances, so that the value is not requested again.
                self.change(node, |endpoint| endpoint.advance(value.version));
                last_rejected = value.version;
            } else {
                // The ordinary case.
                let Ok(()) = self.put_or_defer(node, key, value, &mut keys) else { return keys };
            }
        }
        let is_final = self.change(node, |endpoint| {
            endpoint.status = endpoint.status.max(delta.status);
            // Only a complete delta has a heartbeat.
            let heartbeat = endpoint.heart_beat.version.max(delta.heartbeat);
            if heartbeat == 0 {
                return false;
            }
            endpoint.heart_beat.version = heartbeat.max(last_rejected);
            endpoint.clear_reached_end();
            endpoint.is_complete()
                && endpoint.has_carried_over()
                && endpoint.carried_over().next().is_none()
        });
        if is_final == Some(true) {
            self.drop_values(node, &mut keys, Endpoint::drop_carried_over);
        }
        keys
    }

    /// Stores a value, or sets it aside until the copy has room for it.
    fn put_or_defer(
        &mut self,
        node: PeerId,
        key: &Key,
        value: &Value,
        keys: &mut KeyChanges,
    ) -> Result<(), EndpointFull> {
        let endpoint = self.get(node).map(|entry| &entry.endpoint);
        let old = endpoint.and_then(|endpoint| endpoint.get(key));
        let is_same = endpoint.zip(old).is_some_and(|(endpoint, old)| {
            old.value == value.value && (key.is_shared() || !endpoint.is_from_ended_process(old))
        });
        let has_shrunk = old.is_some_and(|old| old.value.len() > value.value.len());
        let Ok(is_visible) = self.put(node, key, value.clone()) else {
            return self.change(node, |endpoint| endpoint.defer(key, value)).unwrap_or(Ok(()));
        };
        if is_visible && !is_same {
            keys.gone.retain(|gone| gone != key);
            keys.changed.push((key.clone(), value.value.clone()));
        }
        if has_shrunk {
            self.put_deferred(node, keys);
        }
        Ok(())
    }

    /// Stores the deferred values of `node` for which there is room now.
    fn put_deferred(&mut self, node: PeerId, keys: &mut KeyChanges) {
        for (key, value) in self.change(node, Endpoint::take_deferred).unwrap_or_default() {
            // They fitted among the deferred values before.
            _ = self.put_or_defer(node, &key, &value, keys);
        }
    }

    /// Drops values of `node` by calling `drop`, which returns their keys.
    fn drop_values(
        &mut self,
        node: PeerId,
        keys: &mut KeyChanges,
        drop: impl FnOnce(&mut Endpoint) -> Vec<Key>,
    ) {
        for key in self.change(node, drop).unwrap_or_default() {
            if self.hide(node, &key) {
                keys.gone.push(key);
            }
        }
        self.put_deferred(node, keys);
    }

    /// Drops the carried-over values of `node` that it did not republish.
    pub(crate) fn drop_carried_over(&mut self, node: PeerId) -> KeyChanges {
        let mut keys = KeyChanges::default();
        self.drop_values(node, &mut keys, Endpoint::drop_carried_over);
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::table::checksum_of;
    use bruit_data_structures::Hlc;

    const NOW: Time = Time(1_000_000);
    const WALL: Wall = Wall(1_000);

    fn table(nodes: usize) -> Table {
        Table::new(PeerId(9), Arc::new(Config { nodes, ..Config::default() }))
    }

    fn delta(generation: u64, above: u64, heartbeat: u64, versions: &[u64]) -> Delta {
        let value =
            |version: u64| Value { value: format!("v{version}").into(), version, stamp: None };
        let values =
            versions.iter().map(|v| (Key::own(&format!("k{}", v % 10)), value(*v))).collect();
        Delta {
            node: PeerId(7),
            generation,
            status: Status::Running,
            above,
            heartbeat,
            end: 0,
            age: 0,
            values,
        }
    }

    fn removal(generation: u64) -> Delta {
        Delta { status: Status::Removed, ..delta(generation, 0, 0, &[]) }
    }

    fn new_generation(restarted: bool) -> Effect {
        Effect::NewGeneration { restarted, lost: vec![] }
    }

    /// Applies `update` to a table that holds generation 5 of node 7, with value versions 3 and 4
    /// and heartbeat 9.
    fn check(update: Delta, effect: Effect, digest: (u64, u64)) {
        let mut table = table(2);
        assert_eq!(table.apply(&delta(5, 0, 9, &[3, 4]), NOW, WALL).effect, Effect::Joined);
        assert_eq!(table.apply(&update, NOW, WALL).effect, effect, "{update:?}");
        let held = table.get(PeerId(7)).unwrap().endpoint.digest(PeerId(7));
        assert_eq!((held.generation, held.version), digest, "{update:?}");
        assert_eq!(
            table.checksum(),
            checksum_of(table.digests(PeerId(1), PeerId(9))),
            "the checksum is up to date"
        );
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
        check(
            delta(6 + HeartBeat::MAX_GENERATION_JUMP, 0, 1, &[]),
            Effect::Refused("generation too far ahead"),
            (5, 9),
        );
        // shutdown, and removal of the current, an earlier and a later generation
        check(
            Delta { status: Status::Shutdown, ..delta(5, 4, 10, &[]) },
            Effect::Shutdown,
            (5, 10),
        );
        check(removal(5), Effect::Removed, (5, HeartBeat::REMOVED));
        check(removal(4), Effect::Duplicate, (5, 9));
        check(removal(6), Effect::Removed, (6, HeartBeat::REMOVED));
    }

    #[test]
    fn removed_node_returns_only_in_a_higher_generation() {
        let mut table = table(2);
        let mut apply = |delta: Delta| table.apply(&delta, NOW, WALL).effect;
        assert_eq!(apply(removal(5)), Effect::Removed);
        assert_eq!(apply(delta(5, 0, 99, &[3])), Effect::Duplicate);
        assert_eq!(apply(delta(6, 0, 1, &[])), new_generation(true));
        assert_eq!(apply(removal(5)), Effect::Duplicate);
    }

    /// `k2` was written again as version 12, so the first piece lacks it, and so does the rest of
    /// the earlier state.
    #[test]
    fn copy_is_complete_at_the_highest_end_of_its_pieces() {
        let mut table = table(2);
        let mut apply = |delta: Delta| {
            table.apply(&delta, NOW, WALL);
            let copy = &table.get(PeerId(7)).unwrap().endpoint;
            (copy.is_complete(), table.delta(PeerId(7), 0, NOW).unwrap().end)
        };
        assert_eq!(apply(Delta { end: 12, ..delta(5, 0, 0, &[1, 3]) }), (false, 12));
        assert_eq!(apply(delta(5, 3, 6, &[4, 5])), (false, 12));
        assert_eq!(apply(delta(5, 5, 6, &[12])), (true, 0));
        assert_eq!(apply(Delta { end: 14, ..delta(5, 12, 0, &[13]) }), (true, 0));
    }

    #[test]
    fn rejected_value_is_not_requested_again() {
        let mut table = table(2);
        let number = crate::Schema::F64 { min: 0.0, max: 1.0, max_change_per_s: None };
        table.validator.replace([(Key::own("k4"), number)].into());
        table.apply(&delta(5, 0, 0, &[3, 4]), NOW, WALL);
        let endpoint = &table.get(PeerId(7)).unwrap().endpoint;
        assert_eq!((endpoint.max_version(), endpoint.values().len()), (4, 1));
    }

    #[test]
    fn node_limit_is_enforced() {
        let mut table = table(2);
        let mut apply = |node| {
            table.apply(&Delta { node: PeerId(node), ..delta(5, 0, 1, &[]) }, NOW, WALL).effect
        };
        assert_eq!(
            [apply(1), apply(2), apply(3)],
            [
                Effect::Joined,
                Effect::Joined,
                Effect::Refused("the node limit of endpoint state is reached")
            ]
        );
        assert_eq!((table.len(), table.full), (2, 1));
    }

    #[test]
    fn latest_timestamp_wins_and_id_breaks_ties() {
        let mut table = table(4);
        let key = Key::shared("bucket", "n_val");
        let mut put = |node: u64, stamp: u64| {
            let value =
                Value { value: format!("{node}").into(), version: stamp, stamp: Some(Hlc(stamp)) };
            let update = Delta {
                node: PeerId(node),
                values: vec![(key.clone(), value)],
                ..delta(5, 0, 0, &[])
            };
            table.apply(&update, NOW, WALL).keys.changed.len()
        };
        assert_eq!([put(2, 50), put(3, 40), put(1, 50), put(4, 50)], [1, 0, 0, 1]);
        assert_eq!(table.visible(&key).unwrap().0, PeerId(4));
        table.remove(PeerId(4));
        assert_eq!(table.visible(&key).unwrap().0, PeerId(2));
        table.mark_removed(PeerId(2), 5);
        assert_eq!(table.visible(&key).unwrap().0, PeerId(1));
    }
}

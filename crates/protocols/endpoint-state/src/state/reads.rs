//! What an application can read.

use super::{Phase, State};
use crate::heartbeats::phi::{self, HeartbeatStats, SuspicionRecord};
use crate::{Counters, Disagreement, Endpoint, Exchange, Key, SharedValue, Status, Value};
use bruit_data_structures::Stall;
use bruit_proto::{PeerId, Time, Wall};
use std::collections::BTreeMap;

impl State {
    /// Returns the value of one of `node`'s own keys.
    pub fn get(&self, node: PeerId, key: &str) -> Option<&Value> {
        self.table.get(node)?.endpoint.find("", key)
    }

    /// Returns the latest value of a shared key.
    pub fn get_in(&self, namespace: &str, key: &str) -> Option<SharedValue<'_>> {
        let (writer, value) = self.table.visible(&Key::shared(namespace, key))?;
        Some(SharedValue { writer, value })
    }

    /// Returns all shared keys.
    pub fn shared(&self) -> impl Iterator<Item = &Key> {
        self.table.shared()
    }

    /// Returns all tracked nodes, including the local node, sorted by id.
    pub fn nodes(&self) -> impl Iterator<Item = (PeerId, &Endpoint)> {
        self.table.iter().map(|(node, entry)| (node, &entry.endpoint))
    }

    /// Returns the local copy of the state of `node`.
    pub fn endpoint(&self, node: PeerId) -> Option<&Endpoint> {
        self.table.endpoint(node)
    }

    /// Returns the state of every node, including the shared keys that it wrote to the store. A
    /// node that was removed or has expired appears with those keys only.
    pub fn snapshot(&self) -> BTreeMap<PeerId, Endpoint> {
        let present = self.nodes().filter(|(_, endpoint)| endpoint.status != Status::Removed);
        let mut all: BTreeMap<PeerId, Endpoint> =
            present.map(|(node, endpoint)| (node, endpoint.clone())).collect();
        for (key, writer, value) in self.table.store_cache().values(None) {
            all.entry(writer).or_default().insert_unchecked(key, value);
        }
        all
    }

    /// Returns the entry of [`snapshot`](State::snapshot) for one node.
    pub fn snapshot_of(&self, node: PeerId) -> Option<Endpoint> {
        let mut endpoint = self.endpoint(node).filter(|it| it.status != Status::Removed).cloned();
        for (key, _, value) in self.table.store_cache().values(None).filter(|it| it.1 == node) {
            endpoint.get_or_insert_default().insert_unchecked(key, value);
        }
        endpoint
    }

    /// Returns the shared keys for which a node, live or not, publishes a value in its own state. A
    /// key appears once for each such node, even if it has since been removed from the store.
    pub fn published_shared_keys(&self) -> impl Iterator<Item = &Key> {
        let values = self.nodes().flat_map(|(_, endpoint)| endpoint.values());
        values.map(|(key, _)| key).filter(|key| key.is_shared())
    }

    /// Returns whether the configured failure detector considers `node` alive.
    pub fn is_alive(&self, node: PeerId) -> bool {
        self.table.is_alive(node)
    }

    /// Returns the suspicion level of `node`, or `None` if it is the local node or none of its
    /// heartbeats has arrived.
    pub fn phi(&self, node: PeerId, now: Time) -> Option<f64> {
        phi::level(&self.table, node, now)
    }

    /// Returns the heartbeat statistics of `node`, or `None` if it is the local node or none of its
    /// heartbeats has arrived.
    pub fn heartbeat_stats(&self, node: PeerId, now: Time) -> Option<HeartbeatStats> {
        phi::stats(&self.table, node, now)
    }

    /// Returns the phi of `node` when membership last suspected it, or `None` if no phi was
    /// recorded then.
    pub fn phi_when_suspected(&self, node: PeerId) -> Option<SuspicionRecord> {
        self.gossip.heartbeats()?.phi().last_suspicion(node)
    }

    /// Returns the last 256 disagreements between membership and phi, oldest first.
    pub fn disagreements(&self) -> impl Iterator<Item = &Disagreement> {
        self.gossip.heartbeats().into_iter().flat_map(|it| it.phi().disagreements())
    }

    /// Returns whether this node takes part in the exchange: its shadow round is over, and it has
    /// not stopped.
    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// Returns whether no change is waiting to be sent.
    pub fn is_quiet(&self) -> bool {
        self.outbox.is_quiet() && self.gossip.is_quiet()
    }

    /// Returns whether all persistent state has reached the disk.
    pub fn is_saved(&self) -> bool {
        self.writer.is_saved()
    }

    /// Returns the number of writers whose values the current rebuild has yet to fetch.
    pub fn rebuilding(&self) -> usize {
        self.rebuild.remaining()
    }

    /// Returns the version up to which `peer` has shown, since it was first checked, that it holds
    /// this node's state.
    pub fn copy_version(&self, peer: PeerId) -> u64 {
        self.copies.version(&self.table, peer)
    }

    /// Returns the differences from peers that the exchange is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        self.progress.stall(now)
    }

    /// Returns the last exchange that this node initiated.
    pub fn trace(&self) -> Option<&Exchange> {
        self.outbox.trace().0
    }

    /// Returns when the exchange that [`trace`](State::trace) returns received its ACK.
    pub fn traced_at(&self) -> Wall {
        self.outbox.trace().1
    }

    /// Returns whether this node initiates exchanges in every round, even if no state differs.
    pub fn exchanges_every_round(&self) -> bool {
        self.gossip.has_rounds()
    }

    /// Returns the number of schema violations by node and key.
    pub fn refusals(&self) -> impl Iterator<Item = (PeerId, &Key, u64)> {
        self.table.validator().refused()
    }

    /// Returns the checksum of all digests. Nodes with equal state have equal checksums.
    pub fn checksum(&self) -> u64 {
        self.table.checksum()
    }

    /// Returns the total number of entries in the internal tables, as a measure of memory use.
    pub fn tracked_entries(&self) -> usize {
        let gone = self.expiry.quarantined() + self.writer.tombstone_count();
        self.table.len() + self.table.validator().len() + gone + self.table.store_cache().len()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        let mut counters = Counters::default();
        self.table.count(&mut counters);
        self.outbox.count(&mut counters);
        self.gossip.count(&mut counters);
        self.writer.count(&mut counters);
        self.expiry.count(&mut counters);
        counters
    }

    /// Panics if the state is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.table.check_invariants();
    }
}

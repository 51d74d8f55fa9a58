//! Simulated clients and operator of the key-value store, and the checks of invariants K1 to K6.

use super::Run;
use crate::case::Act;
use crate::check::excuses::Excuse;
use crate::check::kv_model::KvModel;
use crate::check::violation::{Invariant, Violation};
use crate::check::watch::Watcher;
use crate::hosts::restore_replica;
use bruit_cluster::id;
use bruit_kv::{Ack, Event, Expected, Kv, Mutation, Row, SyncState};
use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// How long a write waits for acknowledgements from other nodes.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which the operator looks for conflicting databases in the fault-free phase, in
/// milliseconds.
const OPERATOR_INTERVAL_MS: u64 = 2_000;

/// The state of all simulated clients.
pub(super) struct KvClients {
    sender: Sender<(u32, Event)>,
    receiver: Receiver<(u32, Event)>,
    pub(super) model: KvModel,
    /// One watcher per host.
    watchers: Vec<Watcher>,
    /// Hosts whose incomplete copy the operator has just accepted.
    accepted: BTreeSet<u32>,
    /// Hosts whose clock was changed.
    clock_changed: BTreeSet<u32>,
    /// Hosts with a bit flip or a restored backup on disk since their last start.
    damaged: BTreeSet<u32>,
    /// A violation found during a write, to be reported when events are next collected.
    pending_violation: Option<Violation>,
}

impl KvClients {
    pub(super) fn new(hosts: u32) -> KvClients {
        let (sender, receiver) = channel();
        let watchers = (0..hosts).map(|_| Watcher::default()).collect();
        let model = KvModel::default();
        let clock_changed = BTreeSet::new();
        let damaged = BTreeSet::new();
        KvClients {
            sender,
            receiver,
            model,
            watchers,
            accepted: BTreeSet::new(),
            clock_changed,
            damaged,
            pending_violation: None,
        }
    }

    pub(super) fn sender(&self) -> Sender<(u32, Event)> {
        self.sender.clone()
    }

    pub(super) fn clock_set(&mut self, host: u32) {
        self.clock_changed.insert(host);
    }

    pub(super) fn disk_damaged(&mut self, host: u32) {
        self.damaged.insert(host);
    }

    /// Records the start of a process. Returns whether its disk has lost data.
    pub(super) fn started(&mut self, host: u32, wiped: bool, at: Duration) -> bool {
        let lost = self.damaged.remove(&host) || wiped;
        if lost {
            self.model.lost(host, at);
        }
        lost
    }
}

impl Run<'_> {
    pub(super) fn kv(&self, node: u32) -> Option<&Kv> {
        if self.cluster.is_up(node) { self.cluster.protocol(node).kv() } else { None }
    }

    /// Performs a batch write. The node rejects it if the replica is not synced or if a version
    /// condition fails.
    pub(super) fn write(&mut self, act: &Act) {
        let Act::Write { node, key, keys, bytes, ttl_ms, if_last, disks } = act else { return };
        let Some(kv) = self.kv(*node) else { return };
        let mutation = |key: u32| {
            let name = format!("key/{key:03}");
            let last = self.clients.model.last(&name).map_or(Expected::Nothing, Expected::Version);
            let value = bytes.map(|bytes| {
                (0..bytes).map(|i| (self.next_action as u32 + key + i) as u8).collect()
            });
            let ttl = (*ttl_ms > 0 && value.is_some()).then(|| Duration::from_millis(*ttl_ms));
            Mutation { key: name, value, ttl, only_if: if_last.then_some(last) }
        };
        let mut mutations: Vec<Mutation> = (*key..key + keys).map(mutation).collect();
        // A batch delete includes only the keys that exist at this node.
        mutations.retain(|mutation| {
            mutation.value.is_some() || *keys == 1 || kv.table().row(&mutation.key).is_some()
        });
        let before = mutations
            .iter()
            .filter_map(|mutation| kv.table().row(&mutation.key))
            .map(Row::version)
            .max();
        let database = kv.id();
        let horizon = kv.generation().horizon();
        let ack = (*disks > 1).then_some(Ack { nodes: *disks, within: ACK_TIMEOUT });
        let receipt = self
            .cluster
            .command(*node, |stack, cx| stack.in_kv(cx, |kv, cx| kv.write(cx, &mutations, ack)));
        if let Some(Ok(receipt)) = receipt {
            let has_unique_name = self.processes[*node as usize]
                .as_ref()
                .is_some_and(|process| self.holders(process.id) == 1);
            let result = self.clients.model.accepted(
                self.process(*node),
                self.cluster.now(),
                &mutations,
                (receipt, database),
                has_unique_name,
            );
            let is_later = before.is_none_or(|before| before < receipt.stamp);
            let earlier = || {
                (
                    Invariant::K4,
                    format!("overwrote {before:?} with {:?}, which is not newer", receipt.stamp),
                )
            };
            let is_above_horizon = receipt.stamp.at > horizon;
            let below_horizon =
                || (Invariant::K8, format!("wrote {:?} at or below its horizon", receipt.stamp));
            let violation = result
                .and(is_above_horizon.then_some(()).ok_or_else(below_horizon))
                .and(is_later.then_some(()).ok_or_else(earlier))
                .err()
                .map(|(invariant, message)| self.violation(invariant, Some(*node), message));
            self.clients.pending_violation = self.clients.pending_violation.take().or(violation);
        }
    }

    /// Drains and checks the events that the replicas emitted.
    pub(super) fn check_kv_events(&mut self) -> Result<(), Violation> {
        let events: Vec<(u32, Event)> = self.clients.receiver.try_iter().collect();
        for (node, event) in events {
            self.log_line(Some((self.cluster.now(), node)), || format!("{event:?}"));
            match event {
                Event::Written { id: write, safe, .. } => {
                    let process = self.process(node);
                    let hosts = self.case.nodes;
                    let cluster = &mut self.cluster;
                    let hosts = (hosts, self.clients.damaged.len());
                    let result = self.clients.model.written(process, write, safe, hosts, |host| {
                        restore_replica(id(host), cluster.disk(host))
                    });
                    result.map_err(|(invariant, message)| {
                        self.violation(invariant, Some(node), message)
                    })?;
                }
                Event::Changed(_) => self.clients.watchers[node as usize].notify(),
                Event::Whole => self.check_synced(node)?,
                Event::Apart(_) => {}
            }
        }
        self.clients.pending_violation.take().map_or(Ok(()), Err)
    }

    /// Records which writes the replica of a newly started process must obtain.
    pub(super) fn on_replica_start(&mut self, node: u32) {
        let up = |other: &u32| *other != node && self.cluster.is_up(*other);
        let others =
            (0..self.case.nodes).filter(up).filter_map(|other| self.cluster.protocol(other).kv());
        let others: Vec<_> =
            others.filter(|other| other.state().is_readable()).map(Kv::table).collect();
        self.clients.model.on_replica_start(node, &others);
        self.clients.accepted.remove(&node);
        if let Some(kv) = self.cluster.protocol(node).kv().filter(|kv| kv.state().is_readable()) {
            self.clients.model.on_synced_without_bootstrap(kv);
        }
    }

    /// Checks that a replica which has become readable is complete (K1).
    ///
    /// It is compared with the other readable replicas of its database: the running ones, or else
    /// those on disks. If there are none, it has created the database, and is compared with its
    /// seeds.
    fn check_synced(&mut self, node: u32) -> Result<(), Violation> {
        // Messages for one of two processes with the same name may reach the other.
        let is_unique = self.processes[node as usize]
            .as_ref()
            .is_some_and(|process| self.holders(process.id) == 1);
        let Some(database) = self.kv(node).filter(|kv| kv.state().is_readable()).map(Kv::id) else {
            return Ok(());
        };
        if self.excuses.grant(Excuse::AcceptedCopy, self.clients.accepted.remove(&node))
            || self.excuses.grant(Excuse::DuplicateName, !is_unique)
        {
            return Ok(());
        }
        let hosts = self.case.nodes;
        let others = || (0..hosts).filter(|other| *other != node);
        let is_replica = |kv: &&Kv| kv.id() == database && kv.state().is_readable();
        let mut disks: Vec<(u32, Kv)> = Vec::new();
        if !others().filter_map(|other| self.kv(other)).any(|kv| is_replica(&kv)) {
            disks = others()
                .map(|host| (host, restore_replica(id(host), self.cluster.disk(host))))
                .collect();
        }
        let running = others().filter_map(|other| self.kv(other));
        let mut witnesses: Vec<&Kv> =
            running.chain(disks.iter().map(|(_, kv)| kv)).filter(is_replica).collect();
        if witnesses.is_empty() {
            let stack = self.cluster.protocol(node);
            let is_first = !stack.lifecycle().has_seeds() && stack.swim().members().count() == 1;
            if self.excuses.grant(Excuse::FirstStart, is_first) {
                return Ok(());
            }
            let seeds = disks
                .iter()
                .filter(|(host, kv)| self.case.seeds.contains(host) && kv.state().is_readable());
            witnesses.extend(seeds.map(|(_, kv)| kv));
        }
        let (Some(kv), false) = (self.kv(node), witnesses.is_empty()) else { return Ok(()) };
        let result = self.clients.model.check_synced(
            node,
            kv,
            &witnesses.into_iter().map(Kv::table).collect::<Vec<_>>(),
        );
        result.map_err(|(invariant, message)| self.violation(invariant, Some(node), message))
    }

    /// Returns whether a replica is waiting for data that no running node has, which only the
    /// operator can resolve.
    fn is_orphaned(&self, node: u32) -> bool {
        let Some(kv) = self.kv(node).filter(|kv| !kv.state().is_readable()) else { return false };
        let mut readable = (0..self.case.nodes)
            .filter_map(|other| self.kv(other))
            .filter(|kv| kv.state().is_readable());
        let has_data = |kv: &Kv| {
            !kv.table().is_empty() || kv.table().tombstones() > 0 || kv.generation().is_purged()
        };
        let generation = |kv: &Kv| (kv.generation().horizon(), kv.generation().id());
        match kv.state() {
            SyncState::Discovering => {
                readable.next().is_none()
                    && (kv.links().outlook().unreached_seeds || kv.links().outlook().failed_members)
            }
            _ => !readable.any(|other| {
                (kv.id() == 0 || other.id() == kv.id())
                    && has_data(other)
                    && generation(other) >= generation(kv)
            }),
        }
    }

    /// Updates the known locations of writes before the process on `node` ends, since the host may
    /// never restart.
    pub(super) fn locate_writes(&mut self, node: u32) {
        let up: Vec<u32> = (0..self.case.nodes)
            .filter(|host| *host != node && self.cluster.is_up(*host))
            .collect();
        let cluster = &mut self.cluster;
        self.clients
            .model
            .locate_writes(node, &up, |host| restore_replica(id(host), cluster.disk(host)));
    }

    /// Lets the watcher on `node` read pending changes, which checks K3, K4 and K5.
    pub(super) fn poll_watcher(&mut self, node: u32) -> Result<(), Violation> {
        let generation = self.cluster.start_count(node);
        let Some(kv) = self.cluster.protocol(node).kv() else { return Ok(()) };
        let KvClients { watchers, model, clock_changed, .. } = &mut self.clients;
        let result =
            watchers[node as usize].read(generation, kv, model, clock_changed.contains(&node));
        result.map_err(|(invariant, message)| self.violation(invariant, Some(node), message))
    }

    /// Checks that the replica has not changed without notifying its watcher (K3), and that its
    /// size is bounded (K6).
    pub(super) fn check_replica_size(&self, node: u32) -> Result<(), Violation> {
        let Some(kv) = self.kv(node) else { return Ok(()) };
        // A write is reported in the next turn, which a paused or overloaded node has yet to run.
        if self.can_act(node) && self.cluster.now() > self.slow[node as usize].1 {
            let result = self.clients.watchers[node as usize].check_matches(kv.table());
            result.map_err(|(invariant, text)| self.violation(invariant, Some(node), text))?;
        }
        let base = kv.table();
        let keys = self.clients.model.keys();
        let waiting = self.clients.model.waiting();
        let stored = base.len() + base.tombstones();
        let tracked = kv.tracked_entries();
        let limit = 2 * self.case.nodes as usize + waiting;
        if stored <= keys && tracked <= limit {
            return Ok(());
        }
        let message = format!(
            "has {stored} keys of {keys} written, and tracks {tracked} other entries with a limit \
             of {limit}"
        );
        Err(self.violation(Invariant::K6, Some(node), message))
    }

    /// Acts as the operator after the faults: merges independent databases, and accepts a replica
    /// that has no bootstrap source.
    pub(super) fn run_operator(&mut self, before: Duration) {
        let turn = |at: Duration| at.as_millis() as u64 / OPERATOR_INTERVAL_MS;
        if !self.is_fault_free || turn(before) == turn(self.cluster.now()) {
            return;
        }
        let has_conflict =
            |kv: &Kv| kv.state().is_readable() && kv.links().conflicting_peers().next().is_some();
        let needs_merge =
            |node: &u32| self.can_act(*node) && self.kv(*node).is_some_and(has_conflict);
        let orphan =
            (0..self.case.nodes).find(|node| self.can_act(*node) && self.is_orphaned(*node));
        let Some(node) = orphan.or_else(|| (0..self.case.nodes).find(needs_merge)) else { return };
        self.log_line(None, || format!("operator runs merge at node {node}"));
        self.record_reunion(node);
        let _ = self.cluster.command(node, |stack, cx| stack.merge_kv(cx));
        if let (Some(_), Some(kv)) = (orphan, self.cluster.protocol(node).kv()) {
            self.clients.accepted.insert(node);
            self.purges.on_accepted(node, kv, self.cluster.now());
            self.clients.model.on_synced_without_bootstrap(kv);
        }
    }

    /// Checks that all replicas are equal (K1) and contain the acknowledged writes (K2).
    pub(super) fn check_replicas_equal(&self, members: &[u32]) -> Result<(), Violation> {
        let replicas: Vec<(u32, &Kv)> =
            members.iter().filter_map(|node| Some((*node, self.kv(*node)?))).collect();
        let Some((first, reference)) = replicas.first() else { return Ok(()) };
        let model = &self.clients.model;
        for (node, kv) in &replicas {
            let message = if !kv.state().is_readable() || !kv.is_ready() {
                format!("is {} and not ready", kv.state())
            } else if kv.id() != reference.id() {
                format!("has a different database than node {first}")
            } else if let Some(key) = model.differing_key(kv.table(), reference.table()) {
                format!("has a different version of {key:?} than node {first}")
            } else if model.key_names().filter_map(|key| kv.table().last_write(key)).count()
                != kv.table().len() + kv.table().tombstones()
            {
                "has a key that was never written".into()
            } else {
                continue;
            };
            return Err(self.violation(Invariant::K1, Some(*node), message));
        }
        model
            .check_durable(&replicas)
            .map_err(|(node, message)| self.violation(Invariant::K2, Some(node), message))
    }
}

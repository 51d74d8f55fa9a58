//! What the campaign knows of purges, and the invariants that they must satisfy.
//!
//! A purge changes what it means to have a write in two ways. A replica has a delete without its
//! tombstone if the key is absent and the horizon has passed the delete. And a value may be
//! dropped, but only if a purger lacked it, its horizon covers it, it is reported as lost, and
//! the replica was not protected.

use super::excuses::Excuse;
use super::hosts::Hosts;
use super::run::{Run, Step};
use super::writes::{NAMESPACE, SHARED_KEY, Write};
use crate::check::Invariant::{N1, N2, N3};
use crate::check::purge_log::{self, Commit};
use crate::check::timing::Wait;
use bruit_data_structures::Hlc;
use bruit_kv::{PURGE_WRITER, PurgeError, PurgeOptions, PurgeStage, SHARED_PREFIX, Table, Version};
use bruit_proto::Peers;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time in which a purge must end: ten seconds of checks, and the detection of failures.
const PURGE_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval at which a node that reaches no other checks one of its members.
const SOLE_PROBE_INTERVAL: Duration = Duration::from_secs(8);

/// How long the operator lets replicas stay diverged, and waits before repeating a merge.
const MERGE_DELAY: Duration = Duration::from_secs(8);

/// A purge that has not ended.
struct Request {
    at: Duration,
    /// When the purger was last alone, and still listed a replica that it waited for as live.
    alone_at: Duration,
    /// The number of other replicas at the start.
    replicas: u32,
    /// The lost members for which it must be refused.
    lost: Vec<u32>,
}

#[derive(Default)]
pub(super) struct Purges {
    /// The id of the cluster's database, once the operator has begun to purge.
    pub(super) database: Option<u64>,
    /// The number of commits that did not descend from the latest generation.
    pub(super) forks: u64,
    commits: Vec<Commit>,
    /// The ids of all generations, including those that merges have started.
    generations: BTreeSet<u64>,
    /// Indexed by the purging node.
    requests: BTreeMap<u32, Request>,
    /// The values that a node has rightly dropped and reported.
    dropped: BTreeSet<Write>,
    /// When each node last had a diverged peer.
    diverged_at: BTreeMap<u32, Duration>,
    /// When the operator will merge the replicas that have diverged.
    merge_at: Option<Duration>,
    /// Whether the operator has yet to notice them.
    pub(super) is_merge_deferred: bool,
    /// The number of such merges, and the values that they keep.
    pub(super) reunions: u64,
    contested: BTreeSet<(String, Version)>,
}

impl Purges {
    pub(super) fn committed(&self) -> u64 {
        self.commits.len() as u64
    }

    pub(super) fn has_diverged_since(&self, node: u32, since: Duration) -> bool {
        self.diverged_at.get(&node).is_some_and(|at| *at >= since)
    }

    fn has_dropped(&self, write: Write) -> bool {
        self.dropped.contains(&write)
    }

    pub(super) fn is_running(&self, node: u32) -> bool {
        self.requests.contains_key(&node)
    }
}

impl Hosts {
    /// Returns whether `table` has a write, or for a record a later revision.
    pub(super) fn is_applied(&self, write: Write, table: &Table) -> bool {
        match write {
            Write::Delete => write.is_in(table) || self.is_purged(write, table),
            Write::Record { number, revision } => {
                let last = table.last_write(&write.key()).map(|last| last.stamp);
                let written = last.filter(|version| version.by != PURGE_WRITER);
                written.is_some_and(|version| Some(version) >= self.version_of(write))
                    || self.is_purged(Write::Record { number, revision: revision | 1 }, table)
            }
            _ => write.is_in(table),
        }
    }

    /// Returns whether a horizon stands for the tombstone of `removal` in `table`.
    fn is_purged(&self, removal: Write, table: &Table) -> bool {
        let dropped = match table.last_write(&removal.key()) {
            // Until the sweep, a dropped value leaves a tombstone just below its own version.
            Some(last) if last.stamp.by == PURGE_WRITER => Some(Hlc(last.stamp.at.0 + 1)),
            Some(last) if last.value.is_some() => return false,
            _ => None,
        };
        // The horizon of an image's database says nothing about the cluster's keys.
        let horizon = table.row(SHARED_KEY).map(|_| table.generation().horizon());
        self.version_of(removal).is_some_and(|version| Some(version.at) <= horizon.max(dropped))
    }
}

impl Run {
    /// Starts a purge on a node, unless the node refuses at once.
    pub(super) fn begin_purge(
        &mut self,
        node: u32,
        options: PurgeOptions,
    ) -> Result<(), PurgeError> {
        for other in self.truth.running().collect::<Vec<_>>() {
            self.record_stored_writes(other);
        }
        let outcome = self.hosts.command(node, |stack, cx| stack.purge_kv(cx, options));
        let outcome = outcome.expect("every node has a replica");
        self.record_change(|| {
            let PurgeOptions { older_than, force, .. } = options;
            format!("n{node} is told to purge (age: {older_than:?}, force: {force}): {outcome:?}")
        });
        outcome?;
        let members = self.truth.host(node).members.keys().copied();
        let lost = members.filter(|member| !options.force && self.is_lost(node, *member)).collect();
        let replicas = self.hosts.kv(node).replicas().len() as u32;
        let request = Request { at: self.now(), alone_at: self.now(), replicas, lost };
        self.purges.requests.insert(node, request);
        Ok(())
    }

    /// Records what is on a node's disk, which no crash during a purge may take from it.
    fn record_stored_writes(&mut self, node: u32) {
        let stored = self.hosts.stored_replica(node);
        let host = self.truth.host_mut(node);
        let is_stored = |write: &&Write| self.hosts.is_applied(**write, stored.table());
        host.stored_writes.extend(host.writes.iter().filter(is_stored));
    }

    fn is_lost(&self, node: u32, member: u32) -> bool {
        self.truth.contact_since(node, member).is_none()
            && !self.truth.removed.contains(&member)
            && !self.truth.host(member).has_left
    }

    /// Records new generations, and checks the purges that are running.
    pub(super) fn check_purges(&mut self) -> Step {
        for node in self.truth.running() {
            let protection = &mut self.clients[node as usize].protection;
            let result = protection.check(self.hosts.kv(node), self.hosts.monotonic(node));
            result.map_err(|message| self.violation(N1, node, message))?;
        }
        if self.purges.database.is_none() {
            return Ok(());
        }
        // Purgers come first, because a follower may already have taken their generation.
        let mut nodes: Vec<u32> = self.truth.running().collect();
        nodes.sort_by_key(|node| !self.purges.is_running(*node));
        for node in nodes {
            self.record_generation(node);
        }
        for (node, request) in std::mem::take(&mut self.purges.requests) {
            if self.truth.is_running(node) {
                self.check_request(node, request)?;
            }
        }
        self.reunite();
        Ok(())
    }

    /// Follows the advice of `health` on a replica that has diverged.
    fn reunite(&mut self) {
        let has_diverged = |node: &u32| {
            let kv = self.hosts.kv(*node);
            kv.state().is_readable() && kv.diverged_peers().next().is_some()
        };
        let diverged: Vec<u32> = self.truth.running().filter(has_diverged).collect();
        if diverged.is_empty() {
            self.purges.merge_at = None;
            return;
        }
        let now = self.now();
        self.purges.diverged_at.extend(diverged.iter().map(|node| (*node, now)));
        if self.purges.is_merge_deferred
            || now < *self.purges.merge_at.get_or_insert(now + MERGE_DELAY)
        {
            return;
        }
        let node = diverged[now.as_millis() as usize % diverged.len()];
        let replicas: Vec<_> = self.truth.running().map(|node| self.hosts.kv(node)).collect();
        self.purges.contested.extend(purge_log::contested_values(&replicas));
        self.purges.merge_at = None;
        self.purges.reunions += 1;
        self.record_change(|| format!("the operator merges the diverged replicas on n{node}"));
        self.hosts.command(node, |stack, cx| stack.merge_kv(cx));
    }

    /// Excuses a node that lacks a write, because such a merge has kept an older value of its key.
    pub(super) fn is_revived(&self, node: u32, write: Write) -> bool {
        let row = self.hosts.kv(node).table().row(&write.key());
        // A member that publishes a shared key becomes its writer.
        let is_kept = |(key, version): &(String, Version)| {
            row.is_some_and(|row| row.key() == key && row.version().at == version.at)
        };
        let is_contested = self.purges.contested.iter().any(is_kept);
        self.allows(Excuse::Reunited, is_contested)
    }

    fn record_generation(&mut self, node: u32) {
        let kv = self.hosts.kv(node);
        let generation = kv.generation();
        let is_new = generation.is_purged() && self.purges.generations.insert(generation.id());
        if !is_new || !self.purges.is_running(node) {
            return;
        }
        let commit = Commit::of(kv, self.now());
        let is_fork = commit.is_fork(self.purges.commits.iter());
        let horizon = generation.horizon().0;
        self.purges.forks += u64::from(is_fork);
        self.purges.commits.push(commit);
        let kind = if is_fork { "forked purge" } else { "purge" };
        self.log(|| format!("n{node} commits a {kind} with the horizon {horizon:x}"));
    }

    fn check_request(&mut self, node: u32, mut request: Request) -> Step {
        // A restart ends the request.
        let Some(status) = self.hosts.kv(node).lineage().purge_status().cloned() else {
            return Ok(());
        };
        request.lost.retain(|member| self.is_lost(node, *member));
        let has_passed = !matches!(status.stage, PurgeStage::Checking | PurgeStage::Refused(_));
        if let Some(member) = request.lost.first().filter(|_| has_passed && status.tombstones > 0) {
            let message = format!("purges without force, although n{member} is lost");
            return Err(self.violation(N1, node, message));
        }
        let swim = self.hosts.stack(node).swim();
        if self.truth.contacts(node).next().is_none()
            && status.waiting_for.iter().any(|peer| swim.contains(*peer))
        {
            request.alone_at = self.now();
        }
        let timeout = self.truth.setup.paced(PURGE_TIMEOUT);
        let detection = self.truth.setup.paced(SOLE_PROBE_INTERVAL) * request.replicas;
        let detected_at = request.alone_at.min(request.at + detection);
        if status.is_finished() {
            self.log(|| format!("the purge on n{node} ends: {:?}", status.stage));
            return Ok(());
        }
        if self.now() > request.at + timeout
            && !self.allows(Excuse::SoleSurvivor, self.now() <= detected_at + timeout)
        {
            let violation = self.violation(N3, node, format!("does not end its purge: {status:?}"));
            let bound = detected_at - request.at + timeout;
            self.misses.record_wait(violation, Wait { since: request.at, bound })?;
        }
        self.purges.requests.insert(node, request);
        Ok(())
    }

    /// Returns whether a purge made a node drop this value, and the node reports that.
    pub(super) fn is_dropped_at(&self, node: u32, write: Write) -> bool {
        let Some(version) = self.hosts.version_of(write) else { return false };
        let drops = |commit: &Commit| commit.drops(&write.key(), version, self.now());
        !write.is_removal()
            && self.purges.commits.iter().any(drops)
            && self.hosts.has_saved(node, write)
    }

    /// Excuses the absence of a write that a purge has dropped and reported.
    pub(super) fn is_discarded(&self, write: Write) -> bool {
        self.allows(Excuse::DiscardedWrite, self.purges.has_dropped(write))
    }

    pub(super) fn record_dropped_writes(&mut self, node: u32) {
        if self.hosts.kv(node).store().lost_total() == 0 {
            return;
        }
        for write in self.truth.writes.clone() {
            if !self.purges.has_dropped(write) && self.is_dropped_at(node, write) {
                self.purges.dropped.insert(write);
                self.log(|| format!("n{node} drops and reports {write:?}"));
            }
        }
    }

    /// Checks that the write that a node has just accepted is in its replica, and that no purge
    /// which the node knows of can drop it.
    pub(super) fn check_above_horizon(&self, node: u32, write: Write) -> Step {
        let table = self.hosts.kv(node).table();
        let is_above = |version: Version| version.at > table.generation().horizon();
        if write.is_in(table) && self.hosts.version_of(write).is_some_and(is_above) {
            return Ok(());
        }
        let message = format!("accepts {write:?}, but does not store it above its horizon");
        Err(self.violation(N1, node, message))
    }

    /// Checks that all purges of a repaired cluster have ended, in one generation with the same
    /// values.
    pub(super) fn check_purges_have_ended(&self) -> Step {
        let Some(first) = self.truth.running().next() else { return Ok(()) };
        let values = |node: u32| {
            self.hosts.kv(node).table().scan("", None).map(|row| (row.key(), row.version()))
        };
        for node in self.truth.running() {
            purge_log::check_ended(self.hosts.kv(node), self.hosts.kv(first))
                .map_err(|message| self.violation(N3, node, message))?;
            if !values(node).eq(values(first)) {
                return Err(self.violation(N1, node, format!("has other values than n{first}")));
            }
            self.check_shared_keys(node)?;
        }
        Ok(())
    }

    /// Checks that endpoint state serves the shared keys as the store has them.
    fn check_shared_keys(&self, node: u32) -> Step {
        let state = self.hosts.stack(node).state().expect("every node has endpoint state");
        for name in self.truth.writes.iter().filter_map(|write| write.shared_name()) {
            let key = format!("{SHARED_PREFIX}{NAMESPACE}/{name}");
            let served = state.get_in(NAMESPACE, &name).map(|shared| &*shared.value.value);
            let stored = self.hosts.kv(node).table().row(&key).map(|row| row.value());
            if served.map(str::as_bytes) != stored {
                let message = format!("serves {key} as {served:?}, unlike its store");
                return Err(self.violation(N2, node, message));
            }
        }
        Ok(())
    }
}

//! The simulated operator's purges, and the checks of invariants K7 to K9.

use super::Run;
use crate::case::{Act, Case};
use crate::check::purge_model::PurgeModel;
use crate::check::violation::{Invariant, Violation};
use crate::check::{marks, purge_log};
use bruit_kv::{Kv, LossCause, PurgeOptions, PurgeStage};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a database must have had values before it is purged. In its first minute it may yield
/// to another, which no real purge can overlap, because that takes a tombstone of an hour's age.
const MIN_DATABASE_AGE: Duration = Duration::from_secs(65);

/// The state of the checks of purges.
#[derive(Default)]
pub(super) struct Purges {
    /// Whether the case has any purge.
    is_enabled: bool,
    model: PurgeModel,
    /// When each database was first seen with a value.
    filled_at: BTreeMap<u64, Duration>,
    /// The hosts whose process has been readable during or after a purge.
    serving: BTreeSet<u32>,
    /// Whether any replicas have diverged so far.
    has_diverged: bool,
    protection: BTreeMap<u32, purge_log::Protection>,
    /// The last state of each replica that was written to the replay log.
    logged: BTreeMap<u32, String>,
}

impl Purges {
    pub(super) fn new(case: &Case) -> Purges {
        let is_enabled = case.script.iter().any(|entry| matches!(entry.act, Act::Purge { .. }));
        Purges { is_enabled, ..Purges::default() }
    }

    pub(super) fn on_process_start(&mut self, host: u32) {
        self.model.on_process_start(host);
        self.serving.remove(&host);
        self.protection.remove(&host);
    }

    /// Records that the operator has accepted an incomplete replica. If that is purged, the others
    /// may drop the old values that it lacks.
    pub(super) fn on_accepted(&mut self, host: u32, kv: &Kv, now: Duration) {
        if kv.generation().is_purged() {
            self.model.record(host, kv, now);
        }
    }
}

impl Run<'_> {
    /// Starts a purge, which the node may refuse.
    pub(super) fn purge(
        &mut self,
        node: u32,
        older_than_ms: u64,
        force: bool,
    ) -> Result<(), Violation> {
        let filled_at = self.kv(node).and_then(|kv| self.purges.filled_at.get(&kv.id()));
        if !self.can_act(node)
            || filled_at.is_none_or(|at| self.cluster.now() < *at + MIN_DATABASE_AGE)
        {
            return Ok(());
        }
        let age = Duration::from_millis(older_than_ms);
        let options = PurgeOptions::default().without_min_age().older_than(age).force(force);
        let result = self.cluster.command(node, |stack, cx| stack.purge_kv(cx, options));
        self.log_line(Some((self.cluster.now(), node)), || format!("purge: {result:?}"));
        self.check_purges()
    }

    /// Records new generations, and checks what has changed in each replica.
    pub(super) fn check_purges(&mut self) -> Result<(), Violation> {
        if !self.purges.is_enabled {
            return Ok(());
        }
        self.log_replicas();
        let running = (0..self.case.nodes).filter(|node| self.cluster.is_up(*node));
        let replicas: Vec<(u32, &Kv)> =
            running.filter_map(|node| Some((node, self.cluster.protocol(node).kv()?))).collect();
        // Followers may have a new generation already, so the purger comes first.
        for &(node, kv) in replicas.iter().filter(|(_, kv)| is_purger(kv)).chain(&replicas) {
            if self.purges.model.is_new(kv.generation()) {
                self.marks.insert(marks::PURGED);
                if self.purges.model.record(node, kv, self.cluster.now()) {
                    self.marks.insert(marks::PURGE_FORKED);
                }
            }
        }
        if !self.purges.has_diverged
            && let Some((node, _)) =
                replicas.iter().find(|(_, kv)| kv.diverged_peers().next().is_some())
        {
            self.purges.has_diverged = true;
            self.check_divergence(*node)?;
        }
        for (node, kv) in replicas {
            if !kv.state().is_readable() {
                if self.purges.serving.contains(&node) {
                    let message = format!("is {} and no longer serves reads", kv.state());
                    return Err(self.violation(Invariant::K9, Some(node), message));
                }
                continue;
            }
            if kv.store().is_following() || kv.generation().is_purged() {
                self.purges.serving.insert(node);
            }
            if !kv.table().is_empty() {
                self.purges.filled_at.entry(kv.id()).or_insert(self.cluster.now());
            }
            let protection = self.purges.protection.entry(node).or_default();
            let result = protection.check(kv, self.cluster.monotonic(node));
            result.map_err(|message| self.violation(Invariant::K8, Some(node), message))?;
            let result = self.purges.model.check(node, kv, &self.clients.model, self.cluster.now());
            result
                .map_err(|(invariant, message)| self.violation(invariant, Some(node), message))?;
        }
        Ok(())
    }

    /// Records the values that may return, if the operator's merge on `node` reunites replicas.
    pub(super) fn record_reunion(&mut self, node: u32) {
        if self.kv(node).is_some_and(|kv| kv.diverged_peers().next().is_some()) {
            let replicas: Vec<&Kv> = (0..self.case.nodes).filter_map(|it| self.kv(it)).collect();
            let contested = purge_log::contested_values(&replicas);
            self.clients.model.contested.extend(contested);
        }
    }

    /// Collects the coverage marks of purges from a process that is ending.
    pub(super) fn collect_purge_marks(&mut self, node: u32) {
        let Some(kv) = self.cluster.protocol(node).kv() else { return };
        if kv.store().is_following() {
            self.marks.insert(marks::PURGE_INTERRUPTED);
        }
        if kv.table().lost().any(|lost| lost.cause == LossCause::Purge) {
            self.marks.insert(marks::PURGE_DROPPED_VALUE);
        }
    }

    /// Checks that all purges have ended, and have left the members in one generation (K9).
    pub(super) fn check_purges_ended(&self, members: &[u32]) -> Result<(), Violation> {
        let replicas = || members.iter().filter_map(|node| Some((*node, self.kv(*node)?)));
        let Some((_, first)) = replicas().next() else { return Ok(()) };
        for (node, kv) in replicas() {
            purge_log::check_ended(kv, first)
                .map_err(|message| self.violation(Invariant::K9, Some(node), message))?;
        }
        Ok(())
    }

    /// Writes the changes of each replica's generation and state to the replay log.
    fn log_replicas(&mut self) {
        if self.log.is_none() {
            return;
        }
        for node in 0..self.case.nodes {
            let Some(line) = self.kv(node).map(describe) else { continue };
            if self.purges.logged.insert(node, line.clone()).as_ref() != Some(&line) {
                self.log_line(Some((self.cluster.now(), node)), || line);
            }
        }
    }
}

/// Returns whether the replica's own purge has started its generation.
fn is_purger(kv: &Kv) -> bool {
    kv.lineage().purge_status().is_some_and(|status| {
        status.horizon == Some(kv.generation().horizon().wall())
            && !matches!(status.stage, PurgeStage::Checking | PurgeStage::Refused(_))
    })
}

fn describe(kv: &Kv) -> String {
    format!(
        "database {:x}, generation {:x}, horizon {:x}, {}, following: {}, lost: {}, purge: {:?}",
        kv.id(),
        kv.generation().id(),
        kv.generation().horizon().0,
        kv.state(),
        kv.store().is_following(),
        kv.store().lost_total(),
        kv.lineage().purge_status().map(|status| &status.stage),
    )
}

//! Checks that nodes report stalled repair when they should (T1), and only then (T2), and that
//! one host's broken path stalls no other host (T3).

use super::Run;
use crate::case::{Act, MAX_PACKET_BYTES, is_reliable};
use crate::check::events::Process;
use crate::check::excuses::Excuse;
use crate::check::marks;
use crate::check::timing::{Overdue, Wait};
use crate::check::violation::{Invariant, Violation};
use bruit_kv::{Kv, Row};
use bruit_stacks::progress::{DataSet, StalledRepair};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// T1: the time in which a replica learns of a difference and reports it.
const REPORT_DEADLINE: Duration = Duration::from_secs(60);
/// T2: the 90 seconds in which membership recovers, and 30 for a report to end.
const CLEAR_DEADLINE: Duration = Duration::from_secs(120);
/// T3: the time in which a stream times out, a zone stops waiting, and other replicas fetch.
const REPAIR_DEADLINE: Duration = Duration::from_secs(60);

/// The faults that hinder repair, and the differences that have outlasted it.
#[derive(Default)]
pub(super) struct Progress {
    /// The hosts behind a wrong MTU that passes all datagrams.
    tunnelled: BTreeSet<u32>,
    /// The hosts with a broken path to some others.
    broken: BTreeSet<u32>,
    /// Whether a partition or a wrong MTU drops datagrams.
    is_cut: bool,
    has_bottleneck: bool,
    has_site_link: bool,
    pub(super) full_disks: BTreeSet<u32>,
    /// The end of the last pause, slowdown or clog.
    delayed_until: Duration,
    /// The last time at which any of these faults was seen.
    hindered_at: Option<Duration>,
    /// Since when a process has been behind on a key, with only a wrong MTU or only broken paths.
    behind_since: BTreeMap<(Process, String), Duration>,
    /// The hosts that reported a stall at the last check.
    reporting: BTreeSet<u32>,
}

impl Progress {
    pub(super) fn record(&mut self, now: Duration, act: &Act) {
        match act {
            Act::Mtu { node, .. } if !act.can_cause_false_death() => {
                _ = self.tunnelled.insert(*node)
            }
            Act::Mtu { .. } | Act::Cut { .. } | Act::OneWay { .. } => self.is_cut = true,
            Act::BreakPaths { node, .. } => _ = self.broken.insert(*node),
            Act::Heal => {
                self.broken.clear();
                self.behind_since.clear();
                self.tunnelled.clear();
                self.is_cut = false;
            }
            Act::Bottleneck { link } => self.has_bottleneck = link.is_some(),
            Act::SiteLink { link, .. } => self.has_site_link = link.is_some(),
            Act::Disk { node, full: true } => _ = self.full_disks.insert(*node),
            Act::Disk { node, full: false } => _ = self.full_disks.remove(node),
            // A host that is slow, but keeps up, is merely busy.
            Act::Pause { ms, .. } | Act::Slow { ms, .. } | Act::Clog { ms, .. }
                if act.can_cause_false_death() =>
            {
                self.delayed_until = self.delayed_until.max(now + Duration::from_millis(*ms));
            }
            _ => {}
        }
    }

    pub(super) fn end_faults(&mut self) {
        let reporting = std::mem::take(&mut self.reporting);
        *self = Progress { hindered_at: self.hindered_at, reporting, ..Progress::default() };
    }
}

impl Run<'_> {
    pub(super) fn check_progress(&mut self) -> Result<(), Violation> {
        let now = self.cluster.now();
        let has_other_faults = self.has_other_faults();
        let has_tunnel = !self.progress.tunnelled.is_empty();
        let has_broken_path = !self.progress.broken.is_empty();
        if has_other_faults || has_tunnel || has_broken_path {
            self.progress.hindered_at = Some(now);
        }
        match (has_other_faults, has_tunnel, has_broken_path) {
            (false, true, false) => self.check_stalls_reported()?,
            (false, false, true) => self.check_healthy_hosts_catch_up()?,
            _ => self.progress.behind_since.clear(),
        }
        self.check_nothing_reported()
    }

    /// Returns whether a fault is active that can also keep a node from learning of a difference.
    fn has_other_faults(&self) -> bool {
        let links = self.cluster.links();
        self.progress.is_cut
            || self.progress.has_bottleneck
            || self.progress.has_site_link
            || !self.progress.full_disks.is_empty()
            || self.cluster.now() < self.progress.delayed_until
            || !is_reliable(links)
            || links.mtu < MAX_PACKET_BYTES
    }

    fn stalled_repairs(&self, node: u32) -> Vec<StalledRepair> {
        self.cluster.protocol(node).stalled_repairs(self.cluster.monotonic(node))
    }

    /// A report that ends late is a timing miss. One that begins without a cause is false, and so a
    /// safety failure.
    fn check_nothing_reported(&mut self) -> Result<(), Violation> {
        let was_hindered =
            self.progress.hindered_at.is_some_and(|at| self.cluster.now() < at + CLEAR_DEADLINE);
        let mut reporting = BTreeSet::new();
        let mut overdue = Vec::new();
        for (node, _) in self.members() {
            let Some(stall) = self.stalled_repairs(node).into_iter().next() else { continue };
            reporting.insert(node);
            if self.excuses.grant(Excuse::HinderedRepair, was_hindered) {
                continue;
            }
            let message = format!("reports that the repair of {} is stalled", stall.data.name());
            match self.progress.hindered_at {
                Some(since) if self.progress.reporting.contains(&node) => {
                    let wait = Wait { since, bound: CLEAR_DEADLINE };
                    overdue.push(Overdue { node, message, wait });
                }
                _ => return Err(self.violation(Invariant::T2, Some(node), message)),
            }
        }
        self.progress.reporting = reporting;
        self.record_overdue(Invariant::T2, overdue)
    }

    fn check_stalls_reported(&mut self) -> Result<(), Violation> {
        let now = self.cluster.now();
        let earlier = std::mem::take(&mut self.progress.behind_since);
        let mut overdue = Vec::new();
        for &node in &self.progress.tunnelled {
            for key in self.outdated_keys(node) {
                let difference = (self.process(node), key);
                let since = earlier.get(&difference).copied().unwrap_or(now);
                if now >= since + REPORT_DEADLINE {
                    self.marks.insert(marks::STALL_REPORTED);
                    if !self.stalled_repairs(node).iter().any(|stall| stall.data == DataSet::Keys) {
                        let message = format!(
                            "has lacked {} since {since:?}, but reports no stall",
                            difference.1
                        );
                        let wait = Wait { since, bound: REPORT_DEADLINE };
                        overdue.push(Overdue { node, message, wait });
                    }
                }
                self.progress.behind_since.insert(difference, since);
            }
        }
        self.record_overdue(Invariant::T1, overdue)
    }

    fn check_healthy_hosts_catch_up(&mut self) -> Result<(), Violation> {
        let now = self.cluster.now();
        let earlier = std::mem::take(&mut self.progress.behind_since);
        let healthy: Vec<u32> = self
            .members()
            .filter(|(i, it)| !self.progress.broken.contains(i) && self.holders(it.id) == 1)
            .map(|(i, _)| i)
            .collect();
        let mut overdue = Vec::new();
        for &node in &healthy {
            for key in self.available_keys(node, &healthy) {
                let difference = (self.process(node), key);
                let since = earlier.get(&difference).copied().unwrap_or(now);
                if now >= since + REPAIR_DEADLINE {
                    let message = format!("has lacked {} since {since:?}", difference.1);
                    let wait = Wait { since, bound: REPAIR_DEADLINE };
                    overdue.push(Overdue { node, message, wait });
                }
                self.progress.behind_since.insert(difference, since);
            }
        }
        self.record_overdue(Invariant::T3, overdue)
    }

    /// Returns the keys for which a ready replica on one of the `hosts` has a later value than
    /// `node`, in the same database and generation.
    fn available_keys(&self, node: u32, hosts: &[u32]) -> BTreeSet<String> {
        let Some(own) = self.kv(node) else { return BTreeSet::new() };
        let source = |kv: &Kv| (kv.id(), kv.generation().id());
        let peers = hosts.iter().filter_map(|host| self.kv(*host));
        let tables = peers.filter(|kv| kv.is_ready() && source(kv) == source(own)).map(Kv::table);
        let is_later = |row: &&Row| {
            own.table().last_write(row.key()).is_none_or(|write| write.stamp < row.version())
        };
        let differing = tables.filter(|table| table.checksum() != own.table().checksum());
        let rows = differing.flat_map(|table| table.scan("", None)).filter(is_later);
        rows.map(|row| row.key().to_owned()).collect()
    }

    /// Returns the keys for which all live peers with a sound path have a later value than `node`.
    fn outdated_keys(&self, node: u32) -> Vec<String> {
        let replica = |i: u32| self.cluster.protocol(i).kv().filter(|kv| kv.state().is_readable());
        let Some(own) = self.members().find(|m| m.0 == node).and_then(|_| replica(node)) else {
            return Vec::new();
        };
        let view = self.cluster.protocol(node).swim();
        let peers: Vec<&Kv> = self
            .members()
            .filter(|(i, _)| !self.progress.tunnelled.contains(i))
            .filter(|(_, process)| view.member(process.id).is_some_and(|m| m.is_live()))
            .filter_map(|(i, _)| replica(i))
            .filter(|kv| kv.id() == own.id())
            .collect();
        let is_outdated = |key: &&str| {
            let held = own.table().last_write(key).map(|write| write.stamp);
            peers.iter().all(|kv| kv.table().row(key).map(Row::version) > held)
        };
        let keys = peers.iter().take(1).flat_map(|kv| kv.table().scan("", None)).map(Row::key);
        keys.filter(is_outdated).map(String::from).collect()
    }
}

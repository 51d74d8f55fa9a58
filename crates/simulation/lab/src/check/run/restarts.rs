//! The invariants that apply across restarts: D5 and S1.

use super::Run;
use crate::case::{Act, Case};
use crate::check::excuses::Excuse;
use crate::check::violation::{Invariant, Violation};
use bruit_events::EventId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time in which a host that runs unhindered syncs the id of an event: 200 ms and two fsyncs.
const SYNC_TIME: Duration = Duration::from_millis(500);

/// The delivery record of all processes on one host.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskRecord {
    /// The time at which the first process since the last loss of the disk joined the cluster.
    member_since: Option<Duration>,
    /// Whether the record of that join must be synced by now.
    is_join_synced: bool,
    delivered: BTreeSet<EventId>,
    /// The deliveries whose record a fault may have erased.
    erased: BTreeMap<EventId, Excuse>,
    /// The deliveries of the latest process that may not be synced.
    unsynced: Vec<Unsynced>,
    /// The last time at which the disk was full, or the host was paused or slow.
    hindered_at: Duration,
    /// The number of events that terminated processes counted as missed.
    missed: u64,
}

#[derive(Clone, Debug)]
struct Unsynced {
    id: EventId,
    at: Duration,
    was_disk_full: bool,
}

/// Returns whether the nodes of a case run endpoint state.
pub(super) fn has_state(case: &Case) -> bool {
    let has_duplicate_names =
        case.script.iter().any(|entry| matches!(entry.act, Act::Claim { .. }));
    case.ring.is_some() || !(case.partial || has_duplicate_names)
}

impl Run<'_> {
    /// Records which joins and deliveries must be synced by now.
    pub(super) fn track_syncs(&mut self) {
        let now = self.world.now();
        for (disk, node) in self.disks.iter_mut().zip(0..) {
            let is_slow = now < self.slow[node as usize].1;
            if is_slow || self.world.is_paused(node) || self.progress.full_disks.contains(&node) {
                disk.hindered_at = now;
            }
            let is_synced = |at: Duration| now >= at.max(disk.hindered_at) + SYNC_TIME;
            disk.unsynced.retain(|delivery| !is_synced(delivery.at));
            let process = self.processes[node as usize].as_ref();
            disk.is_join_synced |= process.and_then(|it| it.member_since).is_some_and(is_synced);
        }
    }

    /// Records that a process starts with a disk that was wiped, damaged or restored.
    pub(super) fn on_disk_lost(&mut self, node: u32) {
        let disk = &mut self.disks[node as usize];
        disk.erased.extend(disk.delivered.iter().map(|id| (*id, Excuse::LostDisk)));
        disk.member_since = None;
        disk.is_join_synced = false;
        disk.missed = 0;
    }

    /// Makes a new process publish a key that no other process on its host uses, so that S1 detects
    /// stale state.
    pub(super) fn on_process_start(&mut self, node: u32) {
        self.disks[node as usize].unsynced.clear();
        let key = format!("process-{}", self.world.start_count(node));
        if self.world.protocol(node).state().is_some() {
            self.world.command(node, |stack, cx| {
                stack.in_state(cx, |state, cx| state.set(cx, &key, "1").expect("within the limits"))
            });
        }
    }

    pub(super) fn on_process_end(&mut self, node: u32) {
        let Some(process) = &self.processes[node as usize] else { return };
        if !self.world.is_up(node) {
            return;
        }
        let disk = &mut self.disks[node as usize];
        let unwritten = disk.unsynced.iter().filter(|delivery| delivery.was_disk_full);
        disk.erased.extend(unwritten.map(|delivery| (delivery.id, Excuse::FullDisk)));
        // A full disk may also lack the record of the join.
        let may_lack_join = !disk.is_join_synced && self.progress.full_disks.contains(&node);
        if disk.member_since.is_none() && !self.excuses.grant(Excuse::FullDisk, may_lack_join) {
            disk.member_since = process.member_since;
        }
        disk.missed += self.world.protocol(node).events().missed();
    }

    pub(super) fn back_up_disk(&mut self, node: u32) {
        let mut copy = self.world.disk(node).clone();
        copy.set_full(false);
        self.backups.insert(node, copy);
    }

    /// Returns a stopped host to its backup, which loses what it has stored since.
    pub(super) fn restore_disk(&mut self, node: u32) {
        if let Some(backup) = self.backups.get(&node).filter(|_| !self.world.is_up(node)) {
            *self.world.disk(node) = backup.clone();
            self.clients.disk_damaged(node);
        }
    }

    pub(super) fn on_power_cut(&mut self, node: u32) {
        let disk = &mut self.disks[node as usize];
        disk.erased.extend(disk.unsynced.iter().map(|delivery| (delivery.id, Excuse::PowerCut)));
    }

    /// Checks that a restarted node does not deliver an event again (D5).
    pub(super) fn check_delivered_once(&mut self, node: u32, id: EventId) -> Result<(), Violation> {
        let disk = &mut self.disks[node as usize];
        let was_disk_full = self.progress.full_disks.contains(&node);
        disk.unsynced.push(Unsynced { id, at: self.world.now(), was_disk_full });
        if disk.delivered.insert(id)
            || disk.erased.remove(&id).is_some_and(|excuse| self.excuses.grant(excuse, true))
        {
            return Ok(());
        }
        Err(self.violation(
            Invariant::D5,
            Some(node),
            format!("{id:?} was delivered again after a restart"),
        ))
    }

    /// Checks that each member counts every undelivered event as missed (D5).
    pub(super) fn check_losses_counted(&self) -> Result<(), Violation> {
        let live: Vec<_> = self
            .members()
            .filter_map(|(node, process)| Some((self.process(node), process.member_since?)))
            .collect();
        for &((node, _), since) in &live {
            let disk = &self.disks[node as usize];
            let since = disk.member_since.unwrap_or(since);
            let lost = self.event_log.losses(since, &disk.delivered, &live);
            let missed = disk.missed + self.world.protocol(node).events().missed();
            if missed < lost {
                let message =
                    format!("did not deliver {lost} events, but counts only {missed} as missed");
                return Err(self.violation(Invariant::D5, Some(node), message));
            }
        }
        Ok(())
    }

    /// Checks that every member has the endpoint state that each owner publishes (S1).
    pub(super) fn check_state_converged(&self) -> Result<(), Violation> {
        for (owner, process) in self.members() {
            let copy_at = |node: u32| {
                self.world.protocol(node).state().map(|state| state.endpoint(process.id))
            };
            if let Some((node, _)) =
                self.members().find(|(node, _)| copy_at(*node) != copy_at(owner))
            {
                return Err(self.violation(
                    Invariant::S1,
                    Some(node),
                    format!("has different state than node {owner} publishes"),
                ));
            }
        }
        Ok(())
    }
}

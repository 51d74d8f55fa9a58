//! The invariants that apply across restarts: D5 and S1.

use super::Run;
use super::joins::NewMember;
use crate::case::{Act, Case};
use crate::check::events::Process;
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
    /// Whether the disk was full before the node had joined, and may lack the record of the join.
    may_lack_join: bool,
    /// Whether the disk is a copy of another host's that no process has used yet.
    is_clone: bool,
    pub(super) has_had_peer: bool,
    pub(super) new_member: Option<NewMember>,
    /// The process, and its numbers of new and of stored events, when its window was last read.
    pub(super) window_state: Option<(Process, u64, usize)>,
    /// The events of the latest process that need not be on the disk yet, with their times.
    unstored: Vec<(EventId, Duration)>,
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
    /// Records which joins, events and deliveries must be synced by now.
    pub(super) fn track_syncs(&mut self) {
        let now = self.cluster.now();
        for node in 0..self.cluster.len() {
            let disk = &mut self.disks[node as usize];
            let is_slow = now < self.slow[node as usize].1;
            let is_full = self.progress.full_disks.contains(&node);
            if is_slow || self.cluster.is_paused(node) || is_full {
                disk.hindered_at = now;
            }
            if !self.cluster.is_up(node) {
                continue;
            }
            let is_synced = |at: Duration| now >= at.max(disk.hindered_at) + SYNC_TIME;
            for delivery in disk.unsynced.extract_if(.., |delivery| is_synced(delivery.at)) {
                self.event_log.record_synced(node, delivery.id);
            }
            match self.event_log.joined_at(node).filter(|at| *at < now) {
                Some(at) => disk.may_lack_join &= !is_synced(at),
                None => disk.may_lack_join |= is_full,
            }
            self.track_acceptance(node);
        }
    }

    pub(super) fn on_event_sent(&mut self, node: u32, id: EventId) {
        self.disks[node as usize].unstored.push((id, self.cluster.now()));
    }

    /// Records the accepted events of a running process. If its disk fails or hangs, a peer's
    /// confirmation may have taken the place of the write.
    fn track_acceptance(&mut self, node: u32) {
        let now = self.cluster.now();
        let disk = &mut self.disks[node as usize];
        if self.progress.full_disks.contains(&node) {
            return disk.unstored.clear();
        }
        let events = self.cluster.protocol(node).events();
        let is_stored = |(id, at): &mut (EventId, Duration)| {
            events.is_accepted(*id)
                && (disk.hindered_at < *at || now >= disk.hindered_at + SYNC_TIME)
        };
        for (id, _) in disk.unstored.extract_if(.., is_stored) {
            self.event_log.record_stored(id);
        }
    }

    /// Records that a process starts with a disk that was wiped, damaged or restored.
    pub(super) fn on_disk_lost(&mut self, node: u32) {
        let disk = &mut self.disks[node as usize];
        disk.erased.extend(disk.delivered.iter().map(|id| (*id, Excuse::LostDisk)));
        disk.missed = 0;
        disk.has_had_peer = false;
        self.event_log.record_lost_disk(node);
    }

    /// Makes a new process publish a key that no other process on its host uses, so that S1 detects
    /// stale state.
    pub(super) fn on_process_start(&mut self, node: u32, is_wiped: bool) {
        let disk = &mut self.disks[node as usize];
        disk.unsynced.clear();
        disk.unstored.clear();
        disk.may_lack_join = false;
        let is_new =
            std::mem::take(&mut disk.is_clone) || is_wiped || self.cluster.start_count(node) == 1;
        disk.new_member = is_new.then(NewMember::new);
        let key = format!("process-{}", self.cluster.start_count(node));
        if self.cluster.protocol(node).state().is_some() {
            self.cluster.command(node, |stack, cx| {
                stack.in_state(cx, |state, cx| state.set(cx, &key, "1").expect("within the limits"))
            });
        }
    }

    pub(super) fn on_process_end(&mut self, node: u32) {
        if self.processes[node as usize].is_none() || !self.cluster.is_up(node) {
            return;
        }
        self.track_join(node);
        self.track_acceptance(node);
        let disk = &mut self.disks[node as usize];
        let unwritten = disk.unsynced.iter().filter(|delivery| delivery.was_disk_full);
        disk.erased.extend(unwritten.map(|delivery| (delivery.id, Excuse::FullDisk)));
        if self.event_log.joined_at(node).is_none() {
            self.event_log.forfeit_join(node, Excuse::UnreadyJoiner);
        } else if disk.may_lack_join {
            self.event_log.forfeit_join(node, Excuse::FullDisk);
        }
        disk.missed += self.cluster.protocol(node).events().missed();
    }

    pub(super) fn back_up_disk(&mut self, node: u32) {
        let mut copy = self.cluster.disk(node).clone();
        copy.set_full(false);
        self.backups.insert(node, copy);
    }

    /// Gives a stopped host the backup of the host `of`, so that it loses what it has stored.
    pub(super) fn restore_disk(&mut self, node: u32, of: u32) {
        if let Some(backup) = self.backups.get(&of).filter(|_| !self.cluster.is_up(node)) {
            *self.cluster.disk(node) = backup.clone();
            self.disks[node as usize].is_clone = of != node;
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
        disk.unsynced.push(Unsynced { id, at: self.cluster.now(), was_disk_full });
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
        let members = self.joined_members();
        for &member @ (node, _) in &members {
            let lost = self.event_log.losses(member, &members);
            let missed =
                self.disks[node as usize].missed + self.cluster.protocol(node).events().missed();
            if missed < lost.len() as u64 {
                let message = format!(
                    "did not deliver {} events, such as {:?}, but counts only {missed} as missed",
                    lost.len(),
                    lost[0]
                );
                return Err(self.violation(Invariant::D5, Some(node), message));
            }
        }
        Ok(())
    }

    /// Checks that every member has the endpoint state that each owner publishes (S1).
    pub(super) fn check_state_converged(&self) -> Result<(), Violation> {
        for (owner, process) in self.members() {
            let copy_at = |node: u32| {
                self.cluster.protocol(node).state().map(|state| state.endpoint(process.id))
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

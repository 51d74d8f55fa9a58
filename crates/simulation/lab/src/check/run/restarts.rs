//! The invariants that apply across restarts: D5 and S1.

use super::Run;
use crate::case::{Act, Case};
use crate::check::violation::{Invariant, Violation};
use bruit_events::EventId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The delivery record of all processes on one host since its disk last lost data.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskRecord {
    /// The time at which the first of these processes joined the cluster.
    member_since: Option<Duration>,
    delivered: BTreeSet<EventId>,
    /// The deliveries that must not be repeated.
    protected: BTreeSet<EventId>,
    /// Those of the latest process, which a power cut may erase.
    unsynced: Vec<EventId>,
    /// The number of events that terminated processes counted as missed.
    missed: u64,
}

/// Returns whether the nodes of a case run endpoint state.
pub(super) fn has_state(case: &Case) -> bool {
    let has_duplicate_names =
        case.script.iter().any(|entry| matches!(entry.act, Act::Claim { .. }));
    // Without endpoint state the store takes its peers for wire revision 1, whose code paths a
    // quarter of its cases cover.
    let is_revision_1 = case.kv && bruit_proto::mix(case.seed).is_multiple_of(4);
    case.ring.is_some() || !(case.partial || has_duplicate_names || is_revision_1)
}

impl Run<'_> {
    /// Returns whether the disk of a host is never full, damaged or restored, and its name is never
    /// duplicated.
    fn is_reliable(&self, host: u32) -> bool {
        self.case.script.iter().all(|entry| match entry.act {
            Act::Disk { node, .. } | Act::Flip { node, .. } | Act::Restore { node } => node != host,
            Act::Claim { node, of } => node != host && of != host,
            _ => true,
        })
    }

    /// Makes a new process publish a key that no other process on its host uses, so that S1 detects
    /// stale state.
    pub(super) fn on_process_start(&mut self, node: u32, wiped: bool) {
        if wiped {
            self.disks[node as usize] = DiskRecord::default();
        }
        self.disks[node as usize].unsynced.clear();
        let key = format!("process-{}", self.world.start_count(node));
        if self.world.protocol(node).state().is_some() {
            self.world.command(node, |full, cx| {
                full.in_state(cx, |state, cx| state.set(cx, &key, "1").expect("within the limits"))
            });
        }
    }

    pub(super) fn on_process_end(&mut self, node: u32) {
        let Some(process) = &self.processes[node as usize] else { return };
        if !self.world.is_up(node) {
            return;
        }
        let disk = &mut self.disks[node as usize];
        disk.member_since = disk.member_since.or(process.member_since);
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
        for id in disk.unsynced.drain(..) {
            disk.protected.remove(&id);
        }
    }

    /// Checks that a restarted node does not deliver an event again (D5).
    pub(super) fn check_delivered_once(&mut self, node: u32, id: EventId) -> Result<(), Violation> {
        let disk = &mut self.disks[node as usize];
        disk.delivered.insert(id);
        disk.unsynced.push(id);
        if disk.protected.insert(id) || !self.is_reliable(node) {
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
        for &((node, _), since) in live.iter().filter(|member| self.is_reliable(member.0.0)) {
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

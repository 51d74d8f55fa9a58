//! What must hold across restarts: D5 and S1.

use super::Run;
use crate::case::{Act, Case};
use crate::check::violation::{Invariant, Violation};
use bruit_events::EventId;
use std::collections::BTreeSet;
use std::time::Duration;

/// What the processes on one host have done since its disk last lost data.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskRecord {
    /// When the first of them became a member.
    member_since: Option<Duration>,
    delivered: BTreeSet<EventId>,
    /// Deliveries since the last power cut, which must not be repeated.
    protected: BTreeSet<EventId>,
    /// Events that the processes which have ended counted as missed.
    missed: u64,
}

/// Whether the nodes of a case run endpoint state.
pub(super) fn has_state(case: &Case) -> bool {
    let has_duplicate_names = case.script.iter().any(|entry| matches!(entry.act, Act::Claim { .. }));
    case.ring.is_some() || !(case.kv || case.partial || has_duplicate_names)
}

impl Run<'_> {
    /// Whether the disk of a host is never full or damaged, and its name is never in use twice.
    fn is_reliable(&self, host: u32) -> bool {
        self.case.script.iter().all(|entry| match entry.act {
            Act::Disk { node, .. } | Act::Flip { node, .. } => node != host,
            Act::Claim { node, of } => node != host && of != host,
            _ => true,
        })
    }

    /// Each process publishes a key that no other process of its host has.
    pub(super) fn on_process_start(&mut self, node: u32, wiped: bool) {
        if wiped {
            self.disks[node as usize] = DiskRecord::default();
        }
        let key = format!("process-{}", self.world.life(node));
        if self.world.protocol(node).state().is_some() {
            self.world
                .command(node, |full, cx| full.in_also(cx, |state, cx| state.set(cx, &key, "1").expect("within the limits")));
        }
    }

    pub(super) fn on_process_end(&mut self, node: u32) {
        let Some(process) = self.known[node as usize].as_ref().filter(|_| self.world.is_up(node)) else { return };
        let disk = &mut self.disks[node as usize];
        disk.member_since = disk.member_since.or(process.member_since);
        disk.missed += self.world.protocol(node).events().missed();
    }

    pub(super) fn on_power_cut(&mut self, node: u32) {
        self.disks[node as usize].protected.clear();
    }

    /// D5: no repetition.
    pub(super) fn check_delivered_once(&mut self, node: u32, id: EventId) -> Result<(), Violation> {
        let disk = &mut self.disks[node as usize];
        disk.delivered.insert(id);
        if disk.protected.insert(id) || !self.is_reliable(node) {
            return Ok(());
        }
        Err(self.violation(Invariant::D5, Some(node), format!("{id:?} is delivered again after a restart")))
    }

    /// D5: no silent loss at a node that has restarted.
    pub(super) fn check_losses_counted(&self) -> Result<(), Violation> {
        let live: Vec<_> = self.members().filter_map(|(node, known)| Some((self.process(node), known.member_since?))).collect();
        for node in live.iter().map(|member| member.0.0).filter(|node| self.is_reliable(*node)) {
            let disk = &self.disks[node as usize];
            let Some(since) = disk.member_since else { continue };
            let lost = self.book.detectable_losses(since, &disk.delivered, &live);
            let missed = disk.missed + self.world.protocol(node).events().missed();
            if missed < lost {
                let what = format!("has not delivered {lost} events across restarts, and counts {missed} as missed");
                return Err(self.violation(Invariant::D5, Some(node), what));
            }
        }
        Ok(())
    }

    /// S1.
    pub(super) fn check_state_converged(&self) -> Result<(), Violation> {
        for (owner, process) in self.members() {
            let copy_at = |node: u32| self.world.protocol(node).state().map(|state| state.endpoint(process.id));
            if let Some((node, _)) = self.members().find(|(node, _)| copy_at(*node) != copy_at(owner)) {
                return Err(self.violation(Invariant::S1, Some(node), format!("has other state than node {owner} publishes")));
            }
        }
        Ok(())
    }
}

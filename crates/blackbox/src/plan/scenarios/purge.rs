//! The episode in which tombstones are purged.

use super::{Script, Step};
use crate::faults::Fault::*;
use crate::node::{Node, NodeSet};
use std::time::Duration;

/// With two, one purge starts from a database that has been purged before.
const VARIANTS_PER_EPISODE: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PurgeVariant {
    Absence,
    Isolation,
    OldBackup,
    Crash,
    PowerLoss,
    Fork,
}

impl PurgeVariant {
    pub(crate) const ALL: [PurgeVariant; 6] =
        [Self::Absence, Self::Isolation, Self::OldBackup, Self::Crash, Self::PowerLoss, Self::Fork];

    fn needs_disk(self) -> bool {
        matches!(self, Self::Absence | Self::OldBackup | Self::PowerLoss)
    }
}

pub(super) fn purge(script: &mut Script<'_>) {
    let mut variants = Vec::from(PurgeVariant::ALL);
    variants.retain(|variant| !variant.needs_disk() || !script.disks.is_empty());
    script.rng.shuffle(&mut variants);
    for (index, variant) in variants.into_iter().take(VARIANTS_PER_EPISODE).enumerate() {
        if index > 0 {
            script.steps.extend([Step::Inject(Heal), Step::Settle]);
        }
        script.steps.push(Step::PreparePurge(variant));
        match variant {
            PurgeVariant::Absence => absence(script),
            PurgeVariant::Isolation => isolation(script),
            PurgeVariant::OldBackup => old_backup(script),
            PurgeVariant::Crash => interruption(script, script.nodes, NodeSet::EMPTY),
            PurgeVariant::PowerLoss => interruption(script, script.disks, script.disks),
            PurgeVariant::Fork => fork(script),
        }
        script.wait(1500..3000);
    }
}

/// A node is down while keys that it holds are deleted and purged.
fn absence(script: &mut Script<'_>) {
    let away = script.pick(script.disks);
    let node = script.pick(script.nodes.without(away));
    script.inject(Kill(away));
    age_changes(script, &[node]);
    script.steps.push(Step::Purge { node, force: true });
    script.slow_down(away);
    script.inject(Start(away));
}

/// A node that is cut off takes writes, which the horizon then passes. It must save them, even if
/// it is killed while it follows.
fn isolation(script: &mut Script<'_>) {
    let away = script.pick(script.nodes);
    let node = script.pick(script.nodes.without(away));
    script.isolate(away);
    age_changes(script, &[away, node]);
    script.steps.push(Step::Purge { node, force: true });
    script.inject(Heal);
    if script.disks.contains(away) && script.rng.bool() {
        script.slow_down(away);
        script.wait(1000..6000);
        script.restart(away);
    }
}

/// After an undisturbed purge, a node goes back to a backup that has the deleted keys.
fn old_backup(script: &mut Script<'_>) {
    let restored = script.pick(script.disks);
    let writer = script.pick(script.nodes.without(restored));
    let node = script.pick(script.nodes);
    script.steps.extend([Kill(restored), Backup(restored), Start(restored)].map(Step::Inject));
    age_changes(script, &[writer]);
    script.steps.push(Step::Purge { node, force: false });
    script.steps.extend([Kill(restored), Restore(restored), Start(restored)].map(Step::Inject));
}

/// Kills the purger, a follower or all nodes with disks during a purge, which a slow link prolongs.
/// Those that are `unpowered` also lose what they have not synced. The purge is then repeated,
/// because it may not have reached a disk.
fn interruption(script: &mut Script<'_>, candidates: NodeSet, unpowered: NodeSet) {
    let victim = script.pick(candidates);
    let other = script.pick(script.nodes.without(victim));
    let (node, follower) = if script.rng.bool() { (victim, other) } else { (other, victim) };
    let hits_all = script.disks.contains(victim) && script.rng.u8(..4) == 0;
    let victims = if hits_all { script.disks } else { NodeSet::of(victim) };
    let delay = if script.rng.bool() { script.rng.u64(..20) } else { script.rng.u64(..2500) };
    age_changes(script, &[node]);
    script.slow_down(follower);
    script.steps.push(Step::StartPurge { node, delay: Duration::from_millis(delay) });
    script.each(victims, Kill);
    script.each(victims.intersection(unpowered), PowerCut);
    script.wait(100..2000);
    script.each(victims, Start);
    script.inject(Heal);
    script.steps.push(Step::Purge { node, force: false });
}

/// Both sides of a partition purge. Each has writes and deletes below the other's horizon.
fn fork(script: &mut Script<'_>) {
    let side = script.subset();
    let rest = script.nodes.difference(side);
    let a = script.pick(side);
    let b = script.pick(rest);
    script.inject(Partition(side, rest));
    age_changes(script, &[a, b, a]);
    script.steps.extend([a, b].map(|node| Step::Purge { node, force: true }));
    script.inject(Heal);
    script.steps.push(Step::Reunite(a));
}

/// Writes and deletes keys at these nodes in turn, and makes the tombstones old enough to purge.
fn age_changes(script: &mut Script<'_>, writers: &[Node]) {
    script.steps.extend(writers.iter().copied().map(Step::Churn));
    script.inject(AdvanceClocks);
    // A running agent sees the new time within two seconds.
    script.wait(2000..2500);
}

//! The kinds of episode.
//!
//! Every scenario leaves at least one replica intact, so that replicated data must survive. Two nodes without data run at the
//! same time only while they can reach a replica, because otherwise they are allowed to found a new cluster.

use super::Step;
use crate::faults::Fault::{self, *};
use crate::node::{Node, NodeSet};
use fastrand::Rng;
use std::ops::Range;
use std::time::Duration;

const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
const CLOCK_OFFSETS: [i64; 6] = [YEAR, YEAR, -YEAR, HOUR, -HOUR, 30];
/// Link rates at which the initial data takes 2.5 to 5 s to transfer.
const BOOTSTRAP_KBIT: Range<u32> = 2000..4000;
/// Link rates that the clients' writes can saturate.
const CONGESTED_KBIT: Range<u32> = 100..500;

pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) needs_disk: bool,
    pub(super) script: fn(&mut Script<'_>),
}

pub(super) const SCENARIOS: [Scenario; 10] = [
    Scenario { name: "crash", needs_disk: false, script: crash },
    Scenario { name: "pause", needs_disk: false, script: pause },
    Scenario { name: "partition", needs_disk: false, script: partition },
    Scenario { name: "replacement", needs_disk: false, script: replacement },
    Scenario { name: "graceful leave", needs_disk: false, script: graceful_leave },
    Scenario { name: "rolling restart", needs_disk: false, script: rolling_restart },
    Scenario { name: "clock step", needs_disk: false, script: clock_step },
    Scenario { name: "restore", needs_disk: true, script: restore },
    Scenario { name: "corruption", needs_disk: true, script: corruption },
    Scenario { name: "full disk", needs_disk: true, script: full_disk },
];

/// Kills one, some or all of the nodes with disks, and at most one other. A preceding partition leaves writes with one copy.
fn crash(script: &mut Script<'_>) {
    if script.rng.bool() {
        script.split();
        script.wait(1000..2500);
    }
    let mut victims = if script.rng.bool() { script.disks } else { script.subset().intersection(script.disks) };
    let volatile = script.nodes.difference(script.disks);
    if victims.is_empty() || (!volatile.is_empty() && script.rng.bool()) {
        victims = victims.with(script.pick(if volatile.is_empty() { script.disks } else { volatile }));
    }
    script.each(victims, Kill);
    script.wait(100..4000);
    script.each(victims, Start);
    script.wait(500..2000);
}

fn pause(script: &mut Script<'_>) {
    let victims = script.subset();
    script.each(victims, Pause);
    script.wait(1000..8000);
    script.each(victims, Resume);
    script.wait(500..1500);
}

fn partition(script: &mut Script<'_>) {
    for _ in 0..script.rng.u8(1..=2) {
        let side = script.subset();
        let rest = script.nodes.difference(side);
        let (a, b) = (script.pick(side), script.pick(rest));
        let kbit = script.rng.u32(CONGESTED_KBIT);
        let faults = [
            Partition(side, rest),
            Partition(NodeSet::of(a), NodeSet::of(b)),
            OneWayPartition { from: side, to: rest },
            BlockProbes(a),
            Throttle { node: a, kbit },
        ];
        let fault = faults[script.rng.usize(..faults.len())];
        script.inject(fault);
        script.wait(2000..5000);
    }
}

/// Replaces a node with an empty one, and interferes with its bootstrap.
fn replacement(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    let peers = script.nodes.without(node);
    script.slow_down(node);
    script.destroy(node);
    match script.rng.u8(..6) {
        0 => {
            script.isolate(node);
            script.inject(Start(node));
            script.wait(4000..6000);
        }
        1 => {
            script.start_transfer(node);
            script.inject(BlockProbes(node));
            script.wait(4000..8000);
        }
        2 => {
            script.start_transfer(node);
            script.restart(node);
            script.wait(500..3000);
        }
        3 => {
            script.start_transfer(node);
            let donors = peers.intersection(script.disks);
            script.each(donors, Kill);
            script.wait(1000..4000);
            script.each(donors, Start);
        }
        4 => {
            script.start_transfer(node);
            script.each(peers, Pause);
            script.wait(2000..6000);
            script.each(peers, Resume);
        }
        _ => {
            let second = script.pick(peers);
            script.slow_down(second);
            script.destroy(second);
            script.inject(Start(second));
            script.start_transfer(node);
        }
    }
}

/// Stops a node that has unreplicated writes, and discards its data if it reports success.
fn graceful_leave(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    if script.rng.bool() {
        script.isolate(node);
    } else {
        let kbit = script.rng.u32(CONGESTED_KBIT);
        script.inject(Throttle { node, kbit });
    }
    script.wait(1500..4000);
    if script.rng.bool() {
        script.inject(Heal);
    }
    script.decommission(node);
    script.wait(200..1000);
    script.inject(Start(node));
}

/// Restarts every node in turn and waits only for `/readyz`, as an orchestrator does.
fn rolling_restart(script: &mut Script<'_>) {
    let (graceful, keep_disks) = (script.rng.bool(), script.rng.u8(..3) == 0);
    for node in script.nodes.iter() {
        script.slow_down(node);
        match (graceful, keep_disks) {
            (true, true) => script.inject(Terminate(node)),
            (true, false) => script.decommission(node),
            (false, true) => script.inject(Kill(node)),
            (false, false) => script.destroy(node),
        }
        script.inject(Start(node));
        script.steps.push(Step::AwaitReady(node));
    }
}

/// Steps one clock, lets its timestamps spread, and then separates the nodes so that they write concurrently.
fn clock_step(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    let seconds = CLOCK_OFFSETS[script.rng.usize(..CLOCK_OFFSETS.len())];
    script.set_clock(node, seconds);
    let witness = script.pick(script.nodes.without(node));
    if script.rng.bool() && script.disks.contains(witness) {
        script.restart(witness);
    }
    script.isolate(witness);
    script.wait(5000..7000);
    script.inject(Heal);
    if script.rng.bool() {
        script.steps.push(Step::Settle);
        script.set_clock(node, 0);
    }
}

pub(super) fn backup(script: &mut Script<'_>, node: Node) {
    script.inject(Kill(node));
    script.inject(Backup(node));
    script.inject(Start(node));
    script.wait(1500..3000);
}

/// Restores an old backup. Sometimes the stale node is the only donor for a new one.
fn restore(script: &mut Script<'_>) {
    let node = script.pick(script.disks);
    script.inject(Kill(node));
    script.inject(Restore(node));
    match script.rng.u8(..3) {
        0 => script.isolate(node),
        1 => {
            let new = script.pick(script.nodes.without(node));
            let pair = NodeSet::of(node).with(new);
            script.destroy(new);
            script.inject(Partition(pair, script.nodes.difference(pair)));
            script.inject(Start(new));
        }
        _ => script.slow_down(node),
    }
    script.inject(Start(node));
    script.wait(2000..4000);
}

/// Damages a log. Sometimes the node cannot repair it at first, and restarts before it can.
fn corruption(script: &mut Script<'_>) {
    let node = script.pick(script.disks);
    script.inject(Kill(node));
    script.inject(Corrupt(node));
    if script.rng.u8(..3) == 0 {
        script.slow_down(node);
    } else {
        script.isolate(node);
    }
    script.inject(Start(node));
    script.wait(2000..3500);
    if script.rng.bool() {
        script.restart(node);
        script.wait(2000..3500);
    }
}

fn full_disk(script: &mut Script<'_>) {
    let node = script.pick(script.disks);
    if script.rng.bool() {
        script.isolate(node);
    }
    script.inject(FillDisk(node));
    script.wait(2000..4000);
    if script.rng.bool() {
        script.restart(node);
        script.wait(1000..3000);
    }
    script.inject(FreeDisk(node));
    script.wait(500..2500);
    if script.rng.bool() {
        script.restart(node);
    }
}

/// The steps of an episode under construction.
pub(super) struct Script<'a> {
    rng: &'a mut Rng,
    nodes: NodeSet,
    disks: NodeSet,
    steps: Vec<Step>,
}

impl Script<'_> {
    /// Returns the steps of `body`, after some undisturbed traffic and followed by healing and settling.
    pub(super) fn build(rng: &mut Rng, nodes: NodeSet, disks: NodeSet, body: impl FnOnce(&mut Script<'_>)) -> Vec<Step> {
        let mut script = Script { rng, nodes, disks, steps: Vec::new() };
        script.wait(500..1500);
        body(&mut script);
        script.steps.extend([Step::Inject(Heal), Step::Settle]);
        script.steps
    }

    fn inject(&mut self, fault: Fault) {
        self.steps.push(Step::Inject(fault));
    }

    fn each(&mut self, nodes: NodeSet, fault: fn(Node) -> Fault) {
        nodes.iter().for_each(|node| self.inject(fault(node)));
    }

    fn wait(&mut self, milliseconds: Range<u64>) {
        self.steps.push(Step::Wait(Duration::from_millis(self.rng.u64(milliseconds))));
    }

    fn pick(&mut self, nodes: NodeSet) -> Node {
        nodes.iter().nth(self.rng.usize(..nodes.len())).expect("the index is in range")
    }

    /// Picks some but not all nodes.
    fn subset(&mut self) -> NodeSet {
        let proper: Vec<NodeSet> = self.nodes.subsets().filter(|set| !set.is_empty() && *set != self.nodes).collect();
        proper[self.rng.usize(..proper.len())]
    }

    fn split(&mut self) {
        let side = self.subset();
        self.inject(Partition(side, self.nodes.difference(side)));
    }

    fn isolate(&mut self, node: Node) {
        self.inject(Partition(NodeSet::of(node), self.nodes.without(node)));
    }

    fn slow_down(&mut self, node: Node) {
        let kbit = self.rng.u32(BOOTSTRAP_KBIT);
        self.inject(Throttle { node, kbit });
    }

    fn restart(&mut self, node: Node) {
        self.inject(Kill(node));
        self.inject(Start(node));
    }

    /// Kills a node and discards its data.
    fn destroy(&mut self, node: Node) {
        self.inject(Kill(node));
        self.each(NodeSet::of(node).intersection(self.disks), Wipe);
    }

    /// Stops a node gracefully, and discards its data if that succeeded.
    fn decommission(&mut self, node: Node) {
        let stop = if self.rng.bool() { Leave } else { Terminate };
        self.inject(stop(node));
        if self.disks.contains(node) {
            self.steps.push(Step::WipeIfHandedOver(node));
        }
    }

    /// Starts an empty node and waits until its transfer is likely to be under way.
    fn start_transfer(&mut self, node: Node) {
        self.inject(Start(node));
        self.wait(800..2000);
    }

    /// Steps a clock, either while its agent runs or across a restart.
    fn set_clock(&mut self, node: Node, seconds: i64) {
        self.inject(StepClock { node, seconds });
        if self.rng.bool() {
            self.restart(node);
            self.steps.push(Step::AwaitReady(node));
        }
        self.wait(2000..3000);
    }
}

//! The kinds of episode.
//!
//! Every scenario leaves at least one replica intact, so that replicated data must survive.

mod events;
mod lifecycle;
pub(super) mod mirrors;
mod purge;

pub(super) use lifecycle::SEED;
pub(super) use purge::PurgeVariant;

use super::{Flood, Step};
use crate::faults::Fault::{self, *};
use crate::history::reception::Obstacle;
use crate::node::{Node, NodeSet};
use crate::selection::Feature;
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
/// The MTUs of common tunnels and overlay networks.
const TUNNEL_MTU: Range<u16> = 1280..1480;

pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) needs_disk: bool,
    /// The workload without which the scenario cannot run.
    pub(super) workload: Option<Feature>,
    pub(super) script: fn(&mut Script<'_>),
}

pub(crate) const POWER_CUT: &str = "power-cut";
pub(crate) const PURGE: &str = "purge";
pub(super) const CLOCK_STEP: &str = "clock-step";
pub(super) const RESTORE: &str = "restore";
pub(super) const KEY_ROTATION: &str = "key-rotation";
pub(super) const PARTIAL_RETURN: &str = "partial-return";
pub(super) const TURNOVER: &str = "turnover";
pub(super) const EVENT_FLOOD: &str = "event-flood";
pub(super) const WRONG_MTU: &str = "wrong-mtu";
const BLOCKED_UDP: &str = "blocked-udp";
const BLOCKED_TCP: &str = "blocked-tcp";
/// The episodes that test how one transport makes up for the other.
pub(super) const NEED_UDP: [&str; 3] = [BLOCKED_UDP, BLOCKED_TCP, WRONG_MTU];
/// This episode is not drawn from [`SCENARIOS`], because it can only be the first of a round.
pub(crate) const UPGRADE: &str = "upgrade";

pub(super) static SCENARIOS: [Scenario; 24] = [
    Scenario { name: "crash", needs_disk: false, workload: None, script: crash },
    Scenario { name: "pause", needs_disk: false, workload: None, script: pause },
    Scenario { name: "partition", needs_disk: false, workload: None, script: partition },
    Scenario {
        name: BLOCKED_UDP,
        needs_disk: false,
        workload: None,
        script: |script| firewall(script, BlockUdp),
    },
    Scenario {
        name: BLOCKED_TCP,
        needs_disk: false,
        workload: None,
        script: |script| firewall(script, BlockTcp),
    },
    Scenario { name: "replacement", needs_disk: false, workload: None, script: replacement },
    Scenario {
        name: "rebuilt-seed",
        needs_disk: false,
        workload: None,
        script: lifecycle::rebuilt_seed,
    },
    Scenario {
        name: PARTIAL_RETURN,
        needs_disk: true,
        workload: None,
        script: lifecycle::partial_return,
    },
    Scenario { name: "scale-up", needs_disk: false, workload: None, script: lifecycle::scale_up },
    Scenario { name: TURNOVER, needs_disk: false, workload: None, script: lifecycle::turnover },
    Scenario { name: "graceful-leave", needs_disk: false, workload: None, script: graceful_leave },
    Scenario {
        name: "rolling-restart",
        needs_disk: false,
        workload: None,
        script: rolling_restart,
    },
    Scenario {
        name: "instant-restart",
        needs_disk: false,
        workload: None,
        script: instant_restart,
    },
    Scenario { name: CLOCK_STEP, needs_disk: false, workload: None, script: clock_step },
    Scenario { name: RESTORE, needs_disk: true, workload: None, script: restore },
    Scenario {
        name: "corruption",
        needs_disk: true,
        workload: Some(Feature::Kv),
        script: corruption,
    },
    Scenario { name: "full-disk", needs_disk: true, workload: None, script: full_disk },
    Scenario { name: POWER_CUT, needs_disk: true, workload: None, script: power_cut },
    Scenario { name: KEY_ROTATION, needs_disk: true, workload: None, script: key_rotation },
    Scenario {
        name: EVENT_FLOOD,
        needs_disk: false,
        workload: Some(Feature::Events),
        script: events::flood,
    },
    Scenario {
        name: "offline-restart",
        needs_disk: true,
        workload: Some(Feature::Events),
        script: events::offline_restart,
    },
    Scenario {
        name: "total-restart",
        needs_disk: true,
        workload: Some(Feature::Events),
        script: events::total_restart,
    },
    Scenario { name: WRONG_MTU, needs_disk: false, workload: Some(Feature::Kv), script: wrong_mtu },
    Scenario { name: PURGE, needs_disk: false, workload: Some(Feature::Kv), script: purge::purge },
];

/// Kills one, some or all of the nodes with disks, and at most one other. A preceding partition
/// leaves writes with one copy.
fn crash(script: &mut Script<'_>) {
    if script.rng.bool() {
        script.split();
        script.wait(1000..2500);
    }
    let mut victims =
        if script.rng.bool() { script.disks } else { script.subset().intersection(script.disks) };
    let volatile = script.nodes.difference(script.disks);
    if victims.is_empty() || (!volatile.is_empty() && script.rng.bool()) {
        victims =
            victims.with(script.pick(if volatile.is_empty() { script.disks } else { volatile }));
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
        let a = script.pick(side);
        let b = script.pick(rest);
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

/// Blocks one transport at one node, while the other transport works.
fn firewall(script: &mut Script<'_>, block: fn(Node) -> Fault) {
    let node = script.pick(script.nodes);
    script.inject(block(node));
    script.wait(1000..6000);
    script.steps.push(Step::AwaitReception(node, Obstacle::Firewall));
}

/// Puts one node behind a tunnel that carries every datagram of the agents, but no full segment.
fn wrong_mtu(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    let bytes = script.rng.u16(TUNNEL_MTU);
    script.inject(WrongMtu { node, bytes });
    script.steps.push(Step::AwaitReception(node, Obstacle::WrongMtu));
}

/// Replaces a node with an empty one, and interferes with its bootstrap.
fn replacement(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    let peers = script.nodes.without(node);
    script.slow_down(node);
    script.destroy(node);
    match script.rng.u8(..7) {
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
        5 => {
            let second = script.pick(peers);
            let pair = NodeSet::of(node).with(second);
            script.destroy(second);
            script.inject(Partition(pair, script.nodes.difference(pair)));
            script.each(pair, Start);
            script.wait(4000..6000);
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
    let graceful = script.rng.bool();
    let keep_disks = script.rng.u8(..3) == 0;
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

/// Upgrades one node at a time, in any order, and waits only for `bruit wait`, as the manual says.
/// Some old agents are killed, so that the new ones also open data that was not closed cleanly.
/// Once on the way, the mixed cluster must converge.
pub(super) fn upgrade(script: &mut Script<'_>) {
    let mut order: Vec<Node> = script.nodes.iter().collect();
    script.rng.shuffle(&mut order);
    let settle_before = order[script.rng.usize(1..order.len())];
    for node in order {
        if node == settle_before {
            script.steps.push(Step::Settle);
        }
        script.wait(2000..4000);
        let stop = if script.rng.u8(..4) > 0 { Terminate } else { Kill };
        script.inject(stop(node));
        script.inject(Upgrade(node));
        script.wait(100..2000);
        script.inject(Start(node));
        script.steps.extend([Step::RunWait(node), Step::Publish(node)]);
    }
    script.wait(2000..4000);
}

/// Restarts a node twice in quick succession, mostly without its data, so that two processes
/// publish within one second. The second one publishes more, sometimes before it can learn from its
/// peers what the first one did.
fn instant_restart(script: &mut Script<'_>) {
    let volatile = script.nodes.difference(script.disks);
    let node = script.pick(if volatile.is_empty() { script.nodes } else { volatile });
    let keep_disk = script.rng.u8(..3) == 0;
    for is_second in [false, true] {
        if keep_disk {
            script.inject(Kill(node));
        } else {
            script.destroy(node);
        }
        if is_second && script.rng.bool() {
            script.isolate(node);
        }
        script.inject(Start(node));
        script.steps.push(Step::Publish(node));
    }
    script.steps.push(Step::Publish(node));
    script.wait(500..1500);
}

/// Steps one clock, lets its timestamps spread, and then separates the nodes so that they write
/// concurrently.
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

/// Fills a disk. The node then delivers more events than the last block of a file has room for.
fn full_disk(script: &mut Script<'_>) {
    let node = script.pick(script.disks);
    let mut sender = script.pick(script.nodes);
    if script.rng.bool() {
        script.isolate(node);
        sender = node;
    }
    script.inject(FillDisk(node));
    script.steps.push(Step::Flood(sender, Flood::BURST));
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

/// Cuts the power of some or all nodes with disks. A preceding partition leaves writes with one
/// copy, and a preceding crash leaves data that the next process finds only in the page cache.
fn power_cut(script: &mut Script<'_>) {
    let some = script.subset().intersection(script.disks);
    let victims = if some.is_empty() || script.rng.bool() { script.disks } else { some };
    if script.rng.u8(..3) > 0 {
        script.split();
    }
    script.wait(1500..4000);
    if script.rng.bool() {
        for node in victims.iter() {
            script.steps.push(Step::Publish(node));
            script.restart(node);
        }
        script.wait(300..3000);
    }
    script.each(victims, Kill);
    script.each(victims, PowerCut);
    script.wait(100..2000);
    script.each(victims, Start);
    script.wait(500..2000);
}

/// Rotates the key three times, and kills the command and some or all agents while it is installed,
/// used and retired. The agents restart with the original key file.
fn key_rotation(script: &mut Script<'_>) {
    // The command's steps: install; use elsewhere, save the key, use here; retire elsewhere after a
    // second, retire here.
    for steps in [1..2, 2..5, 5..7] {
        let node = script.pick(script.nodes);
        let provisions = steps.contains(&5);
        let step = script.rng.usize(steps);
        let delay = Duration::from_millis(script.rng.u64(..60) + if step == 5 { 1000 } else { 0 });
        script.steps.push(Step::InterruptRotation { node, step, delay });
        let down = if script.rng.u8(..3) == 0 { script.nodes } else { script.subset() };
        script.each(down, Kill);
        if down != script.nodes {
            let node = script.pick(script.nodes.difference(down));
            script.steps.push(Step::AttemptRotation { node, down });
        }
        script.each(down, Start);
        script.steps.extend(down.iter().map(Step::AwaitReady));
        let node = script.pick(script.nodes);
        script.steps.push(Step::CompleteRotation { node, provisions });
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
    /// Returns the steps of `body`, after some undisturbed traffic and followed by healing and
    /// settling.
    pub(super) fn build(
        rng: &mut Rng,
        nodes: NodeSet,
        disks: NodeSet,
        body: impl FnOnce(&mut Script<'_>),
    ) -> Vec<Step> {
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
        for node in nodes.iter() {
            self.inject(fault(node));
        }
    }

    fn wait(&mut self, milliseconds: Range<u64>) {
        self.steps.push(Step::Wait(Duration::from_millis(self.rng.u64(milliseconds))));
    }

    fn pick(&mut self, nodes: NodeSet) -> Node {
        nodes.iter().nth(self.rng.usize(..nodes.len())).expect("the index is in range")
    }

    /// Picks some but not all nodes.
    fn subset(&mut self) -> NodeSet {
        let proper: Vec<NodeSet> =
            self.nodes.subsets().filter(|set| !set.is_empty() && *set != self.nodes).collect();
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

    /// Starts an empty node and waits until its transfer is likely to be in progress.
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

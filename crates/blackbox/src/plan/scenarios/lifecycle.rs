//! The episodes in which nodes have to find their cluster again, or for the first time.

use super::{Script, Step};
use crate::faults::Fault::*;
use crate::node::{Node, NodeSet};

/// The node that all others always have among their seeds.
pub(crate) const SEED: Node = Node(0);

/// Replaces the seed with an empty node that knows no other. Its peers sometimes remove it from
/// their lists first.
pub(super) fn rebuilt_seed(script: &mut Script<'_>) {
    script.destroy(SEED);
    if script.rng.u8(..4) > 0 {
        let at = script.pick(script.nodes.without(SEED));
        let prune = script.rng.u8(..3) > 0;
        script.inject(ForceLeave { at, node: SEED, prune });
    }
    script.wait(1000..6000);
    let seeds = if script.rng.bool() { NodeSet::of(SEED) } else { NodeSet::EMPTY };
    script.inject(SetSeeds { node: SEED, seeds });
    script.inject(Start(SEED));
    script.steps.push(Step::Challenge(SEED));
}

/// Stops all nodes, and starts two or more that have disks while their only seed stays down.
pub(super) fn partial_return(script: &mut Script<'_>) {
    let mut candidates: Vec<Node> = script.disks.without(SEED).iter().collect();
    script.rng.shuffle(&mut candidates);
    let returning: NodeSet =
        candidates[..script.rng.usize(2..=candidates.len())].iter().copied().collect();

    let mut order: Vec<Node> = script.nodes.iter().collect();
    script.rng.shuffle(&mut order);
    // The last node to leave has no peer that could take its data.
    order.sort_by_key(|node| script.disks.contains(*node));
    let stop = if script.rng.u8(..3) > 0 { Terminate } else { Kill };
    for node in order {
        script.inject(stop(node));
    }
    script.wait(100..1000);

    for node in returning.iter() {
        script.inject(SetSeeds { node, seeds: NodeSet::of(SEED) });
        script.inject(Start(node));
    }
    script.steps.push(Step::AwaitService(returning));
    script.wait(1500..3000);
    script.each(script.nodes.difference(returning), Start);
}

/// Shrinks the cluster to half its size or less, and then starts the other nodes at once, without
/// data. A firewall at some of them prolongs the time in which the members know them but lack their
/// state.
pub(super) fn scale_up(script: &mut Script<'_>) {
    let members = NodeSet::first(script.rng.usize(1..=script.nodes.len() / 2));
    let joiners = script.nodes.difference(members);
    for node in joiners.iter() {
        script.decommission(node);
        script.inject(ForceLeave { at: SEED, node, prune: true });
    }
    script.steps.push(Step::AwaitService(members));
    script.wait(500..1500);
    match script.rng.u8(..4) {
        0 | 1 => script.each(joiners, BlockUdp),
        // Of two nodes, either may report the firewall as its own.
        2 if members.len() > 1 => {
            let node = script.pick(joiners);
            script.inject(BlockUdp(node));
        }
        _ => {
            for node in joiners.iter() {
                script.slow_down(node);
            }
        }
    }
    script.each(joiners, Start);
    script.steps.push(Step::ObserveJoins(members));
}

/// Replaces every machine with an empty one under a new name, one or several at a time. Only
/// `bruit leave` and `bruit wait` decide when the next ones may go. Slow links expose a `wait` that
/// ends before the data has arrived.
pub(super) fn turnover(script: &mut Script<'_>) {
    let mut order: Vec<Node> = script.nodes.iter().collect();
    script.rng.shuffle(&mut order);
    for batch in order.chunks(script.rng.usize(1..order.len())) {
        let at =
            *order.iter().find(|node| !batch.contains(node)).expect("a batch leaves out a node");
        for &node in batch {
            script.steps.push(Step::Retire(node));
            script.each(NodeSet::of(node).intersection(script.disks), Wipe);
            // With `ring_crash = "hold"`, a member that has left keeps its slots until it is
            // removed.
            script.inject(ForceLeave { at, node, prune: false });
        }
        script.wait(500..1000);
        for &node in batch {
            script.inject(Rename(node));
            script.slow_down(node);
            script.inject(Start(node));
        }
        script.steps.extend(batch.iter().copied().map(Step::RunWait));
        script.inject(Heal);
    }
    script.wait(500..1500);
}

//! The episodes in which events depend on their sender's disk, or on the limits of the window.

use super::{Script, Step};
use crate::faults::Fault::*;
use crate::node::{Node, NodeSet};
use crate::plan::Flood;

/// Stops a sender once or twice while it reaches no peer, so that only its disk has its events.
pub(super) fn offline_restart(script: &mut Script<'_>) {
    let node = script.pick(script.disks);
    script.isolate(node);
    // The longer waits end after the node has declared its peers dead.
    script.wait(100..8000);
    for _ in 0..script.rng.u8(1..=2) {
        script.steps.push(Step::Publish(node));
        stop(script, NodeSet::of(node));
        script.inject(Start(node));
        script.steps.push(Step::Publish(node));
        script.wait(500..2000);
    }
}

/// Restarts all nodes while one is down or cut off, so that only the senders' disks have what it
/// lacks. It returns before the others, or among them.
pub(super) fn total_restart(script: &mut Script<'_>) {
    let absent = script.pick(script.disks);
    let others = script.nodes.without(absent);
    let is_down = script.rng.bool();
    if is_down {
        script.inject(Kill(absent));
    } else {
        script.isolate(absent);
    }
    script.wait(500..3000);
    script.steps.extend(others.iter().map(Step::Publish));
    stop(script, if is_down { others } else { script.nodes });
    script.inject(Heal);
    let mut order: Vec<Node> = script.nodes.iter().collect();
    script.rng.shuffle(&mut order);
    for node in order {
        script.inject(Start(node));
        script.wait(100..3000);
    }
}

/// Sends a little less or a little more than a window while a node is down or cut off.
pub(super) fn flood(script: &mut Script<'_>) {
    let node = script.pick(script.nodes);
    let peer = script.pick(script.nodes.without(node));
    let has_disk = script.disks.contains(node);
    let floods = [Flood::BELOW_BYTES, Flood::BELOW_EVENTS, Flood::ABOVE_BYTES, Flood::ABOVE_EVENTS];
    let flood = floods[[0, 1, 2, 2, 2, 3][script.rng.usize(..6)]];
    match script.rng.u8(..3) {
        0 if has_disk => {
            script.inject(Kill(node));
            script.steps.extend([Step::Flood(peer, flood), Step::Inject(Start(node))]);
        }
        variant => {
            // The node either falls behind the others with events of its own, or has the flood to
            // itself.
            let sender = if variant == 1 { node } else { peer };
            script.isolate(node);
            script.steps.extend([Step::Publish(node), Step::Flood(sender, flood)]);
            if has_disk && script.rng.bool() {
                script.restart(node);
            }
            script.steps.push(Step::Publish(node));
        }
    }
}

/// Stops nodes with SIGTERM, with SIGKILL or with a power cut.
fn stop(script: &mut Script<'_>, nodes: NodeSet) {
    let kind = script.rng.u8(..3);
    script.each(nodes, if kind == 0 { Terminate } else { Kill });
    if kind == 2 {
        script.each(nodes.intersection(script.disks), PowerCut);
    }
}

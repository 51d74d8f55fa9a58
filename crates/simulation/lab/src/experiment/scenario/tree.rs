//! A multicast tree loses an inner node. The states are those of the `tree` experiment.
//!
//! The script stands in for the failure detector: it reports the crash to all nodes after a fixed
//! time.

use super::{Log, Run, Script, lossless_links};
use crate::epidemic::One;
use crate::experiment::{Experiment, PacketKind, Round, SpanningTree, State, Subject};
use crate::multicast::Group;
use bruit_multicast::{Tree, tree};
use bruit_proto::{Change, PeerId, Protocol};
use bruit_sim::Solo;
use bruit_sim::cycles::Overlay;
use std::ops::RangeInclusive;

/// The supported cluster sizes.
pub(super) const NODES: RangeInclusive<u32> = 3..=1_000;
/// The node that sends the item.
const ROOT: u32 = 0;
/// The cycle at whose end the crash is reported. By then the item has reached the rest of the tree.
const DETECTION_CYCLE: u64 = 3;
/// The number of cycles after the report for which the run continues even if all nodes are idle.
const IDLE_CYCLES: u64 = 3;

pub(super) struct TreeRepair {
    tree: SpanningTree,
    crashed: u32,
}

pub(super) fn prepare(tree: &SpanningTree, experiment: &Experiment) -> Run<TreeRepair> {
    let group = Group::new(experiment.nodes);
    let solo = Solo::with_overlay(experiment.seed, lossless_links(experiment), group, 1, |node| {
        tree.node(id(node))
    });
    let mut run = Run::new(TreeRepair { tree: tree.clone(), crashed: ROOT }, solo, experiment);
    record_edges(&mut run);
    run.watcher.script.crashed = largest_branch(&run.watcher.log.edges);
    run
}

fn id(node: u32) -> PeerId {
    PeerId(u64::from(node) + 1)
}

/// Records each live node's edge to the parent that it computes from its current peers.
fn record_edges(run: &mut Run<TreeRepair>) {
    for node in run.live() {
        let parent =
            run.watcher.script.tree.parent(id(node), id(ROOT), &run.solo.overlay().view(node));
        run.watcher
            .log
            .set_edges(node, parent.map(|parent| parent.0 as u32 - 1).into_iter().collect());
    }
}

/// Returns the child of the root that has the most descendants, given each node's edge to its
/// parent.
fn largest_branch(parents: &[Vec<u32>]) -> u32 {
    let mut sizes = vec![0_u32; parents.len()];
    for node in (0..parents.len() as u32).filter(|node| *node != ROOT) {
        let ancestors =
            std::iter::successors(Some(node), |node| parents[*node as usize].first().copied());
        for node in ancestors.take_while(|node| *node != ROOT) {
            sizes[node as usize] += 1;
        }
    }
    (0..).zip(sizes).max_by_key(|(_, size)| *size).map_or(ROOT, |(node, _)| node)
}

impl Script for TreeRepair {
    type Protocol = Tree<One>;
    type Overlay = Group;

    fn act(run: &mut Run<Self>, cycle: u64) {
        let crashed = run.watcher.script.crashed;
        if cycle == 0 {
            run.crash(crashed);
            run.solo.command_observed(&mut run.watcher, ROOT, |tree, cx| tree.publish(cx, ()));
        } else if cycle == DETECTION_CYCLE {
            run.solo.overlay().remove(id(crashed));
            run.watcher.log.set_edges(crashed, Vec::new());
            record_edges(run);
            for node in run.live() {
                run.solo.command_observed(&mut run.watcher, node, |tree, cx| {
                    tree.on_peer(cx, id(crashed), Change::Down)
                });
            }
        }
    }

    fn inspect(&mut self, _: &mut Log, _: u32, _: Option<u32>, tree: &Tree<One>) -> State {
        self.tree.state(tree)
    }

    fn kind(message: &tree::Message<()>) -> PacketKind {
        PacketKind::of_tree(message)
    }

    fn is_over(run: &Run<Self>, round: &Round) -> bool {
        let is_idle = || {
            run.watcher.last_arrival < run.solo.now()
                && run.live().into_iter().all(|node| run.solo.protocol(node).is_quiet())
        };
        round.cycle >= DETECTION_CYCLE + IDLE_CYCLES && is_idle()
    }
}

use super::{Cluster, Group, HOP, Items, Outcome};
use bruit_multicast::tree::Config;
use bruit_multicast::{Build, Repair, Root, Tree};
use bruit_proto::{Duration, PeerId};
use bruit_sim::cycles::Overlay;
use std::sync::Arc;

/// A multicast tree and the failures that it is subjected to.
#[derive(Clone, Copy, Debug)]
pub struct TreeSetup {
    /// The maximum number of children of a node.
    pub fan_out: u32,
    /// The repair strategy.
    pub repair: Repair,
    /// The packet loss rate, in parts per million.
    pub loss_ppm: u32,
    /// Whether an inner node fails before the item is sent. That node is the origin's child with
    /// the largest subtree.
    pub fails: bool,
    /// Whether the failed node is declared down after one second.
    pub declared_down: bool,
}

/// Multicasts one item along the tree rooted at node 0 in a cluster of `n` nodes. Returns the
/// outcome, the number of descendants of the failed node, and the number of nodes that lacked the
/// item after one second, before any membership change.
pub fn tree(
    n: u32,
    TreeSetup { fan_out, repair, loss_ppm, fails, declared_down }: TreeSetup,
    seed: u64,
) -> (Outcome, u64, u64) {
    let config = Arc::new(Config { fan_out, repair, ..Config::new(Build::Computed(Root::Origin)) });
    let node = |me| Tree::new(me, Arc::clone(&config), Items::default()).expect("valid config");
    let mut cluster = Cluster::new(Group::new(n), seed, 0, node);
    cluster.lose(loss_ppm);
    let mut inner = None;
    let mut descendants = 0;
    if fails {
        let children = children(&mut cluster, 0);
        let sizes: Vec<(u64, u32)> =
            children.into_iter().map(|child| (subtree(&mut cluster, child), child)).collect();
        let (size, child) = sizes.into_iter().max().expect("the origin has children");
        inner = Some(child);
        descendants = size - 1;
        cluster.crash(child);
    }
    cluster.solo.command(0, |tree, cx| tree.publish(cx, 0));
    cluster.run(Duration::from_secs(1), HOP);
    let missed = cluster.missed();
    if declared_down && let Some(inner) = inner {
        cluster.declare_down(&[inner]);
    }
    if repair != Repair::None {
        cluster.run(Duration::from_secs(60), HOP);
    }
    cluster.settle(Duration::from_secs(60));
    (cluster.outcome(0), descendants, missed)
}

fn children(cluster: &mut Cluster<Tree<Items>>, i: u32) -> Vec<u32> {
    let view = cluster.solo.overlay().clone();
    let children = cluster.solo.protocol(i).children(&view.view(i), PeerId(1));
    children.into_iter().map(|id| id.0 as u32 - 1).collect()
}

/// Returns the size of the subtree rooted at `root`, including `root`.
fn subtree(cluster: &mut Cluster<Tree<Items>>, root: u32) -> u64 {
    let mut size = 0;
    let mut stack = vec![root];
    while let Some(i) = stack.pop() {
        size += 1;
        stack.extend(children(cluster, i));
    }
    size
}

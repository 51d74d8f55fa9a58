//! Measures how quickly a change of the hash ring reaches all nodes: `bruit bench ring`.

use super::Spread;
use super::trial::milliseconds;
use crate::cluster::{form, id, with_state};
use bruit_proto::Rng;
use bruit_sim::{Links, World};
use bruit_stacks::ring_membership::{Config, RingSnapshot, RingStatus};
use bruit_stacks::{CoreConfig, Stack};
use std::sync::Arc;
use std::time::Duration;

/// The time limit for a join or a ring change.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The idle time between two ring changes.
const IDLE_TIME: Duration = Duration::from_secs(3);

/// The parameters of the ring benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of ring members.
    pub nodes: u32,
    /// The number of ring changes. In each, one node leaves or rejoins the ring.
    pub switches: u32,
    /// The packet loss, in parts per million.
    pub loss_ppm: u32,
    /// The seed of all random number generators.
    pub seed: u64,
}

/// Measures the milliseconds from the first node that has a new ring to the last. Calls `done`
/// after each change.
pub fn switches(options: &Options, done: &mut dyn FnMut()) -> Spread {
    let Options { nodes, switches, loss_ppm, seed } = *options;
    let links = Links { loss_ppm, ..Links::default() };
    let mut world = with_state(nodes, seed, links, CoreConfig::default(), Arc::default());
    form(&mut world, nodes, TIMEOUT).expect("the cluster forms");
    for i in 0..nodes {
        set_status(&mut world, i, RingStatus::Ready);
    }
    let config = Config::default();
    let all_ready = |world: &World<Stack>| {
        (0..nodes).all(|i| world.protocol(i).ring_members(&config).len() == nodes as usize)
    };
    // Poll only once per second, because each poll scans all members of every node.
    let converged = (0..TIMEOUT.as_secs()).any(|_| {
        world.run(Duration::from_secs(1));
        world.take_events();
        all_ready(&world)
    });
    assert!(converged, "not every node sees all ring members");
    let mut rng = Rng::seeded(seed);
    let mut switch = || {
        world.run(IDLE_TIME);
        let node = rng.below(nodes);
        let status_at = |world: &World<Stack>, i: u32| {
            world.protocol(i).ring_member(id(node)).map(|sharer| sharer.standing)
        };
        let standing = if status_at(&world, node) == Some(RingStatus::Ready) {
            RingStatus::Left
        } else {
            RingStatus::Ready
        };
        set_status(&mut world, node, standing);
        let took = world
            .run_until(TIMEOUT, |world| (0..nodes).all(|i| status_at(world, i) == Some(standing)));
        done();
        milliseconds(took)
    };
    let spread = Spread::of((0..switches).map(|_| switch()).collect::<Vec<_>>());
    let ring_version = |i: u32| {
        RingSnapshot::empty(id(i)).next(world.protocol(i).ring_members(&config), &config).version()
    };
    assert_eq!(
        ring_version(0),
        ring_version(nodes - 1),
        "nodes with the same members must compute the same ring"
    );
    spread
}

fn set_status(world: &mut World<Stack>, i: u32, standing: RingStatus) {
    world
        .command(i, |stack, cx| stack.set_ring_status(cx, standing, &Config::default()))
        .expect("the node accepts the status");
}

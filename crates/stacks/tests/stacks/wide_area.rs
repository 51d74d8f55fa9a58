//! The idle traffic and crash detection of the agent's stack with default settings, on networks
//! with long round trips.

use crate::cluster::world::{self, Hosts};
use crate::cluster::{Process, SECOND};
use bruit_proto::{Duration, Peers};
use bruit_sim::{Delay, Links, World, id};
use bruit_stacks::swim::Profile;
use bruit_stacks::{CoreConfig, Stack, kv};
use std::sync::Arc;

const NODES: u32 = 64;
/// Single detection times vary by seconds, depending on when the first probe is sent.
const CRASHES: u32 = 16;

/// Builds the protocols of a default agent.
fn agent(process: Process) -> Stack {
    let stack =
        process.stateful().with_aggregate(process.aggregate(Arc::default()), Box::new(drop));
    stack.with_kv(process.kv(kv::Config::default()), Box::new(drop))
}

/// Returns the idle bytes per second of a node, and the mean time until all nodes have detected a
/// silent host.
fn measure(links: Links) -> (u64, Duration) {
    let mut world = Hosts::encrypted(NODES, 1).links(links).build(agent);
    world::start_all(&mut world, 0..NODES, 0);
    world.run(60 * SECOND);
    let idle = world::traffic(&mut world, 30 * SECOND).bytes() / u64::from(NODES) / 30;

    let mut total = Duration::ZERO;
    for victim in 0..CRASHES {
        world.unplug(victim);
        let is_known = |world: &mut World<Stack>| {
            (victim + 1..NODES).all(|i| !world.protocol(i).swim().contains(id(victim)))
        };
        total += world.run_until(60 * SECOND, is_known).expect("the crash is detected");
        world.run(5 * SECOND);
    }
    (idle, total / CRASHES)
}

#[test]
fn round_trips_of_300_ms_add_little_traffic() {
    let (idle, crash) = measure(Links { floor_us: 150_000, ..Links::default() });
    assert!(idle <= 130 && crash <= 6 * SECOND, "{idle} B/s, {crash:?}");
}

/// Round trips range from 1 to 500 ms, depending on the pair of nodes.
#[test]
fn a_mix_of_near_and_far_peers_adds_little_traffic() {
    let (idle, crash) =
        measure(Links { delay: Delay::Pairs, spread_us: 250_000, ..Links::default() });
    assert!(idle <= 130 && crash <= 6 * SECOND, "{idle} B/s, {crash:?}");
}

/// A node sends one ping and one ack in each period of five seconds, and a few checks of its store.
#[test]
fn an_idle_wan_node_sends_little_more_than_its_probes() {
    let config = CoreConfig::of(Profile::Wan);
    let mut world = Hosts::encrypted(4, 1)
        .build(move |process| agent(Process { config: config.clone(), ..process }));
    world::start_all(&mut world, 0..4, 0);
    world.run(120 * SECOND);
    let packets = world::traffic(&mut world, 500 * SECOND).packets / 4;
    assert!((200..=250).contains(&packets), "{packets} packets");
}

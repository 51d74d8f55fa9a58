//! The idle traffic and crash detection of the agent's stack with default settings, on networks with long round trips.
#![cfg(feature = "state")]

use crate::encryption;
use bruit_aggregate::Aggregate;
use bruit_kv::Kv;
use bruit_node::{Node, Settings};
use bruit_proto::{Duration, NoPeers, Peers, Record, Tags};
use bruit_sim::{Delay, Links, ProcessStart, World, id, name};
use bruit_stacks::{CoreConfig, Full, history};
use std::sync::Arc;

const NODES: u32 = 64;
/// Single detection times vary by seconds, depending on when the first probe is sent.
const CRASHES: u32 = 16;

/// Creates an encrypted node with the protocols of a default agent.
fn agent(start: ProcessStart<'_>) -> Node<Full> {
    let (me, seed, mut restored) = (id(start.node), start.seed, start.disk.restored());
    let record = Arc::new(Record::new(&name(start.node), seed, vec![start.address], Tags::default()).unwrap());
    let kv = Kv::new(me, Arc::default(), Full::take_kv(&mut restored)).unwrap();
    let full = Full::full(seed, CoreConfig::default(), history::Config::default(), record.clone(), &restored)
        .with_state(Arc::default(), &restored)
        .with_aggregate(Aggregate::new(record, Arc::default()).unwrap(), Box::new(drop))
        .with_kv(kv, Box::new(drop));
    Node::new(Settings::new(me, seed).encryption(encryption::required(seed)), full, Box::new(NoPeers))
}

/// Returns the idle bytes per second of a node, and the mean time until all nodes have detected a silent host.
fn measure(links: Links) -> (u64, Duration) {
    let mut world = World::new(NODES, 1, links, agent);
    (0..NODES).for_each(|i| world.start(i));
    for i in 1..NODES {
        let contact = world.contact(i, 0);
        world.command(i, |full, cx| full.join(cx, &[contact]));
    }
    world.run(Duration::from_secs(60));
    let before = world.total_traffic();
    world.run(Duration::from_secs(30));
    let idle = (world.total_traffic() - before).bytes() / u64::from(NODES) / 30;

    let mut total = Duration::ZERO;
    for victim in 0..CRASHES {
        world.unplug(victim);
        let is_known = |world: &mut World<Full>| (victim + 1..NODES).all(|i| !world.protocol(i).swim().contains(id(victim)));
        total += world.run_until(Duration::from_secs(60), is_known).expect("the crash is detected");
        world.run(Duration::from_secs(5));
    }
    (idle, total / CRASHES)
}

#[test]
fn round_trips_of_300_ms_add_little_traffic() {
    let (idle, crash) = measure(Links { floor_us: 150_000, ..Links::default() });
    assert!(idle <= 130 && crash <= Duration::from_secs(6), "{idle} B/s, {crash:?}");
}

/// Round trips range from 1 to 500 ms, depending on the pair of nodes.
#[test]
fn a_mix_of_near_and_far_peers_adds_little_traffic() {
    let (idle, crash) = measure(Links { delay: Delay::Pairs, spread_us: 250_000, ..Links::default() });
    assert!(idle <= 130 && crash <= Duration::from_secs(6), "{idle} B/s, {crash:?}");
}

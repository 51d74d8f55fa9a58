//! Simulated clusters of full stacks that offer services.
#![cfg(feature = "state")]

use bruit_node::{Node, Settings};
use bruit_proto::{Duration, NoPeers, Record, Tags};
use bruit_sim::{Links, ProcessStart, World, id, name};
use bruit_stacks::lifecycle::{self, Seed};
use bruit_stacks::service::{DEFAULT_STALE_FOR, Service};
use bruit_stacks::{CoreConfig, Full};
use std::sync::Arc;

pub(crate) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

pub(crate) fn lossy(percent: u32) -> Links {
    Links { udp_loss_ppm: percent * 10_000, ..Links::default() }
}

pub(crate) fn web() -> Service {
    Service::new("web", 80).unwrap()
}

/// Returns `count` services, each a third of a packet in size except for the last, `web`.
pub(crate) fn services(count: usize) -> Vec<Service> {
    let large = |i| Service::new(&format!("s{i}"), 80).unwrap().with_tag("padding", "x".repeat(370)).unwrap();
    (1..count).map(large).chain([web()]).collect()
}

/// Returns hosts without processes. `offered` gives the services of a host, or `None` if it has no endpoint state.
pub(crate) fn hosts(n: u32, seed: u64, offered: impl Fn(u32) -> Option<Vec<Service>> + 'static) -> World<Full> {
    World::new(n, seed, Links::default(), move |start: ProcessStart<'_>| {
        let record = Record::new(&name(start.node), start.seed, vec![start.address], Tags::default()).unwrap();
        let restored = start.disk.restored();
        let mut config = lifecycle::Config::default();
        config.has_seeds = start.node != 0;
        let mut full = Full::full(start.seed, CoreConfig::default(), Default::default(), Arc::new(record), &restored)
            .with_lifecycle(config, Box::new(drop));
        if let Some(services) = offered(start.node) {
            full = full.with_state(Arc::default(), &restored);
            full = full.with_services(services, DEFAULT_STALE_FOR, Box::new(|_| {}));
        }
        Node::new(Settings::new(id(start.node), start.seed), full, Box::new(NoPeers))
    })
}

/// Starts node `i`, which joins through node 0.
pub(crate) fn start(world: &mut World<Full>, i: u32) {
    world.start(i);
    if i != 0 {
        let seed = Seed::at(world.contact(i, 0), world.address(0));
        world.command(i, |full, cx| full.report_seeds(cx, &[seed]));
    }
}

/// Starts all nodes, and runs until the cluster is idle.
pub(crate) fn settled(mut world: World<Full>) -> World<Full> {
    for i in 0..world.len() {
        start(&mut world, i);
    }
    world.run(secs(15));
    world
}

/// Returns whether node `i` lists a healthy instance of `web` on node `of`.
pub(crate) fn lists(world: &World<Full>, i: u32, of: u32) -> bool {
    let catalog = world.protocol(i).catalog();
    catalog.is_ok_and(|catalog| catalog.instances("web").iter().any(|one| one.node() == name(of) && one.is_healthy()))
}

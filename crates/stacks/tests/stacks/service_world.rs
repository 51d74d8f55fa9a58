//! Simulated clusters of full stacks that offer services.

use crate::cluster::SECOND;
use crate::cluster::world::Hosts;
use bruit_sim::{World, name};
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::{self, Seed};
use bruit_stacks::parts::ServicesPart;
use bruit_stacks::service::Service;

pub(crate) fn web() -> Service {
    Service::new("web", 80).unwrap()
}

/// Returns `count` services, each a third of a packet in size except for the last, `web`.
pub(crate) fn services(count: usize) -> Vec<Service> {
    let large = |i| {
        Service::new(&format!("s{i}"), 80).unwrap().with_tag("padding", "x".repeat(370)).unwrap()
    };
    (1..count).map(large).chain([web()]).collect()
}

/// Returns hosts without processes. `offered` gives the services of a host, or `None` if it has no
/// endpoint state.
pub(crate) fn hosts(
    n: u32,
    seed: u64,
    offered: impl Fn(u32) -> Option<Vec<Service>> + 'static,
) -> World<Stack> {
    Hosts::plaintext(n, seed).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        process.agent(config, |parts| {
            parts.services = offered(process.index).map(ServicesPart::new);
            parts.kv = None;
            if parts.services.is_none() {
                parts.state = None;
                parts.aggregate = None;
            }
        })
    })
}

/// Starts node `i`, which joins through node 0.
pub(crate) fn start(world: &mut World<Stack>, i: u32) {
    world.start(i);
    if i != 0 {
        let seed = Seed::at(world.contact(i, 0), world.address(0));
        world.command(i, |stack, cx| stack.report_seeds(cx, &[seed]));
    }
}

/// Starts all nodes, and runs until the cluster is idle.
pub(crate) fn settled(mut world: World<Stack>) -> World<Stack> {
    for i in 0..world.len() {
        start(&mut world, i);
    }
    world.run(15 * SECOND);
    world
}

/// Returns whether node `i` lists a healthy instance of `web` on node `of`.
pub(crate) fn lists(world: &World<Stack>, i: u32, of: u32) -> bool {
    let catalog = world.protocol(i).catalog();
    catalog.is_ok_and(|catalog| {
        catalog.instances("web").iter().any(|one| one.node() == name(of) && one.is_healthy())
    })
}

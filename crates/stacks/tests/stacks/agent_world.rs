//! Simulated clusters of encrypted agents with a key-value store, whose seed is node 0.

use crate::cluster::SECOND;
use crate::cluster::world::Hosts;
use crate::service_world::start;
use bruit_proto::Duration;
use bruit_sim::World;
use bruit_stacks::events::Filter;
use bruit_stacks::kv::{Kv, Mutation};
use bruit_stacks::{Event, Stack, lifecycle};

/// The size of the event window, which a test can overflow quickly.
pub(crate) const WINDOW: usize = 64;

/// Returns `n` hosts without processes.
pub(crate) fn hosts(n: u32, seed: u64) -> World<Stack> {
    Hosts::encrypted(n, seed).build(|mut process| {
        process.config.events.window = WINDOW;
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        config.may_be_seed = true;
        // A mark must be read at the delivery, so `receivers` could not tell a replay from it.
        process.agent(config, |parts| parts.marks_events = false)
    })
}

/// Returns an idle cluster of `members` nodes, and two more hosts without a process.
pub(crate) fn cluster(members: u32, seed: u64) -> World<Stack> {
    let mut world = hosts(members + 2, seed);
    for i in 0..members {
        start(&mut world, i);
    }
    world.run(15 * SECOND);
    world
}

pub(crate) fn send(world: &mut World<Stack>, i: u32, name: &str) {
    world.command(i, |stack, cx| stack.event(cx, name, b"", Filter::all())).unwrap();
}

/// Returns the nodes that have delivered an event of this name since the last call, in ascending
/// order.
pub(crate) fn receivers(world: &mut World<Stack>, name: &str) -> Vec<u32> {
    let is_delivery = |event: &Event| match event {
        Event::Delivered(event) => &*event.name == name,
        _ => false,
    };
    let mut nodes: Vec<u32> = world
        .take_events()
        .iter()
        .filter(|one| is_delivery(&one.event))
        .map(|one| one.node)
        .collect();
    nodes.sort_unstable();
    nodes
}

pub(crate) fn put(world: &mut World<Stack>, i: u32, key: &str, ttl: Option<Duration>) {
    write(world, i, Mutation { key: key.into(), value: Some(vec![7]), ttl, only_if: None });
}

pub(crate) fn delete(world: &mut World<Stack>, i: u32, key: &str) {
    write(world, i, Mutation { key: key.into(), value: None, ttl: None, only_if: None });
}

fn write(world: &mut World<Stack>, i: u32, mutation: Mutation) {
    world.command(i, |stack, cx| stack.write(cx, &[mutation], None)).unwrap().unwrap();
    world.run(SECOND);
}

pub(crate) fn kv(world: &World<Stack>, i: u32) -> &Kv {
    world.protocol(i).kv().unwrap()
}

/// Returns whether node `i` finds a key. It must not refuse the read.
#[track_caller]
pub(crate) fn finds(world: &World<Stack>, i: u32, key: &str) -> bool {
    kv(world, i).get(key).unwrap().is_some()
}

pub(crate) fn is_ready(world: &World<Stack>, i: u32) -> bool {
    world.protocol(i).readiness(world.monotonic(i)).is_ok()
}

//! Simulated clusters of encrypted nodes with endpoint state, whose seed is node 0.

use crate::cluster::SECOND;
use crate::cluster::world::{self, Hosts};
use bruit_sim::{World, id};
use bruit_stacks::Stack;
use bruit_stacks::state::State;

/// Returns `n` hosts without processes.
pub(crate) fn hosts(n: u32, seed: u64) -> World<Stack> {
    Hosts::encrypted(n, seed).build(move |process| {
        process.agent(Default::default(), |parts| {
            parts.services = None;
            parts.kv = None;
        })
    })
}

pub(crate) fn start(world: &mut World<Stack>, nodes: impl IntoIterator<Item = u32>) {
    for i in nodes {
        world::start(world, i);
    }
    world.run(15 * SECOND);
}

pub(crate) fn state(world: &World<Stack>, i: u32) -> &State {
    world.protocol(i).state().unwrap()
}

pub(crate) fn generation(world: &World<Stack>, i: u32) -> u64 {
    state(world, i).endpoint(id(i)).unwrap().heart_beat.generation
}

pub(crate) fn set(world: &mut World<Stack>, i: u32, key: &str, value: &str) {
    world
        .command(i, |stack, cx| stack.in_state(cx, |state, cx| state.set(cx, key, value).unwrap()));
}

pub(crate) fn remove(world: &mut World<Stack>, i: u32, key: &str) {
    world.command(i, |stack, cx| stack.in_state(cx, |state, cx| state.remove(cx, key).unwrap()));
}

/// Returns whether all running nodes have the same checksum.
pub(crate) fn agree(world: &World<Stack>) -> bool {
    let mut running = (0..world.len()).filter(|i| world.is_up(*i));
    running.all(|i| state(world, i).checksum() == state(world, 0).checksum())
}

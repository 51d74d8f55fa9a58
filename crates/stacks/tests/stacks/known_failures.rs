//! The faults of `docs/known-issues.md` that contradict a guarantee.
//!
//! Each test asserts that its fault still occurs. When the fault is fixed, invert the assertion,
//! move the test to its feature, and remove the entry from that page.
#![cfg(feature = "state")]

mod missed_events;
mod purges;
mod reads;

use bruit_sim::World;
use bruit_stacks::Full;
use bruit_stacks::kv::Kv;

fn kv(world: &World<Full>, i: u32) -> &Kv {
    world.protocol(i).kv().unwrap()
}

/// Returns whether node `i` finds a key. It must not refuse the read.
#[track_caller]
fn finds(world: &World<Full>, i: u32, key: &str) -> bool {
    kv(world, i).get(key).unwrap().is_some()
}

fn is_ready(world: &World<Full>, i: u32) -> bool {
    world.protocol(i).readiness(world.monotonic(i)).is_ok()
}

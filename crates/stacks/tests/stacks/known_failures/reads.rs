//! Reads that miss a live key, or return a key of a previous process.

use super::{finds, is_ready, kv};
use crate::agent_world::{cluster, put};
use crate::cluster::world::until;
use crate::cluster::{MS, SECOND};
use crate::service_world::start;
use crate::state_world::{set, state};
use bruit_sim::{World, id};
use bruit_stacks::Full;

#[test]
#[ignore = "a known failure"]
fn restart_with_a_fast_clock_reports_a_live_key_as_missing() {
    let mut world = cluster(3, 1);
    put(&mut world, 0, "key", Some(3_600 * SECOND));
    world.stop(2);
    world.step(2, 7_200_000);
    start(&mut world, 2);
    until(&mut world, MS, 10 * SECOND, |world| !kv(world, 2).replicas().is_empty()).unwrap();
    assert!(!finds(&world, 2, "key") && !is_ready(&world, 2));
    world.run(30 * SECOND);
    assert!(finds(&world, 2, "key") && is_ready(&world, 2));
}

#[test]
#[ignore = "a known failure"]
fn restarted_member_is_alive_with_the_keys_of_its_previous_process() {
    let is_alive =
        |world: &mut World<Full>| world.protocol(0).swim().member(id(2)).unwrap().is_live();
    let mut world = cluster(3, 1);
    set(&mut world, 2, "ready", "yes");
    world.run(SECOND);
    world.kill(2);
    until(&mut world, SECOND, 30 * SECOND, |world| !is_alive(world)).unwrap();
    start(&mut world, 2);
    until(&mut world, MS, 10 * SECOND, is_alive).unwrap();
    assert!(state(&world, 0).get(id(2), "ready").is_some());
    world.run(5 * SECOND);
    assert!(state(&world, 0).get(id(2), "ready").is_none());
}

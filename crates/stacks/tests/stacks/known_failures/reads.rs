//! Reads that miss a live key.

use crate::agent_world::{cluster, finds, is_ready, kv, put};
use crate::cluster::world::until;
use crate::cluster::{MS, SECOND};
use crate::service_world::start;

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

//! Deleted keys that return after a purge.

use super::{finds, is_ready, kv};
use crate::agent_world::{cluster, delete, put};
use crate::cluster::world::{self, until};
use crate::cluster::{MS, SECOND};
use bruit_sim::{World, id, name};
use bruit_stacks::Full;
use bruit_stacks::kv::{PurgeOptions, PurgeStage};

/// Moves all wall clocks ahead, so that the tombstones are old enough for a purge.
fn skip_two_hours(world: &mut World<Full>) {
    for i in 0..world.len() {
        world.step(i, 7_200_000);
    }
}

fn start_purge(world: &mut World<Full>, force: bool) {
    let options = PurgeOptions::default().older_than(PurgeOptions::MIN_AGE).force(force);
    world.command(0, |full, cx| full.purge_kv(cx, options)).unwrap().unwrap();
}

fn finish_purge(world: &mut World<Full>) {
    world.run(30 * SECOND);
    assert_eq!(kv(world, 0).purge_status().unwrap().stage, PurgeStage::Done);
}

/// Returns whether a key that only node 2 has deleted returns there, after a purge without it.
fn key_returns(begin_purge: impl Fn(&mut World<Full>)) -> bool {
    let mut world = cluster(3, 1);
    put(&mut world, 0, "key", None);
    world.partition(&[2]);
    world.run(30 * SECOND);
    delete(&mut world, 2, "key");
    // This tombstone puts the horizon after that delete.
    put(&mut world, 0, "job", None);
    delete(&mut world, 0, "job");
    world.run(30 * SECOND);
    skip_two_hours(&mut world);

    // The link returns for too short a time to replicate the delete.
    world.heal();
    until(&mut world, MS, 30 * SECOND, |world| kv(world, 0).replicas().contains(&id(2))).unwrap();
    world.cut(2, 0);
    world.cut(2, 1);
    begin_purge(&mut world);
    finish_purge(&mut world);
    assert!(finds(&world, 1, "key") && !finds(&world, 2, "key"));

    // Node 1 misses an overwrite, after which nodes 0 and 2 have the same old values.
    world.partition(&[0]);
    put(&mut world, 0, "key", None);
    world.run(30 * SECOND);
    world.heal();
    world.partition(&[1]);
    let has_followed = |world: &mut World<Full>| kv(world, 2).generation().is_purged();
    until(&mut world, MS, 60 * SECOND, has_followed).unwrap();

    // Node 1 is the only peer left, and still has the deleted version.
    let version = |world: &World<Full>, i| kv(world, i).get("key").unwrap().map(|it| it.version());
    let deleted = version(&world, 1).unwrap();
    world.unplug(0);
    world.heal();
    world.run(60 * SECOND);
    let has_returned = version(&world, 2) == Some(deleted);

    world::start(&mut world, 0);
    world.run(30 * SECOND);
    assert!(version(&world, 2) > Some(deleted), "the overwrite arrives");
    has_returned
}

/// A replica counts as checked once it has received the purger's survey, even if it differs. It
/// then follows without a copy, and removes a tombstone that no other replica ever had.
#[test]
#[ignore = "a known failure"]
fn forced_purge_lets_a_deleted_key_return() {
    let without_survey = |world: &mut World<Full>| {
        world.partition(&[2]);
        start_purge(world, true);
    };
    assert!(!key_returns(without_survey));
    assert!(key_returns(|world| start_purge(world, true)));
}

#[test]
#[ignore = "a known failure"]
fn force_leave_during_a_purge_lets_a_deleted_key_return() {
    assert!(key_returns(|world| {
        start_purge(world, false);
        world.run(2 * SECOND);
        world.command(0, |full, cx| full.force_leave(cx, &name(2), false)).unwrap();
    }));
}

/// Returns three nodes. Node 2 was frozen while the others deleted and purged the key `deleted`,
/// and its monotonic clock has missed two hours of that time.
fn with_resumed_machine(restarts_agent: bool) -> World<Full> {
    let mut world = cluster(3, 1);
    put(&mut world, 0, "deleted", None);
    // Replicas are protected after ten minutes.
    world.run(620 * SECOND);
    world.suspend(2);
    world.run(30 * SECOND);
    delete(&mut world, 0, "deleted");
    skip_two_hours(&mut world);
    start_purge(&mut world, true);
    finish_purge(&mut world);
    world.wake(2);
    if restarts_agent {
        world.stop(2);
        world::start(&mut world, 2);
    }
    world.run(60 * SECOND);
    world
}

#[test]
#[ignore = "a known failure"]
fn resumed_machine_is_ready_and_serves_a_deleted_key() {
    assert!(!finds(&with_resumed_machine(true), 2, "deleted"));
    let world = with_resumed_machine(false);
    assert!(is_ready(&world, 2) && finds(&world, 2, "deleted"));
}

#[test]
#[ignore = "a known failure"]
fn replacements_copy_the_stale_side_of_diverged_replicas() {
    let mut world = with_resumed_machine(false);
    put(&mut world, 0, "new", None);
    for i in [1, 0] {
        assert!(finds(&world, i, "new") && !finds(&world, i, "deleted"));
        world.stop(i);
        world.wipe(i);
        world::start(&mut world, i);
        world.run(60 * SECOND);
        assert!(is_ready(&world, i));
    }
    for i in 0..3 {
        assert!(!finds(&world, i, "new") && finds(&world, i, "deleted"), "node {i}");
    }
}

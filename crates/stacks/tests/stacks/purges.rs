//! Purges that leave a replica out, and the empty agents that join after it has diverged.

use crate::agent_world::{cluster, delete, finds, is_ready, kv, put};
use crate::cluster::world::{self, Hosts, until};
use crate::cluster::{MS, SECOND};
use bruit_proto::{Duration, plant};
use bruit_sim::{World, id, name};
use bruit_stacks::Stack;
use bruit_stacks::history::Operation;
use bruit_stacks::kv::{Awaiting, MergeEffect, PurgeOptions, PurgeStage};
use bruit_stacks::lifecycle::{self, Bootstrap, DEFAULT_HANDOVER_TIMEOUT, Departure, Phase, Seed};

/// Moves all wall clocks ahead, so that the tombstones are old enough for a purge.
fn skip_two_hours(world: &mut World<Stack>) {
    for i in 0..world.len() {
        world.step(i, 7_200_000);
    }
}

fn start_purge(world: &mut World<Stack>, force: bool) {
    let options = PurgeOptions::default().older_than(PurgeOptions::MIN_AGE).force(force);
    world.command(0, |stack, cx| stack.purge_kv(cx, options)).unwrap().unwrap();
}

fn finish_purge(world: &mut World<Stack>) {
    world.run(30 * SECOND);
    assert_eq!(kv(world, 0).purge_status().unwrap().stage, PurgeStage::Done);
}

/// Returns whether a key that only node 2 has deleted returns there, after a purge without it.
fn key_returns(begin_purge: impl Fn(&mut World<Stack>)) -> bool {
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
    let has_followed = |world: &mut World<Stack>| kv(world, 2).generation().is_purged();
    until(&mut world, MS, 60 * SECOND, has_followed).unwrap();

    // Node 1 is the only peer left, and still has the deleted version.
    let version = |world: &World<Stack>, i| kv(world, i).get("key").unwrap().map(|it| it.version());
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

/// Node 2 has received the purger's survey, but differs. If it followed without a copy, it would
/// remove a tombstone that no other replica ever had.
#[test]
fn forced_purge_keeps_a_key_deleted() {
    let without_survey = |world: &mut World<Stack>| {
        world.partition(&[2]);
        start_purge(world, true);
    };
    assert!(!key_returns(without_survey));
    assert!(!key_returns(|world| start_purge(world, true)));
}

#[test]
fn force_leave_during_a_purge_keeps_a_key_deleted() {
    assert!(!key_returns(|world| {
        start_purge(world, false);
        world.run(2 * SECOND);
        world.command(0, |stack, cx| stack.force_leave(cx, &name(2), false)).unwrap();
    }));
}

/// The nodes that [`with_resumed_machines`] suspends.
const STALE: [u32; 2] = [2, 3];

/// Returns four nodes. The [`STALE`] ones were suspended for a minute, in which the others' wall clocks
/// skipped two hours, and the key `deleted` was purged. They are therefore still protected.
fn with_resumed_machines(bootstrap: Bootstrap, restarts_agents: bool) -> World<Stack> {
    let mut world = with_suspended_machines(bootstrap, 30 * SECOND);
    for i in STALE {
        world.wake(i);
        if restarts_agents {
            world.stop(i);
            start(&mut world, i);
        }
    }
    world.run(60 * SECOND);
    put(&mut world, 0, "new", None);
    world
}

/// Returns those nodes before they resume. The others have run for `span` without them.
fn with_suspended_machines(bootstrap: Bootstrap, span: Duration) -> World<Stack> {
    let mut world = Hosts::encrypted(5, 1).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        config.may_be_seed = true;
        config.bootstrap = bootstrap;
        process.agent(config, |_| {})
    });
    world.start(0);
    if bootstrap == Bootstrap::Manual {
        world.command(0, |stack, cx| stack.init(cx, false, Box::new(Result::unwrap)));
    }
    for i in 1..4 {
        start(&mut world, i);
    }
    world.run(15 * SECOND);
    put(&mut world, 0, "deleted", None);
    // Replicas are protected after ten minutes.
    world.run(620 * SECOND);
    for i in STALE {
        world.suspend(i);
    }
    world.run(span);
    delete(&mut world, 0, "deleted");
    skip_two_hours(&mut world);
    start_purge(&mut world, true);
    finish_purge(&mut world);
    world
}

fn start(world: &mut World<Stack>, i: u32) {
    world.start(i);
    let seed = Seed::at(world.contact(i, 0), world.address(0));
    world.command(i, |stack, cx| stack.report_seeds(cx, &[seed]));
}

fn rebuild(world: &mut World<Stack>, i: u32) {
    if world.is_up(i) {
        world.stop(i);
    }
    world.wipe(i);
    start(world, i);
}

/// Stops a node as SIGTERM does, whether or not it can hand its data over.
fn terminate(world: &mut World<Stack>, i: u32) {
    let handover = Some(DEFAULT_HANDOVER_TIMEOUT);
    let request = Departure { handover, stays_on_failure: false, requester: "test".into() };
    world.command(i, |stack, cx| stack.depart(cx, request));
    let has_left =
        |world: &mut World<Stack>| world.protocol(i).lifecycle().status().phase == Phase::Left;
    until(world, 100 * MS, 60 * SECOND, has_left).unwrap();
    world.stop(i);
}

/// Removes `member` on node `i`, and records that as the library does.
fn force_leave(world: &mut World<Stack>, i: u32, member: u32) {
    world.command(i, |stack, cx| {
        stack.force_leave(cx, &name(member), false).unwrap();
        stack.append(cx, Operation::ForceLeave, &name(member), "test").unwrap();
    });
}

/// Returns diverged replicas with manual bootstrap, of which node 1 has been rebuilt.
fn with_waiting_agent() -> World<Stack> {
    let mut world = with_resumed_machines(Bootstrap::Manual, false);
    rebuild(&mut world, 1);
    assert_waits(&mut world, 1);
    world
}

#[track_caller]
fn assert_waits(world: &mut World<Stack>, i: u32) {
    world.run(60 * SECOND);
    let status = kv(world, i).sync_status(world.monotonic(i));
    assert_eq!(status.awaiting, Some(Awaiting::EndOfDivergence));
    assert!(!is_ready(world, i) && kv(world, i).table().is_empty());
}

/// Asserts that these nodes become ready with exactly these keys.
#[track_caller]
fn assert_serve(world: &mut World<Stack>, nodes: &[u32], keys: &[&str]) {
    world.run(30 * SECOND);
    for &i in nodes {
        assert!(is_ready(world, i), "node {i}");
        let rows = kv(world, i).table().scan("", None);
        assert_eq!(rows.map(|row| row.key()).collect::<Vec<_>>(), keys, "node {i}");
    }
}

#[test]
fn frozen_machines_follow_the_purge_that_they_have_missed() {
    for (mutant, keys) in [("", &[][..]), ("freeze is ignored", &["deleted"])] {
        plant(mutant);
        let mut world = with_suspended_machines(Bootstrap::Manual, 600 * SECOND);
        for i in STALE {
            world.thaw(i);
        }
        assert_serve(&mut world, &STALE, keys);
    }
}

#[test]
fn protected_machines_stay_ready_with_a_deleted_key_unless_their_agents_restart() {
    assert_serve(&mut with_resumed_machines(Bootstrap::Manual, true), &STALE, &["new"]);
    assert_serve(&mut with_resumed_machines(Bootstrap::Manual, false), &STALE, &["deleted"]);
}

#[test]
fn with_auto_an_empty_agent_waits_too() {
    let mut world = with_resumed_machines(Bootstrap::Auto, false);
    rebuild(&mut world, 1);
    assert_waits(&mut world, 1);
    for i in STALE {
        rebuild(&mut world, i);
    }
    assert_serve(&mut world, &[0, 1, 2, 3], &["new"]);
}

#[test]
fn an_empty_agent_refuses_a_merge_and_relays_no_write() {
    let mut world = with_waiting_agent();
    let mut sides = kv(&world, 1).diverged_sides();
    sides.sort_by_key(Vec::len);
    assert!(sides[0] == [id(0)] && sides[1].len() == 2, "{sides:?}");
    assert_eq!(kv(&world, 1).merge_effect(world.monotonic(1)), MergeEffect::RefusedWhileDiverged);
    world.command(1, |stack, cx| stack.merge_kv(cx));
    put(&mut world, 0, "newer", None);
    put(&mut world, 2, "stale", None);
    assert_waits(&mut world, 1);
    assert_serve(&mut world, &[0], &["new", "newer"]);
    assert_serve(&mut world, &STALE, &["deleted", "stale"]);
}

#[test]
fn a_merge_ends_the_wait_although_a_member_is_stopped() {
    let mut world = with_waiting_agent();
    world.kill(3);
    world.command(0, |stack, cx| stack.merge_kv(cx));
    assert_serve(&mut world, &[0, 1, 2], &["deleted", "new"]);
}

#[test]
fn emptying_a_whole_side_ends_the_wait() {
    let mut world = with_waiting_agent();
    rebuild(&mut world, 2);
    assert_waits(&mut world, 2);
    terminate(&mut world, 3);
    assert_waits(&mut world, 1);
    rebuild(&mut world, 3);
    assert_serve(&mut world, &[0, 1, 2, 3], &["new"]);
}

#[test]
fn removing_a_whole_side_on_any_agent_ends_the_wait() {
    for remover in [0, 1] {
        let mut world = with_waiting_agent();
        terminate(&mut world, 2);
        world.kill(3);
        for member in STALE {
            assert_waits(&mut world, 1);
            force_leave(&mut world, remover, member);
        }
        assert_serve(&mut world, &[0, 1], &["new"]);
    }
}

#[test]
fn stopping_the_current_side_does_not_end_the_wait() {
    let mut world = with_waiting_agent();
    terminate(&mut world, 0);
    assert_waits(&mut world, 1);
}

#[test]
fn neither_a_restart_nor_a_new_agent_picks_the_side_that_still_runs() {
    let mut world = with_waiting_agent();
    terminate(&mut world, 0);
    for i in [1, 2, 3] {
        world.kill(i);
    }
    for i in [1, 2, 3] {
        world.start(i);
    }
    world::start(&mut world, 4);
    assert_waits(&mut world, 1);
    assert_waits(&mut world, 4);
    assert_eq!(kv(&world, 2).diverged_members(), [id(0)]);
    force_leave(&mut world, 3, 0);
    assert_serve(&mut world, &[1, 2, 3, 4], &["deleted"]);
}

#[test]
fn mutant_that_forgets_a_stopped_side_gives_a_copy() {
    let mut world = with_waiting_agent();
    plant("divergence is not stored");
    terminate(&mut world, 0);
    assert_serve(&mut world, &[1], &["deleted"]);
}

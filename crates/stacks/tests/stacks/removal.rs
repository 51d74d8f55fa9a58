//! Leaves and removals reach every node, however many there are and however long a node was away.

use crate::cluster::world::{Hosts, lossy_udp};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::{hosts, settled, start};
use bruit_proto::{Duration, Peers};
use bruit_sim::{World, id, name};
use bruit_stacks::history::Operation;
use bruit_stacks::lifecycle::{self, Departure};
use bruit_stacks::swim::Status;
use bruit_stacks::{Stack, state};
use std::sync::Arc;

const SERVERS: u32 = 5;

fn cluster(n: u32) -> World<Stack> {
    settled(hosts(n, 1, |_| Some(Vec::new())))
}

/// Removes members at node 0, in batches as the library does.
fn remove(world: &mut World<Stack>, operation: Operation, names: &[String]) {
    for batch in names.chunks(32) {
        world.command(0, |stack, cx| {
            for name in batch {
                stack.force_leave(cx, name, operation == Operation::Prune).unwrap();
                stack.record(cx, operation, name, "operator").unwrap();
            }
        });
        world.run_until(SECOND, |world| world.protocol(0).history().is_quiet());
    }
}

fn status(world: &World<Stack>, at: u32, of: u32) -> Option<Status> {
    world.protocol(at).swim().member(id(of)).map(|member| member.status)
}

#[test]
fn many_prunes_reach_every_member_despite_loss_and_a_partition() {
    // Every tenth job has endpoint state.
    let mut world = settled(hosts(SERVERS, 1, |i| (i < SERVERS || i % 10 == 0).then(Vec::new)));
    let jobs = effort::sample_or(200, 1_000);
    for _ in 0..jobs {
        let job = world.add();
        start(&mut world, job);
        world.run(200 * MS);
        world
            .run_until(30 * SECOND, |world| world.protocol(job).swim().len() >= SERVERS)
            .expect("the job joins");
        world.command(job, |stack, cx| stack.leave(cx));
        world
            .run_until(10 * SECOND, |world| status(world, 0, job) == Some(Status::Left))
            .expect("the leave arrives");
        world.kill(job);
    }
    world.run(10 * SECOND);
    let left = world.protocol(0).left_members();
    assert_eq!(left.len(), jobs);

    world.set_links(lossy_udp(10));
    world.partition(&[4]);
    remove(&mut world, Operation::Prune, &left);
    world.run(20 * SECOND);
    world.heal();
    world.run(30 * SECOND);
    for i in 0..SERVERS {
        let stack = world.protocol(i);
        assert_eq!(stack.swim().members().count(), SERVERS as usize, "node {i}");
        assert_eq!(stack.left_members(), [""; 0], "node {i}");
        let endpoints =
            (SERVERS..world.len()).filter_map(|job| stack.state().unwrap().endpoint(id(job)));
        assert_eq!(
            endpoints.filter(|it| it.status != state::Status::Removed && !it.is_blank()).count(),
            0,
            "node {i}"
        );
    }
}

#[test]
fn force_leaves_of_many_dead_members_reach_every_member() {
    let mut world = cluster(60);
    let dead = 12..60;
    for i in dead.clone() {
        world.kill(i);
    }
    let all_are = |world: &World<Stack>, wanted| {
        (0..12).all(|at| dead.clone().all(|of| status(world, at, of) == Some(wanted)))
    };
    world
        .run_until(600 * SECOND, |world| all_are(world, Status::Dead))
        .expect("the failures are detected");
    world.run(SECOND);
    world.set_links(lossy_udp(10));
    remove(&mut world, Operation::ForceLeave, &dead.clone().map(name).collect::<Vec<_>>());
    world.run(10 * SECOND);
    assert!(all_are(&world, Status::Left));
}

#[test]
fn a_late_entry_does_not_remove_a_member_that_has_failed_since() {
    let mut world = cluster(SERVERS);
    world.partition(&[0]);
    world.command(0, |stack, cx| stack.record(cx, Operation::Prune, &name(4), "operator")).unwrap();
    world.run(SECOND);
    world.kill(4);
    world.run(30 * SECOND);
    world.heal();
    world.run(30 * SECOND);
    assert_eq!(world.protocol(1).history().log().len(), 1);
    assert_eq!(status(&world, 1, 4), Some(Status::Dead));
}

/// How long the nodes of [`forgetful_cluster`] list a member that is gone.
const TOMBSTONE: Duration = Duration::from_secs(120);

fn forgetful_cluster(n: u32, seed: u64) -> World<Stack> {
    let mut world = Hosts::encrypted(n, seed).build(|mut process| {
        Arc::make_mut(&mut process.config.swim).tombstone = TOMBSTONE;
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        process.stateful().with_lifecycle(config, Box::new(drop))
    });
    for i in 0..n {
        start(&mut world, i);
    }
    world.run(15 * SECOND);
    world
}

fn leave(world: &mut World<Stack>, i: u32) {
    world.command(i, |stack, cx| {
        stack.depart(
            cx,
            Departure { handover: None, stays_on_failure: false, requester: "operator".into() },
        )
    });
    world.run(5 * SECOND);
    world.unplug(i);
}

fn missing(world: &World<Stack>, at: u32) -> Vec<&str> {
    let mut names: Vec<&str> =
        world.protocol(at).swim().missing_members().map(|member| member.name()).collect();
    names.sort_unstable();
    names
}

#[test]
fn a_node_that_wakes_soon_learns_which_forgotten_members_have_left_and_which_have_failed() {
    for seed in effort::sample(0..3) {
        let mut world = forgetful_cluster(30, seed);
        world.suspend(1);
        world.run(30 * SECOND);
        leave(&mut world, 2);
        world.unplug(3);
        world.unplug(4);
        world.run(30 * SECOND);
        remove(&mut world, Operation::ForceLeave, &[name(3)]);
        world.run(2 * TOMBSTONE);
        world.wake(1);
        world.run(15 * SECOND);
        assert_eq!(world.protocol(1).swim().len(), 26, "seed {seed}");
        assert_eq!(missing(&world, 1), [name(4)], "seed {seed}");
    }
}

#[test]
fn a_member_that_left_behind_a_long_partition_is_not_missing() {
    let mut world = forgetful_cluster(6, 1);
    world.partition(&[4, 5]);
    world.run(30 * SECOND);
    leave(&mut world, 2);
    world.unplug(3);
    world.run(2 * TOMBSTONE);
    world.heal();
    world.run(30 * SECOND);
    for at in [0, 1, 4, 5] {
        assert_eq!(missing(&world, at), [name(3)], "node {at}");
    }
}

#[test]
fn a_member_that_fails_after_a_restart_is_missing_although_its_last_entry_is_a_leave() {
    let mut world = forgetful_cluster(5, 1);
    world.suspend(1);
    world.run(30 * SECOND);
    leave(&mut world, 2);
    start(&mut world, 2);
    world.run(2 * TOMBSTONE);
    world.wake(1);
    world.run(15 * SECOND);
    world.unplug(2);
    world.run(30 * SECOND);
    for at in [0, 1, 3, 4] {
        assert_eq!(missing(&world, at), [name(2)], "node {at}");
    }
}

#[test]
fn a_node_that_was_away_learns_of_members_that_restarted_and_failed_meanwhile() {
    for (is_suspend, absence) in
        [(true, 20 * SECOND), (true, 2 * TOMBSTONE), (false, 20 * SECOND), (false, 2 * TOMBSTONE)]
    {
        let mut world = forgetful_cluster(7, 1);
        leave(&mut world, 2);
        if is_suspend {
            world.suspend(1);
        } else {
            world.partition(&[1, 6]);
        }
        world.run(20 * SECOND);
        leave(&mut world, 3);
        for node in [2, 3] {
            start(&mut world, node);
            world.run(5 * SECOND);
            world.unplug(node);
        }
        world.run(absence);
        if is_suspend {
            world.wake(1);
        }
        world.heal();
        world.run(30 * SECOND);
        for at in [0, 1, 4, 5, 6] {
            assert_eq!(
                missing(&world, at),
                [name(2), name(3)],
                "node {at}, suspend: {is_suspend}, for {absence:?}"
            );
        }
    }
}

#[test]
fn a_leave_is_recorded_although_most_peers_have_just_failed() {
    for seed in effort::sample(0..5) {
        let mut world = crate::agent_world::cluster(7, seed);
        // The lowest id is the root of the tree through which entries travel.
        let mut nodes: Vec<u32> = (0..7).collect();
        nodes.sort_by_key(|node| id(*node));
        let [ref failed @ .., survivor, leaver] = nodes[..] else { unreachable!() };
        for node in failed {
            world.unplug(*node);
        }
        leave(&mut world, leaver);
        let log = world.protocol(survivor).history().log();
        assert!(log.iter().any(|entry| entry.what == Operation::Leave), "seed {seed}");
    }
}

//! The events of a node that is searching, cut off or leaving.

use crate::agent_world::{WINDOW, cluster, put, receivers, send};
use crate::cluster::world::{join, lossy_udp};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::start;
use bruit_proto::plant;
use bruit_sim::{Direction, World, name};
use bruit_stacks::Stack;
use bruit_stacks::events::{Filter, Refused};
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Phase, Status};

const JOB: u32 = 3;

fn status(world: &World<Stack>, i: u32) -> Status {
    world.protocol(i).lifecycle().status()
}

fn begin_leave(world: &mut World<Stack>, i: u32) {
    let request = Departure {
        handover: Some(DEFAULT_HANDOVER_TIMEOUT),
        stays_on_failure: true,
        requester: "test".into(),
    };
    world.command(i, |stack, cx| stack.depart(cx, request));
}

/// Returns whether the node has left. Only its events may prevent that.
#[track_caller]
fn leaves(world: &mut World<Stack>, i: u32) -> bool {
    begin_leave(world, i);
    world
        .run_until(30 * SECOND, |world| {
            !matches!(status(world, i).phase, Phase::HandingOver | Phase::Leaving)
        })
        .unwrap();
    let status = status(world, i);
    let has_left = status.phase == Phase::Left;
    assert_eq!(
        [status.handover_failed, status.events_unconfirmed, status.data_unconfirmed],
        [!has_left, !has_left, false]
    );
    if has_left {
        world.stop(i);
    }
    has_left
}

/// Returns three members that discard an event with a low Lamport time, because their windows have
/// overflowed.
fn old_cluster(seed: u64) -> World<Stack> {
    let mut world = cluster(3, seed);
    for _ in 0..2 * WINDOW {
        send(&mut world, 0, "old");
        world.run(10 * MS);
    }
    world.run(10 * SECOND);
    world
}

/// Adds a node that cannot reach its seed, and has accepted the event `deploy`.
fn with_unjoined_job(mut world: World<Stack>) -> World<Stack> {
    world.partition(&[JOB, JOB + 1]);
    start(&mut world, JOB);
    world.run(3 * SECOND);
    send(&mut world, JOB, "deploy");
    world
}

#[test]
fn unjoined_node_cannot_leave_until_its_event_has_reached_the_cluster() {
    let mut world = with_unjoined_job(old_cluster(1));
    assert!(!leaves(&mut world, JOB));
    assert!(receivers(&mut world, "deploy").is_empty());
    world.heal();
    assert!(leaves(&mut world, JOB));
    world.run(5 * SECOND);
    assert_eq!(receivers(&mut world, "deploy"), [0, 1, 2, 3]);
}

#[test]
fn mutant_that_ignores_events_at_a_leave_loses_one() {
    let mut world = with_unjoined_job(cluster(3, 1));
    plant("leave ignores an event that reached nobody");
    assert!(leaves(&mut world, JOB));
    plant("");
    world.heal();
    world.run(30 * SECOND);
    assert!(receivers(&mut world, "deploy").is_empty());
}

#[test]
fn job_that_sends_and_leaves_at_its_start_reaches_all_members() {
    for seed in effort::sample(0..8) {
        let mut world = old_cluster(seed);
        world.set_links(lossy_udp(2 * seed as u32));
        start(&mut world, JOB);
        send(&mut world, JOB, "deploy");
        assert!(leaves(&mut world, JOB), "seed {seed}");
        world.run(10 * SECOND);
        assert!(receivers(&mut world, "deploy").starts_with(&[0, 1, 2]), "seed {seed}");
    }
}

#[test]
fn searching_peer_supplies_neither_the_clock_nor_a_confirmation() {
    for seed in effort::sample(0..8) {
        let mut world = with_unjoined_job(old_cluster(seed));
        start(&mut world, JOB + 1);
        join(&mut world, JOB + 1, JOB);
        assert!(!leaves(&mut world, JOB));
        world.heal();
        world.run(30 * SECOND);
        assert_eq!(receivers(&mut world, "deploy"), [0, 1, 2, 3, 4], "seed {seed}");
    }
}

#[test]
fn held_events_are_bounded_and_all_sent() {
    let mut world = with_unjoined_job(cluster(3, 2));
    for _ in 1..64 {
        send(&mut world, JOB, "deploy");
    }
    assert_eq!(
        world.command(JOB, |stack, cx| stack.event(cx, "deploy", b"", Filter::all())),
        Err(Refused::Joining)
    );
    world.run(60 * SECOND);
    world.heal();
    world.run(30 * SECOND);
    assert_eq!(receivers(&mut world, "deploy").len(), 4 * 64);
}

#[test]
fn first_node_delivers_its_event_and_leaves() {
    let mut world = cluster(0, 3);
    start(&mut world, 0);
    send(&mut world, 0, "deploy");
    assert!(leaves(&mut world, 0));
    assert_eq!(receivers(&mut world, "deploy"), [0]);
}

#[test]
fn returning_node_stamps_an_event_with_its_stored_clock() {
    let mut world = old_cluster(4);
    world.kill(2);
    world.partition(&[2]);
    start(&mut world, 2);
    send(&mut world, 2, "deploy");
    assert_eq!(receivers(&mut world, "deploy"), [2]);
    assert!(!leaves(&mut world, 2));
    world.heal();
    world.run(30 * SECOND);
    assert_eq!(receivers(&mut world, "deploy"), [0, 1]);
    assert!(leaves(&mut world, 2));
}

#[test]
fn member_that_is_cut_off_stays_and_accepts_writes_again() {
    for members in [2, 3] {
        for cut_off_for in [0, 60] {
            let mut world = cluster(members, 5);
            world.partition(&[0]);
            world.run(cut_off_for * SECOND);
            send(&mut world, 0, "deploy");
            assert!(!leaves(&mut world, 0), "{members} members, after {cut_off_for} s");
            put(&mut world, 0, "key", None);
        }
    }
}

#[test]
fn event_that_has_reached_a_member_does_not_delay_a_leave() {
    let mut world = cluster(3, 6);
    send(&mut world, 2, "deploy");
    world.run(SECOND);
    world.partition(&[2]);
    assert!(leaves(&mut world, 2));
}

#[test]
fn force_leave_of_the_dead_lets_the_survivor_leave() {
    let mut world = cluster(3, 7);
    world.unplug(0);
    world.unplug(1);
    world.run(60 * SECOND);
    send(&mut world, 2, "deploy");
    assert!(!leaves(&mut world, 2));
    for dead in [0, 1] {
        world.command(2, |stack, cx| stack.force_leave(cx, &name(dead), false)).unwrap();
    }
    assert!(leaves(&mut world, 2));
}

#[test]
fn either_transport_confirms_an_event() {
    let faults: [fn(&mut World<Stack>, u32); 2] =
        [World::block_tcp, |world, i| world.block_udp(i, Direction::Both)];
    for block in faults {
        let mut world = cluster(3, 8);
        block(&mut world, 2);
        send(&mut world, 2, "deploy");
        assert!(leaves(&mut world, 2));
        world.run(10 * SECOND);
        assert_eq!(receivers(&mut world, "deploy"), [0, 1, 2]);
    }
}

#[test]
fn node_leaves_while_all_keep_sending() {
    let mut world = cluster(3, 9);
    for step in 0..800 {
        for i in 0..3 {
            // The small window is full of unconfirmed events at times.
            _ = world.command(i, |stack, cx| stack.event(cx, "load", b"", Filter::all()));
        }
        if step == 200 {
            begin_leave(&mut world, 2);
        }
        world.run(2 * MS);
    }
    assert!(matches!(status(&world, 2).phase, Phase::Leaving | Phase::Left));
}

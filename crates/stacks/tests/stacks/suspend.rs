//! A suspend of the machine counts as downtime.

use crate::agent_world::{cluster, delete, put, receivers, send};
use crate::cluster::SECOND;
use crate::cluster::world::{Hosts, start_all};
use crate::effort;
use crate::service_world::start;
use bruit_proto::{Duration, Peers, plant};
use bruit_sim::{World, id};
use bruit_stacks::Stack;
use std::sync::Arc;

const MINUTE: Duration = Duration::from_secs(60);
const LAPTOP: u32 = 2;

fn minutes_left(world: &World<Stack>, i: u32, key: &str) -> Option<u64> {
    let table = world.protocol(i).kv().unwrap().table();
    Some(table.remaining_ttl(table.row(key)?)? / 60_000)
}

/// Wakes the laptop after the others have collected the tombstones of the keys `expired` and
/// `revoked`.
fn after_long_suspend() -> World<Stack> {
    let mut world = cluster(3, 1);
    for (key, minutes) in [("expired", 5), ("revoked", 5), ("valid", 60)] {
        put(&mut world, 0, key, Some(minutes * MINUTE));
    }
    world.suspend(LAPTOP);
    delete(&mut world, 0, "revoked");
    world.run(20 * MINUTE);
    world.wake(LAPTOP);
    world
}

#[test]
fn suspended_node_revives_no_expired_or_deleted_key() {
    let mut world = after_long_suspend();
    for _ in 0..45 {
        for i in 0..3 {
            assert_eq!(
                ["expired", "revoked", "valid"].map(|key| minutes_left(&world, i, key)),
                [None, None, Some(39)]
            );
        }
        world.run(SECOND);
    }
    assert!(
        (0..3)
            .all(|i| world.protocol(i).swim().len() == 2
                && world.protocol(i).kv().unwrap().is_ready())
    );
}

#[test]
fn mutant_that_ignores_a_suspend_serves_an_expired_key() {
    plant("suspend is not downtime");
    let world = after_long_suspend();
    plant("");
    assert!(minutes_left(&world, LAPTOP, "expired").is_some());
}

/// The length of a suspend comes from the hardware clock, which may be wrong.
#[test]
fn overestimated_suspend_shortens_no_ttl() {
    let mut world = cluster(3, 2);
    put(&mut world, 0, "short", Some(13 * MINUTE));
    put(&mut world, 0, "long", Some(60 * MINUTE));
    world.suspend(LAPTOP);
    world.drift(LAPTOP, 500_000);
    world.run(10 * MINUTE);
    world.drift(LAPTOP, 0);
    world.wake(LAPTOP);
    world.run(45 * SECOND);
    for i in 0..3 {
        assert_eq!(
            ["short", "long"].map(|key| minutes_left(&world, i, key)),
            [Some(2), Some(49)],
            "node {i}"
        );
    }
}

#[test]
fn step_of_the_wall_clock_is_not_a_suspend() {
    let mut world = cluster(3, 3);
    put(&mut world, 0, "session", Some(5 * MINUTE));
    world.step(LAPTOP, 7_200_000);
    world.run(30 * SECOND);
    assert!((0..3).all(|i| minutes_left(&world, i, "session") == Some(4)));
}

/// Without the suspend, the event would seem older than the laptop's membership.
#[test]
fn event_that_was_sent_during_a_suspend_is_delivered() {
    let mut world = cluster(3, 4);
    world.suspend(LAPTOP);
    send(&mut world, 0, "deploy");
    world.run(3 * MINUTE);
    world.wake(LAPTOP);
    world.run(45 * SECOND);
    assert_eq!(receivers(&mut world, "deploy"), [0, 1, 2]);
}

#[test]
fn event_from_before_a_suspend_is_not_new_to_a_later_member() {
    let mut world = cluster(3, 5);
    world.partition(&[LAPTOP]);
    send(&mut world, LAPTOP, "deploy");
    world.suspend(LAPTOP);
    world.heal();
    world.run(MINUTE);
    start(&mut world, 3);
    world.run(2 * MINUTE);
    world.wake(LAPTOP);
    world.run(45 * SECOND);
    assert_eq!(receivers(&mut world, "deploy"), [0, 1, 2]);
}

#[test]
fn node_that_wakes_after_all_its_peers_were_replaced_finds_their_successors() {
    const SIZE: u32 = 8;
    for seed in effort::sample(1..=3) {
        let mut world = Hosts::encrypted(2 * SIZE, seed).build(|mut process| {
            Arc::make_mut(&mut process.config.swim).tombstone = 5 * MINUTE;
            process.stateful()
        });
        start_all(&mut world, 0..SIZE, 0);
        world.run(MINUTE);
        world.suspend(LAPTOP);
        world.run(MINUTE);
        start_all(&mut world, SIZE..2 * SIZE, 0);
        world.run(MINUTE);
        for i in (0..SIZE).filter(|i| *i != LAPTOP) {
            world.command(i, |stack, cx| stack.leave(cx));
            world.run(5 * SECOND);
            world.unplug(i);
        }
        world.run(6 * MINUTE);
        world.wake(LAPTOP);
        world.run(10 * SECOND);
        assert!(
            (SIZE..2 * SIZE).all(|i| world.protocol(LAPTOP).swim().contains(id(i))),
            "seed {seed}: it accepts new members"
        );
        world.run(20 * SECOND);
        assert_eq!(
            world.protocol(LAPTOP).swim().len(),
            SIZE,
            "seed {seed}: it gives up the members that nobody else knows"
        );
    }
}

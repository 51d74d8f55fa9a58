//! How the failure detector tells a paused process from a killed one and from a lost host.

use crate::cluster::world::{self, Hosts};
use crate::cluster::{MS, SECOND};
use crate::effort;
use bruit_proto::{Change, Duration, Peers};
use bruit_sim::{Links, World, id};
use bruit_stacks::swim::{DEFAULT_PAUSE_TOLERANCE, Status};
use bruit_stacks::{Event, Stack};

fn cluster(n: u32, seed: u64, tolerance: Duration) -> World<Stack> {
    let mut world = Hosts::encrypted(n, seed).build(move |process| {
        let mut parts = bruit_stacks::parts::Parts::default();
        parts.pause_tolerance = Some(tolerance);
        parts.outage_tolerance = Some(Duration::ZERO);
        process.full().with_parts(parts, &process.restored)
    });
    world::start_all(&mut world, 0..n, 0);
    world.run(15 * SECOND);
    assert!((0..n).all(|i| world.protocol(i).swim().len() == n - 1));
    world.take_events();
    world
}

/// Returns the number of times that a node has declared another dead since the last call.
fn deaths(world: &mut World<Stack>) -> usize {
    let is_death = |event: &Event| matches!(event, Event::Member { change: Change::Down, .. });
    world.take_events().iter().filter(|emitted| is_death(&emitted.event)).count()
}

/// Returns the time until all other nodes have declared node 0 dead.
fn time_to_death(world: &mut World<Stack>) -> Duration {
    let is_dead = |world: &mut World<Stack>| {
        (1..world.len()).all(|i| !world.protocol(i).swim().contains(id(0)))
    };
    world::until(world, 10 * MS, 60 * SECOND, is_dead).expect("the node is declared dead")
}

#[test]
fn members_survive_a_pause_of_nine_seconds() {
    for (n, paused, loss_ppm) in
        [(2, 1, 0), (3, 1, 0), (5, 2, 0), (32, 1, 0), (32, 8, 0), (16, 1, 10_000)]
    {
        for seed in effort::sample(1..=3) {
            let mut world = cluster(n, seed, DEFAULT_PAUSE_TOLERANCE);
            world.set_links(Links { loss_ppm, ..Links::default() });
            for i in 0..paused {
                world.pause(i, 9 * SECOND);
            }
            world.run(25 * SECOND);
            assert_eq!(deaths(&mut world), 0, "{paused} of {n} nodes paused, seed {seed}");
            assert!((0..n).all(|i| {
                world.protocol(i).swim().members().all(|member| member.status == Status::Alive)
            }));
        }
    }
}

#[test]
fn longer_pause_ends_in_death_after_the_tolerance() {
    for (seconds, expected) in [(0, 1..4), (10, 10..13), (30, 30..33)] {
        let mut world = cluster(8, 1, seconds * SECOND);
        world.pause(0, 100 * SECOND);
        let took = time_to_death(&mut world);
        assert!(expected.contains(&took.as_secs()), "{took:?} with a tolerance of {seconds} s");
        assert_eq!(world.protocol(1).swim().pause_evidence(id(0)).is_some(), seconds > 0);
    }
}

#[test]
fn killed_process_and_lost_host_are_detected_as_soon_as_without_the_tolerance() {
    for end in [World::kill, World::unplug] {
        for seed in effort::sample(1..=5) {
            let [without, with] = [Duration::ZERO, DEFAULT_PAUSE_TOLERANCE].map(|tolerance| {
                let mut world = cluster(16, seed, tolerance);
                end(&mut world, 0);
                let took = time_to_death(&mut world);
                assert_eq!(world.protocol(1).swim().pause_evidence(id(0)), None);
                took
            });
            assert!(with <= without + 10 * MS, "{with:?} instead of {without:?}, seed {seed}");
        }
    }
}

#[test]
fn process_that_is_killed_during_its_pause_is_declared_dead_at_once() {
    let mut world = cluster(8, 1, DEFAULT_PAUSE_TOLERANCE);
    world.pause(0, 100 * SECOND);
    world.run(5 * SECOND);
    assert_eq!(deaths(&mut world), 0);
    world.kill(0);
    let took = time_to_death(&mut world);
    assert!(took < SECOND / 2, "{took:?}");
}

/// A host that reboots does not close the connections of the process that was paused.
#[test]
fn refused_connection_ends_the_tolerance() {
    let mut world = cluster(4, 1, 600 * SECOND);
    world.pause(0, 1000 * SECOND);
    world.run(5 * SECOND);
    world.unplug(0);
    world.run(5 * SECOND);
    assert_eq!(deaths(&mut world), 0);
    world.kill(0);
    let took = time_to_death(&mut world);
    assert!(took < 20 * SECOND, "{took:?}");
}

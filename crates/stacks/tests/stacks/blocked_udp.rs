//! A node whose UDP is blocked catches up over TCP, and its peers name it.

use crate::cluster::world::{Hosts, lossy_udp, until};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::{hosts, lists, services, settled, start, web};
use bruit_proto::{Change, Peers, plant};
use bruit_sim::{Direction, World, id};
use bruit_stacks::events::Filter;
use bruit_stacks::history::Operation;
use bruit_stacks::lifecycle::{self, Bootstrap, Phase};
use bruit_stacks::service::Status;
use bruit_stacks::{Event, Stack};

const BLOCKED: u32 = 3;
const DIRECTIONS: [Direction; 2] = [Direction::Inbound, Direction::Both];

fn blocked(n: u32, seed: u64, direction: Direction) -> World<Stack> {
    let mut world = settled(hosts(n, seed, |_| Some(services(1))));
    world.block_udp(BLOCKED, direction);
    world
}

/// Drains an instance on each side of the firewall. Returns whether all nodes list exactly the
/// others within four seconds.
fn drains_get_through(world: &mut World<Stack>) -> bool {
    let drained = [1, BLOCKED];
    for i in drained {
        world
            .command(i, |stack, cx| {
                stack.register_service(cx, &web().with_status(Status::Draining))
            })
            .unwrap();
    }
    let n = world.len();
    world
        .run_until(4 * SECOND, |world| {
            (0..n).all(|i| (0..n).all(|of| lists(world, i, of) != drained.contains(&of)))
        })
        .is_some()
}

#[test]
fn changes_cross_the_firewall_in_both_directions() {
    for (seed, n) in (0..9).zip([4, 8, 24].into_iter().cycle()) {
        for direction in DIRECTIONS {
            assert!(
                drains_get_through(&mut blocked(n, seed, direction)),
                "seed {seed}, {direction:?}"
            );
        }
    }
}

#[test]
fn frozen_catalog_is_detected() {
    plant("no catch-up over TCP");
    assert!(!drains_get_through(&mut blocked(4, 0, Direction::Both)));
}

#[test]
fn node_that_starts_behind_the_firewall_exchanges_a_large_state() {
    for seed in effort::sample(0..4) {
        for direction in DIRECTIONS {
            let mut world = settled(hosts(6, seed, |_| Some(services(64))));
            let joiner = world.add();
            world.block_udp(joiner, direction);
            start(&mut world, joiner);
            let is_complete = |world: &World<Stack>, i| {
                world.protocol(i).catalog().is_ok_and(|catalog| catalog.len() == 7 * 64)
            };
            let elapsed =
                world.run_until(5 * SECOND, |world| (0..7).all(|i| is_complete(world, i)));
            assert!(elapsed.is_some(), "seed {seed}, {direction:?}");
            world.run(20 * SECOND);
            assert!((0..7).all(|i| world.streams(i) <= 6), "sessions end");
        }
    }
}

#[test]
fn blocked_node_follows_joins_leaves_and_crashes() {
    for seed in effort::sample(0..6) {
        for direction in DIRECTIONS {
            let mut world = blocked(6, seed, direction);
            let joiner = world.add();
            start(&mut world, joiner);
            world.command(1, |stack, cx| stack.leave(cx));
            world.run(SECOND);
            world.kill(1);
            world.run(4 * SECOND);
            assert!(
                lists(&world, BLOCKED, joiner) && !lists(&world, BLOCKED, 1),
                "seed {seed}, {direction:?}"
            );
            world.kill(2);
            let is_current =
                |world: &mut World<Stack>| lists(world, BLOCKED, 0) && !lists(world, BLOCKED, 2);
            assert!(
                world.run_until(12 * SECOND, is_current).is_some(),
                "seed {seed}, {direction:?}"
            );
        }
    }
}

#[test]
fn suspicions_are_refuted_across_the_firewall() {
    for seed in effort::sample(0..8) {
        for (direction, paused) in
            DIRECTIONS.into_iter().flat_map(|direction| [(direction, BLOCKED), (direction, 1)])
        {
            let mut world = blocked(5, seed, direction);
            world.run(10 * SECOND);
            world.take_events();
            world.pause(paused, SECOND);
            world.run(15 * SECOND);
            let is_death =
                |event: &Event| matches!(event, Event::Member { change: Change::Down, .. });
            assert!(
                !world.take_events().iter().any(|emitted| is_death(&emitted.event)),
                "seed {seed}, {direction:?}, {paused}"
            );
            world.pause(paused, 20 * SECOND);
            world.run(35 * SECOND);
            assert!(
                (0..5).all(|i| world.protocol(i).swim().len() == 4),
                "seed {seed}, {direction:?}, {paused}"
            );
        }
    }
}

#[test]
fn events_and_the_history_cross_the_firewall() {
    for direction in DIRECTIONS {
        let mut world = blocked(5, 1, direction);
        world.run(20 * SECOND);
        for i in [1, BLOCKED] {
            world
                .command(i, |stack, cx| stack.event(cx, "deploy", b"", Filter::default()))
                .unwrap();
            world
                .command(i, |stack, cx| stack.append(cx, Operation::Join, "other", "operator"))
                .unwrap();
        }
        world.run(4 * SECOND);
        let is_delivery = |event: &Event| matches!(event, Event::Delivered(_));
        assert_eq!(
            world.take_events().iter().filter(|emitted| is_delivery(&emitted.event)).count(),
            2 * 5,
            "{direction:?}"
        );
        assert!(
            (0..5).all(|i| world.protocol(i).history().log().digest()
                == world.protocol(0).history().log().digest()),
            "{direction:?}"
        );
    }
}

/// Such a member does not confirm that it exchanges state over streams, just like one of an earlier
/// release.
#[test]
fn member_without_endpoint_state_gets_no_state_stream() {
    let mut world = settled(hosts(4, 1, |i| (i != BLOCKED).then(|| services(1))));
    world.block_udp(BLOCKED, Direction::Both);
    let before = world.node(BLOCKED).counters().rejected().to_vec();
    world.run(20 * SECOND);
    assert_eq!(world.node(BLOCKED).counters().rejected(), before);
}

#[test]
fn healthy_members_name_the_blocked_one_until_it_answers() {
    for (n, direction) in [5, 16].into_iter().zip(DIRECTIONS) {
        let mut world = blocked(n, 1, direction);
        world.run((20 + n) * SECOND);
        for i in (0..n).filter(|i| *i != BLOCKED) {
            assert_eq!(world.protocol(i).swim().tcp_only_members(), [id(BLOCKED)]);
            assert_eq!(world.protocol(i).swim().unreachable(), None);
        }
        world.heal();
        world.run(2 * SECOND);
        assert!((0..n).all(|i| world.protocol(i).swim().tcp_only_members().is_empty()));
    }
}

#[test]
fn packet_loss_names_no_member_and_costs_little() {
    for n in [2, 5, 12] {
        let mut world = settled(hosts(n, 1, |_| Some(services(1))));
        world.set_links(lossy_udp(30));
        let before = world.total_traffic();
        let names_one = |world: &mut World<Stack>| {
            (0..n).any(|i| !world.protocol(i).swim().tcp_only_members().is_empty())
        };
        assert_eq!(world.run_until(600 * SECOND, names_one), None);
        let dials = (world.total_traffic() - before).dials;
        assert!(dials < u64::from(n) * 600, "{dials} connections");
    }
}

/// Leaves node 1 as the only survivor of three, without UDP. Its seed returns at once with an empty
/// disk, together with a joiner.
fn with_rebuilt_seed(seed: u64, bootstrap: Bootstrap) -> World<Stack> {
    let mut world = Hosts::encrypted(4, seed).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        config.may_be_seed = true;
        config.bootstrap = bootstrap;
        process.agent(config, |_| {})
    });
    for i in 0..3 {
        start(&mut world, i);
    }
    if bootstrap == Bootstrap::Manual {
        world.command(0, |stack, cx| stack.init(cx, false, Box::new(Result::unwrap)));
    }
    let is_ready =
        |world: &mut World<Stack>| world.protocol(1).readiness(world.monotonic(1)).is_ok();
    until(&mut world, 100 * MS, 10 * SECOND, is_ready).unwrap();
    world.block_udp(1, Direction::Both);
    world.kill(0);
    world.kill(2);
    world.wipe(0);
    start(&mut world, 0);
    start(&mut world, 3);
    world
}

fn is_member(world: &World<Stack>, i: u32) -> bool {
    world.protocol(i).lifecycle().status().phase == Phase::Member
}

#[test]
fn survivor_reaches_a_rebuilt_seed_before_that_founds_a_cluster() {
    for seed in effort::sample(0..40) {
        let mut world = with_rebuilt_seed(seed, Bootstrap::Auto);
        until(&mut world, 10 * MS, 60 * SECOND, |world| is_member(world, 0)).unwrap();
        assert!(world.protocol(0).swim().contains(id(1)), "seed {seed}");
    }
}

#[test]
fn answers_of_another_joiner_do_not_hide_a_member_without_udp() {
    for seed in effort::sample(0..40) {
        let mut world = with_rebuilt_seed(seed, Bootstrap::Manual);
        let elapsed = until(&mut world, SECOND, 30 * SECOND, |world| is_member(world, 0));
        assert!(elapsed.is_some(), "seed {seed}");
    }
}

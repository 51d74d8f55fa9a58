//! Most members fail at once. The survivors detect that quickly, and a node whose own network has
//! failed does not imitate them.

use crate::common::secs;
use crate::effort;
use crate::simulated::{deaths, idle, tolerate_outages};
use bruit_proto::{Change, Duration, Peers, plant};
use bruit_sim::{Direction, Links, World, id};
use bruit_swim::{Event, Swim};

const MUTANT: &str = "survivors probe one member at a time";

/// Stops all nodes but the first `survivors`. Returns the time until those list only each other,
/// unless it exceeds `limit`.
fn lose(
    world: &mut World<Swim>,
    survivors: u32,
    stop: fn(&mut World<Swim>, u32),
    limit: Duration,
) -> Option<Duration> {
    for node in survivors..world.len() {
        stop(world, node);
    }
    world
        .run_until(limit, |world| (0..survivors).all(|node| world.protocol(node).len() < survivors))
}

/// Checks that no survivor has reported its isolation or the death of another.
#[track_caller]
fn assert_stayed_together(world: &mut World<Swim>, survivors: u32) {
    for emitted in world.take_events() {
        assert_ne!(emitted.event, Event::Isolated(true), "at node {}", emitted.node);
        if let Event::Peer { peer, change: Change::Down } = emitted.event {
            assert!(
                (0..survivors).all(|node| id(node) != peer),
                "node {} declared a survivor dead",
                emitted.node
            );
        }
    }
}

#[test]
fn three_survivors_detect_45_silent_hosts_and_are_idle_again() {
    for seed in effort::sample(0..8) {
        let mut world = idle(48, seed, Links::default());
        assert!(lose(&mut world, 3, World::unplug, secs(15)).is_some(), "seed {seed}");
        world.run(secs(5));
        for node in 0..3 {
            let swim = world.protocol(node);
            assert!(swim.health() == 0 && swim.has_synced(), "seed {seed}");
        }
        assert_stayed_together(&mut world, 3);
        // A ping and an ack per second, and the pings to dead members.
        let before = world.traffic(0).packets;
        world.run(secs(30));
        assert!(world.traffic(0).packets - before <= 4 * 30, "seed {seed}");
    }
}

#[test]
fn three_survivors_detect_60_killed_processes() {
    for seed in effort::sample(0..4) {
        let mut world = idle(63, seed, Links::default());
        assert!(lose(&mut world, 3, World::kill, secs(15)).is_some(), "seed {seed}");
        assert_stayed_together(&mut world, 3);
    }
}

#[test]
#[ignore = "a long campaign"]
fn a_hundred_survivors_detect_900_silent_hosts() {
    let mut world = idle(1000, 1, Links::default());
    assert!(lose(&mut world, 100, World::unplug, secs(30)).is_some());
    assert_stayed_together(&mut world, 100);
}

#[test]
#[ignore = "a long campaign"]
fn no_node_is_late_when_a_third_of_1000_hosts_fall_silent() {
    let mut world = idle(1000, 1, Links::default());
    tolerate_outages(&mut world);
    assert!(lose(&mut world, 667, World::unplug, secs(12)).is_some());
    assert_stayed_together(&mut world, 667);
}

#[test]
fn two_survivors_find_each_other_despite_packet_loss() {
    for seed in effort::sample(0..8) {
        let mut world = idle(48, seed, Links::default());
        world.set_links(Links { loss_ppm: 50_000, ..Links::default() });
        assert!(lose(&mut world, 2, World::unplug, secs(30)).is_some(), "seed {seed}");
        assert_stayed_together(&mut world, 2);
    }
}

#[test]
fn survivors_cope_with_the_failure_of_their_helpers() {
    for seed in effort::sample(0..4) {
        let mut world = idle(48, seed, Links::default());
        assert_eq!(lose(&mut world, 12, World::unplug, secs(3)), None);
        for node in 3..12 {
            world.unplug(node);
        }
        assert!(
            world
                .run_until(secs(30), |world| (0..3).all(|node| world.protocol(node).len() == 2))
                .is_some(),
            "seed {seed}"
        );
        assert_stayed_together(&mut world, 3);
    }
}

#[test]
fn survivors_that_probe_one_member_at_a_time_take_over_a_minute() {
    plant(MUTANT);
    let took = lose(&mut idle(48, 0, Links::default()), 3, World::unplug, secs(60));
    plant("");
    assert_eq!(took, None);
}

#[test]
fn a_survivor_that_answers_only_over_tcp_stays_alive() {
    for seed in effort::sample(0..4) {
        let mut world = idle(48, seed, Links::default());
        world.block_udp(3, Direction::Both);
        lose(&mut world, 4, World::unplug, secs(20));
        for node in 0..3 {
            let swim = world.protocol(node);
            assert!(swim.len() == 3 && swim.contains(id(3)), "seed {seed}");
        }
    }
}

#[test]
fn members_that_pause_together_stay_alive() {
    for seed in effort::sample(0..4) {
        let mut world = idle(48, seed, Links::default());
        world.set_links(Links { loss_ppm: 50_000, ..Links::default() });
        for node in 4..48 {
            world.pause(node, secs(9));
        }
        assert_eq!(deaths(&mut world, secs(30)), 0, "seed {seed}");
    }
}

#[test]
fn a_node_that_is_cut_off_sends_few_packets_and_suspects_only_the_targets_of_its_probes() {
    let mut world = idle(48, 1, Links::default());
    let before = world.traffic(0).packets;
    world.partition(&[0]);
    world.run(secs(60));
    let counters = world.protocol(0).counters();
    assert!(
        world.protocol(0).is_isolated() && counters.suspicions <= counters.probes_failed,
        "{counters:?}"
    );
    let sent = world.traffic(0).packets - before;
    assert!(sent <= 5 * 60, "{sent} packets");
    world.take_events();
    world.heal();
    world.run(secs(30));
    let mut at_others = world.take_events().into_iter().filter(|emitted| emitted.node != 0);
    assert!(
        !at_others.any(|emitted| matches!(emitted.event, Event::Peer { change: Change::Down, .. }))
    );
    assert!((0..48).all(|node| world.protocol(node).len() == 47));
}

#[test]
fn a_minority_spreads_no_deaths_when_its_partition_heals() {
    for seconds in 3..10 {
        let mut world = idle(48, seconds, Links::default());
        world.partition(&[0, 1, 2, 3]);
        world.run(secs(seconds));
        world.heal();
        world.run(secs(30));
        for emitted in world.take_events() {
            if let Event::Peer { peer, change: Change::Down } = emitted.event {
                assert_ne!(
                    emitted.node < 4,
                    (0..4).any(|node| id(node) == peer),
                    "after {seconds} s at node {}",
                    emitted.node
                );
            }
        }
        assert!((0..48).all(|node| world.protocol(node).len() == 47), "after {seconds} s");
    }
}

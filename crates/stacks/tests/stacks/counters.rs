//! Counters in simulated clusters. `invariants` has their guarantees and mutants, and `load` their
//! error and their cost.

mod gateways;
mod invariants;
mod load;

use bruit_cluster::{Cluster, MS, SECOND};
use bruit_sim::Direction;
use bruit_stacks::Message;
use bruit_stacks::counters::{Config, Error, Problem};
use bruit_stacks::lifecycle::Unready;
use gateways::{Gateways, NEW_SESSION, gateway};

#[test]
fn members_without_counters_receive_no_message_of_them() {
    let nodes = |process: bruit_cluster::Process| match process.host {
        0 | 3 => process.agent(|_| {}),
        _ => gateway(&process, Config::default()),
    };
    let mut gateways = Gateways::of(Cluster::builder(5).nodes(nodes).settled());
    for _ in 0..100 {
        gateways.add(1, 0);
        gateways.add(4, 0);
        gateways.run(30 * MS);
    }
    gateways.restart(2);
    gateways.until_ready([2]);
    assert_eq!(gateways.count(2, 0), 200);
    for i in [0, 3] {
        assert_eq!(gateways.node(i).counters().rejected(), [], "node {i}");
    }
}

#[test]
fn node_without_counts_sends_nothing_and_sets_no_timer() {
    let mut gateways = Gateways::settled(3, 1);
    gateways.run(10 * SECOND);
    let is_of_counters = |timer| matches!(timer, bruit_stacks::Timer::Counters(_));
    assert!(!gateways.node(0).timers().any(|(_, timer)| is_of_counters(timer)));
}

#[test]
fn refusal_sends_nothing() {
    let nodes = |process| gateway(&process, Config::default());
    let mut gateways = Gateways::of(Cluster::builder(3).encrypted(false).nodes(nodes).settled());
    let limit = bruit_stacks::counters::Limit::new(1, 3600 * SECOND);
    assert!(gateways.take(0, 0, limit).unwrap().allowed);
    gateways.run(SECOND);
    gateways.tap(|_, _, _, packet| {
        let bruit_node::Captured::Open { body, .. } = bruit_node::Captured::read(packet).unwrap()
        else {
            panic!("the cluster is not encrypted")
        };
        for message in bruit_node::messages::<Message>(body) {
            assert_ne!(bruit_proto::Notation::kind(&message), "counters.cells");
        }
    });
    for i in (0..3).cycle().take(300) {
        assert!(!gateways.take(i, 0, limit).unwrap().allowed);
        gateways.run(10 * MS);
    }
}

#[test]
fn node_that_cannot_reach_its_cluster_is_not_synced() {
    let mut gateways = Gateways::settled(3, 1);
    gateways.add(0, 0);
    gateways.run(SECOND);
    gateways.partition(&[2]);
    gateways.restart(2);
    gateways.run(30 * SECOND);
    assert_eq!(gateways.take(2, 0, gateways::UNLIMITED), Err(Error::NotSynced));
    assert!(gateways.protocol(2).unready(gateways.monotonic(2)).contains(&Unready::Counters));
    gateways.heal();
    gateways.until_ready([2]);
    assert_eq!(gateways.count(2, 0), 1);
}

#[test]
fn counts_cross_a_firewall_that_blocks_udp() {
    let mut gateways = Gateways::settled(5, 1);
    gateways.block_udp(3, Direction::Both);
    gateways.add(3, 0);
    gateways.add(1, 0);
    gateways.run(5 * SECOND);
    assert_eq!([0, 1, 2, 3, 4].map(|i| gateways.count(i, 0)), [2; 5]);
}

#[test]
fn tree_avoids_a_node_whose_udp_is_blocked() {
    for blocked in 0..5 {
        let mut gateways = Gateways::settled(5, 1);
        gateways.block_udp(blocked, Direction::Both);
        gateways.run(15 * SECOND);
        let healthy = Vec::from_iter((0..5).filter(|i| *i != blocked));
        for (count, writer) in (1..).zip(&healthy) {
            gateways.add(*writer, 0);
            gateways.run(SECOND / 20);
            assert!(healthy.iter().all(|i| gateways.count(*i, 0) == count), "{blocked}, {writer}");
        }
    }
}

#[test]
fn joiner_does_not_rely_on_a_donor_with_a_wrong_clock() {
    for seed in 1..=6 {
        let mut gateways = Gateways::settled(4, seed);
        gateways.step(1, 10 * 3600 * 1000);
        gateways.step(2, -10 * 3600 * 1000);
        gateways.run(NEW_SESSION);
        gateways.add(0, 0);
        gateways.run(SECOND);
        assert_eq!(gateways.problem(1), Some(Problem::Clock));
        gateways.restart(3);
        gateways.until_ready([3]);
        assert_eq!(gateways.count(3, 0), 1, "seed {seed}");
    }
}

#[test]
fn counts_return_after_the_clock_has_jumped_away_and_back() {
    let mut gateways = Gateways::settled(3, 1);
    gateways.add(0, 0);
    gateways.run(SECOND);
    gateways.step(0, 10 * 3600 * 1000);
    gateways.run(2 * SECOND);
    gateways.step(0, -10 * 3600 * 1000);
    gateways.add(0, 0);
    gateways.run(3 * SECOND);
    assert_eq!([0, 1, 2].map(|i| gateways.count(i, 0)), [2; 3]);
}

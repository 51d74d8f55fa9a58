//! Each event is delivered or counted as missed, exactly once, also when members send concurrently.

use crate::common::Cluster;
use crate::effort;
use bruit_events::Config;
use bruit_proto::{Change, Duration, PeerId, Protocol};
use std::collections::BTreeMap;

/// Members with disks and a window of 64 events.
fn cluster(n: u32, seed: u64) -> Cluster {
    let mut cluster = Cluster::with(n, seed, 0, Config { window: 64, ..Config::default() });
    (1..=n).for_each(|i| cluster.restart_from_disk(i, u64::from(i)));
    cluster.run(3);
    cluster
}

/// In each round the senders send one event each, with the same Lamport time.
fn send(cluster: &mut Cluster, senders: &[u32], rounds: u32) {
    for _ in 0..rounds {
        senders.iter().for_each(|i| cluster.publish(*i, "x"));
        cluster.net.run(Duration::from_millis(20));
    }
}

/// Returns the events that a node delivered since the last call, plus those that its process counts
/// as missed.
fn accounted(cluster: &mut Cluster, i: u32) -> u64 {
    cluster.delivered(i).len() as u64 + cluster.events(i).missed()
}

#[test]
fn senders_whose_events_have_all_been_evicted_are_counted() {
    for seed in effort::sample(0..10) {
        let mut cluster = cluster(4, seed);
        cluster.isolate(4);
        send(&mut cluster, &[1, 2, 3], 50);
        cluster.restart_from_disk(2, 70);
        cluster.run(3);
        send(&mut cluster, &[1, 2], 30);
        send(&mut cluster, &[1], 100);
        cluster.net.heal();
        cluster.run(40);
        assert_eq!(
            (cluster.delivered(4).len(), cluster.events(4).missed()),
            (64, 310 - 64),
            "seed {seed}"
        );
    }
}

#[test]
fn both_sides_of_a_partition_count_what_the_other_side_evicted() {
    for (seed, rounds) in (0..12).zip([5, 100, 200].into_iter().cycle()) {
        let mut cluster = cluster(8, seed);
        for (a, b) in (1..=4).flat_map(|a| (5..=8).map(move |b| (a, b))) {
            cluster.net.cut(a, b);
            cluster.net.cut(b, a);
        }
        send(&mut cluster, &[1, 2], 100);
        send(&mut cluster, &[7, 8], rounds);
        cluster.net.heal();
        cluster.run(90);
        for i in 1..=8 {
            assert_eq!(
                accounted(&mut cluster, i),
                u64::from(200 + 2 * rounds),
                "seed {seed}, node {i}"
            );
        }
    }
}

#[test]
fn restarted_member_counts_from_a_senders_last_event_however_old() {
    let mut cluster = cluster(3, 1);
    send(&mut cluster, &[2], 10);
    send(&mut cluster, &[1], Config::MAX_WINDOW as u32 + 100);
    cluster.run(1);
    assert_eq!(accounted(&mut cluster, 3), Config::MAX_WINDOW as u64 + 110);
    for session in [70, 80] {
        cluster.net.kill(3);
        send(&mut cluster, &[1, 2], 40);
        send(&mut cluster, &[1], 100);
        cluster.restart_from_disk(3, session);
        cluster.run(10);
        assert_eq!(accounted(&mut cluster, 3), 180);
        cluster.restart_from_disk(3, session + 1);
        cluster.run(10);
        assert_eq!(accounted(&mut cluster, 3), 0, "nothing is counted again");
    }
}

#[test]
fn losses_are_counted_after_a_full_restart_without_a_further_event() {
    let mut cluster = cluster(3, 2);
    cluster.net.kill(3);
    send(&mut cluster, &[1, 2], 7);
    cluster.run(3);
    (1..=3).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.run(15);
    assert_eq!([1, 2, 3].map(|i| cluster.events(i).missed()), [0, 0, 14]);
}

#[test]
fn new_member_of_a_restarted_cluster_has_missed_nothing() {
    let mut cluster = Cluster::with(3, 3, 0, Config { window: 64, ..Config::default() });
    (1..=2).for_each(|i| cluster.restart_from_disk(i, u64::from(i)));
    cluster.net.kill(3);
    cluster.run(3);
    send(&mut cluster, &[1, 2], 20);
    cluster.run(3);
    (1..=2).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.restart_with(3, 80, BTreeMap::new());
    cluster.run(10);
    send(&mut cluster, &[1, 2], 100);
    cluster.run(10);
    assert_eq!((cluster.delivered(3).len(), cluster.events(3).missed()), (200, 0));
}

#[test]
fn ledger_exchanges_terminate() {
    let mut cluster = cluster(8, 4);
    cluster.isolate(8);
    send(&mut cluster, &[1, 2], 100);
    cluster.net.heal();
    cluster.run(60);
    let sessions = cluster.sum(|counters| counters.asked);
    cluster.run(300);
    assert_eq!(cluster.sum(|counters| counters.asked), sessions);
}

#[test]
fn events_of_a_sender_whose_clock_is_below_everyones_join_are_counted() {
    let mut cluster = cluster(6, 5);
    cluster.net.kill(6);
    send(&mut cluster, &[1], 200);
    for i in 1..=5 {
        cluster.restart(i, 70 + u64::from(i));
        cluster.run(10);
    }
    cluster.isolate(6);
    cluster.restart(6, 80);
    send(&mut cluster, &[6], 3);
    cluster.run(2);
    cluster.net.heal();
    cluster.run(60);
    assert_eq!([1, 2, 3, 4, 5, 6].map(|i| cluster.events(i).missed()), [3, 3, 3, 3, 3, 0]);
}

#[test]
fn a_member_that_lost_its_disk_after_a_full_restart_has_missed_nothing() {
    let mut cluster = cluster(2, 6);
    send(&mut cluster, &[1], 20);
    cluster.run(3);
    (1..=2).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.run(10);
    cluster.restart_with(2, 80, BTreeMap::new());
    cluster.net.turn(1, |node, cx| node.on_peer(cx, PeerId(2), Change::Changed));
    cluster.run(5);
    send(&mut cluster, &[1], 2);
    cluster.run(3);
    cluster.restart_from_disk(2, 81);
    cluster.run(10);
    assert_eq!(cluster.events(2).missed(), 0);
}

#[test]
fn losses_from_a_partition_are_counted_after_a_full_restart_during_which_events_continue() {
    let mut cluster = cluster(3, 7);
    cluster.isolate(3);
    send(&mut cluster, &[1, 3], 3);
    cluster.run(1);
    (1..=3).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.net.heal();
    send(&mut cluster, &[1, 3], 2);
    cluster.run(30);
    assert_eq!([1, 2, 3].map(|i| cluster.events(i).missed()), [3, 3, 3]);
}

#[test]
fn losses_are_counted_although_their_sender_continues_before_the_ledgers_spread() {
    for seed in effort::sample(0..30) {
        let mut cluster = cluster(6, seed);
        send(&mut cluster, &[6], 3);
        cluster.run(1);
        cluster.isolate(6);
        send(&mut cluster, &[1, 6], 10);
        send(&mut cluster, &[1], 100);
        cluster.net.heal();
        // This event raises the clock of node 6, so that its next one enters every window.
        send(&mut cluster, &[1], 5);
        send(&mut cluster, &[6], 1);
        cluster.run(90);
        for i in 1..=6 {
            assert_eq!(accounted(&mut cluster, i), 129, "seed {seed}, node {i}");
        }
    }
}

/// Returns a cluster in which node 6 has sent `earlier` events and was then cut off, and the others
/// have since joined anew with a clock that is three windows ahead.
fn with_lagging_sender(earlier: u32) -> Cluster {
    let mut cluster = cluster(6, 8);
    send(&mut cluster, &[6], earlier);
    cluster.run(3);
    cluster.isolate(6);
    send(&mut cluster, &[1], 200);
    for i in 1..=5 {
        cluster.restart_with(i, 70 + u64::from(i), BTreeMap::new());
        cluster.run(10);
    }
    cluster
}

#[test]
fn lagging_events_are_counted_although_their_sender_began_before_the_join() {
    let mut cluster = with_lagging_sender(5);
    send(&mut cluster, &[6], 3);
    cluster.run(10);
    cluster.net.heal();
    cluster.run(60);
    assert_eq!([1, 2, 3, 4, 5].map(|i| cluster.events(i).missed()), [3; 5]);
}

#[test]
fn lagging_events_from_before_a_restart_are_counted_once() {
    let mut cluster = with_lagging_sender(0);
    send(&mut cluster, &[6], 3);
    cluster.run(10);
    for (session, missed) in [(80, 3), (81, 0)] {
        cluster.restart_from_disk(3, session);
        cluster.net.heal();
        cluster.run(60);
        assert_eq!(cluster.events(3).missed(), missed);
    }
}

#[test]
fn later_members_pass_on_lagging_events_that_they_do_not_count() {
    let mut cluster = with_lagging_sender(0);
    send(&mut cluster, &[6], 3);
    for i in [1, 2, 4, 5] {
        cluster.run(10);
        cluster.restart_with(i, 80 + u64::from(i), BTreeMap::new());
    }
    cluster.run(10);
    cluster.net.heal();
    cluster.run(60);
    assert_eq!([1, 2, 3, 4, 5].map(|i| cluster.events(i).missed()), [0, 0, 3, 0, 0]);
}

#[test]
fn lagging_events_are_counted_although_all_that_knew_of_them_have_restarted() {
    let mut cluster = with_lagging_sender(0);
    send(&mut cluster, &[6], 3);
    cluster.net.kill(3);
    cluster.net.heal();
    cluster.run(60);
    for i in [1, 2, 4, 5, 6, 3] {
        cluster.restart_from_disk(i, 80 + u64::from(i));
    }
    cluster.run(60);
    assert_eq!([1, 2, 3, 4, 5].map(|i| cluster.events(i).missed()), [0, 0, 3, 0, 0]);
}

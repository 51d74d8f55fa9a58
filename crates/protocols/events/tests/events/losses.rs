//! Each event is delivered or counted as missed, exactly once, also when members send concurrently.

use crate::common::Cluster;
use crate::effort;
use bruit_events::{Config, Filter, Refused};
use std::collections::BTreeMap;

fn accounted(cluster: &mut Cluster, i: u32) -> u64 {
    let (delivered, missed) = cluster.outcome(i);
    delivered as u64 + missed
}

#[test]
fn senders_whose_events_have_all_been_evicted_are_counted() {
    for seed in effort::sample(0..10) {
        let mut cluster = Cluster::with_disks(4, seed);
        cluster.isolate(4);
        cluster.send(&[1, 2, 3], 50);
        cluster.restart_from_disk(2, 70);
        cluster.run(3);
        cluster.send(&[1, 2], 30);
        cluster.send(&[1], 100);
        cluster.net.heal();
        cluster.run(40);
        assert_eq!(cluster.outcome(4), (64, 310 - 64), "seed {seed}");
    }
}

#[test]
fn both_sides_of_a_partition_get_the_window_of_the_other_and_count_the_rest() {
    for (seed, rounds) in (0..12).zip([5, 100, 200].into_iter().cycle()) {
        let mut cluster = Cluster::with_disks(8, seed);
        for (a, b) in (1..=4).flat_map(|a| (5..=8).map(move |b| (a, b))) {
            cluster.net.cut(a, b);
            cluster.net.cut(b, a);
        }
        cluster.send(&[1, 2], 100);
        cluster.send(&[7, 8], rounds);
        cluster.run(10);
        cluster.net.heal();
        cluster.run(90);
        for i in 1..=8 {
            let (own, other) = if i <= 4 { (200, 2 * rounds) } else { (2 * rounds, 200) };
            let expected = ((own + other.min(64)) as usize, u64::from(other - other.min(64)));
            assert_eq!(cluster.outcome(i), expected, "seed {seed}, node {i}");
        }
    }
}

#[test]
fn restarted_member_counts_from_a_senders_last_event_however_old() {
    let mut cluster = Cluster::with_disks(3, 1);
    cluster.send(&[2], 10);
    cluster.send(&[1], 1_000);
    cluster.run(1);
    assert_eq!(accounted(&mut cluster, 3), 1_010);
    for session in [70, 80] {
        cluster.net.kill(3);
        cluster.send(&[1, 2], 40);
        cluster.send(&[1], 100);
        cluster.restart_from_disk(3, session);
        cluster.run(10);
        assert_eq!(accounted(&mut cluster, 3), 180);
        cluster.restart_from_disk(3, session + 1);
        cluster.run(10);
        assert_eq!(accounted(&mut cluster, 3), 0, "nothing is counted again");
    }
}

#[test]
fn events_that_no_node_holds_after_a_full_restart_are_counted_once() {
    let mut cluster = Cluster::with_disks(3, 2);
    cluster.net.kill(3);
    cluster.send(&[1, 2], 7);
    cluster.run(3);
    cluster.net.kill(1);
    (2..=3).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.run(15);
    assert_eq!([2, 3].map(|i| cluster.outcome(i)), [(0, 0), (7, 7)]);
    assert_eq!(cluster.events(2).store().digest(), cluster.events(3).store().digest());
    cluster.restart_from_disk(3, 80);
    cluster.run(15);
    assert_eq!(cluster.outcome(3), (0, 0));
}

/// A node that has just restarted knows of events that it does not hold.
#[test]
fn event_that_the_first_peer_has_dropped_is_not_counted_if_another_has_it() {
    let mut cluster = Cluster::with_disks(3, 3);
    cluster.net.kill(3);
    cluster.send(&[1], 5);
    cluster.run(3);
    cluster.isolate(1);
    (2..=3).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.run(3);
    cluster.net.heal();
    cluster.run(20);
    assert_eq!(cluster.outcome(3), (5, 0));
}

#[test]
fn new_member_of_a_restarted_cluster_has_missed_nothing() {
    let mut cluster = Cluster::with_disks(3, 3);
    cluster.net.kill(3);
    cluster.send(&[1, 2], 100);
    cluster.run(3);
    (1..=2).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.restart_with(3, 80, BTreeMap::new());
    cluster.run(10);
    cluster.send(&[1, 2], 100);
    cluster.run(10);
    assert_eq!(cluster.outcome(3), (200, 0));
}

#[test]
fn joiner_delivers_a_later_event_that_its_first_peer_has_dropped() {
    let mut cluster = Cluster::with_disks(3, 3);
    cluster.isolate(3);
    cluster.restart_with(3, 70, BTreeMap::new());
    cluster.run(1);
    cluster.publish(1, "welcome");
    cluster.run(1);
    cluster.net.heal();
    cluster.isolate(1);
    cluster.restart_from_disk(2, 71);
    cluster.run(20);
    assert!(cluster.events(3).has_joined());
    cluster.net.heal();
    cluster.run(60);
    assert_eq!(cluster.outcome(3), (1, 0));
}

#[test]
fn joiners_take_no_starting_point_from_each_other() {
    let mut cluster = Cluster::with_disks(3, 4);
    cluster.send(&[1], 100);
    cluster.run(3);
    (2..=3).for_each(|i| cluster.restart_with(i, 70 + u64::from(i), BTreeMap::new()));
    cluster.isolate(1);
    cluster.net.run(bruit_proto::Duration::from_millis(900));
    assert!(!cluster.events(2).has_joined() && !cluster.events(3).has_joined());
    cluster.net.heal();
    cluster.run(20);
    assert!((2..=3).all(|i| cluster.events(i).has_joined() && cluster.events(i).missed() == 0));
}

#[test]
fn nodes_that_have_formed_a_cluster_by_mistake_do_not_count_the_past_of_the_real_one() {
    let mut cluster = Cluster::with_disks(3, 5);
    cluster.send(&[1], 100);
    cluster.run(3);
    cluster.isolate(1);
    for i in 2..=3 {
        cluster.delivered(i);
        cluster.restart_with(i, 70 + u64::from(i), BTreeMap::new());
    }
    cluster.run(10);
    assert!(cluster.events(2).has_joined());
    cluster.net.heal();
    cluster.run(60);
    assert_eq!([2, 3].map(|i| cluster.outcome(i)), [(0, 0); 2]);
    assert!(cluster.all_equal());
}

#[test]
fn sessions_end_once_the_losses_are_counted() {
    let mut cluster = Cluster::with_disks(8, 4);
    cluster.isolate(8);
    cluster.send(&[1, 2], 100);
    cluster.net.heal();
    cluster.run(60);
    let sessions = cluster.sum(|counters| counters.asked);
    cluster.run(300);
    assert_eq!(cluster.sum(|counters| counters.asked), sessions);
}

#[test]
fn events_of_a_sender_that_is_windows_behind_are_delivered() {
    for seed in effort::sample(0..10) {
        let mut cluster = Cluster::with_disks(6, seed);
        cluster.isolate(6);
        cluster.send(&[1], 200);
        cluster.send(&[6], 3);
        cluster.run(10);
        cluster.net.heal();
        cluster.send(&[1], 40);
        cluster.run(60);
        (1..=5).for_each(|i| assert_eq!(cluster.outcome(i), (243, 0), "seed {seed}, node {i}"));
        assert_eq!(accounted(&mut cluster, 6), 243);
    }
}

/// The event has the lowest stamp, but has arrived last, also for the nodes that restart.
#[test]
fn late_event_outlasts_a_rolling_restart() {
    let mut cluster = Cluster::with_disks(4, 6);
    cluster.isolate(4);
    cluster.send(&[1], 200);
    cluster.publish(4, "late");
    cluster.run(10);
    cluster.net.kill(3);
    cluster.net.heal();
    cluster.run(40);
    cluster.net.kill(4);
    cluster.delivered(3);
    cluster.restart_from_disk(2, 72);
    cluster.run(10);
    cluster.send(&[2], 10);
    cluster.net.kill(1);
    cluster.restart_from_disk(3, 73);
    cluster.run(20);
    assert_eq!(cluster.outcome(3), (11, 0));
}

#[test]
fn sender_that_reaches_nobody_refuses_more_than_a_window() {
    let mut cluster = Cluster::with_disks(3, 7);
    cluster.send(&[3], 100);
    cluster.run(3);
    cluster.isolate(3);
    cluster.send(&[3], 40);
    cluster.run(1);
    cluster.restart_from_disk(3, 70);
    cluster.publish(3, "x");
    cluster.run(2);
    cluster.send(&[3], 23);
    assert_eq!(cluster.try_publish(3, "x", Filter::all()), Err(Refused::Unconfirmed));
    cluster.net.heal();
    cluster.run(40);
    assert_eq!([1, 2].map(|i| cluster.outcome(i)), [(164, 0); 2]);
    cluster.publish(3, "x");
}

#[test]
fn node_that_is_alone_is_held_back_only_for_missing_members() {
    let mut cluster = Cluster::with(1, 8, 0, Config { window: 8, ..Config::default() });
    cluster.send(&[1], 50);
    assert_eq!(cluster.events(1).store().len(), 8);
    cluster.net.turn(1, |node, _| node.events.set_missing_members(true));
    cluster.send(&[1], 8);
    assert_eq!(cluster.try_publish(1, "x", Filter::all()), Err(Refused::Unconfirmed));
    cluster.net.turn(1, |node, _| node.events.set_missing_members(false));
    cluster.send(&[1], 50);
}

/// Each event comes from a process of its own.
#[test]
fn ledger_is_bounded_and_converges() {
    use bruit_events::{EventId, Message, Stamp, UserEvent, Wait};
    use bruit_proto::{Origin, Path, PeerId, Protocol};

    let mut cluster = Cluster::with_disks(3, 9);
    cluster.isolate(3);
    for n in 1..=20_000 {
        let stamp = Stamp { ltime: n, id: EventId { origin: PeerId(100 + n), serial: 1 } };
        let (name, payload) = ("job".into(), [].into());
        let event = UserEvent { stamp, filter: Filter::all(), wait: Wait::No, name, payload };
        let message = Message::Event { age: 0, hop: 1, event: event.into() };
        let from = Origin { peer: Some(PeerId(3)), path: Path::new(3, None) };
        cluster
            .net
            .turn(1, |node, cx| node.in_events(cx, |it, cx| it.on_message(cx, from, message)));
        cluster.net.run(bruit_proto::Duration::from_millis(5));
    }
    cluster.net.heal();
    cluster.run(60);
    assert!(cluster.all_equal());
    assert_eq!([1, 2].map(|i| cluster.outcome(i)), [(20_000, 0); 2]);
    let (delivered, missed) = cluster.outcome(3);
    assert!(delivered == 64 && missed >= 8_192 - 64, "{delivered}, {missed}");
    assert!((1..=3).all(|i| cluster.net.disk(i).len() <= 16_384));
}

//! Persistence: no event is delivered twice across restarts.

use crate::common::Cluster;
use bruit_events::{Config, EventId, Filter};
use bruit_proto::{Duration, PeerId};
use std::collections::BTreeMap;

/// Creates a cluster with persistence and replay enabled.
fn cluster_with_replay(n: u32, seed: u64) -> Cluster {
    let mut cluster = Cluster::with(n, seed, 0, Config { replay: true, ..Config::default() });
    (1..=n).for_each(|i| cluster.restart_from_disk(i, u64::from(i)));
    cluster.run(2);
    cluster
}

#[test]
fn nothing_is_delivered_again_after_a_restart() {
    let mut cluster = cluster_with_replay(5, 1);
    (0..20).for_each(|k| cluster.publish(1 + k % 5, &format!("before-{k}")));
    cluster.run(3);
    assert_eq!(cluster.delivered(2).len(), 20);
    cluster.net.kill(2);
    cluster.publish(3, "meanwhile");
    cluster.run(3);
    cluster.restart_from_disk(2, 77);
    cluster.run(5);
    assert_eq!(cluster.delivered(2), ["meanwhile"]);
    assert!(cluster.all_equal(), "the restarted node must store all events for repair");
    cluster.restart(2, 78);
    cluster.run(5);
    assert_eq!(cluster.delivered(2).len(), 21, "without persistence, all events are replayed");
}

/// Node 2 joins late and restarts several times, with replay disabled.
#[test]
fn events_sent_during_downtime_are_delivered_but_not_those_before_the_join() {
    let mut cluster = Cluster::new(5, 5, 0);
    cluster.net.kill(2);
    cluster.run(2);
    (0..20).for_each(|k| cluster.publish(1, &format!("before-{k}")));
    cluster.run(20);
    cluster.restart_with(2, 70, BTreeMap::new());
    cluster.run(5);
    assert!(cluster.delivered(2).is_empty(), "events from before the join must not be delivered");
    cluster.publish(3, "member");
    cluster.run(2);
    assert_eq!(cluster.delivered(2), ["member"]);
    for (session, published) in
        [(71, vec![]), (72, vec!["a", "b", "c"]), (73, vec![]), (74, vec!["d"])]
    {
        cluster.net.kill(2);
        published.iter().for_each(|name| cluster.publish(4, name));
        cluster.run(30);
        cluster.restart_from_disk(2, session);
        cluster.run(5);
        assert_eq!(cluster.delivered(2), published, "session {session}");
    }
    assert!(cluster.all_equal());
}

/// Running in isolation does not count as joining, so the events that the cluster sent meanwhile
/// are not delivered.
#[test]
fn node_that_was_isolated_before_a_restart_joins_as_new() {
    let mut cluster = Cluster::new(3, 6, 0);
    cluster.isolate(3);
    cluster.restart_with(3, 70, BTreeMap::new());
    cluster.run(2);
    (0..9).for_each(|k| cluster.publish(1, &format!("{k}")));
    cluster.run(20);
    let disk = cluster.net.disk(3).clone();
    cluster.net.heal();
    cluster.restart_with(3, 71, disk);
    cluster.run(5);
    assert!(cluster.delivered(3).is_empty());
}

#[test]
fn clock_survives_the_restart_of_a_single_node() {
    let mut cluster = cluster_with_replay(1, 2);
    (0..9).for_each(|k| cluster.publish(1, &format!("{k}")));
    let last = cluster.deliveries(1).last().expect("local events are delivered immediately").ltime;
    cluster.run(1);
    cluster.restart_from_disk(1, 77);
    cluster.publish(1, "next");
    assert!(cluster.deliveries(1)[0].ltime > last);
}

#[test]
fn receiver_stores_a_row_per_sender_and_a_sender_its_window() {
    let mut cluster = Cluster::with_disks(2, 3);
    cluster.send(&[1], 1_000);
    cluster.run(3);
    assert_eq!([1, 2].map(|i| cluster.net.disk(i).len()), [3 + 64, 3], "header, marker, segment");
    assert_eq!(cluster.outcome(2), (1_000, 0));
    cluster.restart_from_disk(2, 77);
    cluster.run(5);
    assert_eq!(cluster.outcome(2), (0, 0));
}

/// Returns the key of a stamp, after the prefix of the protocol.
fn stamp_key(ltime: u64, id: EventId) -> Vec<u8> {
    [&[1][..], &ltime.to_be_bytes(), &id.origin.0.to_be_bytes(), &id.serial.to_be_bytes()].concat()
}

/// A driver restores write-ahead keys as rows with empty values, and overwrites them after some
/// thousand more.
#[test]
fn stamps_that_were_only_written_ahead_are_persisted() {
    let mut cluster = Cluster::with_disks(2, 8);
    cluster.net.break_disk(2, true);
    cluster.publish(1, "written ahead");
    cluster.run(1);
    let event = cluster.deliveries(2).remove(0);
    let mut restored = cluster.net.disk(2).clone();
    restored.insert(stamp_key(event.ltime, event.id), Vec::new());
    cluster.restart_with(2, 77, restored);
    cluster.net.break_disk(2, false);
    cluster.run(5);
    cluster.restart_from_disk(2, 78);
    cluster.run(5);
    assert_eq!(cluster.outcome(2), (0, 0));
}

#[test]
fn rows_of_release_0_8_are_migrated() {
    let mut cluster = Cluster::with_disks(2, 9);
    cluster.send(&[1], 100);
    cluster.run(1);
    let events = cluster.deliveries(2);
    // The node had joined after the tenth event, and received all but the last five.
    let marker = stamp_key(11, EventId { origin: PeerId::NONE, serial: 0 });
    let stamps = events[10..95].iter().map(|event| (stamp_key(event.ltime, event.id), Vec::new()));
    cluster.restart_with(2, 77, stamps.chain([(marker, vec![0; 16])]).collect());
    assert!(cluster.events(2).has_joined());
    cluster.run(20);
    assert_eq!(cluster.outcome(2), (5, 0));
    cluster.restart_from_disk(2, 78);
    cluster.run(20);
    assert_eq!(cluster.outcome(2), (0, 0));
}

#[test]
fn clone_starts_as_a_new_member() {
    let mut cluster = Cluster::with_disks(3, 10);
    cluster.send(&[2], 5);
    cluster.run(1);
    let image = cluster.net.disk(2).clone();
    cluster.send(&[1], 100);
    cluster.run(1);
    cluster.delivered(3);
    cluster.restart_with(3, 77, image);
    cluster.run(10);
    assert_eq!(cluster.outcome(3), (0, 0));
    assert!(cluster.events(3).has_joined() && cluster.all_equal());
}

#[test]
fn failed_writes_are_retried_and_unreadable_rows_are_counted() {
    let mut cluster = cluster_with_replay(3, 4);
    cluster.net.break_disk(2, true);
    cluster.publish(1, "a");
    cluster.run(1);
    assert!(cluster.events(2).counters().unsaved > 0);
    cluster.net.break_disk(2, false);
    cluster.run(1);
    let mut disk = cluster.net.disk(2).clone();
    disk.insert(vec![1, 2, 3], vec![]);
    cluster.delivered(2);
    cluster.restart_with(2, 77, disk);
    assert_eq!(cluster.events(2).counters().unreadable, 1);
    cluster.run(5);
    assert!(cluster.delivered(2).is_empty());
}

#[test]
fn event_is_accepted_by_the_disk_or_else_by_a_peer() {
    let mut cluster = Cluster::with_disks(2, 11);
    let is_accepted_after = |cluster: &mut Cluster, millis| {
        let id = cluster.try_publish(1, "x", Filter::all()).expect("the event is valid");
        assert!(!cluster.events(1).is_accepted(id));
        cluster.net.run(Duration::from_millis(millis));
        cluster.events(1).is_accepted(id)
    };
    cluster.net.break_disk(1, true);
    assert!(is_accepted_after(&mut cluster, 50));
    cluster.isolate(1);
    assert!(!is_accepted_after(&mut cluster, 10_000));
    cluster.net.break_disk(1, false);
    assert!(is_accepted_after(&mut cluster, 300));
}

#[test]
fn events_that_wait_for_the_first_cluster_survive_a_restart_in_their_order() {
    let mut cluster = Cluster::with_disks(2, 12);
    cluster.isolate(2);
    for (session, name) in [(70, "a"), (71, "b"), (72, "c")] {
        let disk = if session == 70 { BTreeMap::new() } else { cluster.net.disk(2).clone() };
        cluster.restart_with(2, session, disk);
        cluster.net.turn(2, |node, cx| node.in_events(cx, |it, cx| it.set_searching(cx, true)));
        cluster.publish(2, name);
        cluster.run(10);
        assert_eq!(cluster.events(2).accepted(), 1);
    }
    cluster.net.heal();
    cluster.net.turn(2, |node, cx| node.in_events(cx, |it, cx| it.set_searching(cx, false)));
    cluster.run(10);
    assert_eq!(cluster.delivered(1), ["a", "b", "c"]);
}

#[test]
fn age_survives_a_restart_of_the_sender_but_hides_no_event() {
    let mut cluster = Cluster::with_disks(2, 13);
    cluster.isolate(2);
    cluster.publish(2, "alarm");
    cluster.run(1);
    cluster.net.set_clock(2, Duration::from_secs(86_400));
    cluster.restart_from_disk(2, 70);
    cluster.net.heal();
    cluster.run(10);
    let ages: Vec<u64> = cluster.deliveries(1).iter().map(|it| it.age.as_secs() / 3_600).collect();
    assert_eq!(ages, [24]);
}

/// Node 1 has sent five events. Nodes 2 and 3 joined afterwards, and then all stopped.
fn stopped_after_joining_late() -> Cluster {
    let mut cluster = Cluster::new(3, 7, 0);
    [2, 3].into_iter().for_each(|i| cluster.net.kill(i));
    (0..5).for_each(|_| cluster.publish(1, "early"));
    cluster.run(20);
    [2, 3].into_iter().for_each(|i| cluster.restart_with(i, 70 + u64::from(i), BTreeMap::new()));
    cluster.run(10);
    assert!(cluster.all_equal() && cluster.delivered(3).is_empty());
    (1..=3).for_each(|i| cluster.net.kill(i));
    cluster
}

#[test]
fn clock_survives_a_full_restart_without_any_delivery() {
    let mut cluster = stopped_after_joining_late();
    cluster.restart_from_disk(2, 80);
    cluster.publish(2, "deploy");
    cluster.run(5);
    cluster.restart_from_disk(3, 81);
    cluster.run(10);
    let delivered: Vec<_> =
        cluster.deliveries(3).iter().map(|event| (event.name.to_string(), event.ltime)).collect();
    assert_eq!((delivered, cluster.events(3).missed()), (vec![("deploy".into(), 6)], 0));
}

#[test]
fn event_from_a_sender_whose_clock_was_reset_is_delivered_after_a_restart() {
    let mut cluster = stopped_after_joining_late();
    cluster.restart(2, 80);
    cluster.publish(2, "deploy");
    cluster.run(5);
    cluster.restart_from_disk(3, 81);
    cluster.run(10);
    assert_eq!(cluster.delivered(3), ["deploy"]);
    cluster.restart_from_disk(3, 82);
    cluster.run(10);
    assert!(cluster.delivered(3).is_empty());
}

#[test]
fn wall_clock_jump_does_not_revive_events_from_before_the_join() {
    let mut cluster = Cluster::new(2, 8, 0);
    cluster.net.kill(2);
    cluster.publish(1, "reboot");
    cluster.run(20);
    cluster.restart_with(2, 70, BTreeMap::new());
    cluster.run(10);
    cluster.net.set_clock(2, Duration::from_secs(86_400));
    cluster.restart_from_disk(2, 71);
    cluster.run(10);
    assert!(cluster.all_equal() && cluster.delivered(2).is_empty());
}

/// Three members with disks, of which node 3 is down.
fn with_one_member_down(config: Config) -> Cluster {
    let mut cluster = Cluster::with(3, 9, 0, config);
    (1..=3).for_each(|i| cluster.restart_from_disk(i, u64::from(i)));
    cluster.run(3);
    (1..=2).for_each(|i| cluster.publish(i, "first"));
    cluster.run(3);
    assert_eq!(cluster.delivered(3).len(), 2);
    cluster.net.kill(3);
    cluster
}

#[test]
fn events_that_left_the_window_during_a_restart_are_counted_promptly_and_once() {
    let by_count = Config { window: 64, ..Config::default() };
    let by_bytes = Config { window_bytes: 4_096, ..Config::default() };
    for (config, senders) in [(by_count.clone(), 1), (by_count, 2), (by_bytes, 1)] {
        let mut cluster = with_one_member_down(config);
        for _ in 0..300 / senders {
            (1..=senders).for_each(|i| cluster.publish(i, "x"));
            cluster.net.run(Duration::from_millis(20));
        }
        cluster.restart_from_disk(3, 70);
        cluster.run(5);
        let delivered = cluster.delivered(3).len() as u64;
        assert!(delivered <= 2 * 64);
        assert_eq!(cluster.events(3).missed(), 300 - delivered, "{senders} senders");
        cluster.restart_from_disk(3, 71);
        cluster.run(5);
        assert_eq!(
            (cluster.delivered(3).len(), cluster.events(3).missed()),
            (0, 0),
            "{senders} senders"
        );
    }
}

#[test]
fn events_of_a_sender_with_a_disk_outlive_a_restart_of_all() {
    let mut cluster = with_one_member_down(Config::default());
    (0..7).for_each(|_| cluster.publish(1, "kept"));
    cluster.run(3);
    (1..=3).for_each(|i| cluster.restart_from_disk(i, 70 + u64::from(i)));
    cluster.run(20);
    assert_eq!(cluster.outcome(3), (7, 0));
    assert_eq!(cluster.events(1).missed() + cluster.events(2).missed(), 0);
}

#[test]
fn new_member_does_not_count_earlier_events_as_missed() {
    let mut cluster = Cluster::with(3, 10, 0, Config { window: 64, ..Config::default() });
    cluster.net.kill(2);
    (0..2).for_each(|_| {
        (0..50).for_each(|_| cluster.publish(1, "early"));
        cluster.run(10);
    });
    for session in [70, 71] {
        cluster.restart_from_disk(2, session);
        cluster.run(5);
        assert_eq!((cluster.delivered(2).len(), cluster.events(2).missed()), (0, 0));
    }
}

//! User-visible behaviour of the store, tested with virtual time and in-memory disks.

use crate::common::{Cluster, del, millis, only_if, put};
use bruit_data_structures::Version as KeyVersion;
use bruit_kv::{
    Ack, Change, Config, Durability, Event, Expected, KeyHash, Kv, Message, Mutation, Refused,
    Version,
};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Restored};

#[test]
fn write_reaches_all_nodes_within_milliseconds() {
    let mut cluster = Cluster::new(40, 1, 0);
    // The first write of a tree waits for a handshake at each hop, which triples its latency.
    for (value, within_ms) in [("n_val=2", 30), ("n_val=3", 10)] {
        cluster.put(3, "bucket/photos", value);
        cluster.h.run(millis(within_ms));
        for i in 1..=40 {
            assert_eq!(cluster.get(i, "bucket/photos").as_deref(), Some(value), "at {i}");
        }
    }
}

#[test]
fn anti_entropy_repairs_lost_updates() {
    let mut cluster = Cluster::new(8, 2, 300_000);
    for i in 0..200 {
        cluster.put(1 + i % 8, &format!("key/{}", i % 50), &i.to_string());
        cluster.h.run(millis(1));
    }
    assert!(cluster.until_converged(millis(30_000)).is_some());
    assert_eq!(cluster.h.site(5).table().len(), 50);
    assert_eq!(cluster.get(7, "key/49").as_deref(), Some("199"));
}

#[test]
fn value_outlives_its_writer() {
    let mut cluster = Cluster::new(3, 3, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(20));
    cluster.h.kill(1);
    cluster.h.declare_down(1);
    cluster.h.run(millis(20_000));
    assert_eq!(cluster.get(3, "a").as_deref(), Some("1"));
    assert!(cluster.write(2, &[del("a")]).is_ok(), "any node may delete the key");
    cluster.h.run(millis(20));
    assert_eq!(cluster.get(3, "a"), None);
}

#[test]
fn key_deleted_during_a_partition_stays_deleted() {
    let mut cluster = Cluster::new(3, 4, 0);
    cluster.put(1, "a", "old");
    cluster.h.run(millis(20));
    let backup = Restored::new(cluster.h.disk(3).clone());
    cluster.h.cut(3, 1);
    cluster.h.cut(3, 2);
    cluster.h.cut(1, 3);
    cluster.h.cut(2, 3);
    cluster.write(1, &[del("a")]).unwrap();
    cluster.put(3, "b", "written in the minority");
    cluster.h.run(millis(5000));
    assert_eq!((cluster.get(2, "a"), cluster.get(3, "a").as_deref()), (None, Some("old")));
    cluster.h.heal();
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!((cluster.get(3, "a"), cluster.get(1, "b").is_some()), (None, true));
    // Restoring an old backup does not resurrect the key either.
    cluster.restart_with(3, backup);
    cluster.h.run(millis(5000));
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!((1..=3).map(|i| cluster.get(i, "a")).collect::<Vec<_>>(), [None, None, None]);
}

#[test]
fn acknowledged_write_survives_restart() {
    let mut cluster = Cluster::new(1, 5, 0);
    let written = cluster.write_with_acks(1, put("a", "1"), 1);
    assert!(
        matches!(
            written,
            Some(Event::Written { safe: Durability { disks: 1, memories: 0 }, done: true, .. })
        ),
        "{written:?}"
    );
    let version = cluster.put(1, "b", "never safe");
    cluster.restart(1);
    assert_eq!((cluster.get(1, "a").as_deref(), cluster.get(1, "b")), (Some("1"), None));
    assert!(cluster.put(1, "b", "again") > version, "versions are never reused");
}

/// The write is atomic at every possible crash point, even if its batch was lost and retried.
#[test]
fn write_is_atomic_on_disk() {
    let mut cluster = Cluster::new(1, 19, 0);
    let large = "x".repeat(150_000);
    let keys = ["a", "b", "c", "d", "e"];
    cluster.h.break_disk(1, true);
    // "d" is already queued, so it keeps a log position ahead of the other keys.
    cluster.put(1, "d", &large);
    cluster.write(1, &keys.map(|key| put(key, &large))).unwrap();
    let (mut rows, mut seen) = (usize::MAX, Vec::new());
    for i in 0..30_000 {
        cluster.h.run(Duration::from_micros(100));
        if i == 20_000 {
            cluster.h.break_disk(1, false);
        }
        let disk = cluster.h.disk(1);
        if std::mem::replace(&mut rows, disk.len()) != rows {
            let kv = Kv::new(PeerId(1), Default::default(), Restored::new(disk.clone())).unwrap();
            seen.push(kv.table().len());
        }
    }
    assert_eq!(
        (seen.first(), seen.last(), seen.iter().all(|rows| [0, 5].contains(rows))),
        (Some(&0), Some(&5), true),
        "{seen:?}"
    );
}

#[test]
fn write_can_wait_for_remote_disks() {
    let mut cluster = Cluster::new(5, 6, 100_000);
    let written = cluster.write_with_acks(2, put("a", "1"), 3);
    assert!(
        matches!(written, Some(Event::Written { done: true, safe, .. }) if safe.disks >= 3),
        "{written:?}"
    );
    let stored = (1..=5).filter(|i| cluster.h.disk(*i).len() > 2).count();
    assert!(stored >= 3, "{stored} disks");
    (3..=5).for_each(|i| cluster.h.break_disk(i, true));
    let written = cluster.write_with_acks(2, put("a", "2"), 3);
    assert!(
        matches!(written, Some(Event::Written { done: false, safe, .. }) if safe.disks == 2),
        "{written:?}"
    );
}

#[test]
fn new_node_refuses_requests_until_bootstrapped() {
    let mut cluster = Cluster::new(3, 7, 0);
    cluster.h.kill(3);
    for i in 0..2000 {
        cluster.put(1 + i % 2, &format!("key/{i}"), "some value or other");
        cluster.h.run(millis(1));
    }
    cluster.restart_with(3, Restored::default());
    assert_eq!(cluster.h.site(3).get("key/1"), Err(Refused::ReplicaUnavailable));
    assert_eq!(cluster.write(3, &[put("x", "")]), Err(Refused::ReplicaUnavailable));
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(3).table().len(), 2000);
}

#[test]
fn conditional_writes_check_the_current_version() {
    let mut cluster = Cluster::new(1, 8, 0);
    let refused =
        cluster.write(1, &[only_if(put("a", "1"), Expected::Version(Default::default()))]);
    assert_eq!(refused, Err(Refused::Changed("a".into(), None)));
    cluster.write(1, &[only_if(put("a", "1"), Expected::Nothing)]).unwrap();
    let version = cluster.h.site(1).get("a").unwrap().unwrap().version();
    let both = [put("b", "1"), only_if(put("a", "2"), Expected::Nothing)];
    assert_eq!(cluster.write(1, &both), Err(Refused::Changed("a".into(), Some(version))));
    assert_eq!(cluster.get(1, "b"), None, "all or nothing");
    assert_eq!(
        cluster.write(1, &[put("b", "1"), del("a"), put("b", "2")]),
        Err(Refused::Twice("b".into()))
    );
    cluster.write(1, &[only_if(del("a"), Expected::Version(version))]).unwrap();
    assert_eq!(cluster.write(1, &[del("a")]), Err(Refused::Unknown("a".into())));
}

#[test]
fn value_with_ttl_expires_everywhere_and_leaves_no_tombstone() {
    let mut cluster = Cluster::new(4, 9, 0);
    let mut lease = put("lease", "mine");
    lease.ttl = Some(millis(3000));
    cluster.write(1, &[lease]).unwrap();
    cluster.h.run(millis(2900));
    assert!(cluster.get(4, "lease").is_some());
    cluster.h.run(millis(200));
    assert!((1..=4).all(|i| cluster.get(i, "lease").is_none()));
    cluster.h.run(millis(700_000));
    assert!(
        (1..=4).all(|i| cluster.h.site(i).table().tombstones() == 0
            && cluster.h.site(i).table().bytes() == 0)
    );
}

/// A call can detect an expiry before the timer fires.
#[test]
fn expiry_is_reported_even_by_a_refused_write() {
    let mut cluster = Cluster::new(1, 22, 0);
    // Node time has millisecond resolution but the timer runs from the exact moment of the write,
    // so it fires late.
    cluster.h.run(Duration::from_micros(700));
    cluster.write(1, &[Mutation { ttl: Some(millis(3300)), ..put("lease", "mine") }]).unwrap();
    cluster.h.run(millis(3298));
    while cluster.get(1, "lease").is_some() {
        cluster.h.run(Duration::from_micros(100));
        cluster.h.events(1);
        assert_eq!(
            cluster.write(1, &[del("another")]).unwrap_err(),
            Refused::Unknown("another".into())
        );
    }
    let events = cluster.h.events(1);
    assert!(matches!(events[..], [Event::Changed(_)]), "{events:?}");
}

/// The clock was eleven minutes ahead at the time of the write, and is correct after the restart.
#[test]
fn setting_the_clock_back_does_not_extend_a_ttl() {
    let mut ahead = Cluster::new(1, 18, 0);
    ahead.h.run(millis(700_000));
    ahead.write(1, &[Mutation { ttl: Some(millis(3000)), ..put("lease", "mine") }]).unwrap();
    ahead.h.run(millis(100));
    let disk = Restored::new(ahead.h.disk(1).clone());
    let mut cluster = Cluster::new(1, 18, 0);
    cluster.restart_with(1, disk);
    cluster.h.run(millis(2800));
    assert!(cluster.get(1, "lease").is_some());
    cluster.h.run(millis(200));
    assert_eq!(cluster.get(1, "lease"), None);
}

/// Each process writes immediately and crashes before the write is on disk, although peers may
/// already have received it.
#[test]
fn versions_are_not_reused_after_the_clock_is_set_back() {
    let mut ahead = Cluster::new(1, 20, 0);
    ahead.h.run(millis(700_000));
    ahead.put(1, "a", "1");
    ahead.h.run(millis(100));
    let disk = ahead.h.disk(1).clone();
    let mut cluster = Cluster::new(1, 20, 0);
    let mut versions: Vec<Version> = (0..20)
        .map(|_| {
            cluster.restart_with(1, Restored::new(disk.clone()));
            cluster.put(1, "a", "2")
        })
        .collect();
    versions.sort_unstable();
    versions.dedup();
    assert_eq!(versions.len(), 20);
}

#[test]
fn changes_are_filtered_by_prefix_and_resume_from_a_cursor() {
    let mut cluster = Cluster::new(2, 10, 0);
    let start = cluster.h.site(2).table().cursor();
    cluster.put(1, "a/1", "1");
    cluster.put(1, "b/1", "1");
    cluster.put(1, "a/2", "2");
    cluster.h.run(millis(20));
    cluster.write(1, &[del("a/1")]).unwrap();
    cluster.h.run(millis(20));
    let seen = cluster.h.site(2).table().changes(start, "a/", 100);
    let shown: Vec<(&str, bool)> =
        seen.changes.iter().map(|c| (c.key(), matches!(c, Change::Put(_)))).collect();
    assert_eq!(
        (shown.as_slice(), seen.more, seen.gap),
        (&[("a/2", true), ("a/1", false)][..], false, false)
    );
    assert!(cluster.h.site(2).table().changes(seen.next, "", 100).changes.is_empty());
}

#[test]
fn full_store_accepts_writes_again_after_a_delete() {
    let config = Config { max: 1 << 20, ..Config::default() };
    let mut cluster = Cluster::starting(2, 11, 0, config);
    cluster.until_converged(millis(20_000)).unwrap();
    let value = "x".repeat(100_000);
    let accepted =
        (0..20).take_while(|i| cluster.write(1, &[put(&i.to_string(), &value)]).is_ok()).count();
    assert_eq!(accepted, 10);
    assert!(matches!(cluster.write(1, &[put("one more", &value)]), Err(Refused::Full(_))));
    cluster.write(1, &[del("3")]).unwrap();
    cluster.put(1, "one more", &value);
}

#[test]
fn failing_disk_refuses_puts_but_accepts_deletes() {
    let mut cluster = Cluster::new(2, 19, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(100));
    cluster.h.break_disk(1, true);
    assert!(matches!(
        cluster.write_with_acks(1, put("b", "1"), 1),
        Some(Event::Written { done: false, .. })
    ));
    assert_eq!(cluster.write(1, &[put("c", "1")]), Err(Refused::Disk));
    assert!(matches!(
        cluster.write_with_acks(1, del("a"), 1),
        Some(Event::Written { done: false, .. })
    ));
    assert_eq!(cluster.get(2, "a"), None, "the delete is replicated");
    cluster.h.break_disk(1, false);
    cluster.h.run(millis(2000));
    cluster.restart(1);
    assert_eq!((cluster.get(1, "a"), cluster.get(1, "b").as_deref()), (None, Some("1")));
}

#[test]
fn independent_databases_merge_only_on_request() {
    let mut cluster = Cluster::starting(4, 12, 0, Config::default());
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cluster.h.cut(a, b);
        cluster.h.cut(b, a);
    }
    // Neither side may create a database while the other is unreachable, unless the operator
    // overrides that.
    [1, 3].into_iter().for_each(|i| cluster.h.turn(i, |kv, cx| kv.merge(cx)));
    cluster.h.run(millis(5000));
    cluster.put(1, "a", "1");
    cluster.put(3, "b", "1");
    cluster.h.run(millis(120_000));
    cluster.h.heal();
    cluster.h.run(millis(20_000));
    assert_eq!((cluster.get(1, "b"), cluster.get(4, "a")), (None, None));
    assert_eq!(cluster.h.site(1).links().conflicting_peers().count(), 2);
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert!((1..=4).all(|i| cluster.get(i, "a").is_some() && cluster.get(i, "b").is_some()));
    assert!(cluster.h.site(1).state().is_readable());
}

#[test]
fn values_larger_than_a_packet_are_replicated() {
    let mut cluster = Cluster::new(12, 13, 10_000);
    let value = "x".repeat(1 << 20);
    cluster.put(5, "large", &value);
    cluster.put(6, "medium", &value[..5000]);
    assert!(cluster.until_converged(millis(3000)).is_some());
    assert!((1..=12).all(|i| cluster.get(i, "large").as_ref() == Some(&value)));
}

#[test]
fn fast_clock_is_reported_and_loses_no_write() {
    let mut cluster = Cluster::new(2, 14, 0);
    let year = Duration::from_secs(366 * 24 * 3600);
    cluster.h.set_clock(2, year);
    cluster.put(2, "a", "by the fast clock");
    cluster.h.run(millis(20));
    let fast = cluster.h.site(1).table().fast_clock();
    assert!(
        fast.is_some_and(|(peer, by)| peer == PeerId(2) && by > 300 * 24 * 3600 * 1000),
        "{fast:?}"
    );
    cluster.put(1, "a", "later");
    cluster.h.run(millis(20));
    assert_eq!(cluster.get(2, "a").as_deref(), Some("later"));
}

/// A slow replica may acknowledge a write of the previous process, and that must not match a write
/// of the new one.
#[test]
fn request_ids_differ_after_a_restart() {
    let mut cluster = Cluster::new(2, 15, 0);
    cluster.h.break_disk(2, true);
    let ack = Some(Ack { nodes: 2, within: millis(5000) });
    let first = cluster.h.turn(1, |kv, cx| kv.write(cx, &[put("a", "1")], ack)).unwrap();
    cluster.h.run(millis(20));
    cluster.restart(1);
    let second = cluster.h.turn(1, |kv, cx| kv.write(cx, &[put("a", "2")], ack)).unwrap();
    assert_ne!(first.id, second.id);
}

/// The writer retries its request many times, and the replica must queue it only once.
#[test]
fn retried_requests_do_not_accumulate_behind_a_failing_disk() {
    let mut cluster = Cluster::new(2, 16, 0);
    cluster.h.break_disk(2, true);
    let before = cluster.h.site(2).tracked_entries();
    assert!(matches!(
        cluster.write_with_acks(1, put("a", "1"), 2),
        Some(Event::Written { done: false, .. })
    ));
    assert!(cluster.h.site(2).tracked_entries() <= before + 1);
}

/// The replica's first batch is lost and its second is stored.
#[test]
fn lost_batch_is_not_acknowledged() {
    let mut cluster = Cluster::new(2, 17, 0);
    cluster.h.run(millis(10));
    cluster.h.break_disk(2, true);
    let version = cluster.put(1, "a", "1");
    assert!(cluster.h.run_until(millis(5), |h| h.site(2).table().row("a").is_some()).is_some());
    let from = Origin { peer: Some(PeerId(1)), path: Path::new(1, None) };
    let have = Message::AckRequest {
        id: 9,
        versions: vec![KeyVersion::new(KeyHash::of("a"), version.at).by(version.by)],
    };
    cluster.h.turn(2, |kv, cx| kv.on_message(cx, from, have));
    cluster.put(2, "b", "1");
    assert!(cluster.h.run_until(millis(5), |h| h.site(2).counters().lost > 0).is_some());
    cluster.h.break_disk(2, false);
    cluster.h.record();
    cluster.h.run(millis(300));
    let disk =
        Kv::new(PeerId(2), Default::default(), Restored::new(cluster.h.disk(2).clone())).unwrap();
    assert_eq!((disk.table().row("a"), disk.table().row("b").is_some()), (None, true));
    assert!(!cluster.h.take_trace_lines().iter().any(|line| line.contains("Ack { id: 9,")));
}

#[test]
fn large_values_are_sent_about_once_per_replica() {
    let mut cluster = Cluster::new(4, 19, 0);
    let value = "x".repeat(12_000);
    let mutations: Vec<_> = (0..9).map(|i| put(&format!("key/{i}"), &value)).collect();
    cluster.write(1, &mutations).unwrap();
    assert!(cluster.until_converged(millis(3000)).is_some());
    cluster.h.run(millis(5000));
    let given: u64 = (1..=4).map(|i| cluster.h.site(i).repair().counters().given).sum();
    assert!(given <= 3 * 3 * 9, "{given} items were sent to three nodes that each lacked nine");
}

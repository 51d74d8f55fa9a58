//! Tests of the guarantees that operators rely on.

use crate::common::{Cluster, story};
use bruit_history::{Config, Event, History, Operation, Refused};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, Notation, PeerId, Restored};
use std::collections::BTreeMap;

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn entry_is_replicated_to_all_nodes() {
    for loss in [0, 20] {
        let mut cluster = Cluster::settled(32, 1, loss, 10_000);
        let id =
            cluster.try_append(7, Operation::ForceLeave, "node-9").expect("the entry is valid");
        cluster.net.run(Duration::from_millis(2));
        let took = cluster.until_equal(MINUTE).expect("histories converge");
        assert!(took < Duration::from_secs(20), "{took:?} at {loss} % loss");
        for i in 1..=32 {
            let [entry] = &cluster.entries(i)[..] else { panic!("expected one entry on node {i}") };
            assert_eq!(
                (entry.id, entry.what, &*entry.node, &*entry.by),
                (id, Operation::ForceLeave, "node-9", "ops")
            );
            assert!(entry.at.0 >= 5_000, "the time must come from the origin's wall clock");
            let events = cluster.net.events(i);
            let expected = if i == 7 {
                vec![Event::Stored(id), Event::Shared(id)]
            } else {
                vec![Event::Learned(entry.clone())]
            };
            assert_eq!(events, expected, "node {i} must emit each event once");
        }
    }
}

/// Without packets to piggyback on, a node sends a digest every 1.5 seconds.
#[test]
fn equal_histories_exchange_only_digests() {
    let mut cluster = Cluster::settled(8, 2, 0, 10_000);
    cluster.append(3, "a");
    cluster.run(20);
    assert!(cluster.all_equal());
    let (compared, asked) = (cluster.sum(|c| c.compared), cluster.sum(|c| c.asked));
    cluster.run(60);
    assert_eq!(cluster.sum(|c| c.compared) - compared, 8 * 40);
    assert_eq!(cluster.sum(|c| c.asked), asked);
    assert!((1..=8).all(|i| cluster.net.site(i).is_quiet()));
}

#[test]
fn sync_transfers_only_missing_entries() {
    let mut cluster = Cluster::settled(2, 3, 0, 10_000);
    cluster.partition(1);
    cluster.append_many(1, 2_000);
    cluster.run(2);
    cluster.net.heal();
    cluster.until_equal(MINUTE).expect("equal");
    assert_eq!(cluster.sum(|c| c.given), 2_000, "no entry is sent twice");
    cluster.partition(1);
    cluster.append(1, "left");
    cluster.append(2, "right");
    cluster.run(2);
    cluster.net.heal();
    cluster.until_equal(MINUTE).expect("equal");
    assert_eq!(cluster.sum(|c| c.given), 2_002);
    assert_eq!(cluster.sum(|c| c.duplicates), 0);
}

#[test]
fn both_sides_of_a_partition_catch_up() {
    let mut cluster = Cluster::settled(12, 4, 5, 10_000);
    cluster.append_many(1, 100);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.partition(5);
    for round in 0..40 {
        cluster.append(1 + round % 5, "left");
        cluster.append(6 + round % 7, "right");
        cluster.net.run(Duration::from_millis(500));
    }
    cluster.run(20);
    assert!(!cluster.all_equal());
    cluster.net.heal();
    cluster.until_equal(2 * MINUTE).expect("histories converge");
    assert_eq!(cluster.entries(1).len(), 180);
}

/// The two sides of a partition append different numbers of entries, from none to many.
#[test]
fn diverged_histories_converge() {
    for (seed, (left, right)) in
        [(0, 500), (500, 0), (1, 900), (300, 300), (900, 33), (40, 31)].into_iter().enumerate()
    {
        let mut cluster = Cluster::settled(2, seed as u64, 0, 10_000);
        cluster.append_many(1, 100);
        cluster.until_equal(MINUTE).expect("equal");
        cluster.run(2);
        let given_before = cluster.sum(|c| c.given);
        cluster.partition(1);
        cluster.append_many(1, left);
        cluster.append_many(2, right);
        // The partition outlasts the pushes, so only sessions transfer these entries.
        cluster.run(2);
        cluster.net.heal();
        cluster
            .until_equal(2 * MINUTE)
            .unwrap_or_else(|| panic!("no convergence with {left} and {right} new entries"));
        assert_eq!(cluster.entries(1).len(), 100 + left + right);
        assert_eq!(
            cluster.sum(|c| c.given) - given_before,
            (left + right) as u64,
            "{left} and {right}: each entry is sent once"
        );
    }
}

#[test]
fn entry_is_acknowledged_only_after_it_is_persisted() {
    let mut cluster = Cluster::settled(3, 5, 0, 100);
    let id = cluster.append(1, "a");
    assert_eq!(cluster.outcomes(1), (vec![], vec![]));
    assert!(
        cluster.net.site(1).log().is_empty(),
        "the entry must not be visible before it is persisted"
    );
    cluster.net.run(Duration::from_millis(2));
    assert_eq!(cluster.outcomes(1), (vec![id], vec![]));
    assert_eq!(cluster.ids(1), [id]);
}

/// The requester may stop the node immediately, so replication must not wait for the next
/// comparison.
#[test]
fn entry_is_replicated_as_soon_as_it_is_persisted() {
    let mut cluster = Cluster::settled(5, 17, 0, 100);
    cluster.append(1, "a");
    let id = cluster.append(1, "b");
    cluster.net.run(Duration::from_millis(40));
    let shared: Vec<_> = cluster
        .net
        .events(1)
        .into_iter()
        .filter(|event| matches!(event, Event::Shared(_)))
        .collect();
    assert_eq!(shared, [Event::Shared(id)]);
    cluster.net.kill(1);
    cluster.run(10);
    assert!((2..=5).all(|i| cluster.entries(i).len() == 2));
}

/// A peer in backoff does not start a session, so the origin must start it.
#[test]
fn entry_is_replicated_to_peers_in_backoff() {
    for seed in 0..40 {
        let mut cluster = Cluster::settled(3, 100 + seed, 0, 100);
        for k in 0..6 {
            cluster.append(1 + k % 2, "a");
            cluster.net.run(Duration::from_millis(700));
        }
        let id = cluster.append(3, "last");
        cluster.net.run(Duration::from_millis(200));
        assert!((1..=2).any(|i| cluster.ids(i).contains(&id)), "seed {}", 100 + seed);
    }
}

#[test]
fn entry_that_fails_to_persist_is_discarded() {
    let mut cluster = Cluster::settled(3, 6, 0, 100);
    cluster.net.break_disk(1, true);
    let id = cluster.append(1, "a");
    cluster.run(10);
    assert_eq!(cluster.outcomes(1), (vec![], vec![id]));
    assert!((1..=3).all(|i| cluster.entries(i).is_empty()));
    cluster.net.break_disk(1, false);
    let next = cluster.append(1, "a");
    assert_ne!(id, next);
    cluster.run(10);
    assert!((1..=3).all(|i| cluster.ids(i) == [next]));
}

/// Received entries stay in memory while the disk fails, and are written when it recovers.
#[test]
fn writes_of_received_entries_are_retried() {
    let mut cluster = Cluster::settled(3, 7, 0, 100);
    cluster.net.break_disk(2, true);
    cluster.append_many(1, 30);
    cluster.run(20);
    assert!(cluster.all_equal(), "a failing disk must not block replication");
    assert!(cluster.net.disk(2).is_empty());
    assert!(
        cluster.net.events(2).iter().any(|event| matches!(event, Event::Unsaved(_))),
        "the failure must be reported"
    );
    cluster.net.break_disk(2, false);
    cluster.run(2);
    assert_eq!(cluster.net.disk(2).len(), 30);
    assert!(cluster.net.site(2).is_quiet());
}

#[test]
fn history_survives_restart() {
    let mut cluster = Cluster::settled(4, 8, 0, 50);
    cluster.append_many(1, 130);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.run(2);
    let before = (cluster.entries(2), cluster.net.site(2).log().checkpoint());
    assert_eq!(before.1.map(|checkpoint| checkpoint.count), Some(80));
    cluster.partition(2);
    (1..=4).for_each(|i| cluster.restart(i));
    assert_eq!((cluster.entries(2), cluster.net.site(2).log().checkpoint()), before);
    assert!(cluster.all_equal());
    assert_eq!(cluster.net.disk(2).len(), 51, "the disk must hold only the log and the checkpoint");
    assert_eq!(cluster.sum(|c| c.damaged), 0);
    cluster.run(6);
    let next = cluster.append(1, "again");
    assert!(cluster.ids(1).iter().all(|id| *id < next), "the clock must be restored");
}

#[test]
fn node_with_a_stale_or_empty_disk_catches_up() {
    let mut cluster = Cluster::settled(5, 9, 0, 50);
    cluster.append_many(1, 60);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.net.kill(2);
    cluster.append_many(1, 70);
    cluster.run(5);
    cluster.restart(2);
    cluster.restart_with(3, BTreeMap::new());
    assert_eq!(
        cluster.try_append(3, Operation::Leave, "a"),
        Err(Refused::Joining),
        "the clock is not synced yet"
    );
    cluster.until_equal(MINUTE).expect("equal again");
    cluster.run(3);
    cluster.append(3, "a");
    cluster.net.run(Duration::from_millis(2));
    cluster.until_equal(MINUTE).expect("equal again");
    assert!(cluster.entries(1).iter().any(|entry| &*entry.node == "a"));
}

/// An agent that receives a leave request right after a restart must be able to record it.
#[test]
fn append_right_after_startup_triggers_a_sync() {
    for seed in 0..20 {
        let mut cluster = Cluster::settled(3, seed, 0, 50);
        cluster.append(1, "a");
        cluster.until_equal(MINUTE).expect("equal");
        cluster.restart(3);
        assert_eq!(cluster.try_append(3, Operation::Leave, "c"), Err(Refused::Joining));
        cluster.net.run(Duration::from_millis(100));
        assert!(cluster.try_append(3, Operation::Leave, "c").is_ok(), "seed {seed}");
    }
}

/// Truncates each record in turn. The damage must be counted, and repaired from the peer.
#[test]
fn damaged_record_is_counted_and_repaired() {
    let mut cluster = Cluster::settled(2, 10, 0, 20);
    cluster.append_many(1, 25);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.run(2);
    let disk = cluster.net.disk(2).clone();
    for torn in 0..disk.len() {
        let mut damaged = disk.clone();
        damaged.values_mut().nth(torn).expect("the index is in range").pop();
        cluster.restart_with(2, damaged);
        assert!(cluster.net.site(2).counters().damaged >= 1, "record {torn}");
        cluster.until_equal(MINUTE).unwrap_or_else(|| panic!("record {torn}"));
        cluster.run(2);
        assert_eq!(cluster.net.disk(2), &disk, "the repair must be persisted");
    }
}

/// A process may stop after it has persisted new entries and before it has persisted the fold.
#[test]
fn excess_entries_are_folded_at_startup() {
    let mut big = Cluster::settled(1, 15, 0, 100);
    big.append_many(1, 90);
    let disk = big.net.disk(1).clone();
    let mut cluster = Cluster::settled(1, 15, 0, 20);
    cluster.restart_with(1, disk);
    assert_eq!(cluster.ids(1), big.ids(1)[70..]);
    assert_eq!(cluster.net.site(1).log().checkpoint().map(|checkpoint| checkpoint.count), Some(70));
}

/// Keeping such a checkpoint would permanently exclude entries that a peer still has.
#[test]
fn checkpoint_without_a_full_log_is_discarded() {
    let mut cluster = Cluster::settled(2, 16, 0, 20);
    cluster.append_many(1, 3);
    cluster.run(10);
    let early = cluster.net.disk(1).clone();
    cluster.append_many(1, 25);
    cluster.run(10);
    let late: BTreeMap<_, _> = cluster.net.disk(2).clone().into_iter().take(10).collect();
    cluster.restart_with(1, early);
    cluster.restart_with(2, late);
    cluster.until_equal(MINUTE).expect("histories converge on the surviving entries");
    assert_eq!(cluster.entries(1).len(), 3 + 9);
}

#[test]
fn crash_at_any_time_leaves_a_valid_history() {
    for after in 0..60 {
        let mut cluster = Cluster::settled(2, 11, 0, 40);
        cluster.partition(1);
        cluster.append_many(1, 40);
        cluster.append_many(2, 70);
        cluster.net.heal();
        cluster.net.run(Duration::from_millis(40 * after));
        cluster.restart(2);
        assert_eq!(cluster.net.site(2).counters().damaged, 0, "after {after}");
        cluster.until_equal(MINUTE).unwrap_or_else(|| panic!("after {after}"));
    }
}

#[test]
fn invalid_and_excess_entries_are_refused() {
    let mut cluster = Cluster::settled(2, 12, 0, 100);
    let mut append = |node: &str, by: &str| {
        cluster.net.turn(1, |h, cx| h.append(cx, Operation::Join, node, by)).unwrap_err()
    };
    assert_eq!(append("", "ops"), Refused::Node(0));
    assert_eq!(append(&"n".repeat(129), "ops"), Refused::Node(129));
    assert_eq!(append("n", &"b".repeat(129)), Refused::By(129));
    let results: Vec<_> = (0..65).map(|_| cluster.try_append(1, Operation::Join, "n")).collect();
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 64);
    assert_eq!(results[64], Err(Refused::Waiting));
    cluster.run(10);
    assert_eq!(cluster.entries(2).len(), 64);
}

/// The wait for the first sync is bounded, so that an operator can use a node whose peers are
/// unreachable.
#[test]
fn node_with_unreachable_peers_accepts_entries_after_five_seconds() {
    let mut cluster = Cluster::new(2, 13, 100, 100);
    assert_eq!(cluster.try_append(1, Operation::ForceLeave, "2"), Err(Refused::Joining));
    cluster.run(5);
    assert!(cluster.try_append(1, Operation::ForceLeave, "2").is_ok());
    let mut alone = Cluster::new(1, 13, 0, 100);
    assert!(
        alone.try_append(1, Operation::Join, "2").is_ok(),
        "a node without peers need not wait"
    );
}

#[test]
fn config_is_validated() {
    let make = |config: Config| History::new(PeerId(1), 1, config, &Restored::default());
    assert!(Config::default().check().is_ok());
    for config in [
        Config { limit: 0, ..Config::default() },
        Config { limit: 10_001, ..Config::default() },
        Config { compare: Duration::ZERO, ..Config::default() },
    ] {
        assert!(config.check().is_err());
        assert!(std::panic::catch_unwind(|| make(config)).is_err());
    }
}

/// Over a satellite link, a response takes longer than a second.
#[test]
fn histories_converge_over_slow_links() {
    let delay = Duration::from_millis(600);
    let links = Links { delay: (delay, delay), ..Links::default() };
    let mut net = Harness::new(2, 1, links, |me| {
        History::new(me, me.0, Config::default(), &Restored::default())
    });
    net.run(Duration::from_secs(10));
    net.turn(1, |history, cx| history.append(cx, Operation::Join, "n", "ops"))
        .expect("the entry is valid");
    let equal = |net: &Harness<History>| net.site(2).log().len() == 1;
    assert!(
        net.run_until(Duration::from_secs(20), equal).is_some(),
        "{:?}",
        net.site(1).counters()
    );
}

/// A connection attempt during a partition hangs for ten seconds. The other node's session must
/// succeed sooner.
#[test]
fn stalled_connection_attempt_does_not_delay_sync() {
    for (caller, seed) in [(1, 18), (2, 19)] {
        let mut cluster = Cluster::settled(2, seed, 0, 100);
        cluster.net.cut(caller, 3 - caller);
        cluster.append(3 - caller, "a");
        cluster.run(2);
        cluster.net.heal();
        let took = cluster.until_equal(MINUTE).expect("equal");
        assert!(took < Duration::from_secs(4), "converged {took:?} after the partition healed");
    }
}

#[test]
fn sync_after_a_partition_matches_the_golden_trace() {
    let mut cluster = Cluster::settled(2, 14, 0, 100);
    cluster.append_many(1, 20);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.partition(1);
    cluster.append(1, "left");
    cluster.append(2, "right");
    cluster.run(2);
    cluster.net.heal();
    cluster.net.record_with_notation(Notation::note);
    cluster.until_equal(MINUTE).expect("equal");
    cluster.net.run(Duration::from_millis(20));
    let lines = cluster.net.take_trace_lines();
    let messages: Vec<_> = lines.into_iter().filter(|line| !line.contains("timer")).collect();
    story::check("partition_heals", &format!("{}\n", messages.join("\n")));
}

//! The sync state: when a replica becomes readable and ready, and when it must not.

use crate::common::{Cluster, del, millis, put};
use bruit_antientropy as antientropy;
use bruit_kv::{Awaiting, Config, Degradation, Event, Kv, Outlook, Refused, SyncState};
use bruit_proto::{Change, PeerId, Protocol, Restored};
use std::sync::Arc;

const HOUR: u64 = 3_600_000;

fn awaiting(cluster: &Cluster, i: u32) -> Option<Awaiting> {
    cluster.h.site(i).sync_status(cluster.h.now()).awaiting
}

/// Writes 100 large values at site 1, enough to make a transfer take noticeable time.
fn write_large_values(cluster: &mut Cluster) {
    let value = "x".repeat(100_000);
    (0..100).for_each(|i| _ = cluster.put(1, &format!("key/{i}"), &value));
    cluster.h.run(millis(1000));
}

/// Restarts site 2 with an empty disk, and kills site 1 while it is transferring 100 values to
/// site 2.
fn interrupt_bootstrap(cluster: &mut Cluster) {
    write_large_values(cluster);
    cluster.restart_with(2, Restored::default());
    assert!(cluster.h.run_until(millis(5000), |h| !h.site(2).table().is_empty()).is_some());
    cluster.h.kill(1);
}

#[track_caller]
fn assert_filling(cluster: &Cluster, i: u32) {
    let site = cluster.h.site(i);
    let state = site.state();
    assert!(
        matches!(state, SyncState::Bootstrapping | SyncState::Degraded(_)),
        "{i}: {state:?} with {} rows",
        site.table().len()
    );
}

/// Sites 2 and 3 are new, and site 2 is still bootstrapping when its donor fails.
#[test]
fn partial_copy_cannot_bootstrap_another_node() {
    let mut cluster = Cluster::new(3, 14, 0);
    cluster.h.kill(2);
    cluster.h.kill(3);
    interrupt_bootstrap(&mut cluster);
    assert_filling(&cluster, 2);
    cluster.restart_with(3, Restored::default());
    cluster.h.run(millis(10_000));
    for i in 2..=3 {
        assert_filling(&cluster, i);
    }
    cluster.restart(1);
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(3).table().len(), 100);
}

/// Regression test for simulator seed 13117679.
#[test]
fn stale_empty_replica_cannot_complete_a_bootstrap() {
    let mut cluster = Cluster::new(3, 14, 0);
    cluster.h.run(millis(1_000));
    cluster.h.kill(2);
    cluster.h.kill(3);
    interrupt_bootstrap(&mut cluster);
    cluster.restart(3);
    cluster.h.run(millis(10_000));
    assert!(cluster.h.site(3).state().is_readable());
    assert_filling(&cluster, 2);
    cluster.restart(1);
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(2).table().len(), 100);
}

#[test]
fn operator_can_accept_a_partial_copy() {
    let mut cluster = Cluster::new(2, 18, 0);
    cluster.h.kill(2);
    interrupt_bootstrap(&mut cluster);
    cluster.h.declare_down(1);
    cluster.h.run(millis(20_000));
    assert_eq!(cluster.write(2, &[put("a", "1")]), Err(Refused::ReplicaUnavailable));
    cluster.h.turn(2, |kv, cx| kv.merge(cx));
    cluster.put(2, "a", "1");
}

#[test]
fn an_incomplete_copy_is_never_synced_by_a_timer() {
    let mut cluster = Cluster::new(2, 20, 0);
    cluster.h.kill(2);
    interrupt_bootstrap(&mut cluster);
    cluster.h.declare_down(1);
    cluster.h.run(millis(50_000));
    cluster.h.turn(2, |kv, cx| kv.on_pause(cx, millis(50_000)));
    cluster.h.run(millis(HOUR));
    assert_eq!(
        (cluster.h.site(2).state(), awaiting(&cluster, 2)),
        (SyncState::Bootstrapping, Some(Awaiting::Donor))
    );
    cluster.restart(2);
    cluster.h.run(millis(HOUR));
    assert_eq!(cluster.h.site(2).get("key/0"), Err(Refused::ReplicaUnavailable));
}

/// Regression test for simulator seed 13216190.
#[test]
fn catching_up_by_transfer_does_not_report_readable_again() {
    let mut cluster = Cluster::new(2, 21, 0);
    cluster.h.run(millis(1000));
    cluster.h.kill(2);
    write_large_values(&mut cluster);
    cluster.h.events(2);
    cluster.restart(2);
    cluster.h.run(millis(20_000));
    assert_eq!(
        (cluster.h.site(2).table().len(), cluster.h.site(2).repair().counters().whole),
        (100, 1)
    );
    assert!(!cluster.h.events(2).contains(&Event::Whole));
}

/// A node that is fetching does not donate, so they must not wait for each other. New nodes need
/// the operator's consent.
#[test]
fn nodes_that_lost_their_donor_can_bootstrap_a_third() {
    for are_new in [true, false] {
        let mut cluster = Cluster::new(4, 22, 0);
        cluster.h.run(millis(1000));
        (2..=4).for_each(|i| cluster.h.kill(i));
        write_large_values(&mut cluster);
        cluster.h.cut(2, 3);
        for i in 2..=3 {
            if are_new {
                cluster.restart_with(i, Restored::default())
            } else {
                cluster.restart(i)
            }
            assert!(
                cluster.h.run_until(millis(20_000), |h| !h.site(i).table().is_empty()).is_some()
            );
            cluster.h.cut(1, i);
        }
        cluster.h.heal();
        cluster.h.kill(1);
        cluster.h.declare_down(1);
        cluster.h.run(millis(1000));
        assert!((2..=3).all(|i| cluster.h.site(i).table().len() < 100));
        cluster.h.run(millis(90_000));
        if are_new {
            assert!((2..=3).all(|i| cluster.h.site(i).state() == SyncState::Bootstrapping));
            cluster.h.turn(2, |kv, cx| kv.merge(cx));
        }
        cluster.restart_with(4, Restored::default());
        assert!(
            cluster.until_converged(millis(20_000)).is_some(),
            "new: {are_new}, {:?}",
            cluster.h.site(4).state()
        );
    }
}

#[test]
fn log_is_not_marked_complete_before_all_data_is_on_disk() {
    let mut cluster = Cluster::new(2, 23, 0);
    cluster.h.kill(2);
    write_large_values(&mut cluster);
    cluster.h.break_disk(2, true);
    cluster.restart_with(2, Restored::default());
    assert!(cluster.until_converged(millis(20_000)).is_some());
    cluster.h.run(millis(5000));
    cluster.h.break_disk(2, false);
    assert!(cluster.h.run_until(millis(5000), |h| h.disk(2).len() > 95).is_some());
    cluster.restart(2);
    assert!(cluster.h.site(2).table().len() < 100);
    assert_filling(&cluster, 2);
    assert!(cluster.until_converged(millis(20_000)).is_some());
    cluster.h.run(millis(1000));
    cluster.restart(2);
    assert!(cluster.h.site(2).state().is_readable());
    assert_eq!(cluster.h.site(2).table().len(), 100);
}

#[test]
fn new_nodes_that_start_together_create_one_database() {
    for (nodes, loss_ppm) in [(1, 0), (2, 0), (40, 0), (10, 200_000)] {
        let mut cluster = Cluster::starting(nodes, 24, loss_ppm, Config::default());
        assert!(cluster.until_converged(millis(20_000)).is_some(), "{nodes} nodes");
    }
}

#[test]
fn a_new_node_waits_for_unreached_seeds_and_silent_peers() {
    let mut alone = Cluster::starting(1, 25, 0, Config::default());
    let mut outlook = Outlook::default();
    outlook.unreached_seeds = true;
    alone.h.turn(1, |kv, _| kv.links_mut().set_outlook(outlook));
    alone.h.run(millis(HOUR));
    assert_eq!(
        (alone.h.site(1).state(), awaiting(&alone, 1)),
        (SyncState::Discovering, Some(Awaiting::Seeds))
    );
    alone.h.turn(1, |kv, _| kv.links_mut().set_outlook(Outlook::default()));
    assert!(alone.until_converged(millis(5000)).is_some());

    let mut cluster = Cluster::new(3, 25, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(100));
    cluster.h.kill(1);
    (2..=3).for_each(|i| cluster.h.kill(i));
    (2..=3).for_each(|i| cluster.restart_with(i, Restored::default()));
    cluster.h.run(millis(HOUR));
    assert_eq!(cluster.h.site(2).get("a"), Err(Refused::ReplicaUnavailable));
    cluster.restart(1);
    assert!(cluster.until_converged(millis(20_000)).is_some());
    assert_eq!(cluster.get(2, "a").as_deref(), Some("1"));
}

#[test]
fn a_transfer_has_no_holes_when_the_donor_is_considered_dead_for_a_while() {
    let mut cluster = Cluster::new(2, 26, 0);
    cluster.h.kill(2);
    write_large_values(&mut cluster);
    cluster.restart_with(2, Restored::default());
    assert!(cluster.h.run_until(millis(5000), |h| h.site(2).table().len() > 10).is_some());
    cluster.h.turn(2, |kv, cx| kv.on_peer(cx, PeerId(1), Change::Down));
    cluster.h.run(millis(20));
    cluster.h.turn(2, |kv, cx| kv.on_peer(cx, PeerId(1), Change::Up));
    assert!(cluster.h.run_until(millis(20_000), |h| h.site(2).state().is_readable()).is_some());
    assert_eq!(cluster.h.site(2).table().len(), 100);
}

#[test]
fn a_restarted_node_is_ready_only_when_it_has_caught_up() {
    for missed in [1, 30, 2000] {
        let mut cluster = Cluster::new(3, 27, 0);
        (0..100).for_each(|i| _ = cluster.put(1, &format!("old/{i}"), "1"));
        cluster.h.run(millis(1000));
        (2..=3).for_each(|i| cluster.h.kill(i));
        for i in 0..missed {
            cluster.put(1, &format!("new/{i}"), "1");
            cluster.h.run(millis(1));
        }
        cluster.h.run(millis(100));
        // The other restarted node is just as stale, and must not count as proof.
        (2..=3).for_each(|i| cluster.restart(i));
        assert_eq!(
            (cluster.h.site(3).state(), cluster.get(3, "old/1").is_some()),
            (SyncState::CatchingUp, true)
        );
        assert!(cluster.h.run_until(millis(10_000), |h| h.site(3).is_ready()).is_some());
        assert_eq!(cluster.h.site(3).table().len(), 100 + missed);
        assert!(cluster.h.site(3).sync_status(cluster.h.now()).last_comparison.is_some());
    }
}

#[test]
fn a_restarted_node_catches_up_although_its_checksums_never_match() {
    let mut cluster = Cluster::new(2, 28, 0);
    cluster.put(1, "hot", "0");
    cluster.h.run(millis(100));
    cluster.restart(2);
    for i in 0..80_000 {
        cluster.put(2, "hot", &i.to_string());
        cluster.h.run(bruit_proto::Duration::from_micros(400));
        if cluster.h.site(2).is_ready() {
            return assert_eq!(cluster.h.site(2).repair().counters().whole, 1);
        }
    }
    panic!("still {}", cluster.h.site(2).state());
}

fn damaged_disk(cluster: &Cluster, i: u32) -> Restored {
    let mut rows = cluster.h.disk(i).clone();
    let lost = rows.keys().find(|key| key[0] == b'v').expect("an entry").clone();
    rows.remove(&lost);
    rows.insert(b"d".to_vec(), Vec::new());
    Restored::new(rows)
}

#[test]
fn a_damaged_log_degrades_the_replica_until_a_peer_has_repaired_it() {
    let mut cluster = Cluster::new(2, 29, 0);
    (0..10).for_each(|i| _ = cluster.put(1, &format!("key/{i}"), "1"));
    cluster.h.run(millis(100));
    cluster.h.kill(1);
    cluster.restart_with(2, damaged_disk(&cluster, 2));
    cluster.h.run(millis(HOUR));
    assert_eq!(
        (cluster.h.site(2).state(), cluster.h.site(2).table().len()),
        (SyncState::Degraded(Degradation::DamagedLog), 9)
    );
    assert_eq!(cluster.h.site(2).get("key/0"), Err(Refused::ReplicaUnavailable));
    cluster.restart(1);
    assert!(cluster.until_converged(millis(20_000)).is_some());
    cluster.h.run(millis(100));
    cluster.restart(2);
    assert_eq!(
        (cluster.h.site(2).state(), cluster.h.site(2).table().len()),
        (SyncState::CatchingUp, 10)
    );
}

#[test]
fn a_rewrite_persists_every_entry_before_it_clears_the_damage() {
    let mut cluster = Cluster::new(1, 30, 0);
    for batch in 0..3 {
        cluster
            .write(1, &(0..900).map(|i| put(&format!("{batch}/{i}"), "1")).collect::<Vec<_>>())
            .unwrap();
    }
    cluster.h.run(millis(100));
    let rows = cluster.h.disk(1).keys().map(|key| (key.clone(), None));
    let damage =
        rows.filter(|(key, _)| key[0] == b'v').chain([(b"d".to_vec(), Some(Vec::new()))]).collect();
    cluster.h.turn(1, |_, cx| cx.persist(damage));
    cluster.h.run(millis(100));
    cluster.h.turn(1, |kv, cx| kv.rewrite_log(cx));
    assert!(cluster.h.run_until(millis(5000), |h| !h.disk(1).contains_key(&b"d"[..])).is_some());
    cluster.restart(1);
    assert_eq!(
        (cluster.h.site(1).state(), cluster.h.site(1).table().len()),
        (SyncState::Synced, 2700)
    );
}

#[test]
fn a_node_without_room_is_degraded_and_quiet_until_the_data_fits() {
    let mut cluster = Cluster::new(3, 31, 0);
    (2..=3).for_each(|i| cluster.h.kill(i));
    write_large_values(&mut cluster);
    let small = Arc::new(Config { max: 1 << 20, ..Config::default() });
    cluster.h.restart(2, Kv::new(PeerId(2), small, Restored::default()).unwrap());
    cluster.h.run(millis(2000));
    assert_eq!(
        (cluster.h.site(2).state(), awaiting(&cluster, 2)),
        (SyncState::Degraded(Degradation::OverCapacity), Some(Awaiting::Room))
    );
    let sent = |cluster: &Cluster| {
        let antientropy::Counters { bytes, streamed, .. } = cluster.h.site(1).repair().counters();
        bytes + streamed
    };
    let before = sent(&cluster);
    cluster.h.run(millis(25_000));
    assert!(sent(&cluster) - before < 50_000, "{} bytes", sent(&cluster) - before);

    cluster.h.cut(1, 3);
    cluster.restart_with(3, Restored::default());
    cluster.h.run(millis(60_000));
    assert_eq!(
        cluster.h.site(3).state(),
        SyncState::Bootstrapping,
        "a degraded node does not donate"
    );

    cluster.write(1, &(5..100).map(|i| del(&format!("key/{i}"))).collect::<Vec<_>>()).unwrap();
    assert!(
        cluster.h.run_until(millis(HOUR), |h| h.site(2).state() == SyncState::Synced).is_some()
    );
    assert_eq!(cluster.h.site(2).table().len(), 5);
}

#[test]
fn a_memory_limit_refuses_writes_below_the_configured_maximum() {
    let mut cluster = Cluster::new(1, 32, 0);
    cluster.h.turn(1, |kv, _| kv.store_mut().limit_memory(1_000_000));
    let value = "x".repeat(100_000);
    let is_accepted = |i: &u32| cluster.write(1, &[put(&i.to_string(), &value)]).is_ok();
    assert_eq!((0..20).take_while(is_accepted).count(), 8);
}

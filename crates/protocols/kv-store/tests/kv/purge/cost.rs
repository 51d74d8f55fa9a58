//! What following a purge takes, and what becomes of a follower's own writes.

use super::*;
use bruit_kv::Kv;
use bruit_proto::harness::Harness;
use bruit_proto::{Change, Protocol};

#[test]
fn replicas_in_sync_copy_nothing_while_old_keys_are_overwritten() {
    let puts: Vec<_> = (0..200).map(|i| put(&format!("old/{i}"), "")).collect();
    let mut cluster = boot(&[&changed(&with_tombstones(10), &puts, 2); 8], 5);
    cluster.h.run(MINUTE);
    // As from cron on two hosts.
    start(&mut cluster, 1, options());
    start(&mut cluster, 2, options());
    for mutation in puts {
        cluster.write(3, &[mutation]).unwrap();
        cluster.h.run(millis(25));
        assert_eq!(cluster.h.site(4).state(), SyncState::Synced);
    }
    for i in 1..=8 {
        assert_eq!(cluster.h.site(i).table().tombstones(), 0);
        assert_eq!(cluster.h.site(i).repair().counters().served, 0);
        assert_eq!(cluster.h.site(i).generation(), cluster.h.site(1).generation());
    }
}

#[test]
fn a_replica_in_sync_keeps_the_tombstones_that_its_donor_keeps() {
    for count in [1, 64, 65] {
        let mut cluster = three_replicas();
        let kept: Vec<_> = (0..count).map(|i| format!("job/{i}")).collect();
        cluster.h.turn(1, |kv, cx| kv.purge(cx, options(), &kept)).unwrap();
        assert_eq!(cluster.h.run_until(MINUTE, |h| h.site(2).table().tombstones() < count), None);
        assert_eq!(cluster.h.site(2).table().tombstones(), count);
    }
}

#[test]
fn a_follower_sends_its_recent_writes_before_its_copy_ends() {
    let puts: Vec<_> = (0..3000).map(|i| put(&format!("old/{i}"), &"x".repeat(900))).collect();
    let base = changed(&database(&["job"], 1), &puts, 2);
    let away = changed(&base, &[put("offline", "")], 6);
    let mut cluster = boot(&[&away, &purged(&base, "job", 3)], 9);
    assert!(cluster.h.run_until(MINUTE, |h| h.site(2).table().row("offline").is_some()).is_some());
    assert_eq!(cluster.h.site(1).repair().counters().whole, 0);
}

#[test]
fn only_a_write_of_this_process_and_hour_is_restamped() {
    let base = database(&["job", "old"], 2);
    // The clock starts before the data, or where it stopped.
    for day in [0, 3] {
        let mut cluster = boot(&[&changed(&base, &[put("last-boot", "")], day), &base], day);
        cluster.h.kill(2);
        cluster.h.run(MINUTE);
        cluster.restart(1);
        cluster.put(1, "too-early", "");
        cluster.h.run(MINUTE * 61);
        cluster.put(1, "fresh", "");
        let overwrite = cluster.put(1, "old", "new");
        cluster.h.set_clock(2, DAY * 9);
        cluster.restart_with(2, Restored::new(purged(&base, "job", 4)));
        assert_settles_with(&mut cluster, 2, &["fresh", "old"]);
        assert_eq!(lost(&cluster, 1), ["job", "last-boot", "too-early"]);
        assert_eq!(cluster.h.site(2).table().row("old").unwrap().version(), overwrite);
    }
}

#[test]
fn a_jump_of_the_clocks_does_not_restamp_a_deleted_value() {
    let mut cluster = Cluster::new(2, 1, 0);
    cluster.write_with_acks(1, put("job", ""), 2);
    let disk = purged(cluster.h.disk(2), "job", 1);
    cluster.h.set_clock(2, DAY * 3);
    cluster.restart_with(2, Restored::new(disk));
    assert_settles_with(&mut cluster, 2, &[]);
}

#[test]
fn a_replica_that_fails_before_it_has_followed_is_not_counted() {
    let mut cluster = three_replicas();
    start(&mut cluster, 1, options());
    assert!(cluster.h.run_until(MINUTE, |h| h.site(1).store().is_following()).is_some());
    cluster.h.kill(3);
    cluster.h.declare_down(3);
    assert_eq!(outcome(&mut cluster, 1), PurgeStage::Done);
    assert_eq!(cluster.h.site(1).lineage().purge_status().unwrap().replicas, 1);
}

#[test]
fn replicas_in_sync_copy_nothing_from_a_purger_that_leaves() {
    let mut cluster = three_replicas();
    start(&mut cluster, 1, options());
    assert!(cluster.h.run_until(MINUTE, |h| h.site(1).store().is_following()).is_some());
    cluster.h.turn(1, |kv, cx| kv.hand_over(cx, MINUTE));
    cluster.h.run(MINUTE);
    assert_eq!(cluster.h.site(1).handover().state(), Some(HandoverState::Complete));
    assert_eq!(cluster.h.site(1).repair().counters().served, 0);
    assert_eq!(cluster.h.site(2).generation(), cluster.h.site(1).generation());
}

#[test]
fn a_follower_leaves_while_its_donor_is_silent() {
    let mut cluster = three_replicas();
    start(&mut cluster, 1, options());
    let are_following = cluster.h.run_until(MINUTE, |h| {
        h.site(2).store().is_following() && h.site(3).store().is_following()
    });
    assert!(are_following.is_some());
    cluster.h.kill(1);
    cluster.h.turn(2, |kv, cx| kv.hand_over(cx, MINUTE));
    cluster.h.run(millis(3_000));
    assert!(cluster.h.site(2).store().is_following());
    assert_eq!(cluster.h.site(2).handover().state(), Some(HandoverState::Complete));
}

#[test]
fn the_rest_of_an_abandoned_copy_does_not_end_the_next_one() {
    let puts: Vec<_> = (0..1000).map(|i| put(&format!("old/{i}"), &"x".repeat(900))).collect();
    let away = changed(&database(&["job"], 1), &puts, 2);
    let current = purged(&away, "job", 3);
    let mut cluster = boot(&[&away, &current, &current], 9);
    let served = |h: &Harness<Kv>, site| h.site(site).repair().counters().served;
    assert!(cluster.h.run_until(MINUTE, |h| served(h, 2) + served(h, 3) > 0).is_some());
    let donor = PeerId(if served(&cluster.h, 2) > 0 { 2 } else { 3 });
    cluster.h.turn(1, |kv, cx| kv.on_peer(cx, donor, Change::Suspected));
    assert!(cluster.h.run_until(MINUTE, |h| h.site(1).repair().counters().whole == 1).is_some());
    assert_eq!(cluster.h.site(1).repair().counters().opened, 2, "one stream to each donor");
}

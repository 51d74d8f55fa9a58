//! Purges in which a running cluster has had no part.

use super::*;

/// Returns the disk of a replica that has run beside another for some minutes of a day.
fn in_company(disk: &Disk, day: u32, minutes: u32) -> Disk {
    let mut cluster = boot(&[disk; 2], day);
    cluster.h.run(MINUTE * minutes);
    cluster.h.disk(1).clone()
}

/// Returns the disks of a running cluster with the key `live`, and of a copy that has missed that
/// key and purged `job`.
fn cluster_and_outsider() -> (Disk, Disk) {
    let base = database(&["job", "old"], 1);
    (in_company(&changed(&base, &[put("live", "")], 2), 8, 11), purged(&base, "job", 4))
}

#[track_caller]
fn assert_sides(cluster: &mut Cluster, expected: &[&[&str]]) {
    cluster.h.run(MINUTE);
    for (i, side) in (1..).zip(expected) {
        let kv = cluster.h.site(i);
        assert_eq!(keys(cluster, i), *side, "site {i}");
        let others = expected.iter().filter(|other| *other != side).count();
        assert_eq!(kv.diverged_peers().count(), others, "site {i}");
        assert_eq!(kv.state(), SyncState::Synced, "site {i}");
        assert!(kv.is_ready() && !kv.store().is_following(), "site {i}");
        assert_eq!(kv.id(), cluster.h.site(1).id());
        assert_eq!(lost(cluster, i), [""; 0]);
    }
}

const ALL: &[&str] = &["job", "live", "old"];

#[test]
fn a_running_cluster_stays_apart_until_a_merge_on_any_side() {
    let (running, outsider) = cluster_and_outsider();
    // The cluster has no horizon, an earlier one than the outsider, or a later one.
    let with_purge = |day| purged(&changed(&running, &[put("x", "")], 2), "x", day);
    for running in [with_purge(3), with_purge(6), running.clone()] {
        for merging in [&[1][..], &[3], &[1, 2, 3]] {
            let mut cluster = boot(&[&running, &running, &outsider], 9);
            assert_sides(&mut cluster, &[ALL, ALL, &["old"]]);
            let copies = cluster.h.site(3).repair().counters().served;
            cluster.h.run(MINUTE * 12);
            assert_eq!(cluster.h.site(3).repair().counters().served, copies);
            cluster.restart(1);
            cluster.restart(3);
            assert_sides(&mut cluster, &[ALL, ALL, &["old"]]);
            assert_eq!([1, 3].map(|i| cluster.h.site(i).repair().counters().whole), [0, 0]);
            let id = cluster.h.site(1).id();
            for site in merging {
                cluster.h.turn(*site, |kv, cx| {
                    kv.set_manual(Some(id));
                    kv.merge(cx);
                });
            }
            assert_sides(&mut cluster, &[ALL; 3]);
            assert_settles_with(&mut cluster, 3, ALL);
            assert_eq!(cluster.h.site(1).id(), id);
        }
    }
}

#[test]
fn an_earlier_merge_command_does_not_end_a_divergence() {
    let (running, outsider) = cluster_and_outsider();
    let mut cluster = boot(&[&running; 3], 9);
    cluster.h.run(MINUTE);
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    cluster.restart_with(3, Restored::new(outsider));
    assert_sides(&mut cluster, &[ALL, ALL, &["old"]]);
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    assert_sides(&mut cluster, &[ALL; 3]);
}

/// Requests a merge of two sites while the second is down, and restarts that one with `returning`.
fn interrupted_merge(disks: [&Disk; 2], returning: Disk) -> Cluster {
    let mut cluster = boot(&disks, 9);
    cluster.h.run(MINUTE);
    cluster.h.kill(2);
    assert_eq!(cluster.h.site(1).links().conflicting_peers().count(), 1);
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    cluster.h.run(MINUTE);
    cluster.restart_with(2, Restored::new(returning));
    cluster.h.run(MINUTE);
    cluster
}

#[test]
fn an_interrupted_merge_does_not_undo_a_later_purge() {
    let (running, outsider) = cluster_and_outsider();
    let disks = [&running, &outsider];
    assert_sides(&mut interrupted_merge(disks, outsider.clone()), &[ALL, ALL]);
    assert_sides(&mut interrupted_merge(disks, purged(&outsider, "old", 6)), &[ALL, &[]]);
}

#[test]
fn an_interrupted_merge_takes_no_other_database() {
    let meant = database(&["meant"], 2);
    let disks = [&database(&["own"], 1), &meant];
    assert_eq!(keys(&interrupted_merge(disks, meant.clone()), 1), ["meant", "own"]);
    assert_eq!(keys(&interrupted_merge(disks, database(&["other"], 3)), 1), ["own"]);
}

#[test]
fn an_emptied_side_takes_the_data_of_the_other() {
    let (running, outsider) = cluster_and_outsider();
    for (emptied, expected) in [(2, ALL), (1, &["old"])] {
        let mut cluster = boot(&[&running, &outsider], 9);
        assert_sides(&mut cluster, &[ALL, &["old"]]);
        cluster.restart_with(emptied, Restored::default());
        assert_sides(&mut cluster, &[expected; 2]);
    }
}

/// Restarts site 4 from `disk` beside a side of two replicas and a side of one, and asserts that it
/// waits.
fn between_sides(disk: impl Fn(&Disk) -> Disk, day: u32) -> Cluster {
    let (running, outsider) = cluster_and_outsider();
    let mut cluster = boot(&[&running, &running, &outsider, &running], day);
    cluster.h.run(MINUTE);
    cluster.restart_with(4, Restored::new(disk(cluster.h.disk(4))));
    cluster.h.run(MINUTE * 2);
    let status = cluster.h.site(4).sync_status(cluster.h.now());
    assert_eq!(status.awaiting, Some(Awaiting::EndOfDivergence));
    assert!(!status.state.is_readable());
    cluster
}

#[test]
fn an_empty_or_damaged_replica_takes_no_side_until_the_operator_has_decided() {
    let empty: fn(&Disk) -> Disk = |_| Disk::new();
    let damaged =
        |disk: &Disk| disk.clone().into_iter().chain([(vec![DAMAGE_KEY], vec![])]).collect();
    for (day, disk) in (9..15).zip([empty, damaged].into_iter().cycle()) {
        let mut cluster = between_sides(disk, day);
        cluster.h.turn(1, |kv, cx| kv.merge(cx));
        assert_settles_with(&mut cluster, 4, ALL);

        let mut cluster = between_sides(disk, day);
        cluster.restart_with(3, Restored::default());
        assert_settles_with(&mut cluster, 4, ALL);
    }
}

#[test]
fn a_joiner_that_has_met_one_side_inherits_the_refusal_and_lets_no_write_cross() {
    let (running, outsider) = cluster_and_outsider();
    let running = purged(&changed(&running, &[put("x", "")], 2), "x", 3);
    let mut diverged = boot(&[&running, &outsider], 9);
    diverged.h.run(MINUTE);
    diverged.write(2, &[del("old")]).unwrap();
    diverged.h.run(MINUTE);
    let mut joined = boot(&[diverged.h.disk(1), &Disk::new()], 10);
    assert!(joined.h.run_until(MINUTE, |h| h.site(2).is_ready()).is_some());
    joined.h.run(MINUTE);
    assert_sides(&mut boot(&[joined.h.disk(2), diverged.h.disk(2)], 11), &[ALL, &[]]);
}

#[test]
fn further_purges_do_not_end_a_divergence() {
    let (running, outsider) = cluster_and_outsider();
    let mut cluster = boot(&[&running, &outsider], 9);
    cluster.h.run(MINUTE);
    let result = cluster.h.turn(2, |kv, cx| kv.purge(cx, options().force(true), &[]));
    assert_eq!(result, Err(PurgeError::Differing(vec![PeerId(1)])));
    let mut cluster = boot(&[cluster.h.disk(1), &purged(&outsider, "old", 20)], 30);
    assert_sides(&mut cluster, &[ALL, &[]]);
}

#[test]
fn copies_that_have_not_matched_after_the_horizon_follow() {
    let base = database(&["job", "old"], 1);
    let current = purged(&base, "job", 4);
    let mut alone = boot(&[&base], 8);
    alone.h.run(MINUTE * 30);
    for away in [&in_company(&base, 3, 11), &in_company(&base, 8, 9), alone.h.disk(1)] {
        let mut cluster = boot(&[&current, away, away], 9);
        assert_settles_with(&mut cluster, 3, &["old"]);
        assert_eq!(lost(&cluster, 2), ["job"]);
    }
}

#[test]
fn a_busy_cluster_is_protected_from_a_horizon_in_the_future() {
    let base = database(&["job", "old"], 1);
    let mut cluster = boot(&[&base; 3], 2);
    cluster.h.kill(3);
    for i in 0..1400 {
        cluster.put(i % 2 + 1, "live", "");
        cluster.h.run(millis(500));
    }
    cluster.restart_with(3, Restored::new(purged(&base, "job", 400)));
    assert_sides(&mut cluster, &[ALL, ALL, &["old"]]);
    cluster.restart(1);
    cluster.restart(2);
    assert_sides(&mut cluster, &[ALL, ALL, &["old"]]);
}

#[test]
fn a_follower_that_crashes_passes_no_drop_on_to_the_cluster() {
    let base = changed(&database(&["job", "old"], 1), &[put("live", "")], 2);
    let (running, outsider) = cluster_and_outsider();
    let mut cluster = boot(&[&outsider, &base], 9);
    let has_saved = |disk: &Disk| disk.keys().any(|key| key[0] == b'l');
    assert!(cluster.h.run_until(MINUTE, |h| has_saved(h.disk(2))).is_some());
    assert!(!cluster.h.disk(2).contains_key(&[GENERATION_KEY][..]));
    assert_settles_with(&mut boot(&[&running, cluster.h.disk(2)], 10), 2, ALL);
}

#[test]
fn forks_stay_apart_only_if_one_has_a_key_that_the_other_has_purged() {
    let base = database(&["kept", "left", "right"], 1);
    let left = purged(&base, "left", 2);
    let mut cluster = boot(&[&left, &purged(&base, "right", 4)], 9);
    assert_sides(&mut cluster, &[&["kept", "right"], &["kept", "left"]]);
    let mut cluster = boot(&[&left, &purged(&base, "left", 4)], 9);
    assert_settles_with(&mut cluster, 2, &["kept", "right"]);
}

#[test]
fn replicas_reunite_when_the_contested_keys_are_deleted() {
    let (running, outsider) = cluster_and_outsider();
    let mut cluster = boot(&[&running, &outsider], 9);
    assert_sides(&mut cluster, &[ALL, &["old"]]);
    cluster.write(1, &[del("job"), put("live", "again")]).unwrap();
    assert_settles_with(&mut cluster, 2, &["live", "old"]);
}

//! Purges, and the replicas that miss them.

mod copies;
mod cost;
mod divergence;

use crate::common::{Cluster, del, millis, put};
use bruit_kv::{
    Awaiting, Config, DAMAGE_KEY, Event, GENERATION_KEY, HandoverState, LossCause, Mutation,
    PurgeError, PurgeOptions, PurgeStage, SyncState,
};
use bruit_proto::{Duration, PeerId, Restored};
use std::collections::BTreeMap;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);

type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

/// Starts one site from each disk, on the given day.
fn boot(disks: &[&Disk], day: u32) -> Cluster {
    let mut cluster = Cluster::starting(disks.len() as u32, day.into(), 0, Config::default());
    cluster.h.run(millis(100));
    for (i, disk) in (1..).zip(disks) {
        cluster.h.set_clock(i, DAY * day);
        let rows = disk.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        cluster.h.turn(i, |_, cx| cx.persist(rows));
    }
    cluster.h.run(millis(100));
    for i in 1..=disks.len() as u32 {
        cluster.restart(i);
    }
    cluster
}

/// Returns the disk of a replicated database with these keys.
fn database(keys: &[&str], day: u32) -> Disk {
    let mut cluster = boot(&[&Disk::new(), &Disk::new()], day);
    cluster.h.run(MINUTE);
    for key in keys {
        cluster.put(1, key, "old");
    }
    cluster.h.run(MINUTE);
    cluster.h.disk(1).clone()
}

/// Returns the disk of a replica that has made these changes on its own.
fn changed(disk: &Disk, mutations: &[Mutation], day: u32) -> Disk {
    let mut cluster = boot(&[disk], day);
    for chunk in mutations.chunks(1000) {
        cluster.write(1, chunk).unwrap();
    }
    cluster.h.run(millis(1000));
    cluster.h.disk(1).clone()
}

/// Returns the disk of a replica that has deleted a key, and purged it on the next day.
fn purged(disk: &Disk, key: &str, day: u32) -> Disk {
    let mut cluster = boot(&[&changed(disk, &[del(key)], day)], day + 1);
    assert_eq!(purge(&mut cluster, 1), PurgeStage::Done);
    assert_eq!(cluster.h.site(1).table().tombstones(), 0);
    cluster.h.disk(1).clone()
}

fn options() -> PurgeOptions {
    PurgeOptions::default().older_than(PurgeOptions::MIN_AGE)
}

fn start(cluster: &mut Cluster, site: u32, options: PurgeOptions) {
    cluster.h.turn(site, |kv, cx| kv.purge(cx, options, &[])).unwrap();
}

fn outcome(cluster: &mut Cluster, site: u32) -> PurgeStage {
    cluster.h.run_until(MINUTE, |h| h.site(site).lineage().purge_status().unwrap().is_finished());
    cluster.h.site(site).lineage().purge_status().unwrap().stage.clone()
}

fn purge(cluster: &mut Cluster, site: u32) -> PurgeStage {
    start(cluster, site, options());
    outcome(cluster, site)
}

fn keys(cluster: &Cluster, site: u32) -> Vec<&str> {
    cluster.h.site(site).table().scan("", None).map(|row| row.key()).collect()
}

fn lost(cluster: &Cluster, site: u32) -> Vec<String> {
    let purged =
        cluster.h.site(site).table().lost().filter(|write| write.cause == LossCause::Purge);
    let mut keys: Vec<String> = purged.map(|write| write.key).collect();
    keys.sort();
    keys
}

#[track_caller]
fn assert_settles_with(cluster: &mut Cluster, sites: u32, expected: &[&str]) {
    cluster.h.run(MINUTE);
    assert!(cluster.until_converged(MINUTE).is_some());
    for i in 1..=sites {
        assert_eq!(keys(cluster, i), expected, "site {i}");
        assert_eq!(cluster.h.site(i).generation(), cluster.h.site(1).generation());
        assert_eq!(cluster.h.site(i).state(), SyncState::Synced);
    }
}

/// Returns a disk with the keys `a` and `b`, and with `count` tombstones of day 3.
fn with_tombstones(count: usize) -> Disk {
    let puts: Vec<_> = (0..count).map(|i| put(&format!("job/{i}"), "")).collect();
    let deletes: Vec<_> = puts.iter().map(|mutation| del(&mutation.key)).collect();
    changed(&changed(&database(&["a", "b"], 1), &puts, 2), &deletes, 3)
}

fn three_replicas() -> Cluster {
    let mut cluster = boot(&[&with_tombstones(100); 3], 5);
    cluster.h.run(MINUTE);
    cluster
}

#[test]
fn all_replicas_drop_the_old_tombstones_while_writes_are_acknowledged() {
    let mut cluster = three_replicas();
    cluster.write(2, &[del("b")]).unwrap();
    start(&mut cluster, 1, options());
    for i in 0..600 {
        let written = cluster.write_with_acks(i % 3 + 1, put("c", "new"), 3);
        assert!(matches!(written, Some(Event::Written { done: true, .. })), "{written:?}");
    }
    assert_eq!(outcome(&mut cluster, 1), PurgeStage::Done);
    for i in 1..=3 {
        assert_eq!(cluster.h.site(i).table().tombstones(), 1);
        assert!(lost(&cluster, i).is_empty());
    }
    cluster.restart_with(3, Restored::default());
    assert_settles_with(&mut cluster, 3, &["a", "c"]);
}

#[test]
fn a_dry_run_does_not_block_a_purge() {
    let mut cluster = three_replicas();
    start(&mut cluster, 1, options().dry_run(true));
    assert_eq!(purge(&mut cluster, 1), PurgeStage::Done);
    assert_eq!(cluster.h.site(3).table().tombstones(), 0);
}

#[test]
fn dry_runs_and_refusals_change_nothing() {
    let mut cluster = three_replicas();
    let too_recent =
        cluster.h.turn(1, |kv, cx| kv.purge(cx, options().older_than(MINUTE * 59), &[]));
    assert_eq!(too_recent, Err(PurgeError::TooRecent));
    start(&mut cluster, 1, options().dry_run(true));
    assert_eq!(outcome(&mut cluster, 1), PurgeStage::Done);
    assert_eq!(cluster.h.site(1).lineage().purge_status().unwrap().tombstones, 100);
    cluster.h.set_clock(2, DAY * 5 + MINUTE * 2);
    assert_eq!(purge(&mut cluster, 1), PurgeStage::Refused(PurgeError::Clocks(vec![PeerId(2)])));
    cluster.h.set_clock(2, DAY * 5);
    cluster.h.break_disk(3, true);
    cluster.put(1, "c", "new");
    cluster.h.run(millis(1000));
    assert_eq!(purge(&mut cluster, 1), PurgeStage::Refused(PurgeError::Differing(vec![PeerId(3)])));
    start(&mut cluster, 1, options());
    cluster.h.declare_down(3);
    let refusal = PurgeError::LostMembers(vec![PeerId(3)]);
    assert_eq!(outcome(&mut cluster, 1), PurgeStage::Refused(refusal));
    for i in 1..=3 {
        assert_eq!(cluster.h.site(i).table().tombstones(), 100);
        assert!(!cluster.h.disk(i).contains_key(&[GENERATION_KEY][..]));
    }
}

#[test]
fn a_returning_replica_saves_what_it_drops_and_keeps_its_other_writes() {
    let base = database(&["deleted", "edited", "removed"], 1);
    let away = changed(&base, &[put("isolated", ""), put("edited", "new"), del("removed")], 2);
    let away = changed(&away, &[put("recent", "")], 4);
    let mut cluster = boot(&[&purged(&base, "deleted", 3), &away], 400);
    assert_eq!(cluster.h.run_until(MINUTE, |h| h.site(1).table().row("deleted").is_some()), None);
    cluster.restart(2);
    assert_settles_with(&mut cluster, 2, &["edited", "recent"]);
    assert_eq!(cluster.get(1, "edited").unwrap(), "new");
    assert_eq!(lost(&cluster, 2), ["deleted", "isolated"]);
}

#[test]
fn a_delete_holds_if_only_the_donor_has_overwritten_the_deleted_value() {
    let base = database(&["job", "key"], 1);
    let lagging = purged(&base, "job", 4);
    let donor = changed(&lagging, &[put("key", "new")], 6);
    let away = changed(&base, &[del("job")], 2);
    for away in [changed(&away, &[del("key")], 2), purged(&away, "key", 2)] {
        let mut cluster = boot(&[&donor, &away], 9);
        let followed = cluster.h.run_until(MINUTE, |h| {
            h.site(2).generation() == h.site(1).generation() && !h.site(2).store().is_following()
        });
        assert!(followed.is_some());
        let mut cluster = boot(&[&lagging, cluster.h.disk(2)], 10);
        assert_settles_with(&mut cluster, 2, &["key"]);
        assert_eq!(cluster.get(2, "key").unwrap(), "new");
    }
}

#[test]
fn a_replica_may_miss_more_purges_than_a_generation_lists() {
    let away = purged(&database(&["first", "job", "kept"], 1), "first", 2);
    let mut current = away.clone();
    for day in (4..64).step_by(3) {
        current = purged(&changed(&current, &[put("job", "")], day), "job", day + 1);
    }
    let mut cluster = boot(&[&current, &away], 99);
    assert_settles_with(&mut cluster, 2, &["kept"]);
    assert!(lost(&cluster, 1).is_empty());
}

#[test]
fn a_follower_survives_a_crash_or_disk_failure_at_any_step() {
    let base = with_tombstones(2500);
    let away = changed(&base, &[del("b")], 4);
    let current = purged(&base, "a", 5);
    for delay in 0.. {
        let mut cluster = boot(&[&current, &away], 9);
        // The survey before the copy changes nothing.
        let copying =
            cluster.h.run_until(MINUTE, |h| h.site(2).sync_status(h.now()).progress.is_some());
        assert!(copying.is_some());
        cluster.h.run(millis(delay / 2));
        if !cluster.h.site(2).store().is_following() {
            assert!(delay > 10);
            break;
        }
        if delay % 2 == 1 {
            cluster.h.break_disk(2, true);
            cluster.h.run(millis(5));
            cluster.h.break_disk(2, false);
            cluster.h.run(millis(3000));
        }
        cluster.restart(2);
        assert_settles_with(&mut cluster, 2, &[]);
        assert_eq!(cluster.h.site(1).table().tombstones(), 1, "step {delay}");
        assert_eq!(lost(&cluster, 2), ["a"]);
    }
}

#[test]
fn a_replica_that_is_full_of_tombstones_makes_room_by_following() {
    let away = with_tombstones(1000);
    let value = "x".repeat(30_000);
    let current = purged(&changed(&away, &[put("c", &value)], 4), "a", 5);
    let mut cluster = boot(&[&current, &away], 9);
    cluster.h.turn(2, |kv, _| kv.store_mut().limit_memory(70_000));
    cluster.h.run(MINUTE);
    assert_settles_with(&mut cluster, 2, &["b", "c"]);
}

#[test]
fn a_write_with_a_slow_clock_is_above_the_horizon() {
    let disk = purged(&database(&["a"], 1), "a", 5);
    let mut cluster = boot(&[&disk], 2);
    assert!(cluster.put(1, "a", "new").at > cluster.h.site(1).generation().horizon());
}

#[test]
fn a_damaged_replica_is_repaired_only_from_a_purged_copy() {
    let base = database(&["a", "b"], 1);
    let current = purged(&base, "a", 2);
    // The damage has uncovered the deleted value.
    let mut damaged = base.clone();
    damaged.extend(current.clone());
    damaged.insert(vec![DAMAGE_KEY], Vec::new());
    let mut cluster = boot(&[&damaged, &base], 9);
    cluster.h.run(MINUTE);
    let status = cluster.h.site(1).sync_status(cluster.h.now());
    assert_eq!(status.awaiting, Some(Awaiting::PurgedDonor));
    assert_settles_with(&mut boot(&[&damaged, &base, &current], 9), 3, &["b"]);
}

#[test]
fn the_only_replica_with_a_purge_hands_it_over() {
    let base = database(&["a", "b"], 1);
    let mut cluster = boot(&[&purged(&base, "a", 2), &base], 9);
    for (is_broken, expected) in [(true, HandoverState::Failed), (false, HandoverState::Complete)] {
        cluster.h.break_disk(2, is_broken);
        cluster.h.turn(1, |kv, cx| kv.hand_over(cx, MINUTE));
        cluster.h.run_until(MINUTE * 2, |h| {
            h.site(1).handover().state() != Some(HandoverState::Running)
        });
        assert_eq!(cluster.h.site(1).handover().state(), Some(expected));
    }
    assert_eq!(keys(&boot(&[cluster.h.disk(2)], 10), 1), ["b"]);
}

#[test]
fn a_purged_database_without_entries_is_not_empty() {
    let empty = purged(&database(&["a"], 1), "a", 2);
    let mut cluster = boot(&[&empty, &database(&["x"], 4)], 9);
    cluster.h.run(MINUTE);
    assert_eq!(cluster.h.site(1).links().conflicting_peers().count(), 1);
}

#[test]
fn a_merge_keeps_the_old_keys_and_the_purges_of_both_databases() {
    let first = database(&["a", "b"], 1);
    let second = database(&["x", "y"], 2);
    let left = purged(&first, "a", 3);
    for right in [changed(&second, &[del("x")], 5), purged(&second, "x", 5)] {
        for merging in [&[1][..], &[3], &[1, 3], &[1, 2, 3, 4]] {
            let [a, b] = admitted(&left, 1);
            let [c, d] = admitted(&right, 3);
            let mut cluster = boot(&[&a, &b, &c, &d], 9);
            cluster.h.run(MINUTE);
            for site in merging {
                cluster.h.turn(*site, |kv, cx| kv.merge(cx));
            }
            assert_settles_with(&mut cluster, 4, &["b", "y"]);
            assert!((1..=4).all(|i| lost(&cluster, i).is_empty()));
            let mut cluster = boot(&[cluster.h.disk(1), &first, &second, &left], 10);
            assert_settles_with(&mut cluster, 4, &["b", "y"]);
        }
    }
}

#[test]
fn a_replica_that_missed_a_merge_drops_its_keys_only_after_a_later_purge() {
    let left = purged(&database(&["a", "b"], 1), "a", 6);
    let second = database(&["x", "y"], 2);
    for right in [changed(&second, &[del("x")], 3), purged(&second, "x", 3)] {
        let absent = changed(&right, &[put("unreplicated", "old")], 5);
        let [a, b] = admitted(&left, 1);
        let [c, d] = admitted(&right, 3);
        let mut cluster = boot(&[&a, &b, &c, &d], 9);
        cluster.h.run(MINUTE);
        cluster.h.turn(1, |kv, cx| kv.merge(cx));
        assert_settles_with(&mut cluster, 4, &["b", "y"]);
        let merged = cluster.h.disk(1);

        let mut cluster = boot(&[merged, &absent, &second], 10);
        assert_settles_with(&mut cluster, 3, &["b", "unreplicated", "y"]);
        let mut cluster = boot(&[&purged(merged, "y", 10), &absent], 12);
        assert_settles_with(&mut cluster, 2, &["b"]);
        assert_eq!(lost(&cluster, 2), ["unreplicated", "y"]);
    }
}

/// Returns the disks of the sites `first` and `first + 1` in a cluster with this database.
fn admitted(disk: &Disk, first: u32) -> [Disk; 2] {
    let mut cluster = boot(&[disk; 4], 8);
    cluster.h.run(MINUTE);
    [first, first + 1].map(|site| cluster.h.disk(site).clone())
}

//! The collection of the tombstones of keys with a TTL, and nodes that return afterwards.

use crate::common::{Cluster, del, millis, put};
use crate::effort;
use bruit_kv::{Change, Config, Mutation};
use bruit_proto::{Duration, Restored};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);
const TTL: Duration = Duration::from_secs(300);
/// Long enough for a value with [`TTL`] to expire, and for its tombstone to be collected.
const OUTAGE: Duration = Duration::from_secs(1000);

fn lease(key: &str, ttl: Duration) -> Mutation {
    Mutation { ttl: Some(ttl), ..put(key, "token") }
}

/// Three sites with a permanent key, whose clocks are a day ahead so that they can be set back.
fn cluster(seed: u64) -> Cluster {
    let mut cluster = Cluster::starting(3, seed, 0, Config::default());
    for i in 1..=3 {
        cluster.h.set_clock(i, DAY);
        cluster.restart_with(i, Restored::default());
    }
    assert!(cluster.until_converged(MINUTE).is_some());
    cluster.put(1, "config", "1");
    cluster.h.run(millis(2000));
    cluster
}

fn write_session(cluster: &mut Cluster) {
    cluster.write(1, &[lease("session", TTL)]).unwrap();
    cluster.h.run(millis(2000));
}

fn delete_session(cluster: &mut Cluster) {
    cluster.write(1, &[del("session")]).unwrap();
    cluster.h.run(millis(100));
}

/// Restarts a site with a clock that did not run during its `downtime`.
fn boot_late(cluster: &mut Cluster, site: u32, downtime: Duration) {
    cluster.h.set_clock(site, DAY - downtime);
    cluster.restart(site);
}

fn isolate(cluster: &mut Cluster, site: u32) {
    for other in (1..=3).filter(|other| *other != site) {
        cluster.h.cut(site, other);
        cluster.h.cut(other, site);
    }
}

/// Checks that the session does not reappear at site 1 even briefly, and that no site has it in the
/// end.
#[track_caller]
fn assert_stays_deleted(cluster: &mut Cluster) {
    let returned = cluster.h.run_until(MINUTE, |h| h.site(1).table().row("session").is_some());
    assert_eq!(returned, None, "the deleted key is back");
    for i in 1..=3 {
        assert_eq!(cluster.get(i, "session"), None, "site {i}");
    }
    assert!(cluster.until_converged(MINUTE).is_some());
}

#[test]
fn a_late_boot_does_not_undo_a_collected_delete() {
    let mut cluster = cluster(70);
    write_session(&mut cluster);
    cluster.h.kill(3);
    delete_session(&mut cluster);
    cluster.h.run(OUTAGE);
    assert_eq!(cluster.h.site(1).table().tombstones(), 0);
    boot_late(&mut cluster, 3, OUTAGE);
    assert_stays_deleted(&mut cluster);
    cluster.h.run(OUTAGE);
    assert!((1..=3).all(|i| cluster.h.site(i).table().tombstones() == 0));
}

#[test]
fn a_late_boot_does_not_undo_a_delete_after_an_outage_of_all_nodes() {
    let mut cluster = cluster(71);
    write_session(&mut cluster);
    cluster.h.kill(3);
    delete_session(&mut cluster);
    cluster.h.kill(1);
    cluster.h.kill(2);
    cluster.h.run(OUTAGE);
    cluster.restart(1);
    cluster.restart(2);
    cluster.h.run(millis(5000));
    boot_late(&mut cluster, 3, OUTAGE);
    assert_stays_deleted(&mut cluster);
}

/// Site 2 stops before the write, and gets the value from site 3 while neither can reach site 1.
#[test]
fn two_late_nodes_do_not_vouch_for_each_other() {
    let mut cluster = cluster(72);
    cluster.h.kill(2);
    write_session(&mut cluster);
    cluster.h.kill(3);
    delete_session(&mut cluster);
    cluster.h.run(OUTAGE);
    isolate(&mut cluster, 1);
    boot_late(&mut cluster, 2, OUTAGE);
    boot_late(&mut cluster, 3, OUTAGE);
    cluster.h.run(MINUTE);
    assert!(cluster.get(2, "session").is_some());
    cluster.h.heal();
    assert_stays_deleted(&mut cluster);
}

#[test]
fn a_late_boot_keeps_the_values_that_have_not_expired() {
    let mut cluster = cluster(73);
    isolate(&mut cluster, 3);
    cluster.write(3, &[lease("unreplicated", OUTAGE * 2)]).unwrap();
    cluster.h.run(millis(100));
    cluster.h.kill(3);
    cluster.h.run(OUTAGE);
    boot_late(&mut cluster, 3, OUTAGE);
    cluster.write(3, &[lease("new", TTL)]).unwrap();
    cluster.h.heal();
    cluster.h.run(MINUTE);
    // The missed time is deducted only once.
    isolate(&mut cluster, 3);
    cluster.write(3, &[lease("later", TTL)]).unwrap();
    cluster.h.run(millis(100));
    cluster.restart(3);
    cluster.h.heal();
    cluster.h.run(MINUTE);
    for i in 1..=3 {
        let table = cluster.h.site(i).table();
        for (key, ttl) in [("unreplicated", OUTAGE), ("new", TTL), ("later", TTL + MINUTE)] {
            let left = millis(table.remaining_ttl(table.row(key).expect(key)).unwrap());
            assert!(
                left.abs_diff(ttl - MINUTE * 2) < millis(2000),
                "{key} has {left:?} left at site {i}"
            );
        }
    }
}

#[test]
fn a_fast_clock_expires_nothing_on_other_nodes() {
    for restarted in [&[3][..], &[1, 2, 3]] {
        let mut cluster = cluster(74);
        cluster.h.kill(3);
        write_session(&mut cluster);
        cluster.h.set_clock(3, DAY * 2);
        for i in restarted {
            cluster.restart(*i);
        }
        let cursor = cluster.h.site(1).table().cursor();
        cluster.h.run(MINUTE * 2);
        let changes = cluster.h.site(1).table().changes(cursor, "", 10);
        assert!(!changes.changes.iter().any(|change| matches!(change, Change::Gone(..))));
        cluster.restart(2);
        assert_eq!(
            cluster.h.run_until(MINUTE, |h| (1..=3).any(|i| h
                .site(i)
                .table()
                .row("session")
                .is_none())),
            None
        );
    }
}

/// Site 1 restarts while site 2 is down, so it cannot rule out that it has missed the time that
/// site 3 reports.
#[test]
fn a_value_in_doubt_survives_if_the_peer_has_it() {
    let mut cluster = cluster(76);
    let leases: Vec<Mutation> = (0..100).map(|i| lease(&format!("lease/{i}"), TTL)).collect();
    cluster.write(1, &leases).unwrap();
    cluster.h.run(millis(2000));
    cluster.h.kill(2);
    cluster.h.set_clock(3, DAY * 2);
    cluster.restart(1);
    cluster.restart(3);
    assert_eq!(cluster.h.run_until(MINUTE * 4, |h| h.site(1).table().len() < 101), None);
    assert_eq!(cluster.h.site(3).table().len(), 101);
    cluster.h.run(MINUTE);
    assert!([1, 3].iter().all(|i| cluster.h.site(*i).table().len() == 1));
}

#[test]
fn a_late_boot_does_not_undo_a_delete_that_followed_an_outage() {
    let mut cluster = cluster(77);
    cluster.write(1, &[lease("session", OUTAGE + TTL)]).unwrap();
    cluster.h.run(millis(2000));
    for i in 1..=3 {
        cluster.h.kill(i);
    }
    cluster.h.run(OUTAGE);
    cluster.restart(1);
    cluster.restart(2);
    cluster.h.run(millis(10_000));
    delete_session(&mut cluster);
    cluster.h.run(OUTAGE);
    boot_late(&mut cluster, 3, OUTAGE * 2);
    assert_stays_deleted(&mut cluster);
}

/// The clocks also start in 1970, so the corrected age cannot be stored.
#[test]
fn a_backup_does_not_undo_collected_deletes_under_packet_loss() {
    for seed in effort::sample(80..85) {
        let mut cluster = Cluster::new(3, seed, 100_000);
        for i in 1..=3 {
            cluster.h.set_clock(i, DAY);
        }
        cluster.put(1, "config", "1");
        let keys: Vec<String> = (0..200).map(|i| format!("session/{i}")).collect();
        cluster.write(1, &keys.iter().map(|key| lease(key, TTL)).collect::<Vec<_>>()).unwrap();
        cluster.h.run(millis(20_000));
        let backup = Restored::new(cluster.h.disk(3).clone());
        cluster.write(1, &keys.iter().map(|key| del(key)).collect::<Vec<_>>()).unwrap();
        cluster.h.run(OUTAGE);
        cluster.h.kill(3);
        cluster.h.set_clock(3, DAY - OUTAGE);
        cluster.restart_with(3, backup);
        assert_eq!(
            cluster.h.run_until(MINUTE, |h| (1..=2).any(|i| h.site(i).table().len() > 1)),
            None
        );
        assert_eq!(cluster.h.site(3).table().len(), 1);
    }
}

#[test]
fn reusing_a_key_does_not_prolong_its_tombstone() {
    for is_deleted in [false, true] {
        let mut cluster = Cluster::new(2, 75, 0);
        for _ in 0..30 {
            cluster.write(1, &[lease("lock", millis(1000))]).unwrap();
            if is_deleted {
                cluster.write(1, &[del("lock")]).unwrap();
            }
            cluster.h.run(millis(2000));
        }
        cluster.h.run(MINUTE * 9);
        assert!((1..=2).all(|i| cluster.h.site(i).table().tombstones() == 1));
        cluster.h.run(MINUTE + millis(1000));
        assert!((1..=2).all(|i| cluster.h.site(i).table().tombstones() == 0));
    }
}

#[test]
fn a_corrected_fast_clock_expires_nothing_on_other_nodes() {
    for seed in effort::sample(100..160) {
        let mut cluster = cluster(seed);
        for _ in 0..=seed % 2 {
            cluster.write(1 + seed as u32 / 20 % 3, &[lease("session", DAY)]).unwrap();
        }
        cluster.h.run(millis(2000));
        isolate(&mut cluster, 2);
        cluster.h.set_clock(2, DAY * 60);
        cluster.restart(2);
        cluster.h.run(millis(seed % 5 * 700));
        cluster.h.heal();
        cluster.h.set_clock(2, DAY);
        cluster.restart(2);
        cluster.h.run(millis(seed % 3 * 300));
        cluster.restart(3);
        cluster.h.run(MINUTE * 2);
        for i in 1..=3 {
            assert!(cluster.get(i, "session").is_some(), "site {i}, seed {seed}");
        }
    }
}

//! State that survives a restart: the incarnation, the Lamport clock, and the members to rejoin
//! through.

use crate::common::{Cluster, secs};
use bruit_proto::Duration;
use bruit_swim::{Config, Event, Profile, Status};

/// Returns a converged cluster of `n` nodes with persistence enabled.
fn persistent_cluster(n: u32, seed: u64) -> Cluster {
    enable_persistence(Cluster::new(n, seed), n)
}

fn enable_persistence(mut c: Cluster, n: u32) -> Cluster {
    (1..=n).for_each(|i| c.restart_from_disk(i));
    c.join_all();
    c.until(secs(10), Cluster::agree).expect("all nodes join");
    c.h.run(secs(5));
    c
}

#[test]
fn a_restart_needs_no_seeds_and_no_refutation() {
    let mut c = persistent_cluster(8, 1);
    let before = c.h.site(3).me().incarnation;
    for generation in 1..=3 {
        c.restart_from_disk(3);
        assert!(c.h.site(3).me().incarnation > before, "restart {generation}");
        c.until(secs(5), Cluster::agree).unwrap_or_else(|| {
            panic!("restart {generation} did not rejoin through its stored members")
        });
        assert_eq!(c.h.site(3).counters().refutations, 0, "restart {generation}");
        c.h.run(secs(5));
    }
    assert!((1..=8).all(|i| c.h.site(i).counters().declared_dead == 0));
}

/// Models a power failure of all nodes, after which only the disks hold any membership.
#[test]
fn entire_cluster_restarts_without_seeds() {
    let mut c = persistent_cluster(12, 2);
    (1..=12).for_each(|i| c.h.kill(i));
    (1..=12).for_each(|i| c.restart_from_disk(i));
    c.until(secs(20), Cluster::agree).expect("all nodes rejoin");
}

/// The nodes declared each other dead before they stopped, but must still have stored each other's
/// addresses.
#[test]
fn partitioned_nodes_rejoin_after_restarting() {
    let mut c = persistent_cluster(2, 3);
    c.h.cut(1, 2);
    c.h.cut(2, 1);
    c.until(secs(60), |c| c.sees(1, 2) == Some(Status::Dead) && c.sees(2, 1) == Some(Status::Dead))
        .expect("each declares the other dead");
    c.h.run(secs(5));
    c.h.heal();
    (1..=2).for_each(|i| c.restart_from_disk(i));
    c.until(secs(10), Cluster::agree).expect("the nodes rejoin");
}

/// Each half runs for a minute while the other is down, and must keep the other half's addresses.
#[test]
fn halves_that_restart_at_different_times_rejoin() {
    let mut c = persistent_cluster(4, 9);
    let (all, first, second) = ([1, 2, 3, 4], [1, 2], [3, 4]);
    all.iter().for_each(|i| c.h.kill(*i));
    for half in [first, second] {
        half.iter().for_each(|i| c.restart_from_disk(*i));
        c.h.run(secs(60));
        let [one, other] = half;
        assert_eq!(c.sees(one, other), Some(Status::Alive));
        let others = all.iter().filter(|i| !half.contains(i));
        assert!(
            others.clone().all(|i| c.sees(one, *i) == Some(Status::Dead)),
            "the other half is listed as dead"
        );
        if half == first {
            half.iter().for_each(|i| c.h.kill(*i));
        }
    }
    first.iter().for_each(|i| c.restart_from_disk(*i));
    c.until(secs(15), Cluster::agree).expect("all nodes rejoin");
}

/// A restarted node does not know the status of its restored members, so it must not gossip them as
/// dead.
#[test]
fn restarted_node_does_not_accuse_restored_members() {
    let mut c = persistent_cluster(6, 10);
    for other in 2..=6 {
        c.h.cut(1, other);
        c.h.cut(other, 1);
    }
    c.restart_from_disk(1);
    c.h.run(bruit_proto::Duration::from_millis(500));
    assert!((2..=6).all(|i| c.sees(1, i) == Some(Status::Dead)
        && c.h.site(1).member(c.id(i)).is_some_and(|m| m.is_restored())));
    c.h.heal();
    c.until(secs(10), Cluster::agree).expect("the restarted node rejoins");
    assert!((2..=6).all(|i| c.h.site(i).counters().refutations == 0
        && !c.h.site(1).member(c.id(i)).unwrap().is_restored()));
}

#[test]
fn leave_during_downtime_is_learned_after_restart() {
    let mut c = persistent_cluster(5, 11);
    c.h.kill(1);
    c.h.turn(5, |s, cx| s.leave(cx));
    c.h.run(secs(5));
    c.h.kill(5);
    c.restart_from_disk(1);
    c.until(secs(5), |c| c.sees(1, 5) == Some(Status::Left) && c.sees(1, 2) == Some(Status::Alive))
        .expect("the restarted node receives the leave");
}

/// A restored member is listed for the tombstone time, measured across any number of restarts, and
/// is called afterwards too.
#[test]
fn restored_members_are_unlisted_after_the_tombstone_time_and_stay_missing() {
    let config = Config { tombstone: secs(1200), ..Config::of(Profile::Lan) };
    let mut c = enable_persistence(Cluster::of(3, 12, config), 3);
    c.h.kill(3);
    c.h.run(secs(30));
    for generation in 0..5 {
        c.restart_from_disk(1);
        assert_eq!(
            c.sees(1, 3),
            Some(Status::Dead),
            "a node without peers lists all that it misses"
        );
        c.until(secs(5), |c| c.sees(1, 2) == Some(Status::Alive)).expect("the node rejoins");
        assert_eq!(c.sees(1, 3), (generation < 3).then_some(Status::Dead), "restart {generation}");
        c.h.run(secs(500));
    }
    assert!(c.h.site(1).missing().contains(c.id(3)));
    c.h.turn(2, |s, cx| s.force_leave(cx, "n3", false))
        .expect("a missing member can be removed at any age");
    c.h.run(secs(5));
    assert_eq!(c.h.disk(1).len(), 1 + 1, "the local node and the live peer");
}

#[test]
fn restored_member_can_be_force_left() {
    let mut c = persistent_cluster(3, 13);
    [1, 2, 3].into_iter().for_each(|i| c.h.kill(i));
    c.restart_from_disk(1);
    c.h.turn(1, |s, cx| s.force_leave(cx, "n3", false)).expect("a restored member is known");
    assert_eq!(c.sees(1, 3), Some(Status::Left));
    c.h.turn(1, |s, cx| s.force_leave(cx, "n2", true)).expect("a restored member is known");
    assert_eq!(c.sees(1, 2), None);
}

#[test]
fn left_member_is_not_persisted_but_can_rejoin() {
    let mut c = persistent_cluster(4, 4);
    c.h.turn(4, |s, cx| s.leave(cx));
    c.until(secs(5), |c| c.sees(1, 4) == Some(Status::Left)).expect("the leave is seen");
    c.h.run(secs(5));
    assert_eq!(c.h.disk(1).len(), 1 + 2, "the local node and two peers");
    c.restart_from_disk(4);
    assert!(
        c.h.site(4).me().incarnation
            > c.h.site(1).member(c.id(4)).expect("the tombstone is retained").incarnation,
        "the new incarnation supersedes the leave"
    );
    c.until(secs(5), Cluster::agree).expect("the node rejoins without seeds");
}

/// A force-leave after a restart has a higher Lamport time than the earlier ones.
#[test]
fn lamport_clock_survives_restart() {
    let mut c = persistent_cluster(3, 5);
    for _ in 0..4 {
        c.h.turn(1, |s, cx| s.force_leave(cx, "n3", false)).expect("the member is known");
        c.until(secs(10), |c| c.sees(1, 3) == Some(Status::Alive)).expect("the member refutes");
    }
    let intent_time = c.h.site(1).member(c.id(3)).expect("the member is known").intent;
    c.h.run(secs(5));
    c.restart_from_disk(1);
    c.until(secs(5), Cluster::agree).expect("the restarted node rejoins");
    c.h.turn(1, |s, cx| s.force_leave(cx, "n3", false)).expect("the member is known");
    assert!(c.h.site(1).member(c.id(3)).expect("the member is known").intent > intent_time);
}

/// Frequent changes are written in batches, and nothing is written while nothing changes.
#[test]
fn writes_are_batched_and_stop_when_idle() {
    let mut c = persistent_cluster(5, 6);
    let quiet = c.h.disk(1).clone();
    c.h.record();
    c.h.run(secs(60));
    assert_eq!(c.h.disk(1), &quiet);
    for i in 0..50 {
        let tags = [("k", i.to_string())].into_iter().collect();
        c.h.turn(2, |s, cx| s.set_tags(cx, tags)).expect("the tags are valid");
        c.h.run(Duration::from_millis(100));
    }
    c.h.run(secs(5));
    let now = c.h.site(1).member(c.id(2)).expect("the member is known").record.digest();
    c.restart_from_disk(1);
    c.until(secs(5), Cluster::agree).expect("the restarted node rejoins");
    assert_eq!(c.h.site(1).member(c.id(2)).expect("the member is known").record.digest(), now);
}

#[test]
fn failed_write_is_counted_and_retried() {
    let mut c = persistent_cluster(4, 7);
    c.h.break_disk(2, true);
    let tags = [("k", "v")].into_iter().collect();
    c.h.turn(1, |s, cx| s.set_tags(cx, tags)).expect("the tags are valid");
    c.h.run(secs(10));
    assert!(c.h.site(2).counters().unsaved > 0);
    c.h.break_disk(2, false);
    c.h.run(secs(5));
    let (old, new) = (c.h.disk(2).clone(), c.h.disk(3).clone());
    let members = old.iter().filter(|row| row.0.len() > 2);
    assert_eq!(
        members.filter(|row| new.get(row.0) == Some(row.1)).count(),
        2,
        "both disks hold the current records of nodes 1 and 4"
    );
}

/// Truncates each row in turn. The node counts it as unreadable and still rejoins.
#[test]
fn unreadable_rows_are_counted_and_skipped() {
    let mut c = persistent_cluster(4, 8);
    for row in 0..c.h.disk(2).len() {
        let mut disk = c.h.disk(2).clone();
        disk.values_mut().nth(row).expect("the row exists").pop();
        c.restart_with(2, disk);
        assert_eq!(c.h.site(2).counters().unreadable, 1, "row {row}");
        c.until(secs(5), Cluster::agree).unwrap_or_else(|| panic!("row {row}"));
        assert!(!c.h.events(2).contains(&Event::NameTaken));
        c.h.run(secs(5));
    }
}

#[test]
fn last_peers_that_left_or_were_removed_are_not_restored_as_dead() {
    let mut c = persistent_cluster(4, 14);
    [2, 3].into_iter().for_each(|i| c.h.kill(i));
    c.h.turn(4, |s, cx| s.leave(cx));
    c.h.run(secs(1));
    c.h.kill(4);
    c.h.run(secs(60));
    c.h.turn(1, |s, cx| s.force_leave(cx, "n2", false)).expect("the member is known");
    c.h.turn(1, |s, cx| s.force_leave(cx, "n3", true)).expect("the member is known");
    for _ in 0..2 {
        c.h.run(secs(5));
        c.restart_from_disk(1);
        assert_eq!((c.h.site(1).members().count(), c.h.site(1).counters().unreadable), (1, 0));
    }
}

#[test]
fn last_peer_that_left_is_still_a_join_contact() {
    let mut c = persistent_cluster(2, 15);
    c.h.turn(2, |s, cx| s.leave(cx));
    c.h.run(secs(5));
    c.h.kill(2);
    c.restart_from_disk(1);
    assert_eq!(c.sees(1, 2), None);
    c.restart(2);
    c.until(secs(10), Cluster::agree).expect("the node rejoins through the stored address");
}

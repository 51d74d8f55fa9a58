//! Handing data over before a leave.

use crate::common::{Cluster, millis, put};
use bruit_kv::{Config, HandoverState, Kv, Outlook, Refused};
use bruit_proto::{Change, Duration, PeerId, Protocol, Restored};

const TIMEOUT: Duration = Duration::from_secs(8);

/// Site `i` writes 300 keys that no other site receives.
fn write_unreplicated(cluster: &mut Cluster, i: u32, sites: u32) {
    (1..=sites).for_each(|other| cluster.h.cut(i, other));
    cluster
        .write(i, &(0..300).map(|key| put(&format!("{i}/{key}"), "1")).collect::<Vec<_>>())
        .unwrap();
    cluster.h.run(millis(50));
}

fn hand_over(cluster: &mut Cluster, i: u32) -> Option<HandoverState> {
    cluster.h.turn(i, |kv, cx| kv.hand_over(cx, TIMEOUT));
    cluster
        .h
        .run_until(TIMEOUT * 2, |h| h.site(i).handover().state() != Some(HandoverState::Running));
    cluster.h.site(i).handover().state()
}

fn keys_on_disk(cluster: &Cluster, i: u32, prefix: &str) -> usize {
    let kv =
        Kv::new(PeerId(0), Default::default(), Restored::new(cluster.h.disk(i).clone())).unwrap();
    kv.table().scan(prefix, None).count()
}

#[test]
fn a_handover_ends_when_a_peer_has_persisted_everything() {
    for loss_ppm in [0, 100_000] {
        let mut cluster = Cluster::new(2, 50, loss_ppm);
        write_unreplicated(&mut cluster, 1, 2);
        cluster.h.heal();
        assert_eq!(hand_over(&mut cluster, 1), Some(HandoverState::Complete));
        assert_eq!(keys_on_disk(&cluster, 2, "1/"), 300);
        assert_eq!(cluster.write(1, &[put("late", "1")]), Err(Refused::ReplicaUnavailable));
    }
}

#[test]
fn a_handover_fails_without_a_peer_that_can_persist_and_writes_resume() {
    for has_broken_disk in [false, true] {
        let mut cluster = Cluster::new(2, 51, 0);
        write_unreplicated(&mut cluster, 1, 2);
        if has_broken_disk {
            cluster.h.break_disk(2, true);
            cluster.h.heal();
        }
        assert_eq!(hand_over(&mut cluster, 1), Some(HandoverState::Failed));
        cluster.put(1, "late", "1");
    }
}

#[test]
fn a_node_without_a_disk_does_not_drop_what_it_took_over_while_a_member_is_down() {
    let mut cluster = Cluster::starting(2, 55, 0, Config { disk: false, ..Config::default() });
    assert!(cluster.until_converged(millis(20_000)).is_some());
    cluster.put(1, "a", "1");
    assert_eq!(hand_over(&mut cluster, 1), Some(HandoverState::Complete));
    let mut outlook = Outlook::default();
    outlook.failed_members = true;
    cluster.h.kill(1);
    cluster.h.turn(2, |kv, cx| {
        kv.links_mut().set_outlook(outlook);
        kv.on_peer(cx, PeerId(1), Change::Left);
    });
    cluster.h.declare_down(1);
    assert_eq!(hand_over(&mut cluster, 2), Some(HandoverState::Failed));
}

#[test]
fn a_handover_ends_although_checksums_never_match() {
    let mut cluster = Cluster::new(2, 53, 0);
    // Site 1 refuses entries from another century, so every range differs permanently.
    cluster.h.set_clock(2, Duration::from_secs(200 * 366 * 24 * 3600));
    cluster
        .write(2, &(0..200).map(|key| put(&format!("2/{key}"), "1")).collect::<Vec<_>>())
        .unwrap();
    write_unreplicated(&mut cluster, 1, 2);
    cluster.h.heal();
    assert_eq!(
        (hand_over(&mut cluster, 1), keys_on_disk(&cluster, 2, "1/")),
        (Some(HandoverState::Complete), 300)
    );
    assert_eq!(cluster.h.site(1).table().len(), 300);
}

#[test]
fn nodes_that_leave_together_do_not_rely_on_each_other() {
    for stays in 1..=3 {
        let mut cluster = Cluster::new(3, 54, 0);
        let leaving: Vec<u32> = (1..=3).filter(|i| *i != stays).collect();
        leaving.iter().for_each(|i| write_unreplicated(&mut cluster, *i, 3));
        cluster.h.heal();
        leaving.iter().for_each(|i| cluster.h.cut(*i, stays));
        leaving.iter().for_each(|i| cluster.h.turn(*i, |kv, cx| kv.hand_over(cx, TIMEOUT)));
        cluster.h.run(millis(4000));
        assert_eq!(cluster.h.site(leaving[1]).handover().state(), Some(HandoverState::Running));
        cluster.h.heal();
        let is_complete = |kv: &Kv| kv.handover().state() == Some(HandoverState::Complete);
        assert!(
            cluster
                .h
                .run_until(millis(4000), |h| leaving.iter().all(|i| is_complete(h.site(*i))))
                .is_some()
        );
        assert_eq!(keys_on_disk(&cluster, stays, ""), 600);
    }
}

#[test]
fn a_member_with_another_database_takes_nothing_over() {
    let mut cluster = Cluster::starting(2, 56, 0, Config::default());
    cluster.h.cut(1, 2);
    cluster.h.cut(2, 1);
    for i in [1, 2] {
        cluster.h.turn(i, |kv, cx| kv.merge(cx));
        cluster.put(i, &format!("of/{i}"), "1");
    }
    cluster.h.run(millis(120_000));
    cluster.h.heal();
    cluster.h.run(millis(20_000));
    assert_eq!(cluster.h.site(1).links().conflicting_peers().count(), 1);
    assert_eq!(hand_over(&mut cluster, 1), Some(HandoverState::Failed));
}

#[test]
fn an_incomplete_copy_stays_if_it_may_be_the_last() {
    let mut cluster = Cluster::new(2, 57, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(10_000));
    cluster.h.kill(1);
    let mut rows = cluster.h.disk(2).clone();
    rows.insert(vec![bruit_kv::DAMAGE_KEY], Vec::new());
    cluster.restart_with(2, Restored::new(rows));
    assert_eq!(hand_over(&mut cluster, 2), Some(HandoverState::Failed));
    cluster.restart(1);
    assert_eq!(hand_over(&mut cluster, 2), Some(HandoverState::Complete));
}

#[test]
fn the_last_node_has_nothing_to_hand_over() {
    let mut cluster = Cluster::new(1, 52, 0);
    cluster.put(1, "a", "1");
    assert_eq!(hand_over(&mut cluster, 1), Some(HandoverState::Complete));
}

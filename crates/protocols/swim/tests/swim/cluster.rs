//! Whole-cluster behaviour of SWIM in the protocol harness, without a node or the wire codec.

use crate::common::{Cluster, secs};
use crate::effort;
use bruit_proto::harness::Links;
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Record, Tags};
use bruit_swim::{Event, Message, Status, Update};
use std::sync::Arc;

#[test]
fn views_converge_after_joins() {
    let mut c = Cluster::new(16, 1);
    c.join_all();
    let took = c.until(secs(5), Cluster::agree).expect("views converge");
    assert!(took < secs(1), "{took:?}");
}

#[test]
fn only_the_crashed_member_is_declared_dead() {
    let mut c = Cluster::joined(16, 2);
    c.h.kill(5);
    let took = c.until(secs(8), |c| c.all_see(5, Status::Dead)).expect("the crash is detected");
    assert!(took < secs(6), "{took:?}");
    c.h.run(secs(20));
    assert!((1..=16).filter(|i| *i != 5).all(|i| c.all_see(i, Status::Alive)));
}

/// Half of a large cluster is partitioned away, so thousands of suspicions start and expire at the
/// same time.
#[test]
fn node_survives_thousands_of_simultaneous_deaths() {
    let many = effort::sample_or(2_050, 5_050);
    let mut c = Cluster::joined(2, 4);
    let by = c.id(2);
    let origin = Origin { peer: Some(by), path: Path::new(by.0, None) };
    let mut deliver =
        |update| c.h.turn(1, |s, cx| s.on_message(cx, origin, Message::Update(update)));
    for i in 0..many {
        let record = Record::new(
            &format!("far-{i}"),
            i,
            vec![([10, 9, (i >> 8) as u8, i as u8], 7946).into()],
            Tags::default(),
        );
        let record = Arc::new(record.expect("the record is valid"));
        let peer = record.id();
        deliver(Update::Alive { incarnation: 1, record });
        deliver(Update::Suspect { peer, incarnation: 1, accusers: vec![by] });
    }
    let gone = |c: &Cluster| c.h.site(1).members().filter(|m| m.is_live()).count() == 2;
    c.until(secs(120), gone).expect("all are declared dead");
    assert!(c.h.site(1).counters().declared_dead > many / 2, "{:?}", c.h.site(1).counters());
}

#[test]
fn a_restart_replaces_its_predecessor_at_once() {
    let mut c = Cluster::joined(8, 3);
    c.h.kill(3);
    c.restart(3);
    c.join(3);
    let took = c.until(secs(2), Cluster::agree).expect("the restarted node rejoins");
    assert!(took < secs(1), "{took:?}");
    assert!(c.h.site(1).members().all(|m| m.status == Status::Alive));
}

/// A probe of the previous process times out, which must not cause a suspicion of the restarted
/// one.
#[test]
fn restarted_node_is_not_suspected_for_earlier_probes() {
    for tenths in 0..30 {
        let mut c = Cluster::joined(6, 40 + tenths);
        c.h.kill(3);
        c.h.run(Duration::from_millis(100 * tenths));
        c.restart(3);
        c.join(3);
        c.until(secs(2), Cluster::agree).expect("the restarted node rejoins");
        (1..=6).for_each(|i| drop(c.h.events(i)));
        c.h.run(secs(4));
        let accused: Vec<_> = (1..=6)
            .flat_map(|i| c.h.events(i))
            .filter(|e| matches!(e, Event::Suspected { .. }))
            .collect();
        assert!(accused.is_empty(), "restarted after {tenths} tenths: {accused:?}");
    }
}

#[test]
fn graceful_leave_marks_the_member_left() {
    let mut c = Cluster::joined(8, 4);
    c.h.turn(2, |s, cx| s.leave(cx));
    c.until(secs(2), |c| c.all_see(2, Status::Left)).expect("all nodes see the leave");
    assert!(c.h.events(2).contains(&Event::Gone));
    c.h.kill(2);
    c.h.run(secs(20));
    assert!(c.all_see(2, Status::Left));
}

/// The leave is sent again before the first ack can arrive.
#[test]
fn a_leave_takes_one_round_trip_on_long_links() {
    let one_way = Duration::from_millis(70);
    let mut c = Cluster::linked(3, 4, Links { delay: (one_way, one_way), ..Links::default() });
    c.join_all();
    c.until(secs(10), Cluster::agree).expect("all nodes join");
    c.h.turn(2, |s, cx| s.leave(cx));
    c.h.run(3 * one_way);
    assert!(c.h.events(2).contains(&Event::Gone));
}

#[test]
fn partition_heals_automatically() {
    let mut c = Cluster::joined(8, 5);
    for a in 1..=3 {
        for b in 4..=8 {
            c.h.cut(a, b);
            c.h.cut(b, a);
        }
    }
    c.h.run(secs(60));
    assert!((4..=8).all(|b| c.sees(1, b) == Some(Status::Dead)));
    c.h.heal();
    let took = c
        .until(secs(20), |c| (1..=8).all(|i| c.all_see(i, Status::Alive)))
        .expect("the partition heals");
    assert!(took < secs(10), "{took:?}");
}

#[test]
fn tags_reach_all_members() {
    let mut c = Cluster::joined(8, 6);
    let tags: Tags = [("role", "web")].into_iter().collect();
    c.h.turn(4, |s, cx| s.set_tags(cx, tags)).unwrap();
    c.until(secs(1), Cluster::agree).expect("all nodes receive the tags");
    let seen = c.h.site(1).member(PeerId::named("n4")).unwrap();
    assert_eq!(seen.record.tags().get("role"), Some("web"));
}

#[test]
fn force_leave_removes_dead_members_and_live_ones_refute() {
    let mut c = Cluster::joined(6, 7);
    c.h.kill(6);
    c.until(secs(10), |c| c.all_see(6, Status::Dead)).unwrap();
    c.h.turn(1, |s, cx| s.force_leave(cx, "n6", true)).unwrap();
    c.until(secs(3), |c| (1..=5).all(|i| c.sees(i, 6).is_none())).expect("pruned everywhere");
    c.h.turn(1, |s, cx| s.force_leave(cx, "n5", false)).unwrap();
    c.until(secs(5), |c| c.all_see(5, Status::Alive) && c.agree()).expect("the member refutes");
    assert!(c.h.turn(1, |s, cx| s.force_leave(cx, "nobody", false)).is_err());
}

#[test]
fn packet_loss_causes_no_lasting_false_deaths() {
    let mut c = Cluster::lossy(24, 9, 50_000);
    c.join_all();
    c.until(secs(10), Cluster::agree).expect("views converge");
    for _ in 0..60 {
        c.h.run(secs(10));
        assert!((1..=24).all(|i| !c.all_see(i, Status::Dead)));
    }
    assert!((1..=24).all(|i| c.h.site(i).members().all(|m| m.status != Status::Dead)));
}

/// A restarted node that has not learned its previous incarnation starts at the same one.
#[test]
fn restart_at_the_same_incarnation_raises_it() {
    let mut c = Cluster::joined(6, 8);
    let (id, held) = (c.id(4), c.h.site(1).member(c.id(4)).unwrap().clone());
    c.h.kill(4);
    c.restart(4);
    assert_eq!(c.h.site(4).me().incarnation, held.incarnation);
    // The new record reaches a member before the node has joined.
    let mine =
        Update::Alive { incarnation: held.incarnation, record: c.h.site(4).me().record.clone() };
    let origin = Origin { peer: Some(c.id(2)), path: Path::new(c.id(2).0, None) };
    c.h.turn(1, |s, cx| s.on_message(cx, origin, Message::Update(mine)));
    c.until(secs(2), |c| c.h.site(4).me().incarnation > held.incarnation)
        .expect("the restarted node raises its incarnation");
    c.join(4);
    c.until(secs(3), Cluster::agree).expect("views converge");
    assert_ne!(c.h.site(1).member(id).unwrap().record.session(), held.record.session());
}

/// One side receives the leave and the other declares the member dead. After healing, returning
/// members are sent the leave.
#[test]
fn leave_during_a_partition_reaches_all_after_healing() {
    for seed in effort::sample(0..10) {
        let mut c = Cluster::joined(8, 30 + seed);
        for (a, b) in (1..=3).flat_map(|a| (4..=8).map(move |b| (a, b))) {
            c.h.cut(a, b);
            c.h.cut(b, a);
        }
        c.h.run(secs(seed));
        c.h.turn(8, |s, cx| s.leave(cx));
        c.h.run(secs(4));
        c.h.kill(8);
        c.h.run(secs(60));
        assert_eq!((c.sees(1, 8), c.sees(4, 8)), (Some(Status::Dead), Some(Status::Left)));
        c.h.heal();
        c.until(secs(30), |c| c.all_see(8, Status::Left))
            .unwrap_or_else(|| panic!("seed {seed}: some nodes list it as dead"));
    }
}

/// After a long pause a node does not send old members in a sync, so no sync corrects a leave that
/// it missed. It suspects the member instead, and gets the tombstone in reply (simulator seed
/// 12184).
#[test]
fn leave_missed_during_a_pause_is_learned_on_accusing() {
    for seed in effort::sample(0..10) {
        let mut c = Cluster::joined(6, 50 + seed);
        (2..=6).for_each(|i| c.h.cut(i, 1));
        c.h.turn(6, |s, cx| s.leave(cx));
        c.h.run(Duration::from_millis(500));
        c.h.kill(6);
        c.h.heal();
        c.h.turn(1, |s, cx| s.on_pause(cx, secs(4 * 3600)));
        assert_eq!(c.sees(1, 6), Some(Status::Alive));
        c.h.run(secs(60));
        assert!(c.all_see(6, Status::Left), "seed {seed}: {:?}", c.sees(1, 6));
    }
}

/// Streams are buffered during a pause, like datagrams. The joiner may have stopped long ago and
/// been removed by all other nodes (simulator seed 7823803). A joiner that is still running must
/// become known to all.
#[test]
fn join_buffered_during_a_pause_spreads_only_if_the_joiner_runs() {
    for keeps_running in [false, true] {
        let mut c = Cluster::joined(7, 70);
        c.h.turn(7, |s, cx| s.leave(cx));
        c.until(secs(3), |c| c.all_see(7, Status::Left)).unwrap();
        c.restart(7);
        for i in 2..=6 {
            c.h.cut(7, i);
            c.h.cut(1, i);
        }
        c.h.turn(1, |s, cx| s.on_pause(cx, secs(4 * 3600)));
        c.join(7);
        c.h.run(Duration::from_millis(100));
        if keeps_running {
            c.h.heal();
            c.until(secs(5), Cluster::agree).expect("all nodes see the joiner");
        } else {
            c.h.kill(7);
            c.h.heal();
            c.h.run(secs(1));
            assert!(c.all_see(7, Status::Left), "a stale join was gossiped");
        }
    }
}

/// A node that has left but still runs informs the members that missed its leave.
#[test]
fn left_node_answers_pings_with_its_leave() {
    let mut c = Cluster::joined(6, 9);
    for other in 1..=5 {
        c.h.cut(6, other);
    }
    c.h.turn(6, |s, cx| s.leave(cx));
    c.h.run(secs(4));
    c.h.heal();
    c.until(secs(8), |c| c.all_see(6, Status::Left)).expect("all nodes see the leave");
}

/// A member that missed the leave would take any reply as a sign of life, so every reply carries
/// the leave.
#[test]
fn every_reply_of_a_left_node_carries_its_leave() {
    let mut c = Cluster::joined(6, 9);
    (2..=6).for_each(|i| c.h.cut(i, 1));
    c.h.turn(4, |s, cx| s.leave(cx));
    c.h.run(secs(1));
    c.h.heal();
    assert_eq!(c.sees(1, 4), Some(Status::Alive));
    let (origin, target) =
        (Origin { peer: Some(c.id(1)), path: Path::new(c.id(1).0, None) }, c.id(4));
    c.h.turn(4, |s, cx| s.on_message(cx, origin, Message::PingReq { seq: 1, target }));
    c.until(Duration::from_millis(20), |c| c.sees(1, 4) == Some(Status::Left))
        .expect("the first reply carries the leave");
}

/// A node whose last peer has died retries its seeds, since one may have restarted.
#[test]
fn node_without_peers_rejoins_through_its_seeds() {
    let mut c = Cluster::joined(2, 10);
    c.h.kill(1);
    c.until(secs(10), |c| c.sees(2, 1) == Some(Status::Dead)).unwrap();
    c.h.run(secs(20));
    c.restart(1);
    let took = c.until(secs(10), Cluster::agree).expect("the nodes reconnect");
    assert!(took < secs(6), "{took:?}");
}

/// Nodes that start during a partition form two clusters, which merge as soon as it heals.
#[test]
fn clusters_formed_at_startup_merge_through_other_seeds() {
    let mut c = Cluster::new(4, 13);
    for (a, b) in [(1, 2), (1, 3), (4, 2), (4, 3)] {
        c.h.cut(a, b);
        c.h.cut(b, a);
    }
    for i in [2, 3, 4] {
        let seeds: Vec<PeerId> =
            [1, 2, 3].into_iter().filter(|s| *s != i).map(|s| PeerId::contact(s.into())).collect();
        c.h.turn(i, |s, cx| s.join(cx, &seeds));
    }
    c.until(secs(3), |c| c.sees(3, 2).is_some() && c.sees(4, 1).is_some())
        .expect("two separate clusters form");
    c.h.heal();
    let took = c.until(secs(60), Cluster::agree).expect("the clusters merge");
    assert!(took < secs(8), "{took:?}");
}

#[test]
fn merge_through_a_periodic_seed_ping_is_reported() {
    let mut c = Cluster::new(4, 14);
    for (joiner, seed) in [(2, 1), (4, 3)] {
        c.h.turn(joiner, |s, cx| s.join(cx, &[PeerId::contact(seed)]));
    }
    c.h.cut(2, 3);
    c.h.run(secs(5));
    c.h.turn(2, |s, cx| s.set_seeds(cx, &[PeerId::contact(3)]));
    c.h.run(secs(200));
    assert!(c.sees(2, 3).is_none() && (1..=4).all(|i| c.h.site(i).merged_with().is_none()));
    c.h.heal();
    c.until(secs(1_800), Cluster::agree).expect("the clusters merge");
    assert_eq!(c.h.site(2).merged_with(), Some(c.h.site(3).me().id()));
}

/// An unknown member may arrive at any incarnation, including `u64::MAX`. Later updates about it
/// must not overflow.
#[test]
fn maximum_incarnation_does_not_overflow() {
    let mut c = Cluster::joined(3, 11);
    let record = std::sync::Arc::new(
        bruit_proto::Record::new("far", 9, vec!["10.9.9.9:1".parse().unwrap()], Tags::default())
            .unwrap(),
    );
    let (peer, by) = (record.id(), c.id(2));
    let origin = Origin { peer: Some(by), path: Path::new(by.0, None) };
    let last = u64::MAX;
    let mut deliver = |update| {
        c.h.turn(1, |s, cx| s.on_message(cx, origin, Message::Update(update)));
        // A verdict takes effect once the member has failed to refute it.
        c.h.run(bruit_proto::Duration::from_millis(310));
        c.h.site(1).member(peer).unwrap().status
    };
    deliver(Update::Alive { incarnation: last, record: record.clone() });
    assert_eq!(deliver(Update::Alive { incarnation: last, record }), Status::Alive);
    assert_eq!(
        deliver(Update::Suspect { peer, incarnation: last, accusers: vec![by] }),
        Status::Suspect
    );
    assert_eq!(deliver(Update::Dead { peer, incarnation: last, by }), Status::Dead);
    assert_eq!(
        deliver(Update::Left { peer, incarnation: last, clock: 1, prune: false }),
        Status::Left
    );
}

/// A joiner that must exceed incarnation `u64::MAX - 1` reaches `u64::MAX`, and later increments
/// saturate.
#[test]
fn node_at_the_maximum_incarnation_survives_an_accusation() {
    let mut c = Cluster::new(2, 12);
    c.join(2);
    c.h.run(bruit_proto::Duration::from_micros(4500));
    let (me, by) = (c.id(2), c.id(1));
    let streams = (0..9).map(bruit_proto::StreamId);
    for stream in streams {
        let origin = Origin { peer: Some(by), path: Path::new(by.0, Some(stream)) };
        c.h.turn(2, |s, cx| {
            s.on_message(cx, origin, Message::StaleIncarnation { incarnation: u64::MAX - 1 })
        });
    }
    assert_eq!(
        c.h.site(2).me().incarnation,
        u64::MAX,
        "the join in progress raised the incarnation"
    );
    let origin = Origin { peer: Some(by), path: Path::new(by.0, None) };
    let accused = Update::Suspect { peer: me, incarnation: u64::MAX, accusers: vec![by] };
    c.h.turn(2, |s, cx| s.on_message(cx, origin, Message::Update(accused)));
    c.h.turn(2, |s, cx| s.set_tags(cx, [("a", "b")].into_iter().collect())).unwrap();
}

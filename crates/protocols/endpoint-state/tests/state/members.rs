//! Tests of endpoint state with membership as the failure detector: no heartbeats, and a checksum
//! in every packet.

use crate::common;
use crate::common::stack::Members;
use crate::common::{World, secs};
use bruit_data_structures::Hlc;
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Protocol, Wire};
use bruit_state::{Breach, Config, Delta, Event, Key, Message, Refused, Schema, Status, Value};
use std::collections::BTreeMap;

/// Hands node 1 a new value of node 3, which node 3 has not written.
fn forge_value(members: &mut Members, key: Key, value: &str, stamp: Option<Hlc>) {
    let held = members.state(1).endpoint(PeerId(3)).unwrap().digest(PeerId(3));
    let values = vec![(key, Value { value: value.into(), version: held.version + 1, stamp })];
    let bad = Delta {
        node: PeerId(3),
        generation: held.generation,
        status: Status::Running,
        above: 0,
        heartbeat: 0,
        end: 0,
        age: 0,
        values,
    };
    let from = Origin { peer: Some(PeerId(3)), path: Path::new(3, None) };
    let message = common::stack::Message::State(Message::Push(bad));
    members.net.turn(1, |node, cx| node.on_message(cx, from, message));
}

fn message_counts(members: &Members) -> (u64, u64, u64) {
    (members.sum(|c| c.syns), members.sum(|c| c.acks), members.sum(|c| c.relayed + c.piggybacked))
}

#[test]
fn equal_states_exchange_only_checksums() {
    let mut members = Members::new(32, 1, 0);
    members.until(30, Members::all_equal).expect("the states converge");
    members.run(5);
    let before = message_counts(&members);
    members.run(600);
    assert_eq!(message_counts(&members), before);
    assert!(Message::Checksum { sum: u64::MAX >> 16 }.size() <= 16);
}

#[test]
fn change_is_pushed_immediately() {
    let mut members = Members::new(64, 2, 0);
    members.until(30, Members::all_equal).expect("the states converge");
    members.run(5);
    let (syns, copies) = (members.sum(|c| c.syns), members.sum(|c| c.relayed + c.piggybacked));
    members.set(9, "load", "0.5");
    let took =
        members.until(5, |m| m.all_have(9, "load", "0.5")).expect("all nodes receive the value");
    assert!(took <= Duration::from_millis(100), "{took:?}");
    members.run(10);
    let (syns, copies) =
        (members.sum(|c| c.syns) - syns, members.sum(|c| c.relayed + c.piggybacked) - copies);
    assert!(syns <= 4 && (63..64 * 5).contains(&copies), "{syns} SYNs, {copies} copies");
}

/// A piggybacked checksum reveals a difference, range checksums locate it, and the range is
/// exchanged.
#[test]
fn exchange_finds_a_difference_without_push() {
    let mut members = Members::with(64, 3, 0, Config { spread: false, ..Config::default() });
    members.until(60, Members::all_equal).expect("the states converge");
    members.set(9, "load", "0.5");
    let took =
        members.until(30, |m| m.all_have(9, "load", "0.5")).expect("all nodes receive the value");
    assert!((secs(1)..secs(12)).contains(&took), "{took:?}");
    members.until(10, Members::all_equal).expect("no other difference remains");
}

#[test]
fn loss_and_partitions_heal() {
    let mut members = Members::new(12, 4, 20);
    for a in 1..=5 {
        (6..=12).for_each(|b| members.partition(a, b));
    }
    members.set(2, "side", "left");
    members.set(9, "side", "right");
    members.set_in(3, "bucket/photos", "n_val", "2");
    members.run(1);
    members.set_in(10, "bucket/photos", "n_val", "3");
    members.run(20);
    members.net.heal();
    members.until(60, Members::all_equal).expect("the states converge");
    assert!(members.all_have(2, "side", "left") && members.all_have(9, "side", "right"));
    assert!(members.all_have_shared("bucket/photos", "n_val", "3"), "the later write wins");
}

/// The state fills thirty packets, so each exchange must continue until all of it has been
/// transferred.
#[test]
fn joining_node_syncs_within_seconds() {
    let mut members = Members::new(8, 5, 0);
    members.kill(8);
    for i in 1..=7 {
        (0..20).for_each(|k| members.set(i, &format!("key-{k}"), &"x".repeat(200)));
    }
    members.run(5);
    members.restart(8, None);
    let took = members.until(20, |m| {
        (1..=7).all(|i| (0..20).all(|k| m.value(8, i, &format!("key-{k}")).is_some()))
    });
    assert!(took.is_some_and(|took| took < secs(8)), "{took:?}");
}

#[test]
fn restart_drops_own_keys_and_keeps_shared_keys() {
    let mut members = Members::new(6, 6, 0);
    members.set(3, "load", "0.5");
    members.set_in(3, "bucket", "n_val", "3");
    members.set_in(3, "bucket", "w", "2");
    members.run(5);
    members.set_in(4, "bucket", "w", "1");
    members.run(5);
    members.kill(3);
    members.run(20);
    assert!(
        members.all_have_shared("bucket", "n_val", "3"),
        "the key is visible while its writer is down"
    );
    members.restart(3, None);
    members.until(20, Members::all_equal).expect("the states converge");
    members.run(5);
    assert!(
        members.all_have_shared("bucket", "n_val", "3")
            && members.all_have_shared("bucket", "w", "1")
    );
    assert!((1..=6).all(|i| members.value(i, 3, "load").is_none()));
    assert!(
        (1..=6).all(|i| members.state(i).get_in("bucket", "n_val").unwrap().writer == PeerId(3))
    );
}

#[test]
fn events_are_emitted_in_order() {
    let mut members = Members::new(3, 7, 0);
    members.run(3);
    let joined = members.net.events(1);
    assert!(
        joined.contains(&Event::Joined(PeerId(2))) && joined.contains(&Event::Alive(PeerId(2)))
    );
    members.set(2, "load", "1");
    members.set(2, "load", "2");
    members.set(2, "load", "2");
    members.kill(3);
    members.run(3);
    let value = |value: &str| Event::Changed {
        node: PeerId(2),
        key: Key::own("load"),
        value: value.into(),
    };
    let events = members.net.events(1);
    assert_eq!(events.last(), Some(&value("2")), "the latest value is always reported: {events:?}");
    assert_eq!(
        events.iter().filter(|e| **e == value("2")).count(),
        1,
        "rewriting the same value is not a change"
    );
    assert!(events.contains(&Event::Dead(PeerId(3))));
}

/// A dead node expires at about the same time everywhere, even on a node that received its state
/// later.
#[test]
fn dead_nodes_expire_everywhere() {
    let mut members = Members::with(5, 8, 0, Config { expire: secs(600), ..Config::default() });
    members.set(5, "load", "1");
    members.run(5);
    members.kill(5);
    members.kill(4);
    members.run(300);
    members.restart(4, None);
    members.net.turn(4, |node, cx| node.on_peer(cx, PeerId(5), Change::Down));
    members.run(20);
    assert_eq!(
        members.value(4, 5, "load").as_deref(),
        Some("1"),
        "a joining node receives the state of dead nodes"
    );
    members.run(500);
    assert!((1..=4).all(|i| members.state(i).endpoint(PeerId(5)).is_none()));
    assert!(members.all_equal());
}

/// Before a writer expires, its successor on the id ring republishes its shared values. That
/// repeats if the successor fails.
#[test]
fn a_shared_value_outlives_its_writer() {
    let mut members = Members::with(5, 18, 5, Config { expire: secs(600), ..Config::default() });
    members.set_in(1, "bucket", "n_val", "3");
    members.run(5);
    members.set_in(4, "bucket", "n_val", "5");
    members.set_in(4, "bucket", "owner", "ops");
    members.run(5);
    for gone in [4, 5, 1] {
        members.kill(gone);
        for _ in 0..80 {
            members.run(10);
            assert!(
                members.all_have_shared("bucket", "n_val", "5")
                    && members.all_have_shared("bucket", "owner", "ops"),
                "without {gone}"
            );
        }
        assert!(
            members
                .up()
                .into_iter()
                .all(|i| members.state(i).endpoint(PeerId(gone.into())).is_none())
        );
    }
    assert!(members.all_equal());
}

#[test]
fn writes_beyond_the_limits_are_refused() {
    let mut members = Members::new(2, 9, 0);
    let mut set = |key: &str, value: &str| members.turn(1, |state, cx| state.set(cx, key, value));
    assert_eq!(set("", "x"), Err(Refused::Name(0)));
    assert_eq!(set(&"k".repeat(65), "x"), Err(Refused::Name(65)));
    assert_eq!(set("k", &"x".repeat(513)), Err(Refused::Value { size: 513, limit: 512 }));
    (0..256).for_each(|i| assert!(set(&format!("k{i}"), "x").is_ok()));
    assert_eq!(set("one more", "x"), Err(Refused::Full));
    assert!(set("k7", "another").is_ok(), "an existing key can still be overwritten");
    members.until(60, Members::all_equal).expect("the states converge");
    assert_eq!(members.state(2).endpoint(PeerId(1)).unwrap().values().len(), 256);
}

fn load() -> BTreeMap<Key, Schema> {
    BTreeMap::from([(
        Key::own("load"),
        Schema::F64 { min: 0.0, max: 100.0, max_change_per_s: Some(50.0) },
    )])
}

/// As in the S3 outage of 20 July 2008, a value may parse and still be nonsense. It must be
/// rejected locally and from peers.
#[test]
fn schema_violations_are_refused_locally_and_dropped_on_receipt() {
    let mut members = Members::with(3, 10, 0, Config { schemas: load(), ..Config::default() });
    members.set(1, "load", "5");
    let refused = members.turn(1, |state, cx| state.set(cx, "load", "500"));
    assert!(
        matches!(refused, Err(Refused::Schema { breach: Breach::Range(_), .. })),
        "{refused:?}"
    );
    let refused = members.turn(1, |state, cx| state.set(cx, "load", "99"));
    assert!(
        matches!(refused, Err(Refused::Schema { breach: Breach::Change { .. }, .. })),
        "{refused:?}"
    );
    members.run(5);
    // Node 3 bypasses its schema.
    forge_value(&mut members, Key::own("load"), "1e300", None);
    assert_eq!(members.value(1, 3, "load"), None);
    let key = Key::own("load");
    assert_eq!(members.state(1).refusals().collect::<Vec<_>>(), [(PeerId(3), &key, 1)]);
    assert_eq!(members.state(1).counters().breaches, 1);
}

/// A timestamp that is a century ahead would win against all later writes.
#[test]
fn value_with_far_future_timestamp_is_dropped() {
    let mut members = Members::new(3, 11, 0);
    members.set_in(1, "bucket", "w", "1");
    members.run(5);
    forge_value(&mut members, Key::shared("bucket", "w"), "9", Some(Hlc(u64::MAX)));
    assert_eq!(members.state(1).counters().too_far, 1);
    members.set_in(2, "bucket", "w", "2");
    members.run(5);
    assert!(members.all_have_shared("bucket", "w", "2"));
}

/// The namespace that is reset fills three packets.
#[test]
fn a_namespace_is_rebuilt_from_peers_at_a_limited_rate() {
    let mut members = Members::new(4, 12, 0);
    for i in 2..=4 {
        (0..16).for_each(|k| members.set_in(i, "bucket", &format!("{i}-{k}"), &"x".repeat(60)));
        members.set_in(i, "other", &format!("{i}"), "y");
    }
    members.until(30, Members::all_equal).expect("the states converge");
    let shared = |m: &Members| m.state(1).shared().cloned().collect::<Vec<_>>();
    let before = shared(&members);
    let writers = members.turn(1, |state, cx| state.reset(cx, "bucket")).unwrap();
    assert_eq!((writers, shared(&members).len()), (3, 3), "other namespaces are unaffected");
    assert!(members.all_equal(), "a reset does not change the digests");
    assert_eq!(
        members.turn(1, |state, cx| state.reset(cx, "bucket")),
        Ok(3),
        "the rebuild is in progress"
    );
    assert_eq!(
        members.turn(1, |state, cx| state.reset(cx, "other")),
        Err(Refused::Rebuilding("bucket".into()))
    );
    let took = members.until(10, |m| m.state(1).rebuilding() == 0).expect("the rebuild finishes");
    assert!(took >= Duration::from_millis(500), "{took:?}");
    assert_eq!(shared(&members), before);
    assert_eq!(
        members.turn(1, |state, cx| state.reset(cx, "")),
        Err(Refused::Namespace(String::new()))
    );
    assert_eq!(
        members.turn(1, |state, cx| state.reset(cx, "bucket")),
        Ok(3),
        "the namespace can be reset again"
    );
}

//! Tests that a removed key disappears on all nodes and is never restored.

use crate::common::stack::Members;
use crate::common::{World, secs};
use bruit_proto::PeerId;
use bruit_state::{Config, Detector, Event, Key, NotRemoved, Refused};

fn remove(members: &mut Members, i: u32, key: &str) {
    members.turn(i, |state, cx| state.remove(cx, key)).expect("the key exists");
}

fn remove_in(members: &mut Members, i: u32, key: &str) -> Result<(), NotRemoved> {
    members.turn(i, |state, cx| state.remove_in(cx, "bucket", key))
}

fn is_absent(members: &Members, of: u32, key: &str) -> bool {
    members.up().into_iter().all(|i| members.value(i, of, key).is_none())
}

fn is_shared_absent(members: &Members, key: &str) -> bool {
    members.up().into_iter().all(|i| members.state(i).get_in("bucket", key).is_none())
}

/// With either detector, peers report only the removal: no restart, and no changes to the other
/// keys.
#[test]
fn removal_propagates_and_keeps_other_keys() {
    for detector in [Detector::Swim, Detector::Both] {
        let mut members = Members::with(8, 31, 0, Config { detector, ..Config::default() });
        members.run(5);
        members.set(3, "load", "0.5");
        members.set(3, "zone", "a");
        members.set_in(3, "bucket", "w", "2");
        members.run(10);
        members.net.events(1);
        remove(&mut members, 3, "load");
        members.until(5, |m| is_absent(m, 3, "load")).expect("the key disappears");
        members.run(20);
        assert!(
            is_absent(&members, 3, "load")
                && members.all_have(3, "zone", "a")
                && members.all_have_shared("bucket", "w", "2")
        );
        let gone = Event::Changed { node: PeerId(3), key: Key::own("load"), value: "".into() };
        assert_eq!(members.net.events(1), [gone], "{detector:?}");
        let repeated = members.turn(3, |state, cx| state.remove(cx, "load"));
        assert_eq!(repeated, Err(NotRemoved::Unknown(Key::own("load"))));
    }
}

#[test]
fn removal_frees_space_immediately() {
    let mut members = Members::new(3, 32, 0);
    let key = |i: u32| format!("key-{i}");
    (0..256).for_each(|i| members.set(1, &key(i), &"x".repeat(200)));
    members.until(60, Members::all_equal).expect("the states converge");
    assert_eq!(members.turn(1, |state, cx| state.set(cx, "more", "x")), Err(Refused::Full));
    members.net.events(2);
    remove(&mut members, 1, &key(7));
    for _ in 0..600 {
        members.net.run(bruit_proto::Duration::from_millis(10));
        assert!(members.value(2, 1, &key(250)).is_some(), "the other keys stay visible throughout");
    }
    members.until(60, |m| is_absent(m, 1, &key(7)) && m.all_equal()).expect("the key disappears");
    assert_eq!(members.net.events(2).len(), 1, "only the removal is reported");
    (0..256).filter(|i| *i != 7).for_each(|i| remove(&mut members, 1, &key(i)));
    (1000..1256).for_each(|i| members.set(1, &key(i), "x"));
    members
        .until(60, |m| m.all_equal() && m.all_have(1, &key(1255), "x"))
        .expect("the states converge");
    assert!((1..=3).all(|i| members.state(i).endpoint(PeerId(1)).unwrap().values().len() == 256));
}

/// Two nodes are partitioned, another crashes, and the writer restarts from its disk. None of that
/// may restore the key.
#[test]
fn removal_survives_partitions_and_crashes() {
    let mut members = Members::new(6, 33, 0);
    members.set(1, "load", "1");
    members.set_in(1, "bucket", "w", "2");
    members.set_in(1, "bucket", "n_val", "3");
    members.run(10);
    for other in [5, 6] {
        (1..=4).for_each(|i| members.partition(i, other));
    }
    remove(&mut members, 1, "load");
    remove_in(&mut members, 1, "w").expect("node 1 wrote the key");
    members.run(5);
    members.restart(4, None);
    members.restart_from_disk(1);
    members.run(5);
    members.net.heal();
    members.until(60, Members::all_equal).expect("the states converge");
    members.run(10);
    assert!(is_absent(&members, 1, "load") && is_shared_absent(&members, "w"));
    assert!(members.all_have_shared("bucket", "n_val", "3"), "the other shared key remains");
    members.restart_from_disk(1);
    members.run(20);
    assert!(is_shared_absent(&members, "w") && members.all_have_shared("bucket", "n_val", "3"));
    members.set_in(1, "bucket", "w", "4");
    members.run(5);
    assert!(members.all_have_shared("bucket", "w", "4"), "the key can be written again");
}

/// Removing a value must not silently expose another node's older value.
#[test]
fn a_shared_key_is_removed_where_it_was_written() {
    let (mut members, key) = (Members::new(4, 34, 0), Key::shared("bucket", "w"));
    assert_eq!(remove_in(&mut members, 1, "w"), Err(NotRemoved::Unknown(key.clone())));
    members.set_in(1, "bucket", "w", "1");
    members.run(5);
    assert_eq!(
        remove_in(&mut members, 3, "w"),
        Err(NotRemoved::Elsewhere { key: key.clone(), writer: PeerId(1) })
    );
    members.set_in(2, "bucket", "w", "2");
    members.run(5);
    assert_eq!(remove_in(&mut members, 2, "w"), Err(NotRemoved::Older { key, writer: PeerId(1) }));
    members.net.events(3);
    remove_in(&mut members, 1, "w").expect("node 1 removes its own hidden value");
    members.run(5);
    assert!(members.all_have_shared("bucket", "w", "2") && members.net.events(3).is_empty());
    remove_in(&mut members, 2, "w").expect("node 2 removes the only remaining value");
    assert!(members.until(5, |m| is_shared_absent(m, "w")).is_some_and(|took| took < secs(1)));
}

/// Ends node 3 with `end`, and checks that each other node reports the loss of its key exactly
/// once.
fn check_vanished_key_is_reported(end: impl Fn(&mut Members)) {
    let mut members = Members::with(3, 35, 0, Config { expire: secs(600), ..Config::default() });
    members.run(5);
    members.set(3, "leader", "yes");
    members.set_in(3, "bucket", "w", "2");
    members.run(10);
    for i in 1..=2 {
        members.net.events(i);
    }
    end(&mut members);
    members.until(900, |m| is_absent(m, 3, "leader")).expect("the key disappears");
    members.run(10);
    for i in 1..=2 {
        let events = members.net.events(i);
        let gone = Event::Changed { node: PeerId(3), key: Key::own("leader"), value: "".into() };
        assert_eq!(
            events.iter().filter(|event| **event == gone).count(),
            1,
            "node {i}: {events:?}"
        );
        let last_shared = events.iter().rev().find_map(|event| match event {
            Event::Changed { key, value, .. } if key.is_shared() => Some(&**value),
            _ => None,
        });
        let current =
            members.state(i).get_in("bucket", "w").map_or("", |shared| &shared.value.value);
        assert_eq!(last_shared.unwrap_or("2"), current, "node {i}: {events:?}");
    }
}

#[test]
fn keys_of_a_pruned_node_are_reported_as_removed() {
    check_vanished_key_is_reported(|members| {
        members.kill(3);
        members.turn(1, |state, cx| state.prune(cx, PeerId(3)));
    });
}

#[test]
fn keys_of_a_restarted_node_are_reported_as_removed() {
    check_vanished_key_is_reported(|members| members.restart(3, None));
}

#[test]
fn keys_of_an_expired_node_are_reported_as_removed() {
    check_vanished_key_is_reported(|members| members.kill(3));
}

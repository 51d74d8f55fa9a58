//! A key that is removed is gone everywhere, and nothing brings it back.

use crate::common::beside::Members;
use crate::common::secs;
use bruit_proto::PeerId;
use bruit_state::{Config, Detector, Event, Key, NotRemoved, Refused};

fn remove(members: &mut Members, i: u32, key: &str) {
    members.turn(i, |state, cx| state.remove(cx, key)).expect("it stands there");
}

fn remove_in(members: &mut Members, i: u32, key: &str) -> Result<(), NotRemoved> {
    members.turn(i, |state, cx| state.remove_in(cx, "bucket", key))
}

fn nobody_has(members: &Members, of: u32, key: &str) -> bool {
    members.up().into_iter().all(|i| members.value(i, of, key).is_none())
}

fn nobody_shows(members: &Members, key: &str) -> bool {
    members.up().into_iter().all(|i| members.state(i).get_in("bucket", key).is_none())
}

/// With each detector; nobody takes it for a restart, and the rest is not told again.
#[test]
fn a_removed_key_is_gone_everywhere_and_nothing_else_is() {
    for detector in [Detector::Swim, Detector::Both] {
        let mut members = Members::with(8, 31, 0, Config { detector, ..Config::default() });
        members.run(5);
        members.set(3, "load", "0.5");
        members.set(3, "zone", "a");
        members.set_in(3, "bucket", "w", "2");
        members.run(10);
        members.net.events(1);
        remove(&mut members, 3, "load");
        members.until(5, |m| nobody_has(m, 3, "load")).expect("it is gone");
        members.run(20);
        assert!(nobody_has(&members, 3, "load") && members.all_have(3, "zone", "a") && members.all_show("bucket", "w", "2"));
        let gone = Event::Changed { node: PeerId(3), key: Key::own("load"), value: "".into() };
        assert_eq!(members.net.events(1), [gone], "{detector:?}");
        let again = members.turn(3, |state, cx| state.remove(cx, "load"));
        assert_eq!(again, Err(NotRemoved::Unknown(Key::own("load"))));
    }
}

#[test]
fn room_is_free_at_once() {
    let mut members = Members::new(3, 32, 0);
    let key = |i: u32| format!("key-{i}");
    (0..256).for_each(|i| members.set(1, &key(i), &"x".repeat(200)));
    members.until(60, Members::all_equal).expect("all of it travels");
    assert_eq!(members.turn(1, |state, cx| state.set(cx, "more", "x")), Err(Refused::Full));
    members.net.events(2);
    remove(&mut members, 1, &key(7));
    for _ in 0..600 {
        members.net.run(bruit_proto::Duration::from_millis(10));
        assert!(members.value(2, 1, &key(250)).is_some(), "what is not removed is there at any time");
    }
    members.until(60, |m| nobody_has(m, 1, &key(7)) && m.all_equal()).expect("it is gone");
    assert_eq!(members.net.events(2).len(), 1, "and nothing else is told");
    (0..256).filter(|i| *i != 7).for_each(|i| remove(&mut members, 1, &key(i)));
    (1000..1256).for_each(|i| members.set(1, &key(i), "x"));
    members.until(60, |m| m.all_equal() && m.all_have(1, &key(1255), "x")).expect("all of it travels");
    assert!((1..=3).all(|i| members.state(i).endpoint(PeerId(1)).unwrap().values().len() == 256));
}

/// Two are cut off, one of them crashes, the writer starts again from its disk: each would bring it back if it could.
#[test]
fn neither_a_partition_nor_a_crash_brings_it_back() {
    let mut members = Members::new(6, 33, 0);
    members.set(1, "load", "1");
    members.set_in(1, "bucket", "w", "2");
    members.set_in(1, "bucket", "n_val", "3");
    members.run(10);
    for other in [5, 6] {
        (1..=4).for_each(|i| members.part(i, other));
    }
    remove(&mut members, 1, "load");
    remove_in(&mut members, 1, "w").expect("it wrote it");
    members.run(5);
    members.restart(4, None);
    members.restart_from_disk(1);
    members.run(5);
    members.net.heal();
    members.until(60, Members::all_equal).expect("views are equal");
    members.run(10);
    assert!(nobody_has(&members, 1, "load") && nobody_shows(&members, "w"));
    assert!(members.all_show("bucket", "n_val", "3"), "what it did not remove is there");
    members.restart_from_disk(1);
    members.run(20);
    assert!(nobody_shows(&members, "w") && members.all_show("bucket", "n_val", "3"));
    members.set_in(1, "bucket", "w", "4");
    members.run(5);
    assert!(members.all_show("bucket", "w", "4"), "it may be written again");
}

/// An older value of somebody else does not come back unsaid.
#[test]
fn a_shared_key_is_removed_where_it_was_written() {
    let (mut members, key) = (Members::new(4, 34, 0), Key::shared("bucket", "w"));
    assert_eq!(remove_in(&mut members, 1, "w"), Err(NotRemoved::Unknown(key.clone())));
    members.set_in(1, "bucket", "w", "1");
    members.run(5);
    assert_eq!(remove_in(&mut members, 3, "w"), Err(NotRemoved::Elsewhere { key: key.clone(), writer: PeerId(1) }));
    members.set_in(2, "bucket", "w", "2");
    members.run(5);
    assert_eq!(remove_in(&mut members, 2, "w"), Err(NotRemoved::Older { key, writer: PeerId(1) }));
    members.net.events(3);
    remove_in(&mut members, 1, "w").expect("its own, which nobody sees");
    members.run(5);
    assert!(members.all_show("bucket", "w", "2") && members.net.events(3).is_empty());
    remove_in(&mut members, 2, "w").expect("the last one");
    assert!(members.until(5, |m| nobody_shows(m, "w")).is_some_and(|took| took < secs(1)));
}

//! What users see of the database, on nodes with virtual time and disks in memory.

use crate::common::{Cluster, del, millis, only_if, put};
use bruit_kit::Version;
use bruit_kv::{Ack, Change, Config, Event, Expected, Kv, Message, Name, Order, Refused, Safe, Stage, Stamp};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Restored};

#[test]
fn what_one_writes_all_have_in_milliseconds() {
    let mut cluster = Cluster::new(40, 1, 0);
    cluster.put(3, "bucket/photos", "n_val=3");
    cluster.h.run(millis(10));
    for i in 1..=40 {
        assert_eq!(cluster.get(i, "bucket/photos").as_deref(), Some("n_val=3"), "at {i}");
    }
}

#[test]
fn what_is_lost_on_the_way_is_found_by_comparing() {
    let mut cluster = Cluster::new(8, 2, 300_000);
    for i in 0..200 {
        cluster.put(1 + i % 8, &format!("key/{}", i % 50), &i.to_string());
        cluster.h.run(millis(1));
    }
    assert!(cluster.until_whole(millis(30_000)).is_some());
    assert_eq!(cluster.h.site(5).base().len(), 50);
    assert_eq!(cluster.get(7, "key/49").as_deref(), Some("199"));
}

#[test]
fn the_writer_may_go_for_good_and_the_value_stays() {
    let mut cluster = Cluster::new(3, 3, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(20));
    cluster.h.kill(1);
    cluster.h.declare_down(1);
    cluster.h.run(millis(20_000));
    assert_eq!(cluster.get(3, "a").as_deref(), Some("1"));
    assert!(cluster.write(2, &[del("a")]).is_ok(), "anybody may delete it");
    cluster.h.run(millis(20));
    assert_eq!(cluster.get(3, "a"), None);
}

#[test]
fn what_was_deleted_while_a_node_was_away_stays_deleted() {
    let mut cluster = Cluster::new(3, 4, 0);
    cluster.put(1, "a", "old");
    cluster.h.run(millis(20));
    let backup = Restored::new(cluster.h.disk(3).clone());
    cluster.h.cut(3, 1);
    cluster.h.cut(3, 2);
    cluster.h.cut(1, 3);
    cluster.h.cut(2, 3);
    cluster.write(1, &[del("a")]).unwrap();
    cluster.put(3, "b", "written in the minority");
    cluster.h.run(millis(5000));
    assert_eq!((cluster.get(2, "a"), cluster.get(3, "a").as_deref()), (None, Some("old")));
    cluster.h.heal();
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert_eq!((cluster.get(3, "a"), cluster.get(1, "b").is_some()), (None, true));
    // Neither does an old backup bring it back.
    cluster.restart_with(3, backup);
    cluster.h.run(millis(5000));
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert_eq!((1..=3).map(|i| cluster.get(i, "a")).collect::<Vec<_>>(), [None, None, None]);
}

#[test]
fn a_restart_loses_nothing_that_was_acknowledged() {
    let mut cluster = Cluster::new(1, 5, 0);
    let written = cluster.write_safely(1, put("a", "1"), 1);
    assert!(matches!(written, Some(Event::Written { safe: Safe { disks: 1, memories: 0 }, done: true, .. })), "{written:?}");
    let stamp = cluster.put(1, "b", "never safe");
    cluster.restart(1);
    assert_eq!((cluster.get(1, "a").as_deref(), cluster.get(1, "b")), (Some("1"), None));
    assert!(cluster.put(1, "b", "again") > stamp, "no stamp is used twice");
}

/// Whatever moment it crashes, and though the disk had lost it before.
#[test]
fn the_disk_has_all_of_a_write_or_nothing() {
    let mut cluster = Cluster::new(1, 19, 0);
    let large = "x".repeat(150_000);
    let keys = ["a", "b", "c", "d", "e"];
    cluster.h.break_disk(1, true);
    // What changes again keeps its place before the others.
    cluster.put(1, "d", &large);
    cluster.write(1, &keys.map(|key| put(key, &large))).unwrap();
    let (mut rows, mut seen) = (usize::MAX, Vec::new());
    for i in 0..30_000 {
        cluster.h.run(Duration::from_micros(100));
        if i == 20_000 {
            cluster.h.break_disk(1, false);
        }
        let disk = cluster.h.disk(1);
        if std::mem::replace(&mut rows, disk.len()) != rows {
            let kv = Kv::new(PeerId(1), Default::default(), Restored::new(disk.clone())).unwrap();
            seen.push(kv.base().len());
        }
    }
    assert_eq!(
        (seen.first(), seen.last(), seen.iter().all(|rows| [0, 5].contains(rows))),
        (Some(&0), Some(&5), true),
        "{seen:?}"
    );
}

#[test]
fn a_write_may_wait_for_other_disks() {
    let mut cluster = Cluster::new(5, 6, 100_000);
    let written = cluster.write_safely(2, put("a", "1"), 3);
    assert!(matches!(written, Some(Event::Written { done: true, safe, .. }) if safe.disks >= 3), "{written:?}");
    let with_it = (1..=5).filter(|i| cluster.h.disk(*i).len() > 2).count();
    assert!(with_it >= 3, "{with_it} disks");
    (3..=5).for_each(|i| cluster.h.break_disk(i, true));
    let written = cluster.write_safely(2, put("a", "2"), 3);
    assert!(matches!(written, Some(Event::Written { done: false, safe, .. }) if safe.disks == 2), "{written:?}");
}

#[test]
fn a_new_node_is_read_when_it_has_all() {
    let mut cluster = Cluster::new(3, 7, 0);
    cluster.h.kill(3);
    for i in 0..2000 {
        cluster.put(1 + i % 2, &format!("key/{i}"), "some value or other");
        cluster.h.run(millis(1));
    }
    cluster.restart_with(3, Restored::default());
    assert_eq!(cluster.h.site(3).get("key/1"), Err(Refused::NotWhole));
    assert_eq!(cluster.write(3, &[put("x", "")]), Err(Refused::NotWhole));
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(3).base().len(), 2000);
}

#[test]
fn writes_may_depend_on_what_is_there() {
    let mut cluster = Cluster::new(1, 8, 0);
    let refused = cluster.write(1, &[only_if(put("a", "1"), Expected::Version(Default::default()))]);
    assert_eq!(refused, Err(Refused::Changed("a".into(), None)));
    cluster.write(1, &[only_if(put("a", "1"), Expected::Nothing)]).unwrap();
    let stamp = cluster.h.site(1).get("a").unwrap().unwrap().stamp();
    let both = [put("b", "1"), only_if(put("a", "2"), Expected::Nothing)];
    assert_eq!(cluster.write(1, &both), Err(Refused::Changed("a".into(), Some(stamp))));
    assert_eq!(cluster.get(1, "b"), None, "all or nothing");
    assert_eq!(cluster.write(1, &[put("b", "1"), del("a"), put("b", "2")]), Err(Refused::Twice("b".into())));
    cluster.write(1, &[only_if(del("a"), Expected::Version(stamp))]).unwrap();
    assert_eq!(cluster.write(1, &[del("a")]), Err(Refused::Unknown("a".into())));
}

#[test]
fn values_with_an_end_go_everywhere_and_leave_nothing() {
    let mut cluster = Cluster::new(4, 9, 0);
    let mut lease = put("lease", "mine");
    lease.ttl = Some(millis(3000));
    cluster.write(1, &[lease]).unwrap();
    cluster.h.run(millis(2900));
    assert!(cluster.get(4, "lease").is_some());
    cluster.h.run(millis(200));
    assert!((1..=4).all(|i| cluster.get(i, "lease").is_none()));
    cluster.h.run(millis(700_000));
    assert!((1..=4).all(|i| cluster.h.site(i).base().gone() == 0 && cluster.h.site(i).base().bytes() == 0));
}

/// A call may find that a value has ended before the timer does.
#[test]
fn what_ended_is_told_also_when_the_call_is_refused() {
    let mut cluster = Cluster::new(1, 22, 0);
    // A node counts in whole milliseconds, and its timer from the moment of the write.
    cluster.h.run(Duration::from_micros(700));
    cluster.write(1, &[Order { ttl: Some(millis(3300)), ..put("lease", "mine") }]).unwrap();
    cluster.h.run(millis(3298));
    while cluster.get(1, "lease").is_some() {
        cluster.h.run(Duration::from_micros(100));
        cluster.h.events(1);
        assert_eq!(cluster.write(1, &[del("another")]).unwrap_err(), Refused::Unknown("another".into()));
    }
    let told = cluster.h.events(1);
    assert!(matches!(told[..], [Event::Changed(_)]), "{told:?}");
}

/// Its clock was ahead by eleven minutes when it wrote this, and is right again.
#[test]
fn a_value_lasts_no_longer_if_the_clock_is_set_back() {
    let mut ahead = Cluster::new(1, 18, 0);
    ahead.h.run(millis(700_000));
    ahead.write(1, &[Order { ttl: Some(millis(3000)), ..put("lease", "mine") }]).unwrap();
    ahead.h.run(millis(100));
    let disk = Restored::new(ahead.h.disk(1).clone());
    let mut cluster = Cluster::new(1, 18, 0);
    cluster.restart_with(1, disk);
    cluster.h.run(millis(2800));
    assert!(cluster.get(1, "lease").is_some());
    cluster.h.run(millis(200));
    assert_eq!(cluster.get(1, "lease"), None);
}

/// It writes at once, and ends before its disk has anything of that: others may have heard of it.
#[test]
fn a_process_whose_clock_was_set_back_uses_no_stamp_of_the_last_one() {
    let mut ahead = Cluster::new(1, 20, 0);
    ahead.h.run(millis(700_000));
    ahead.put(1, "a", "1");
    ahead.h.run(millis(100));
    let disk = ahead.h.disk(1).clone();
    let mut cluster = Cluster::new(1, 20, 0);
    let mut stamps: Vec<Stamp> = (0..20)
        .map(|_| {
            cluster.restart_with(1, Restored::new(disk.clone()));
            cluster.put(1, "a", "2")
        })
        .collect();
    stamps.sort_unstable();
    stamps.dedup();
    assert_eq!(stamps.len(), 20);
}

#[test]
fn a_watch_tells_each_key_and_says_where_to_go_on() {
    let mut cluster = Cluster::new(2, 10, 0);
    let start = cluster.h.site(2).base().place();
    cluster.put(1, "a/1", "1");
    cluster.put(1, "b/1", "1");
    cluster.put(1, "a/2", "2");
    cluster.h.run(millis(20));
    cluster.write(1, &[del("a/1")]).unwrap();
    cluster.h.run(millis(20));
    let seen = cluster.h.site(2).changes(start, "a/", 100);
    let shown: Vec<(&str, bool)> = seen.changes.iter().map(|c| (c.key(), matches!(c, Change::Put(_)))).collect();
    assert_eq!((shown.as_slice(), seen.more, seen.gap), (&[("a/2", true), ("a/1", false)][..], false, false));
    assert!(cluster.h.site(2).changes(seen.next, "", 100).changes.is_empty());
}

#[test]
fn a_full_database_takes_deletes_and_then_writes() {
    let config = Config { max: 1 << 20, ..Config::default() };
    let mut cluster = Cluster::starting(2, 11, 0, config);
    cluster.until_whole(millis(20_000)).unwrap();
    let value = "x".repeat(100_000);
    let taken = (0..20).take_while(|i| cluster.write(1, &[put(&i.to_string(), &value)]).is_ok()).count();
    assert_eq!(taken, 10);
    assert!(matches!(cluster.write(1, &[put("one more", &value)]), Err(Refused::Full(_))));
    cluster.write(1, &[del("3")]).unwrap();
    cluster.put(1, "one more", &value);
}

#[test]
fn a_disk_that_takes_nothing_takes_deletes_when_it_can() {
    let mut cluster = Cluster::new(2, 19, 0);
    cluster.put(1, "a", "1");
    cluster.h.run(millis(100));
    cluster.h.break_disk(1, true);
    assert!(matches!(cluster.write_safely(1, put("b", "1"), 1), Some(Event::Written { done: false, .. })));
    assert_eq!(cluster.write(1, &[put("c", "1")]), Err(Refused::Disk));
    assert!(matches!(cluster.write_safely(1, del("a"), 1), Some(Event::Written { done: false, .. })));
    assert_eq!(cluster.get(2, "a"), None, "others hear of it");
    cluster.h.break_disk(1, false);
    cluster.h.run(millis(2000));
    cluster.restart(1);
    assert_eq!((cluster.get(1, "a"), cluster.get(1, "b").as_deref()), (None, Some("1")));
}

#[test]
fn two_that_were_written_apart_are_merged_only_when_told_to() {
    let mut cluster = Cluster::starting(4, 12, 0, Config::default());
    for (a, b) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cluster.h.cut(a, b);
        cluster.h.cut(b, a);
    }
    // Neither side may create a database while the other is silent, unless the operator says so.
    [1, 3].into_iter().for_each(|i| cluster.h.turn(i, |kv, cx| kv.merge(cx)));
    cluster.h.run(millis(5000));
    cluster.put(1, "a", "1");
    cluster.put(3, "b", "1");
    cluster.h.run(millis(120_000));
    cluster.h.heal();
    cluster.h.run(millis(20_000));
    assert_eq!((cluster.get(1, "b"), cluster.get(4, "a")), (None, None));
    assert_eq!(cluster.h.site(1).apart().count(), 2);
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert!((1..=4).all(|i| cluster.get(i, "a").is_some() && cluster.get(i, "b").is_some()));
    assert_eq!(cluster.h.site(1).stage(), Stage::Whole);
}

#[test]
fn values_larger_than_a_packet_go_everywhere_too() {
    let mut cluster = Cluster::new(12, 13, 10_000);
    let value = "x".repeat(1 << 20);
    cluster.put(5, "large", &value);
    cluster.put(6, "medium", &value[..5000]);
    assert!(cluster.until_whole(millis(3000)).is_some());
    assert!((1..=12).all(|i| cluster.get(i, "large").as_ref() == Some(&value)));
}

#[test]
fn a_clock_that_is_a_year_ahead_is_named_and_loses_no_write() {
    let mut cluster = Cluster::new(2, 14, 0);
    let year = Duration::from_secs(366 * 24 * 3600);
    cluster.h.set_clock(2, year);
    cluster.put(2, "a", "by the fast clock");
    cluster.h.run(millis(20));
    let fast = cluster.h.site(1).base().fast_clock();
    assert!(fast.is_some_and(|(peer, by)| peer == PeerId(2) && by > 300 * 24 * 3600 * 1000), "{fast:?}");
    cluster.put(1, "a", "later");
    cluster.h.run(millis(20));
    assert_eq!(cluster.get(2, "a").as_deref(), Some("later"));
}

/// Its next process numbers its writes anew, and a slow disk elsewhere answers the one before.
#[test]
fn what_was_said_to_an_earlier_process_is_no_answer() {
    let mut cluster = Cluster::new(2, 15, 0);
    cluster.h.break_disk(2, true);
    let ack = Some(Ack { nodes: 2, within: millis(5000) });
    let first = cluster.h.turn(1, |kv, cx| kv.write(cx, &[put("a", "1")], ack)).unwrap();
    cluster.h.run(millis(20));
    cluster.restart(1);
    let second = cluster.h.turn(1, |kv, cx| kv.write(cx, &[put("a", "2")], ack)).unwrap();
    assert_ne!(first.id, second.id);
}

/// Who waits asks again and again, and is owed one answer.
#[test]
fn a_disk_that_takes_nothing_makes_no_heap_of_questions() {
    let mut cluster = Cluster::new(2, 16, 0);
    cluster.h.break_disk(2, true);
    let before = cluster.h.site(2).holds();
    assert!(matches!(cluster.write_safely(1, put("a", "1"), 2), Some(Event::Written { done: false, .. })));
    assert!(cluster.h.site(2).holds() <= before + 1);
}

/// Its first batch is lost, its second is not.
#[test]
fn what_the_disk_lost_is_not_said_to_be_on_it() {
    let mut cluster = Cluster::new(2, 17, 0);
    cluster.h.run(millis(10));
    cluster.h.break_disk(2, true);
    let stamp = cluster.put(1, "a", "1");
    assert!(cluster.h.run_until(millis(5), |h| h.site(2).base().row("a").is_some()).is_some());
    let from = Origin { peer: Some(PeerId(1)), path: Path::new(1, None) };
    let have = Message::Have(9, vec![Version::new(Name::of("a"), stamp.at).by(stamp.by)]);
    cluster.h.turn(2, |kv, cx| kv.on_message(cx, from, have));
    cluster.put(2, "b", "1");
    assert!(cluster.h.run_until(millis(5), |h| h.site(2).counters().lost > 0).is_some());
    cluster.h.break_disk(2, false);
    cluster.h.record();
    cluster.h.run(millis(300));
    let disk = Kv::new(PeerId(2), Default::default(), Restored::new(cluster.h.disk(2).clone())).unwrap();
    assert_eq!((disk.base().row("a"), disk.base().row("b").is_some()), (None, true));
    assert!(!cluster.h.story().iter().any(|line| line.contains("Kept(9")));
}

#[test]
fn several_large_values_go_about_once_to_each() {
    let mut cluster = Cluster::new(4, 19, 0);
    let value = "x".repeat(12_000);
    let orders: Vec<_> = (0..9).map(|i| put(&format!("key/{i}"), &value)).collect();
    cluster.write(1, &orders).unwrap();
    assert!(cluster.until_whole(millis(3000)).is_some());
    cluster.h.run(millis(5000));
    let given: u64 = (1..=4).map(|i| cluster.h.site(i).repairs().given).sum();
    assert!(given <= 3 * 3 * 9, "{given} items for three nodes that lacked nine");
}

//! When a node that takes the database from others says that it is whole, and when it does not.

use crate::common::{Cluster, millis, put};
use bruit_kv::{Event, Refused, Stage};
use bruit_proto::{Protocol, Restored};

/// Site 1 writes a hundred values, which take a while to give.
fn write_much(cluster: &mut Cluster) {
    let value = "x".repeat(100_000);
    (0..100).for_each(|i| _ = cluster.put(1, &format!("key/{i}"), &value));
    cluster.h.run(millis(1000));
}

/// Site 2 begins anew, and site 1 ends while it gives it a hundred values.
fn donor_goes(cluster: &mut Cluster) {
    write_much(cluster);
    cluster.restart_with(2, Restored::default());
    assert!(cluster.h.run_until(millis(5000), |h| !h.site(2).base().is_empty()).is_some());
    cluster.h.kill(1);
}

/// Two new ones, of which the first is still filling itself when its donor goes.
#[test]
fn who_has_only_some_of_it_makes_nobody_whole() {
    let mut cluster = Cluster::new(3, 14, 0);
    cluster.h.kill(2);
    cluster.h.kill(3);
    donor_goes(&mut cluster);
    assert!(
        matches!(cluster.h.site(2).stage(), Stage::Filling(_)),
        "{:?} {}",
        cluster.h.site(2).stage(),
        cluster.h.site(2).base().len()
    );
    cluster.restart_with(3, Restored::default());
    cluster.h.run(millis(10_000));
    for i in 2..=3 {
        assert!(matches!(cluster.h.site(i).stage(), Stage::Filling(_)), "{i}: {:?}", cluster.h.site(i).stage());
    }
    cluster.restart(1);
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(3).base().len(), 100);
}

/// The lab's seed 13117679.
#[test]
fn who_comes_back_with_nothing_makes_nobody_whole() {
    let mut cluster = Cluster::new(3, 14, 0);
    cluster.h.run(millis(1_000));
    cluster.h.kill(2);
    cluster.h.kill(3);
    donor_goes(&mut cluster);
    cluster.restart(3);
    cluster.h.run(millis(10_000));
    assert_eq!(cluster.h.site(3).stage(), Stage::Whole);
    assert!(matches!(cluster.h.site(2).stage(), Stage::Filling(_)), "{:?}", cluster.h.site(2).stage());
    cluster.restart(1);
    assert!(cluster.until_whole(millis(20_000)).is_some());
    assert_eq!(cluster.h.site(2).base().len(), 100);
}

#[test]
fn what_is_left_is_all_there_is_when_somebody_says_so() {
    let mut cluster = Cluster::new(2, 18, 0);
    cluster.h.kill(2);
    donor_goes(&mut cluster);
    cluster.h.declare_down(1);
    cluster.h.run(millis(20_000));
    assert_eq!(cluster.write(2, &[put("a", "1")]), Err(Refused::NotWhole));
    cluster.h.turn(2, |kv, cx| kv.merge(cx));
    cluster.put(2, "a", "1");
}

/// The lab's seed 13219705.
#[test]
fn who_stood_still_has_not_looked_for_a_donor_meanwhile() {
    let mut cluster = Cluster::new(2, 20, 0);
    cluster.h.kill(2);
    donor_goes(&mut cluster);
    cluster.h.declare_down(1);
    cluster.h.run(millis(50_000));
    cluster.h.turn(2, |kv, cx| kv.on_pause(cx, millis(50_000)));
    let looked = cluster.h.run_until(millis(70_000), |h| h.site(2).stage() == Stage::Whole);
    assert!(looked > Some(millis(58_000)), "{looked:?}");
}

/// The lab's seed 13216190.
#[test]
fn who_comes_back_and_fetches_what_it_missed_does_not_become_whole_again() {
    let mut cluster = Cluster::new(2, 21, 0);
    cluster.h.run(millis(1000));
    cluster.h.kill(2);
    write_much(&mut cluster);
    cluster.h.events(2);
    cluster.restart(2);
    cluster.h.run(millis(20_000));
    assert_eq!((cluster.h.site(2).base().len(), cluster.h.site(2).repairs().whole), (100, 1));
    assert!(!cluster.h.events(2).contains(&Event::Whole));
}

/// Who fetches gives nothing, so they must not wait for each other.
#[test]
fn two_whose_donor_is_gone_for_good_give_what_they_have_to_a_third() {
    for are_new in [true, false] {
        let mut cluster = Cluster::new(4, 22, 0);
        cluster.h.run(millis(1000));
        (2..=4).for_each(|i| cluster.h.kill(i));
        write_much(&mut cluster);
        cluster.h.cut(2, 3);
        for i in 2..=3 {
            if are_new {
                cluster.restart_with(i, Restored::default())
            } else {
                cluster.restart(i)
            }
            assert!(cluster.h.run_until(millis(20_000), |h| !h.site(i).base().is_empty()).is_some());
            cluster.h.cut(1, i);
        }
        cluster.h.heal();
        cluster.h.kill(1);
        cluster.h.declare_down(1);
        cluster.h.run(millis(1000));
        assert!((2..=3).all(|i| cluster.h.site(i).base().len() < 100));
        cluster.h.run(millis(90_000));
        cluster.restart_with(4, Restored::default());
        assert!(cluster.until_whole(millis(20_000)).is_some(), "new: {are_new}, {:?}", cluster.h.site(4).stage());
    }
}

#[test]
fn a_disk_that_is_behind_does_not_say_that_it_has_all() {
    let mut cluster = Cluster::new(2, 23, 0);
    cluster.h.kill(2);
    write_much(&mut cluster);
    cluster.h.break_disk(2, true);
    cluster.restart_with(2, Restored::default());
    assert!(cluster.until_whole(millis(20_000)).is_some());
    cluster.h.run(millis(5000));
    cluster.h.break_disk(2, false);
    assert!(cluster.h.run_until(millis(5000), |h| h.disk(2).len() > 95).is_some());
    cluster.restart(2);
    assert!(cluster.h.site(2).base().len() < 100);
    assert_eq!(cluster.h.site(2).stage(), Stage::Filling(0));
    assert!(cluster.until_whole(millis(20_000)).is_some());
    cluster.h.run(millis(1000));
    cluster.restart(2);
    assert_eq!((cluster.h.site(2).stage(), cluster.h.site(2).base().len()), (Stage::Whole, 100));
}

//! Members that are gone without having left are remembered and called, within bounds.

use crate::common::{Cluster, secs};
use crate::simulated::{datagrams_to, detection_time, idle};
use bruit_proto::{Peers, Record, Tags};
use bruit_sim::{Links, name};
use bruit_swim::{Config, MAX_MISSING_LIST, MissingMember, Profile, Status};
use std::sync::Arc;

const TOMBSTONE: u64 = 300;

/// Returns the nodes 2 to 5 of a cluster whose seed has left.
fn without_seed(seed: u64) -> Cluster {
    let mut c =
        Cluster::of(5, seed, Config { tombstone: secs(TOMBSTONE), ..Config::of(Profile::Lan) });
    c.join_all();
    c.h.run(secs(100));
    c.h.turn(1, |s, cx| s.leave(cx));
    c.h.run(secs(5));
    c.h.kill(1);
    c
}

fn split(c: &mut Cluster, seconds: u64) {
    for (a, b) in [(2, 4), (2, 5), (3, 4), (3, 5)] {
        c.h.cut(a, b);
        c.h.cut(b, a);
    }
    c.h.run(secs(seconds));
    assert!((2..=5).all(|i| c.h.site(i).len() == 1));
}

/// Returns `count` jobs that ran for five seconds, and died one second apart.
fn jobs(count: u64) -> Vec<MissingMember> {
    let job = |i: u64| {
        let address = format!("10.1.0.1:{}", 1000 + i).parse().unwrap();
        let record =
            Arc::new(Record::new(&format!("job-{i}"), 1, vec![address], Tags::default()).unwrap());
        MissingMember { record, incarnation: 0, age: secs(i), lifetime: Some(secs(5)) }
    };
    (0..count).map(job).collect()
}

#[test]
fn partition_heals_promptly_however_many_jobs_have_died_and_however_long_it_lasted() {
    for (seed, duration) in (0..10).zip([60, 3 * TOMBSTONE].into_iter().cycle()) {
        let mut c = without_seed(seed);
        for i in 2..=5 {
            c.h.turn(i, |s, cx| s.learn_missing(cx, jobs(200)));
        }
        split(&mut c, duration);
        c.h.heal();
        c.until(secs(10), Cluster::agree).unwrap_or_else(|| panic!("seed {seed}"));
    }
}

#[test]
fn only_pruning_ends_the_calls() {
    for prune in [false, true] {
        let mut c = without_seed(1);
        split(&mut c, 2 * TOMBSTONE);
        assert_eq!(c.sees(2, 4), None);
        for (node, name) in [(2, "n4"), (2, "n5"), (4, "n2"), (4, "n3")] {
            c.h.turn(node, |s, cx| s.force_leave(cx, name, prune))
                .expect("the member is still missing");
        }
        c.h.run(secs(2 * TOMBSTONE));
        assert!((2..=5).all(|i| c.h.site(i).missing().digest().is_none()));
        c.h.heal();
        assert_eq!(c.until(secs(120), Cluster::agree).is_none(), prune);
    }
}

#[test]
fn node_without_peers_keeps_its_dead_members() {
    let mut c = without_seed(1);
    for i in 3..=5 {
        c.h.kill(i);
    }
    c.h.run(secs(3 * TOMBSTONE));
    assert!((3..=5).all(|i| c.sees(2, i) == Some(Status::Dead)) && c.h.site(2).is_isolated());
}

#[test]
fn missing_members_are_bounded_and_the_likeliest_are_kept() {
    let mut c = without_seed(1);
    let mut list = jobs(1000);
    list[999].lifetime = Some(secs(86_400));
    let server = list[999].record.id();
    c.h.turn(2, |s, cx| s.learn_missing(cx, list));
    assert_eq!(c.h.site(2).missing().iter().count(), MAX_MISSING_LIST);
    c.h.run(secs(2 * TOMBSTONE));
    assert_eq!(c.h.site(2).missing().iter().count(), 64);
    assert!(c.h.site(2).missing().contains(server));
}

#[test]
fn large_cluster_shares_the_calls_to_a_dead_member_but_not_to_a_removed_one() {
    let mut world = idle(150, 1, Links::default());
    world.unplug(7);
    detection_time(&mut world, 7);
    let calls = datagrams_to(&mut world, 7, secs(60));
    assert!((6 * 60..=10 * 60).contains(&calls), "{calls}");

    world.command(0, |swim, cx| swim.force_leave(cx, &name(7), false)).unwrap();
    world.run(secs(5));
    assert_eq!(datagrams_to(&mut world, 7, secs(60)), 30);
}

//! Nodes with nobody to talk to, or one: nothing spins, and the last one knows that it is the last.

use crate::common::{Cluster, secs};
use bruit_proto::Tags;
use bruit_swim::{Config, Event, Profile, Status};

fn tags() -> Tags {
    [("role", "web")].into_iter().collect()
}

/// Timers of each kind that went off within a minute, most first.
fn wakes(c: &mut Cluster) -> Vec<(usize, String)> {
    c.h.record();
    c.h.run(secs(60));
    let mut kinds: Vec<String> = c.h.story().iter().filter_map(|l| Some(l.split_once(" timer ")?.1.into())).collect();
    kinds.sort_unstable();
    let mut counted: Vec<_> = kinds.chunk_by(|a, b| a == b).map(|same| (same.len(), same[0].clone())).collect();
    counted.sort_unstable_by(|a, b| b.cmp(a));
    counted
}

/// News about the only one who could be told, and news that nobody is there to hear, sets no timer.
#[test]
fn news_for_nobody_wakes_nobody() {
    for config in [Config::of(Profile::Lan), Config::memberlist(Profile::Lan)] {
        let mut pair = Cluster::of(2, 1, config.clone());
        pair.join(2);
        pair.until(secs(5), Cluster::agree).expect("they join");
        let mut alone = Cluster::of(1, 2, config.clone());
        alone.h.turn(1, |s, cx| s.set_tags(cx, tags())).unwrap();
        let mut last = Cluster::of(2, 3, config);
        last.join(2);
        last.until(secs(5), Cluster::agree).expect("they join");
        last.h.kill(2);
        for (mut c, n) in [(pair, 2), (alone, 1), (last, 1)] {
            c.h.run(secs(60));
            let most = wakes(&mut c);
            assert!(most.iter().all(|(times, _)| *times <= 62 * n), "{most:?}");
        }
    }
}

/// What nobody could be told is told to who comes next.
#[test]
fn what_waited_is_told_to_the_next() {
    let mut c = Cluster::new(3, 4);
    c.join(2);
    c.h.run(secs(30));
    c.join(3);
    c.until(secs(5), Cluster::agree).expect("all know all");
}

/// Two of three crash before the third has probed in vain often enough to call itself isolated by that.
#[test]
fn the_last_one_alive_is_isolated_and_well() {
    for seed in 0..10 {
        let mut c = Cluster::joined(3, 20 + seed);
        [1, 2].into_iter().for_each(|i| c.h.kill(i));
        c.until(secs(60), |c| [1, 2].iter().all(|i| c.sees(3, *i) == Some(Status::Dead))).expect("they are dead");
        c.h.run(secs(30));
        assert!(c.h.site(3).is_isolated() && c.h.events(3).contains(&Event::Isolated(true)), "seed {seed}");
        assert_eq!(c.h.site(3).health(), 0, "seed {seed}: with nobody to probe no probe fails");
        c.restart(1);
        c.until(secs(20), |c| c.sees(3, 1) == Some(Status::Alive)).expect("one is back");
        c.h.run(secs(5));
        assert!(!c.h.site(3).is_isolated() && c.h.events(3).contains(&Event::Isolated(false)), "seed {seed}");
    }
}

/// Whoever is left when the others said goodbye is a cluster of one; so is one whose operator gave the dead up.
#[test]
fn the_last_one_after_goodbyes_is_not_isolated() {
    let mut c = Cluster::joined(3, 5);
    c.h.turn(1, |s, cx| s.leave(cx));
    c.h.run(secs(2));
    [1, 2].into_iter().for_each(|i| c.h.kill(i));
    c.until(secs(60), |c| c.h.site(3).is_isolated()).expect("one of the others did not say goodbye");
    c.h.turn(3, |s, cx| s.force_leave(cx, "n2", false)).unwrap();
    c.h.run(secs(5));
    assert!(!c.h.site(3).is_isolated());
}

//! Nodes with one peer or none: timers do not spin, and the last surviving node detects its
//! isolation.

use crate::common::{Cluster, secs};
use crate::effort;
use bruit_proto::Tags;
use bruit_swim::{Config, Event, Profile, Status};

fn tags() -> Tags {
    [("role", "web")].into_iter().collect()
}

/// Runs for a minute and returns how often each timer fired, most frequent first.
fn timer_counts(c: &mut Cluster) -> Vec<(usize, String)> {
    c.h.record();
    c.h.run(secs(60));
    let mut kinds: Vec<String> =
        c.h.take_trace_lines()
            .iter()
            .filter_map(|l| Some(l.split_once(" timer ")?.1.into()))
            .collect();
    kinds.sort_unstable();
    let mut counted: Vec<_> =
        kinds.chunk_by(|a, b| a == b).map(|same| (same.len(), same[0].clone())).collect();
    counted.sort_unstable_by(|a, b| b.cmp(a));
    counted
}

/// An update with no possible recipient, because there is no peer or the only peer is its source,
/// does not rearm a timer.
#[test]
fn update_without_recipients_sets_no_timer() {
    for config in [Config::of(Profile::Lan), Config::memberlist(Profile::Lan)] {
        let mut pair = Cluster::of(2, 1, config.clone());
        pair.join(2);
        pair.until(secs(5), Cluster::agree).expect("the nodes join");
        let mut alone = Cluster::of(1, 2, config.clone());
        alone.h.turn(1, |s, cx| s.set_tags(cx, tags())).unwrap();
        let mut last = Cluster::of(2, 3, config);
        last.join(2);
        last.until(secs(5), Cluster::agree).expect("the nodes join");
        last.h.kill(2);
        for (mut c, n) in [(pair, 2), (alone, 1), (last, 1)] {
            c.h.run(secs(60));
            let counts = timer_counts(&mut c);
            assert!(counts.iter().all(|(times, _)| *times <= 62 * n), "{counts:?}");
        }
    }
}

/// An update that had no recipient stays queued for the next member.
#[test]
fn queued_update_reaches_the_next_joiner() {
    let mut c = Cluster::new(3, 4);
    c.join(2);
    c.h.run(secs(30));
    c.join(3);
    c.until(secs(5), Cluster::agree).expect("views converge");
}

/// Two of three nodes crash, and are declared dead before the third has failed enough probes to
/// report isolation.
#[test]
fn last_survivor_is_isolated_but_healthy() {
    for seed in effort::sample(0..10) {
        let mut c = Cluster::joined(3, 20 + seed);
        [1, 2].into_iter().for_each(|i| c.h.kill(i));
        c.until(secs(60), |c| [1, 2].iter().all(|i| c.sees(3, *i) == Some(Status::Dead)))
            .expect("both are declared dead");
        c.h.run(secs(30));
        assert!(
            c.h.site(3).is_isolated() && c.h.events(3).contains(&Event::Isolated(true)),
            "seed {seed}"
        );
        assert_eq!(c.h.site(3).health(), 0, "seed {seed}: without peers no probe fails");
        c.restart(1);
        c.until(secs(20), |c| c.sees(3, 1) == Some(Status::Alive)).expect("node 1 rejoins");
        c.h.run(secs(5));
        assert!(
            !c.h.site(3).is_isolated() && c.h.events(3).contains(&Event::Isolated(false)),
            "seed {seed}"
        );
    }
}

/// A node whose peers have all left, gracefully or by force-leave, is a cluster of one.
#[test]
fn last_node_after_leaves_is_not_isolated() {
    let mut c = Cluster::joined(3, 5);
    c.h.turn(1, |s, cx| s.leave(cx));
    c.h.run(secs(2));
    [1, 2].into_iter().for_each(|i| c.h.kill(i));
    c.until(secs(60), |c| c.h.site(3).is_isolated()).expect("node 2 crashed without leaving");
    c.h.turn(3, |s, cx| s.force_leave(cx, "n2", false)).unwrap();
    c.h.run(secs(5));
    assert!(!c.h.site(3).is_isolated());
}

fn live_count(c: &Cluster) -> usize {
    c.h.site(1).members().filter(|member| member.is_live()).count()
}

/// To the node, this looks the same as being cut off.
#[test]
fn node_that_loses_all_peers_at_once_is_never_synced_with_a_shorter_list() {
    for seed in effort::sample(0..8) {
        let mut c = Cluster::joined(6, seed);
        c.until(secs(10), |c| c.h.site(1).has_synced()).expect("the node syncs");
        (2..=6).for_each(|i| c.h.kill(i));
        assert_eq!(
            c.until(secs(300), |c| live_count(c) < 6 && c.h.site(1).has_synced()),
            None,
            "seed {seed}"
        );
        assert_eq!(live_count(&c), 1);
    }
}

#[test]
fn node_that_loses_its_peers_one_by_one_is_synced_after_each() {
    let mut c = Cluster::joined(4, 1);
    for peer in (2..=4).rev() {
        c.h.kill(peer);
        c.until(secs(60), |c| live_count(c) == peer as usize - 1 && c.h.site(1).has_synced())
            .expect("the death is confirmed");
    }
}

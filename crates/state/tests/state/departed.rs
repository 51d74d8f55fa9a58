//! Who is gone costs idle rounds nothing, is not forgotten, and is welcome when it comes back.

use crate::common::beside::Members;
use crate::common::{Cluster, id, secs};
use bruit_proto::{Change, PeerId, Protocol};
use bruit_state::{Config, Detector};

/// How much is said in ten seconds.
macro_rules! said {
    ($cluster:expr) => {{
        $cluster.net.record();
        $cluster.run(10);
        $cluster.net.story().iter().map(String::len).sum::<usize>()
    }};
}

/// Four of forty stay; the others go in some way.
fn quiet_after(detector: Detector, goes: impl Fn(&mut Members, u32)) {
    let mut members = Members::with(40, 21, 0, Config { detector, ..Config::default() });
    let mut alone = Members::with(4, 21, 0, Config { detector, ..Config::default() });
    alone.run(20);
    members.run(20);
    members.set(9, "load", "0.5");
    members.run(5);
    (5..=40).for_each(|i| goes(&mut members, i));
    members.run(10);
    let (before, after) = (said!(alone), said!(members));
    assert!(after < before * 5 / 4, "{detector:?}: {before} before, {after} after");
    assert_eq!(members.value(1, 9, "load").as_deref(), Some("0.5"), "what it said is still known");
    assert_eq!(members.state(1).disagreements().count(), 0, "a goodbye is nothing to disagree about");
    members.restart(9, None);
    // The harness still offers all forty to talk to.
    let back = |m: &Members| (1..=4).all(|i| m.state(i).is_alive(PeerId(9)) && m.value(i, 9, "load").is_none());
    assert!(members.until(30, back).is_some(), "it is taken up again, and what it said is void");
}

#[test]
fn whoever_left_costs_nothing_in_idle_rounds() {
    quiet_after(Detector::Both, |members, i| {
        members.net.kill(i);
        members.membership(i, Change::Left);
    });
}

/// By heartbeats alone: those who said goodbye at once, those who fell silent after a while.
#[test]
fn the_gone_cost_nothing_by_heartbeats_either() {
    for crash in [false, true] {
        let (mut cluster, mut alone) = (Cluster::joined(24, 22), Cluster::joined(4, 22));
        cluster.run(10);
        alone.run(10);
        for i in 5..=24 {
            if !crash {
                cluster.turn(i, |state, cx| state.shutdown(cx));
                (1..=4).for_each(|at| cluster.turn(at, |state, cx| state.on_peer(cx, id(i), Change::Left)));
            }
            cluster.net.kill(i);
        }
        cluster.run(if crash { 120 } else { 10 });
        let (before, after) = (said!(alone), said!(cluster));
        // One call a round to somebody unreachable, however many there are.
        let most = if crash { before * 2 } else { before * 5 / 4 };
        assert!(after < most, "crash {crash}: {before} before, {after} after");
        cluster.restart(9, None);
        cluster.until(secs(20), Cluster::all_alive).expect("it is welcome");
    }
}

/// Who was cut off while somebody wrote and left hears of it, and so does who comes later.
#[test]
fn what_the_gone_shared_is_still_learned() {
    let mut members = Members::with(6, 23, 0, Config { detector: Detector::Both, ..Config::default() });
    members.run(10);
    members.kill(5);
    (1..=4).chain([6]).for_each(|i| members.part(i, 5));
    members.set_in(6, "bucket", "w", "3");
    members.run(5);
    members.net.kill(6);
    members.membership(6, Change::Left);
    members.run(120);
    members.net.heal();
    members.restart(5, None);
    assert!(members.until(10, |m| m.all_show("bucket", "w", "3")).is_some(), "it is still the cluster's");
    members.run(10);
    let sums: Vec<_> = (1..=5).map(|i| members.state(i).endpoint(PeerId(6)).cloned()).collect();
    assert!(sums.iter().all(|known| *known == sums[0]), "{sums:?}");
}

/// Room for eight: those who live come before those who are gone.
#[test]
fn the_gone_make_room_for_the_living() {
    let mut members = Members::with(12, 24, 0, Config { detector: Detector::Both, nodes: 8, ..Config::default() });
    (5..=12).for_each(|i| members.net.kill(i));
    members.run(5);
    for i in 5..=12 {
        members.restart(i, None);
        members.run(5);
        assert!((1..=4).all(|at| members.state(at).is_alive(PeerId(i.into()))), "{i} is known");
        members.net.kill(i);
        members.membership(i, Change::Left);
        members.run(2);
    }
}

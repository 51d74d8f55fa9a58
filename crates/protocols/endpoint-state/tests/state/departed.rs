//! Departed nodes add no traffic to idle rounds, keep their state, and can rejoin.

use crate::common::stack::Members;
use crate::common::{Cluster, World, id, secs};
use bruit_proto::{Change, PeerId, Protocol};
use bruit_state::{Config, Detector};

/// Runs the cluster for ten seconds, and returns the size of its trace as a measure of traffic.
macro_rules! traffic {
    ($cluster:expr) => {{
        $cluster.net.record();
        $cluster.run(10);
        $cluster.net.take_trace_lines().iter().map(String::len).sum::<usize>()
    }};
}

/// Removes 36 of 40 nodes with `depart`, and compares the idle traffic with that of a cluster of
/// four.
fn check_idle_traffic(detector: Detector, depart: impl Fn(&mut Members, u32)) {
    let mut members = Members::with(40, 21, 0, Config { detector, ..Config::default() });
    let mut alone = Members::with(4, 21, 0, Config { detector, ..Config::default() });
    alone.run(20);
    members.run(20);
    members.set(9, "load", "0.5");
    members.run(5);
    (5..=40).for_each(|i| depart(&mut members, i));
    members.run(10);
    let (before, after) = (traffic!(alone), traffic!(members));
    assert!(after < before * 5 / 4, "{detector:?}: {before} before, {after} after");
    assert_eq!(
        members.value(1, 9, "load").as_deref(),
        Some("0.5"),
        "a departed node's values remain"
    );
    assert_eq!(
        members.state(1).disagreements().count(),
        0,
        "a graceful leave is not a disagreement"
    );
    members.restart(9, None);
    // The harness still lists all forty nodes as peers.
    let back = |m: &Members| {
        (1..=4).all(|i| m.state(i).is_alive(PeerId(9)) && m.value(i, 9, "load").is_none())
    };
    assert!(members.until(30, back).is_some(), "the node rejoins, and its old values are dropped");
}

#[test]
fn departed_nodes_add_no_idle_traffic() {
    check_idle_traffic(Detector::Both, |members, i| {
        members.net.kill(i);
        members.membership(i, Change::Left);
    });
}

/// With phi, a node that left is omitted from rounds immediately, whereas a crashed node is omitted
/// after a delay.
#[test]
fn departed_nodes_add_no_idle_traffic_with_phi() {
    for crash in [false, true] {
        let (mut cluster, mut alone) = (Cluster::joined(24, 22), Cluster::joined(4, 22));
        cluster.run(10);
        alone.run(10);
        for i in 5..=24 {
            if !crash {
                cluster.turn(i, |state, cx| state.shutdown(cx));
                (1..=4).for_each(|at| {
                    cluster.turn(at, |state, cx| state.on_peer(cx, id(i), Change::Left))
                });
            }
            cluster.net.kill(i);
        }
        cluster.run(if crash { 120 } else { 10 });
        let (before, after) = (traffic!(alone), traffic!(cluster));
        // Each round contacts at most one unreachable node, however many there are.
        let limit = if crash { before * 2 } else { before * 5 / 4 };
        assert!(after < limit, "crash {crash}: {before} before, {after} after");
        cluster.restart(9, None);
        cluster.until(secs(20), Cluster::all_alive).expect("the node rejoins");
    }
}

/// A node that was down while another wrote a shared key and left still receives the key.
#[test]
fn shared_keys_of_departed_nodes_still_replicate() {
    let mut members =
        Members::with(6, 23, 0, Config { detector: Detector::Both, ..Config::default() });
    members.run(10);
    members.kill(5);
    (1..=4).chain([6]).for_each(|i| members.partition(i, 5));
    members.set_in(6, "bucket", "w", "3");
    members.run(5);
    members.net.kill(6);
    members.membership(6, Change::Left);
    members.run(120);
    members.net.heal();
    members.restart(5, None);
    assert!(
        members.until(10, |m| m.all_have_shared("bucket", "w", "3")).is_some(),
        "the shared key reaches all nodes"
    );
    members.run(10);
    let copies: Vec<_> = (1..=5).map(|i| members.state(i).endpoint(PeerId(6)).cloned()).collect();
    assert!(copies.iter().all(|copy| *copy == copies[0]), "{copies:?}");
}

/// The table is limited to eight nodes.
#[test]
fn departed_nodes_are_evicted_for_live_ones() {
    let mut members = Members::with(
        12,
        24,
        0,
        Config { detector: Detector::Both, nodes: 8, ..Config::default() },
    );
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

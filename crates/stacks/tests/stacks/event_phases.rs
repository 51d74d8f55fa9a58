//! The events of a node that is searching, cut off or leaving.

use crate::effort;
use crate::fixtures::{WINDOW, agents};
use bruit_cluster::{Cluster, Leave, MS, SECOND, lossy_udp, name};
use bruit_proto::plant;
use bruit_sim::Direction;
use bruit_stacks::events::{Filter, Refused};
use bruit_stacks::lifecycle::Phase;

const JOB: u32 = 3;

/// Returns whether the node has left. Only its events may prevent that.
#[track_caller]
fn leaves(cluster: &mut Cluster, i: u32) -> bool {
    cluster.begin_leave(i, Leave::Command);
    cluster.until([i], 30 * SECOND, |cluster, i| {
        !matches!(cluster.phase(i), Phase::HandingOver | Phase::Leaving)
    });
    let status = cluster.protocol(i).lifecycle().status();
    let has_left = status.phase == Phase::Left;
    assert_eq!(
        [status.handover_failed, status.events_unconfirmed, status.data_unconfirmed],
        [!has_left, !has_left, false]
    );
    if has_left {
        cluster.stop(i);
    }
    has_left
}

/// Returns three members that discard an event with a low Lamport time, because their windows have
/// overflowed.
fn old_cluster(seed: u64) -> Cluster {
    let mut cluster = agents(3, seed);
    for _ in 0..2 * WINDOW {
        cluster.send(0, "old");
        cluster.run(10 * MS);
    }
    cluster.run(10 * SECOND);
    cluster
}

/// Adds a node that cannot reach its seed, and has accepted the event `deploy`.
fn with_unjoined_job(mut cluster: Cluster) -> Cluster {
    cluster.partition(&[JOB, JOB + 1]);
    cluster.start(JOB);
    cluster.run(3 * SECOND);
    cluster.send(JOB, "deploy");
    cluster
}

#[test]
fn unjoined_node_cannot_leave_until_its_event_has_reached_the_cluster() {
    let mut cluster = with_unjoined_job(old_cluster(1));
    assert!(!leaves(&mut cluster, JOB));
    assert!(cluster.take_receivers("deploy").is_empty());
    cluster.heal();
    assert!(leaves(&mut cluster, JOB));
    cluster.run(5 * SECOND);
    assert_eq!(cluster.take_receivers("deploy"), [0, 1, 2, 3]);
}

#[test]
fn mutant_that_ignores_events_at_a_leave_loses_one() {
    let mut cluster = with_unjoined_job(agents(3, 1));
    plant("leave ignores an event that reached nobody");
    assert!(leaves(&mut cluster, JOB));
    plant("");
    cluster.heal();
    cluster.run(30 * SECOND);
    assert!(cluster.take_receivers("deploy").is_empty());
}

#[test]
fn job_that_sends_and_leaves_at_its_start_reaches_all_members() {
    for seed in effort::sample(0..8) {
        let mut cluster = old_cluster(seed);
        cluster.set_links(lossy_udp(2 * seed as u32));
        cluster.start(JOB);
        cluster.send(JOB, "deploy");
        assert!(leaves(&mut cluster, JOB), "seed {seed}");
        cluster.run(10 * SECOND);
        assert!(cluster.take_receivers("deploy").starts_with(&[0, 1, 2]), "seed {seed}");
    }
}

#[test]
fn searching_peer_supplies_neither_the_clock_nor_a_confirmation() {
    for seed in effort::sample(0..8) {
        let mut cluster = with_unjoined_job(old_cluster(seed));
        cluster.start(JOB + 1);
        cluster.join(JOB + 1, &[JOB]);
        assert!(!leaves(&mut cluster, JOB));
        cluster.heal();
        cluster.run(30 * SECOND);
        assert_eq!(cluster.take_receivers("deploy"), [0, 1, 2, 3, 4], "seed {seed}");
    }
}

#[test]
fn held_events_are_bounded_and_all_sent() {
    let mut cluster = with_unjoined_job(agents(3, 2));
    for _ in 1..64 {
        cluster.send(JOB, "deploy");
    }
    assert_eq!(
        cluster.command(JOB, |stack, cx| stack.event(cx, "deploy", b"", Filter::all())),
        Err(Refused::Joining)
    );
    cluster.run(60 * SECOND);
    cluster.heal();
    cluster.run(30 * SECOND);
    assert_eq!(cluster.take_receivers("deploy").len(), 4 * 64);
}

#[test]
fn first_node_delivers_its_event_and_leaves() {
    let mut cluster = agents(0, 3);
    cluster.start(0);
    cluster.send(0, "deploy");
    assert!(leaves(&mut cluster, 0));
    assert_eq!(cluster.take_receivers("deploy"), [0]);
}

#[test]
fn returning_node_stamps_an_event_with_its_stored_clock() {
    let mut cluster = old_cluster(4);
    cluster.kill(2);
    cluster.partition(&[2]);
    cluster.start(2);
    cluster.send(2, "deploy");
    assert_eq!(cluster.take_receivers("deploy"), [2]);
    assert!(!leaves(&mut cluster, 2));
    cluster.heal();
    cluster.run(30 * SECOND);
    assert_eq!(cluster.take_receivers("deploy"), [0, 1]);
    assert!(leaves(&mut cluster, 2));
}

#[test]
fn member_that_is_cut_off_stays_and_accepts_writes_again() {
    for members in [2, 3] {
        for cut_off_for in [0, 60] {
            let mut cluster = agents(members, 5);
            cluster.partition(&[0]);
            cluster.run(cut_off_for * SECOND);
            cluster.send(0, "deploy");
            assert!(!leaves(&mut cluster, 0), "{members} members, after {cut_off_for} s");
            cluster.put(0, "key", "v").run(SECOND);
        }
    }
}

#[test]
fn event_that_has_reached_a_member_does_not_delay_a_leave() {
    let mut cluster = agents(3, 6);
    cluster.send(2, "deploy");
    cluster.run(SECOND);
    cluster.partition(&[2]);
    assert!(leaves(&mut cluster, 2));
}

#[test]
fn force_leave_of_the_dead_lets_the_survivor_leave() {
    let mut cluster = agents(3, 7);
    cluster.unplug(0);
    cluster.unplug(1);
    cluster.run(60 * SECOND);
    cluster.send(2, "deploy");
    assert!(!leaves(&mut cluster, 2));
    for dead in [0, 1] {
        cluster.command(2, |stack, cx| stack.force_leave(cx, &name(dead), false)).unwrap();
    }
    assert!(leaves(&mut cluster, 2));
}

#[test]
fn either_transport_confirms_an_event() {
    let faults: [fn(&mut Cluster, u32); 2] =
        [|cluster, i| cluster.block_tcp(i), |cluster, i| cluster.block_udp(i, Direction::Both)];
    for block in faults {
        let mut cluster = agents(3, 8);
        block(&mut cluster, 2);
        cluster.send(2, "deploy");
        assert!(leaves(&mut cluster, 2));
        cluster.run(10 * SECOND);
        assert_eq!(cluster.take_receivers("deploy"), [0, 1, 2]);
    }
}

#[test]
fn node_leaves_while_all_keep_sending() {
    let mut cluster = agents(3, 9);
    for step in 0..800 {
        for i in 0..3 {
            // The small window is full of unconfirmed events at times.
            _ = cluster.command(i, |stack, cx| stack.event(cx, "load", b"", Filter::all()));
        }
        if step == 200 {
            cluster.begin_leave(2, Leave::Command);
        }
        cluster.run(2 * MS);
    }
    assert!(matches!(cluster.phase(2), Phase::Leaving | Phase::Left));
}

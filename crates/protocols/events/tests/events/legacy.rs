//! The digest and the session of release 0.8.0, between nodes that take each other for that release.

use crate::common::Cluster;

fn cluster(seed: u64) -> Cluster {
    let mut cluster = Cluster::with_disks(3, seed);
    (1..=3).for_each(|i| cluster.net.turn(i, |node, _| node.old_peers = Some(Vec::new())));
    cluster.run(5);
    cluster
}

#[test]
fn old_session_repairs_the_window_and_counts_the_rest() {
    for (sent, expected) in [(5, (5, 0)), (60, (60, 0)), (200, (64, 136))] {
        let mut cluster = cluster(1);
        cluster.isolate(3);
        cluster.send(&[1], sent);
        cluster.run(10);
        cluster.net.heal();
        cluster.run(60);
        assert_eq!(cluster.outcome(3), expected);
        let sessions = cluster.sum(|counters| counters.asked);
        cluster.run(120);
        assert_eq!(cluster.sum(|counters| counters.asked), sessions, "the old digests agree");
    }
}

#[test]
fn joiner_takes_its_starting_point_from_an_old_peer() {
    let mut cluster = cluster(2);
    cluster.send(&[1], 100);
    cluster.run(10);
    cluster.delivered(3);
    cluster.restart_with(3, 70, Default::default());
    for (session, sent) in [(71, 0), (72, 3)] {
        (1..=3).for_each(|i| cluster.net.turn(i, |node, _| node.old_peers = Some(Vec::new())));
        cluster.run(20);
        assert!(cluster.events(3).has_joined());
        assert_eq!(cluster.outcome(3), (sent, 0));
        cluster.net.kill(3);
        cluster.send(&[1], 3);
        cluster.restart_from_disk(3, session);
    }
}

//! The connections that requests share.

use super::cluster::{Cluster, ECHO, Seen};
use super::names;
use crate::cluster::{MS, SECOND};
use bruit_stacks::query::{MAX_PAYLOAD, Query};
use bruit_stacks::unicast::IDLE_TIMEOUT;

fn request(name: &str) -> Query {
    Query::new(name).member(bruit_sim::name(1))
}

/// Returns two nodes that have kept a connection in each direction.
fn connected() -> Cluster {
    let mut cluster = Cluster::new(2, 1, &[]);
    cluster.run(20 * SECOND);
    cluster.ask(0, request(ECHO));
    assert_eq!(names(&cluster.finish().0), ["ok"]);
    cluster.run(20 * MS);
    cluster
}

#[test]
fn requests_share_a_connection_until_it_is_idle() {
    let mut cluster = connected();
    let before = cluster.world.total_traffic();
    for _ in 0..200 {
        cluster.ask(0, request(ECHO));
        assert_eq!(names(&cluster.finish().0), ["ok"]);
    }
    let traffic = cluster.world.total_traffic() - before;
    assert_eq!(traffic.dials, 0);
    assert!(
        traffic.packets < 50,
        "the requests share probes, but took {} datagrams",
        traffic.packets
    );
    assert_eq!(cluster.world.streams(0), 2);
    cluster.run(IDLE_TIMEOUT + 100 * MS);
    assert_eq!((cluster.world.streams(0), cluster.world.streams(1)), (0, 0));
}

#[test]
fn large_concurrent_requests_share_it_too() {
    let mut cluster = connected();
    let before = cluster.world.total_traffic().dials;
    for _ in 0..100 {
        cluster.ask(0, request(ECHO).payload(vec![7; MAX_PAYLOAD]));
    }
    let seen = cluster.run(SECOND);
    let answers = seen
        .iter()
        .filter(|(_, seen)| matches!(seen, Seen::Reply(_, reply) if reply.outcome.is_ok()))
        .count();
    assert_eq!((answers, cluster.world.total_traffic().dials), (100, before));
}

#[test]
fn request_runs_once_if_its_connection_stalls() {
    let mut cluster = connected();
    cluster.world.cut(1, 0);
    cluster.ask(0, request(ECHO));
    let mut seen = cluster.run(SECOND / 2);
    cluster.world.heal();
    seen.extend(cluster.run(15 * SECOND));
    let runs = seen.iter().filter(|(_, seen)| matches!(seen, Seen::Request(_))).count();
    let answers = seen
        .iter()
        .filter(|(_, seen)| matches!(seen, Seen::Reply(_, reply) if reply.outcome.is_ok()))
        .count();
    assert_eq!((runs, answers), (1, 1));
    assert_eq!((cluster.world.streams(0), cluster.world.streams(1)), (0, 0));
}

#[test]
fn member_that_has_rebooted_gets_a_new_connection() {
    let mut cluster = connected();
    cluster.world.unplug(1);
    cluster.start(1);
    cluster.run(SECOND);
    cluster.ask(0, request(ECHO));
    assert_eq!(names(&cluster.finish().0), ["ok"]);
    assert_eq!(cluster.world.protocol(0).query_counters().retries, 0);
}

#[test]
fn query_without_grace_ends_at_its_timeout() {
    let mut cluster = connected();
    cluster.ask(0, request("unanswered").timeout(100 * MS).without_grace());
    let (replies, elapsed) = cluster.finish();
    assert_eq!(names(&replies), ["silent"]);
    assert!((100 * MS..105 * MS).contains(&elapsed), "{elapsed:?}");
}

//! Queries between complete nodes in the simulator.

mod absence;
mod cluster;
mod connections;
mod swarm;

use crate::cluster::SECOND;
use bruit_proto::Peers;
use bruit_sim::{Links, id};
use bruit_stacks::query::{
    ANSWER_GRACE, Answer, DEFAULT_TIMEOUT, InvalidQuery, MAX_PAYLOAD, Query, Reply,
};
use bruit_stacks::unicast::{DirectMessage, MAX_PENDING};
use cluster::{Cluster, ECHO, STEP};

fn names(replies: &[Reply]) -> Vec<&'static str> {
    replies.iter().map(|reply| reply.outcome.name()).collect()
}

/// A smaller version of `bruit bench query --virtual`.
#[test]
fn all_members_answer_quickly_and_despite_loss() {
    const NODES: u32 = 120;
    let mut cluster = Cluster::new(NODES, 1, &[]);
    for (loss_ppm, bytes, limit) in
        [(0, 100, SECOND / 20), (0, MAX_PAYLOAD, SECOND / 20), (200_000, 100, DEFAULT_TIMEOUT)]
    {
        cluster.world.set_links(Links { loss_ppm, ..Links::default() });
        cluster.ask(0, Query::new(ECHO).payload(vec![7; bytes]));
        let (replies, elapsed) = cluster.finish();
        let expected = Answer::ok(vec![7; bytes]);
        assert_eq!(
            replies.iter().filter(|reply| reply.outcome.answer() == Some(&expected)).count(),
            NODES as usize
        );
        assert!(elapsed < limit, "{elapsed:?} with {bytes} bytes and a loss of {loss_ppm} ppm");
    }
}

#[test]
fn long_round_trips_cause_no_retries() {
    let mut cluster = Cluster::new(3, 1, &[]);
    cluster.world.set_links(Links { floor_us: 150_000, ..Links::default() });
    cluster.ask(0, Query::new(ECHO));
    assert_eq!(names(&cluster.finish().0), ["ok"; 3]);
    cluster.run(5 * SECOND);
    assert!((0..3).all(|i| cluster.world.protocol(i).query_counters().retries == 0));
}

#[test]
fn member_without_queries_is_unsupported_and_gets_only_a_ping() {
    let mut cluster = Cluster::new(3, 1, &[2]);
    cluster.run(5 * SECOND);
    let before = cluster.world.node(2).counters().clone();
    cluster.ask(0, Query::new(ECHO));
    let (replies, elapsed) = cluster.finish();
    assert_eq!(names(&replies), ["ok", "ok", "unsupported"]);
    assert!(elapsed < SECOND / 10, "{elapsed:?}");
    let after = cluster.world.node(2).counters();
    assert_eq!(
        (after.rejected(), after.streams.received),
        (before.rejected(), before.streams.received)
    );
}

#[test]
fn member_that_has_just_joined_answers_and_is_answered() {
    for (asker, member) in [(0, 2), (2, 0)] {
        let mut cluster = Cluster::new(2, 1, &[]);
        let joiner = cluster.world.add();
        cluster.start(joiner);
        while !cluster.world.protocol(asker).swim().contains(id(member)) {
            cluster.run(STEP);
        }
        cluster.ask(asker, Query::new(ECHO));
        assert!(cluster.finish().0.iter().all(|reply| reply.outcome.is_ok()));
    }
}

#[test]
fn failed_member_takes_no_connection_and_is_then_listed_as_down() {
    let mut cluster = Cluster::new(4, 1, &[]);
    cluster.world.unplug(1);
    cluster.ask(0, Query::new(ECHO).timeout(30 * SECOND).parallel(1));
    let (replies, elapsed) = cluster.finish();
    assert_eq!(names(&replies), ["ok", "skipped", "ok", "ok"]);
    assert!(
        (30 * SECOND..31 * SECOND).contains(&elapsed),
        "the member has its whole timeout to return: {elapsed:?}"
    );
    assert_eq!(cluster.world.protocol(0).query_counters().retries, 0);
    assert_eq!(cluster.ask(0, Query::new(ECHO)).down, ["node-001"]);
    let refused =
        cluster.world.command(0, |stack, cx| stack.query(cx, Query::new(ECHO).member("node-001")));
    assert_eq!(refused, Some(Err(InvalidQuery::NoMatch { down: vec!["node-001".into()] })));
}

#[test]
fn answer_arrives_after_the_member_was_declared_dead() {
    let mut cluster = Cluster::new(3, 1, &[]);
    let id = cluster.ask(0, Query::new("slow").member("node-001").timeout(300 * SECOND)).id;
    cluster.run(SECOND);
    cluster.world.partition(&[1]);
    cluster.world.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
    assert!(cluster.run(60 * SECOND).is_empty() && cluster.world.protocol(0).swim().len() == 1);
    cluster.world.heal();
    assert_eq!(names(&cluster.finish().0), ["ok"]);
}

#[test]
fn handler_that_is_stopped_at_the_deadline_is_reported_as_failed() {
    let mut cluster = Cluster::new(2, 1, &[]);
    let id = cluster.ask(0, Query::new("slow").timeout(SECOND)).id;
    cluster.run(SECOND + ANSWER_GRACE / 2);
    cluster
        .world
        .command(1, |stack, cx| stack.answer_query(cx, id, Answer::error("timed out").into()));
    assert_eq!(names(&cluster.finish().0), ["silent", "failed"]);
}

#[test]
fn cancellation_reaches_a_member_after_a_partition_has_healed() {
    let mut cluster = Cluster::new(3, 1, &[]);
    let id = cluster.ask(0, Query::new("slow").timeout(300 * SECOND)).id;
    cluster.run(SECOND);
    cluster.world.partition(&[1]);
    cluster.world.command(0, |stack, cx| stack.cancel_query(cx, id));
    let cancelled =
        |cluster: &Cluster| [0, 1, 2].map(|i| cluster.world.protocol(i).query_counters().cancelled);
    cluster.run(30 * SECOND);
    assert_eq!(cancelled(&cluster), [1, 0, 1]);
    cluster.world.heal();
    cluster.run(120 * SECOND);
    assert_eq!(cancelled(&cluster), [1, 1, 1]);
}

#[test]
fn answer_to_an_asker_that_has_restarted_is_dropped() {
    let mut cluster = Cluster::new(2, 1, &[]);
    let id = cluster.ask(0, Query::new("slow").member("node-001").timeout(300 * SECOND)).id;
    cluster.run(SECOND);
    cluster.start(0);
    cluster.run(SECOND);
    assert!(cluster.ask(0, Query::new("slow").member("node-000")).id.ltime() > id.ltime());
    cluster.run(SECOND);
    cluster.world.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
    assert!(cluster.run(SECOND).is_empty());
    assert_eq!(
        (
            cluster.world.protocol(1).queries_in_progress(),
            cluster.world.protocol(1).query_counters().answers_lost
        ),
        (0, 1)
    );
}

#[test]
fn queries_and_the_application_do_not_share_slots() {
    let mut cluster = Cluster::new(3, 1, &[]);
    cluster.world.unplug(2);
    cluster.ask(0, Query::new(ECHO).member("node-001"));
    for _ in 0..MAX_PENDING {
        let message = DirectMessage { port: 0, payload: Vec::new() };
        cluster.world.command(0, |stack, cx| stack.send(cx, id(2), message)).unwrap().unwrap();
    }
    let (replies, elapsed) = cluster.finish();
    assert!(replies[0].outcome.is_ok() && elapsed < SECOND, "{replies:?}");
}

#[test]
fn member_with_too_many_unanswered_queries_is_busy() {
    let mut cluster = Cluster::new(3, 1, &[]);
    for _ in 0..1_024 {
        cluster.ask(0, Query::new("slow").member("node-002"));
    }
    cluster.run(SECOND);
    cluster.ask(1, Query::new(ECHO).member("node-002"));
    assert_eq!(names(&cluster.finish().0), ["busy"]);
}

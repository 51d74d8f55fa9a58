//! Queries between complete nodes in the simulator.

mod absence;
mod applications;
mod connections;
mod swarm;

use applications::{Applications, ECHO, STEP};
use bruit_cluster::{SECOND, id};
use bruit_proto::Peers;
use bruit_sim::Links;
use bruit_stacks::query::{
    ANSWER_GRACE, Answer, DEFAULT_TIMEOUT, InvalidQuery, MAX_PAYLOAD, Query, Reply,
};
use bruit_stacks::unicast::{DirectMessage, MAX_PENDING};

fn names(replies: &[Reply]) -> Vec<&'static str> {
    replies.iter().map(|reply| reply.outcome.name()).collect()
}

/// A smaller version of `bruit bench query --virtual`.
#[test]
fn all_members_answer_quickly_and_despite_loss() {
    const NODES: u32 = 120;
    let mut apps = Applications::new(NODES, 1, &[]);
    for (loss_ppm, bytes, limit) in
        [(0, 100, SECOND / 20), (0, MAX_PAYLOAD, SECOND / 20), (200_000, 100, DEFAULT_TIMEOUT)]
    {
        apps.cluster.set_links(Links { loss_ppm, ..Links::default() });
        apps.ask(0, Query::new(ECHO).payload(vec![7; bytes]));
        let (replies, elapsed) = apps.finish();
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
    let mut apps = Applications::new(3, 1, &[]);
    apps.cluster.set_links(Links { floor_us: 150_000, ..Links::default() });
    apps.ask(0, Query::new(ECHO));
    assert_eq!(names(&apps.finish().0), ["ok"; 3]);
    apps.run(5 * SECOND);
    assert!((0..3).all(|i| apps.cluster.protocol(i).query_counters().retries == 0));
}

#[test]
fn member_without_queries_is_unsupported_and_gets_only_a_ping() {
    let mut apps = Applications::new(3, 1, &[2]);
    apps.run(5 * SECOND);
    let before = apps.cluster.node(2).counters().clone();
    apps.ask(0, Query::new(ECHO));
    let (replies, elapsed) = apps.finish();
    assert_eq!(names(&replies), ["ok", "ok", "unsupported"]);
    assert!(elapsed < SECOND / 10, "{elapsed:?}");
    let after = apps.cluster.node(2).counters();
    assert_eq!(
        (after.rejected(), after.streams.received),
        (before.rejected(), before.streams.received)
    );
}

#[test]
fn member_that_has_just_joined_answers_and_is_answered() {
    for (asker, member) in [(0, 2), (2, 0)] {
        let mut apps = Applications::new(2, 1, &[]);
        let joiner = apps.cluster.add();
        apps.start(joiner);
        while !apps.cluster.protocol(asker).swim().contains(id(member)) {
            apps.run(STEP);
        }
        apps.ask(asker, Query::new(ECHO));
        assert!(apps.finish().0.iter().all(|reply| reply.outcome.is_ok()));
    }
}

#[test]
fn failed_member_takes_no_connection_and_is_then_listed_as_down() {
    let mut apps = Applications::new(4, 1, &[]);
    apps.cluster.unplug(1);
    apps.ask(0, Query::new(ECHO).timeout(30 * SECOND).parallel(1));
    let (replies, elapsed) = apps.finish();
    assert_eq!(names(&replies), ["ok", "skipped", "ok", "ok"]);
    assert!(
        (30 * SECOND..31 * SECOND).contains(&elapsed),
        "the member has its whole timeout to return: {elapsed:?}"
    );
    assert_eq!(apps.cluster.protocol(0).query_counters().retries, 0);
    assert_eq!(apps.ask(0, Query::new(ECHO)).down, ["node-001"]);
    let refused =
        apps.cluster.command(0, |stack, cx| stack.query(cx, Query::new(ECHO).member("node-001")));
    assert_eq!(refused, Some(Err(InvalidQuery::NoMatch { down: vec!["node-001".into()] })));
}

#[test]
fn answer_arrives_after_the_member_was_declared_dead() {
    let mut apps = Applications::new(3, 1, &[]);
    let id = apps.ask(0, Query::new("slow").member("node-001").timeout(300 * SECOND)).id;
    apps.run(SECOND);
    apps.cluster.partition(&[1]);
    apps.cluster.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
    assert!(apps.run(60 * SECOND).is_empty() && apps.cluster.protocol(0).swim().len() == 1);
    apps.cluster.heal();
    assert_eq!(names(&apps.finish().0), ["ok"]);
}

#[test]
fn handler_that_is_stopped_at_the_deadline_is_reported_as_failed() {
    let mut apps = Applications::new(2, 1, &[]);
    let id = apps.ask(0, Query::new("slow").timeout(SECOND)).id;
    apps.run(SECOND + ANSWER_GRACE / 2);
    apps.cluster
        .command(1, |stack, cx| stack.answer_query(cx, id, Answer::error("timed out").into()));
    assert_eq!(names(&apps.finish().0), ["silent", "failed"]);
}

#[test]
fn cancellation_reaches_a_member_after_a_partition_has_healed() {
    let mut apps = Applications::new(3, 1, &[]);
    let id = apps.ask(0, Query::new("slow").timeout(300 * SECOND)).id;
    apps.run(SECOND);
    apps.cluster.partition(&[1]);
    apps.cluster.command(0, |stack, cx| stack.cancel_query(cx, id));
    let cancelled = |apps: &Applications| {
        [0, 1, 2].map(|i| apps.cluster.protocol(i).query_counters().cancelled)
    };
    apps.run(30 * SECOND);
    assert_eq!(cancelled(&apps), [1, 0, 1]);
    apps.cluster.heal();
    apps.run(120 * SECOND);
    assert_eq!(cancelled(&apps), [1, 1, 1]);
}

#[test]
fn answer_to_an_asker_that_has_restarted_is_dropped() {
    let mut apps = Applications::new(2, 1, &[]);
    let id = apps.ask(0, Query::new("slow").member("node-001").timeout(300 * SECOND)).id;
    apps.run(SECOND);
    apps.start(0);
    apps.run(SECOND);
    assert!(apps.ask(0, Query::new("slow").member("node-000")).id.ltime() > id.ltime());
    apps.run(SECOND);
    apps.cluster.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
    assert!(apps.run(SECOND).is_empty());
    assert_eq!(
        (
            apps.cluster.protocol(1).queries_in_progress(),
            apps.cluster.protocol(1).query_counters().answers_lost
        ),
        (0, 1)
    );
}

#[test]
fn queries_and_the_application_do_not_share_slots() {
    let mut apps = Applications::new(3, 1, &[]);
    apps.cluster.unplug(2);
    apps.ask(0, Query::new(ECHO).member("node-001"));
    for _ in 0..MAX_PENDING {
        let message = DirectMessage { port: 0, payload: Vec::new() };
        apps.cluster.command(0, |stack, cx| stack.send(cx, id(2), message)).unwrap().unwrap();
    }
    let (replies, elapsed) = apps.finish();
    assert!(replies[0].outcome.is_ok() && elapsed < SECOND, "{replies:?}");
}

#[test]
fn member_with_too_many_unanswered_queries_is_busy() {
    let mut apps = Applications::new(3, 1, &[]);
    for _ in 0..1_024 {
        apps.ask(0, Query::new("slow").member("node-002"));
    }
    apps.run(SECOND);
    apps.ask(1, Query::new(ECHO).member("node-002"));
    assert_eq!(names(&apps.finish().0), ["busy"]);
}

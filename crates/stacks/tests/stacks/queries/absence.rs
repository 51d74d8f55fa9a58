//! Members that fail, leave or restart before or during their turn.

use super::applications::{Applications, ECHO, Seen};
use bruit_cluster::{SECOND, id};
use bruit_proto::{Duration, Peers, Tags};
use bruit_stacks::query::{ANSWER_GRACE, Answer, Cause, Query, QueryId, RESTART_GRACE, Reply};

const TIMEOUT: Duration = Duration::from_secs(60);
const OK: (&str, Option<Cause>) = ("ok", None);

fn outcomes(replies: &[Reply]) -> Vec<(&'static str, Option<Cause>)> {
    replies.iter().map(|reply| (reply.outcome.name(), reply.cause)).collect()
}

fn replies(log: &[(u32, Seen)]) -> Vec<Reply> {
    log.iter()
        .filter_map(
            |(_, seen)| if let Seen::Reply(_, reply) = seen { Some(reply.clone()) } else { None },
        )
        .collect()
}

/// Returns the hosts that have received a request.
fn asked(log: &[(u32, Seen)]) -> Vec<u32> {
    log.iter().filter(|(_, seen)| matches!(seen, Seen::Request(_))).map(|(host, _)| *host).collect()
}

fn has_finished(log: &[(u32, Seen)]) -> bool {
    log.iter().any(|(_, seen)| matches!(seen, Seen::Finished(_)))
}

fn rolling() -> Query {
    Query::new("slow").member("node-001").member("node-002").parallel(1).timeout(TIMEOUT)
}

/// Returns a cluster in which node 1 runs `query` for node 0.
fn start(query: Query) -> (Applications, QueryId) {
    let mut apps = Applications::new(4, 1, &[]);
    let id = apps.ask(0, query).id;
    assert_eq!(asked(&apps.run(SECOND)), [1]);
    (apps, id)
}

fn answer(apps: &mut Applications, host: u32, id: QueryId) {
    apps.cluster.command(host, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
}

fn leave(apps: &mut Applications, host: u32) {
    apps.cluster.command(host, |stack, cx| stack.leave(cx));
    apps.run(5 * SECOND);
    apps.cluster.kill(host);
    assert!(!apps.cluster.protocol(0).swim().contains(id(host)));
}

fn crash(apps: &mut Applications, host: u32) {
    apps.cluster.kill(host);
    apps.run(30 * SECOND);
    assert!(!apps.cluster.protocol(0).swim().contains(id(host)));
}

#[test]
fn member_that_returns_within_its_timeout_is_asked_once_its_handlers_can_be_back() {
    for stop in [leave, crash] {
        let (mut apps, id) = start(rolling());
        stop(&mut apps, 2);
        answer(&mut apps, 1, id);
        assert_eq!(outcomes(&replies(&apps.run(TIMEOUT / 2))), [OK]);
        apps.start(2);
        assert!(apps.run(RESTART_GRACE).is_empty());
        assert_eq!(asked(&apps.run(2 * SECOND)), [2]);
        answer(&mut apps, 2, id);
        assert_eq!(outcomes(&apps.finish().0), [OK]);
    }
}

#[test]
fn member_that_returns_just_before_its_deadline_is_asked() {
    let (mut apps, id) = start(rolling());
    leave(&mut apps, 2);
    answer(&mut apps, 1, id);
    apps.run(TIMEOUT - SECOND);
    apps.start(2);
    assert_eq!(asked(&apps.run(SECOND)), [2]);
}

#[test]
fn member_that_does_not_return_is_skipped_with_the_cause() {
    for (stop, cause) in
        [(leave as fn(&mut Applications, u32), Cause::Left), (crash, Cause::Unreachable)]
    {
        let (mut apps, id) = start(rolling());
        stop(&mut apps, 2);
        answer(&mut apps, 1, id);
        let (replies, _) = apps.finish();
        assert_eq!(outcomes(&replies), [OK, ("skipped", Some(cause))]);
        assert!((TIMEOUT..TIMEOUT + SECOND).contains(&replies[1].elapsed), "{replies:?}");
    }
}

#[test]
fn member_that_accepts_no_connection_was_never_asked() {
    let mut apps = Applications::new(3, 1, &[]);
    apps.cluster.block_tcp(1);
    apps.ask(0, Query::new(ECHO).member("node-001"));
    assert_eq!(outcomes(&apps.finish().0), [("skipped", Some(Cause::Unreachable))]);
}

#[test]
fn paused_asker_does_not_report_that_an_unasked_member_may_have_run() {
    let mut apps = Applications::new(3, 1, &[]);
    apps.cluster.unplug(1);
    apps.ask(0, Query::new(ECHO).member("node-001").timeout(SECOND));
    apps.cluster.pause(0, 2 * ANSWER_GRACE);
    assert_eq!(outcomes(&apps.finish().0), [("skipped", Some(Cause::Unreachable))]);
}

/// A member that has just replied is asked without another probe, so the asker cannot rule out that
/// the query ran.
#[test]
fn paused_member_does_not_start_the_query_later_whether_or_not_it_was_asked() {
    for (since_reply, expected) in
        [(SECOND / 20, ("silent", None)), (SECOND, ("skipped", Some(Cause::Unreachable)))]
    {
        let mut apps = Applications::new(3, 1, &[]);
        apps.ask(0, Query::new(ECHO).member("node-001"));
        assert_eq!(outcomes(&replies(&apps.run(since_reply))), [OK]);
        apps.cluster.pause(1, SECOND + ANSWER_GRACE);
        apps.ask(0, Query::new("slow").member("node-001").timeout(SECOND / 5));
        let log = apps.run(TIMEOUT);
        assert_eq!(outcomes(&replies(&log)), [expected]);
        assert!(asked(&log).is_empty());
    }
}

#[test]
fn member_that_leaves_during_its_run_may_have_run() {
    let (mut apps, _) = start(Query::new("slow").member("node-001").timeout(TIMEOUT));
    leave(&mut apps, 1);
    assert_eq!(outcomes(&apps.finish().0), [("silent", Some(Cause::Left))]);
}

#[test]
fn restart_during_a_run_is_reported_at_once_and_the_member_keeps_its_turn() {
    for stop in [leave, crash, |_: &mut Applications, _| {}] {
        let (mut apps, id) = start(rolling());
        let deadline = apps.cluster.now() - SECOND + TIMEOUT;
        stop(&mut apps, 1);
        apps.start(1);
        let log = apps.run(2 * SECOND);
        assert_eq!(outcomes(&replies(&log)), [("silent", Some(Cause::Restarted))]);
        assert!(asked(&log).is_empty());
        assert!(apps.run(deadline + ANSWER_GRACE - SECOND / 10 - apps.cluster.now()).is_empty());
        assert_eq!(asked(&apps.run(SECOND)), [2]);
        answer(&mut apps, 2, id);
        assert_eq!(outcomes(&apps.finish().0), [OK]);
    }
}

#[test]
fn restart_during_a_run_ends_the_query_if_no_member_waits() {
    for query in
        [Query::new("slow").member("node-001").timeout(TIMEOUT), rolling().stop_on_failure()]
    {
        let (mut apps, _) = start(query);
        apps.start(1);
        assert!(has_finished(&apps.run(2 * SECOND)));
        assert_eq!(apps.cluster.protocol(0).queries_in_progress(), 0);
    }
}

#[test]
fn cancellation_ends_a_query_that_waits_for_the_turn_of_a_restarted_member() {
    let (mut apps, id) = start(rolling());
    apps.start(1);
    apps.run(2 * SECOND);
    apps.cluster.command(0, |stack, cx| stack.cancel_query(cx, id));
    let log = apps.run(SECOND);
    assert_eq!(outcomes(&replies(&log)), [("skipped", None)]);
    assert!(has_finished(&log));
    assert!(apps.run(2 * TIMEOUT).is_empty());
}

#[test]
fn change_of_tags_during_a_run_is_not_a_restart() {
    let (mut apps, id) = start(Query::new("slow").member("node-001").timeout(TIMEOUT));
    let tags = Tags::from_iter([("version", "2")]);
    apps.cluster.command(1, |stack, cx| stack.set_tags(cx, tags)).unwrap();
    assert!(apps.run(5 * SECOND).is_empty());
    answer(&mut apps, 1, id);
    assert_eq!(outcomes(&apps.finish().0), [OK]);
}

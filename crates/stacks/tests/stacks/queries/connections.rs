//! The connections that requests share.

use super::applications::{Applications, ECHO, Seen};
use super::names;
use bruit_cluster::{Cluster, MS, SECOND};
use bruit_sim::Links;
use bruit_stacks::query::{Answer, Cause, MAX_PAYLOAD, Query};
use bruit_stacks::unicast::IDLE_TIMEOUT;

fn request(name: &str) -> Query {
    Query::new(name).member(bruit_sim::name(1))
}

fn count_answers(seen: &[(u32, Seen)]) -> usize {
    seen.iter()
        .filter(|(_, seen)| matches!(seen, Seen::Reply(_, reply) if reply.outcome.is_ok()))
        .count()
}

/// Returns two nodes that have kept a connection in each direction.
fn connected() -> Applications {
    let mut apps = Applications::new(2, 1, &[]);
    apps.run(20 * SECOND);
    apps.ask(0, request(ECHO));
    assert_eq!(names(&apps.finish().0), ["ok"]);
    apps.run(20 * MS);
    apps
}

#[test]
fn requests_share_a_connection_until_it_is_idle() {
    let mut apps = connected();
    let before = apps.cluster.total_traffic();
    for _ in 0..200 {
        apps.ask(0, request(ECHO));
        assert_eq!(names(&apps.finish().0), ["ok"]);
    }
    let traffic = apps.cluster.total_traffic() - before;
    assert_eq!(traffic.dials, 0);
    assert!(
        traffic.packets < 50,
        "the requests share probes, but took {} datagrams",
        traffic.packets
    );
    assert_eq!(apps.cluster.streams(0), 2);
    apps.run(IDLE_TIMEOUT + 100 * MS);
    assert_eq!((apps.cluster.streams(0), apps.cluster.streams(1)), (0, 0));
}

#[test]
fn large_concurrent_requests_share_it_too() {
    let mut apps = connected();
    let before = apps.cluster.total_traffic().dials;
    for _ in 0..100 {
        apps.ask(0, request(ECHO).payload(vec![7; MAX_PAYLOAD]));
    }
    let seen = apps.run(SECOND);
    let answers = count_answers(&seen);
    assert_eq!((answers, apps.cluster.total_traffic().dials), (100, before));
}

#[test]
fn request_runs_once_if_its_connection_stalls() {
    let mut apps = connected();
    apps.cluster.cut(1, 0);
    apps.ask(0, request(ECHO));
    let mut seen = apps.run(SECOND / 2);
    apps.cluster.heal();
    seen.extend(apps.run(15 * SECOND));
    let runs = seen.iter().filter(|(_, seen)| matches!(seen, Seen::Request(_))).count();
    let answers = count_answers(&seen);
    assert_eq!((runs, answers), (1, 1));
    assert_eq!((apps.cluster.streams(0), apps.cluster.streams(1)), (0, 0));
}

#[test]
fn member_that_has_rebooted_gets_a_new_connection() {
    let mut apps = connected();
    apps.cluster.unplug(1);
    apps.start(1);
    apps.run(SECOND);
    apps.ask(0, request(ECHO));
    assert_eq!(names(&apps.finish().0), ["ok"]);
    assert_eq!(apps.cluster.protocol(0).query_counters().retries, 0);
}

#[test]
fn query_without_grace_ends_at_its_timeout() {
    let mut apps = connected();
    apps.ask(0, request("unanswered").timeout(100 * MS).without_grace());
    let (replies, elapsed) = apps.finish();
    assert_eq!(names(&replies), ["silent"]);
    assert!((100 * MS..105 * MS).contains(&elapsed), "{elapsed:?}");
}

#[test]
fn connection_outlives_the_stalls_of_its_member() {
    let mut apps = connected();
    let before = apps.cluster.total_traffic().dials;
    for _ in 0..64 {
        apps.ask(0, request(ECHO));
    }
    let mut answers = 0;
    for _ in 0..3 {
        apps.cluster.pause(1, 350 * MS);
        answers += count_answers(&apps.run(360 * MS));
    }
    assert_eq!((answers, apps.cluster.total_traffic().dials - before), (64, 0));
}

#[test]
fn series_of_requests_is_answered_despite_loss() {
    let mut apps = connected();
    apps.cluster.set_links(Links { loss_ppm: 200_000, ..Links::default() });
    let start = apps.cluster.now();
    for _ in 0..300 {
        apps.ask(0, request(ECHO).timeout(30 * SECOND));
        assert_eq!(names(&apps.finish().0), ["ok"]);
    }
    let mean = (apps.cluster.now() - start) / 300;
    assert!(mean < 700 * MS, "{mean:?}");
}

#[test]
fn asker_that_stops_does_not_hold_up_the_answers_to_others() {
    let stops: [fn(&mut Cluster, u32); 2] =
        [|cluster, host| cluster.unplug(host), |cluster, host| cluster.pause(host, 60 * SECOND)];
    for stop in stops {
        let mut apps = Applications::new(3, 1, &[]);
        apps.ask(0, request(ECHO));
        apps.finish();
        let ids: Vec<_> = (0..64).map(|_| apps.ask(0, request("slow")).id).collect();
        apps.run(20 * MS);
        stop(&mut apps.cluster, 0);
        for id in ids {
            apps.cluster.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
        }
        for _ in 0..20 {
            apps.ask(2, request(ECHO));
            let (replies, elapsed) = apps.finish();
            assert!(replies[0].outcome.is_ok() && elapsed < 3 * SECOND / 2, "{elapsed:?}");
            apps.run(200 * MS);
        }
    }
}

/// The connection has an unacknowledged request when the member returns.
#[test]
fn member_that_has_lost_power_answers_as_soon_as_it_is_back() {
    for downtime in [10 * MS, 500 * MS, 1_500 * MS, 3_200 * MS] {
        let mut apps = connected();
        apps.cluster.unplug(1);
        apps.ask(0, request(ECHO));
        apps.run(downtime);
        apps.start(1);
        let (replies, reported) = apps.finish();
        assert_eq!(replies[0].cause, Some(Cause::Restarted));
        apps.ask(0, request(ECHO));
        let (replies, answered) = apps.finish();
        assert!(replies[0].outcome.is_ok());
        assert!(reported + answered < 400 * MS, "{downtime:?}: {reported:?}, {answered:?}");
    }
}

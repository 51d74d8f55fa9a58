//! The connections that requests share.

use super::cluster::{Cluster, ECHO, Seen};
use super::names;
use crate::cluster::{MS, SECOND};
use bruit_sim::{Links, World};
use bruit_stacks::Stack;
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
    let answers = count_answers(&seen);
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
    let answers = count_answers(&seen);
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

#[test]
fn connection_outlives_the_stalls_of_its_member() {
    let mut cluster = connected();
    let before = cluster.world.total_traffic().dials;
    for _ in 0..64 {
        cluster.ask(0, request(ECHO));
    }
    let mut answers = 0;
    for _ in 0..3 {
        cluster.world.pause(1, 350 * MS);
        answers += count_answers(&cluster.run(360 * MS));
    }
    assert_eq!((answers, cluster.world.total_traffic().dials - before), (64, 0));
}

#[test]
fn series_of_requests_is_answered_despite_loss() {
    let mut cluster = connected();
    cluster.world.set_links(Links { loss_ppm: 200_000, ..Links::default() });
    let start = cluster.world.now();
    for _ in 0..300 {
        cluster.ask(0, request(ECHO).timeout(30 * SECOND));
        assert_eq!(names(&cluster.finish().0), ["ok"]);
    }
    let mean = (cluster.world.now() - start) / 300;
    assert!(mean < 700 * MS, "{mean:?}");
}

#[test]
fn asker_that_stops_does_not_hold_up_the_answers_to_others() {
    let stops: [fn(&mut World<Stack>, u32); 2] =
        [World::unplug, |world, host| world.pause(host, 60 * SECOND)];
    for stop in stops {
        let mut cluster = Cluster::new(3, 1, &[]);
        cluster.ask(0, request(ECHO));
        cluster.finish();
        let ids: Vec<_> = (0..64).map(|_| cluster.ask(0, request("slow")).id).collect();
        cluster.run(20 * MS);
        stop(&mut cluster.world, 0);
        for id in ids {
            cluster.world.command(1, |stack, cx| stack.answer_query(cx, id, Answer::ok("").into()));
        }
        for _ in 0..20 {
            cluster.ask(2, request(ECHO));
            let (replies, elapsed) = cluster.finish();
            assert!(replies[0].outcome.is_ok() && elapsed < 3 * SECOND / 2, "{elapsed:?}");
            cluster.run(200 * MS);
        }
    }
}

/// The connection has an unacknowledged request when the member returns.
#[test]
fn member_that_has_lost_power_answers_as_soon_as_it_is_back() {
    for downtime in [10 * MS, 500 * MS, 1_500 * MS, 3_200 * MS] {
        let mut cluster = connected();
        cluster.world.unplug(1);
        cluster.ask(0, request(ECHO));
        cluster.run(downtime);
        cluster.start(1);
        let (replies, reported) = cluster.finish();
        assert_eq!(replies[0].cause, Some(Cause::Restarted));
        cluster.ask(0, request(ECHO));
        let (replies, answered) = cluster.finish();
        assert!(replies[0].outcome.is_ok());
        assert!(reported + answered < 400 * MS, "{downtime:?}: {reported:?}, {answered:?}");
    }
}

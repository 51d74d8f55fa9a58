//! Waves during and after a burst of queries.

use crate::common::{Cluster, load, millis, node};
use bruit_aggregate::{Aggregate, Answer, Event, Message, Request, Totals, Wave};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol};
use std::sync::Arc;

fn with_delay(n: u32, delay: (Duration, Duration)) -> Cluster {
    let links = Links { delay, ..Links::default() };
    Cluster { h: Harness::new(n, 1, links, |id| node(id.0, &Arc::default()).among_neighbours()) }
}

fn burst(cluster: &mut Cluster, nodes: u32, wait: Duration) {
    for site in (0..30).flat_map(|_| 1..=nodes) {
        cluster.h.turn(site, |node, cx| node.query(cx, load(), wait)).unwrap();
    }
}

fn answers(cluster: &mut Cluster, site: u32) -> Vec<Answer> {
    let answer = |event| if let Event::Answered(answer) = event { Some(*answer) } else { None };
    cluster.h.events(site).into_iter().filter_map(answer).collect()
}

fn sent(cluster: &Cluster, nodes: u32) -> u64 {
    (1..=nodes).map(|site| cluster.h.site(site).counters().sent).sum()
}

fn deliver(cluster: &mut Cluster, from: u32, to: u32, message: Message) {
    let origin = Origin { peer: Some(PeerId(from.into())), path: Path::new(from.into(), None) };
    cluster.h.turn(to, |node: &mut Aggregate, cx| node.on_message(cx, origin, message));
}

#[test]
fn retries_are_bounded_for_each_neighbour() {
    let mut cluster = Cluster::of_neighbours(6, 1);
    // Every query now stays pending, and the tables fill.
    cluster.h.kill(6);
    burst(&mut cluster, 5, millis(4000));
    cluster.h.run(millis(1500));
    let before = sent(&cluster, 5);
    cluster.h.run(millis(2000));
    // 25 directed links carry 25 retries a second, and their responses.
    let rate = (sent(&cluster, 5) - before) / 2;
    assert!(rate <= 25 * 25 * 2, "{rate} messages a second");
}

/// Overloaded nodes queue packets for longer than a wave has left. Late copies must not start it
/// again.
#[test]
fn delayed_waves_do_not_outlive_their_query() {
    let mut cluster = with_delay(6, (millis(100), millis(900)));
    cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(50))).unwrap();
    cluster.h.run(millis(4000));
    let before = sent(&cluster, 6);
    cluster.h.run(millis(1000));
    assert_eq!(sent(&cluster, 6), before);
}

#[test]
fn slow_answers_in_the_past_do_not_cut_a_query_short() {
    let mut cluster = Cluster::of_neighbours(4, 1);
    // The first answers take more than two seconds, which inflates the estimate of the round trip.
    for _ in 0..3 {
        (2..=4).for_each(|site| cluster.h.cut(1, site));
        burst(&mut cluster, 1, millis(20_000));
        cluster.h.run(millis(7000));
        cluster.h.heal();
        cluster.h.run(millis(25_000));
    }
    let totals = cluster.query(load()).totals;
    assert_eq!((totals.answered, totals.silent(), totals.sum), (4, 0, 10.0));
}

/// A node that could not reach a neighbour lists it as missing, although another path may have
/// counted it.
#[test]
fn nodes_known_to_be_counted_are_not_missing() {
    let mut cluster = Cluster::of_neighbours(3, 1);
    (2..=3).for_each(|site| cluster.h.cut(1, site));
    let id = cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(2000))).unwrap();
    for (site, missing) in [(2, [1, 3, 9]), (3, [1, 2, 9])] {
        let totals =
            Totals { answered: 1, missing: missing.map(PeerId).into(), ..Totals::default() };
        deliver(
            &mut cluster,
            site,
            1,
            Message::Report { id: id + site - 1, totals: Arc::new(totals) },
        );
    }
    let totals = answers(&mut cluster, 1).remove(0).totals;
    assert_eq!((totals.answered, totals.missing), (3, vec![PeerId(9)]));
}

#[test]
fn node_abandoned_by_a_neighbour_does_not_join_later() {
    let mut cluster = Cluster::of_neighbours(3, 1);
    let wave = Wave { origin: PeerId(9), number: 1, left: 2000 };
    for (from, within) in [(2, 0), (3, 1000)] {
        let ask = Request {
            id: 1,
            timeout_ms: within,
            query: Arc::new(load()),
            subtree: None,
            round: None,
        };
        deliver(&mut cluster, from, 1, Message::Wave { wave, request: ask });
    }
    assert_eq!(cluster.h.site(1).counters().sent, 0);
}

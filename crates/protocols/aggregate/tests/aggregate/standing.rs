//! Standing queries, which run every second and deliver their result to all nodes.

use crate::common::{Cluster, load, millis};
use bruit_aggregate::{Event, Refused, Totals};
use std::sync::Arc;

fn sum_at(cluster: &Cluster, site: u32) -> Option<f64> {
    cluster.h.site(site).standing_results().next().map(|(_, totals, _)| totals.sum)
}

fn all_have(cluster: &Cluster, n: u32, sum: f64) -> bool {
    (1..=n).filter(|site| cluster.h.is_up(*site)).all(|site| sum_at(cluster, site) == Some(sum))
}

fn results(cluster: &mut Cluster, site: u32) -> Vec<Arc<Totals>> {
    let found = |event| if let Event::Found { totals, .. } = event { Some(totals) } else { None };
    cluster.h.events(site).into_iter().filter_map(found).collect()
}

#[test]
fn result_reaches_every_node_once_a_second() {
    let mut cluster = Cluster::new(100, 1, 0);
    for site in [5, 60] {
        cluster.h.turn(site, |node, cx| node.subscribe(cx, load())).unwrap();
    }
    cluster.h.run(millis(1500));
    assert!(all_have(&cluster, 100, 5050.0));
    for site in 1..=100 {
        results(&mut cluster, site);
    }
    cluster.h.run(millis(10_000));
    assert!(
        (1..=100).all(|site| (9..=11).contains(&results(&mut cluster, site).len())),
        "one result per second on every node"
    );
    // A changed value reaches all nodes with the next round.
    cluster.h.turn(33, |node, cx| node.set(cx.now, "load", 133.0)).unwrap();
    cluster.h.run(millis(1100));
    assert!(all_have(&cluster, 100, 5150.0));
}

#[test]
fn standing_query_costs_two_messages_per_node_and_second() {
    for (n, subscribers) in [(64, 1), (64, 64), (500, 1)] {
        let mut cluster = Cluster::new(n, 1, 0);
        for site in 1..=subscribers {
            cluster.h.turn(site, |node, cx| node.subscribe(cx, load())).unwrap();
        }
        let sent = |cluster: &Cluster| -> u64 {
            (1..=n).map(|site| cluster.h.site(site).counters().sent).sum()
        };
        cluster.h.run(millis(5000));
        let before = sent(&cluster);
        cluster.h.run(millis(20_000));
        let rate = (sent(&cluster) - before) as f64 / f64::from(n) / 20.0;
        assert!((1.5..=2.5).contains(&rate), "{n} nodes, {subscribers} subscribers: {rate}");
    }
}

/// Without subscribers, no timers remain and no messages are sent.
#[test]
fn query_stops_after_the_last_unsubscribe() {
    let mut cluster = Cluster::new(30, 2, 0);
    cluster.h.turn(9, |node, cx| node.subscribe(cx, load())).unwrap();
    cluster.h.run(millis(60_000));
    assert!(results(&mut cluster, 20).len() >= 58);
    cluster.h.turn(9, |node, _| node.unsubscribe(&load()));
    cluster.h.run(millis(15_000));
    cluster.h.record();
    cluster.h.run(millis(60_000));
    assert_eq!(cluster.h.take_trace_lines(), Vec::<String>::new());
    assert!((1..=30).all(|site| cluster.h.timers(site) == 0));
}

#[test]
fn rounds_tolerate_packet_loss() {
    let mut cluster = Cluster::new(200, 3, 200_000);
    cluster.h.turn(1, |node, cx| node.subscribe(cx, load())).unwrap();
    cluster.h.run(millis(5000));
    results(&mut cluster, 1);
    cluster.h.run(millis(60_000));
    let rounds = results(&mut cluster, 1);
    assert!(rounds.len() >= 40, "{} of 60 rounds reached the subscriber", rounds.len());
    assert!(
        rounds.iter().filter(|totals| totals.sum == 20_100.0).count() * 20 >= rounds.len() * 19
    );
}

#[test]
fn next_member_takes_over_when_the_coordinator_fails() {
    let mut cluster = Cluster::new(20, 4, 0);
    cluster.h.turn(20, |node, cx| node.subscribe(cx, load())).unwrap();
    let mut sum = 210.0;
    for _ in 0..5 {
        cluster.h.run(millis(2000));
        assert!(all_have(&cluster, 20, sum));
        let coordinators: Vec<u32> = (1..=20)
            .filter(|site| cluster.h.is_up(*site) && cluster.h.site(*site).is_coordinator())
            .collect();
        assert_eq!(coordinators.len(), 1, "there is exactly one coordinator");
        cluster.h.kill(coordinators[0]);
        cluster.h.run(millis(1500));
        cluster.h.declare_down(coordinators[0]);
        sum -= f64::from(coordinators[0]);
    }
}

#[test]
fn queries_with_large_results_are_refused() {
    let mut cluster = Cluster::new(2, 5, 0);
    let long =
        [load().with_quantiles(), load().with_top(3).unwrap(), bruit_aggregate::Query::names()];
    for query in long {
        assert_eq!(cluster.h.turn(1, |node, cx| node.subscribe(cx, query)), Err(Refused::Long));
    }
}

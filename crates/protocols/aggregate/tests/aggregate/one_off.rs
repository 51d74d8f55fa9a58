//! One-off queries.

use crate::common::{Cluster, load, millis, node};
use bruit_aggregate::{Aggregate, MAX_QUERIES, MAX_WAIT, Query, Refused, Sample};
use bruit_data_structures::Filter;
use bruit_proto::{PeerId, Record, Tags};
use std::sync::Arc;

#[test]
fn query_covers_every_node() {
    for n in [1, 2, 3, 9, 10, 64, 500] {
        let answer = Cluster::new(n, 1, 0).query(load());
        let (totals, sum) = (&answer.totals, f64::from(n) * f64::from(n + 1) / 2.0);
        assert_eq!((totals.answered, totals.count, totals.sum, totals.silent()), (n, n, sum, 0));
        assert_eq!(totals.average(), Some(sum / f64::from(n)));
        assert_eq!(totals.min, Some(Sample { value: 1.0, peer: PeerId(1) }));
        assert_eq!(totals.max, Some(Sample { value: f64::from(n), peer: PeerId(n.into()) }));
        assert_eq!(answer.asked.len(), n as usize);
        assert!(answer.took <= millis(25), "{n} nodes took {:?}", answer.took);
    }
}

#[test]
fn lost_messages_are_retried() {
    for seed in 0..40 {
        let answer = Cluster::new(200, seed, 200_000).query(load());
        assert_eq!(
            (answer.totals.sum, answer.totals.silent()),
            (20_100.0, 0),
            "seed {seed}: {:?}",
            answer.took
        );
    }
}

/// Some dead nodes are inner nodes of the tree, and their children must still be queried.
#[test]
fn exactly_the_dead_nodes_are_missing() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(100, seed, 50_000);
        let dead: Vec<u32> = (0..10).map(|i| 2 + (7 * seed as u32 + 10 * i) % 99).collect();
        dead.iter().for_each(|site| cluster.h.kill(*site));
        let answer = cluster.query(load());
        let mut missing = answer.totals.missing.clone();
        missing.sort_unstable();
        let mut expected: Vec<_> = dead.iter().map(|site| PeerId(u64::from(*site))).collect();
        expected.sort_unstable();
        assert_eq!(missing, expected, "seed {seed}");
        assert_eq!(
            answer.totals.sum,
            5050.0 - dead.iter().map(|site| f64::from(*site)).sum::<f64>()
        );
    }
}

/// A query stops waiting for a node that is declared dead, and later queries skip that node.
#[test]
fn dead_nodes_do_not_delay_a_query() {
    let mut cluster = Cluster::new(50, 3, 0);
    cluster.h.kill(8);
    let query = load();
    cluster.h.turn(1, |node, cx| node.query(cx, query, millis(2000))).unwrap();
    cluster.h.run(millis(30));
    cluster.h.declare_down(8);
    cluster.h.run(millis(30));
    let events = cluster.h.events(1);
    assert!(
        matches!(
            &events[..],
            [bruit_aggregate::Event::Answered(a)] if a.totals.missing == [PeerId(8)]
        ),
        "{events:?}"
    );
    let answer = cluster.query(load());
    assert_eq!((answer.totals.answered, answer.totals.silent()), (49, 0));
}

#[test]
fn filters_quantiles_and_top_k() {
    let mut cluster = Cluster::new(400, 1, 50_000);
    let web = load().within(Filter::parse(["role=web"]).unwrap());
    let totals = cluster.query(web).totals;
    assert_eq!((totals.answered, totals.outside, totals.sum), (200, 200, 40_000.0));
    let query = load().with_quantiles().with_top(100).unwrap();
    let totals = cluster.query(query).totals;
    for (share, exact) in [(0.5, 200.0), (0.9, 360.0), (0.99, 396.0)] {
        let found = totals.sketch.quantile(share).unwrap();
        assert!((found / exact - 1.0).abs() <= 0.0101, "{share}: {found} for {exact}");
    }
    assert_eq!(totals.top.len(), 100);
    assert!(
        totals
            .top
            .iter()
            .zip((1..=400).rev())
            .all(|(sample, site)| sample.peer == PeerId(site) && sample.value == site as f64)
    );
    assert_eq!(load().with_top(101), Err(Refused::Top(101)));
}

#[test]
fn gauge_names_are_listed_and_an_unknown_gauge_has_no_values() {
    let mut cluster = Cluster::new(20, 1, 0);
    cluster.h.turn(7, |node, cx| node.set(cx.now, "queue", 3.0)).unwrap();
    let names = cluster.query(Query::names()).totals.names;
    assert_eq!(
        names.into_iter().map(|(name, count)| (name.to_string(), count)).collect::<Vec<_>>(),
        [("load".into(), 20), ("queue".into(), 1)]
    );
    let totals = cluster.query(Query::of("lod").unwrap()).totals;
    assert_eq!((totals.answered, totals.count, totals.average()), (20, 0, None));
}

#[test]
fn concurrent_queries_are_limited() {
    let mut cluster = Cluster::new(3, 1, 0);
    let mut ask = || cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(100)));
    assert!((0..MAX_QUERIES).all(|_| ask().is_ok()));
    assert_eq!(ask(), Err(Refused::Busy));
    cluster.h.run(millis(3000));
    assert_eq!(cluster.h.site(1).tracked_entries(), 0);
    assert!(cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(100))).is_ok());
}

#[test]
fn finished_queries_do_not_block_new_ones() {
    for mut cluster in [Cluster::new(12, 1, 0), Cluster::of_neighbours(4, 1)] {
        let nodes = cluster.query(load()).asked.len() as u32;
        for i in 0..1500 {
            let answer = cluster.query_with_timeout(load(), MAX_WAIT);
            assert!(
                answer.totals.answered == nodes && answer.took < millis(20),
                "query {i}: {answer:?}"
            );
        }
        assert!((1..=nodes).all(|site| cluster.h.site(site).counters().refused == 0));
    }
}

#[test]
fn cancelled_queries_free_their_slots_on_every_node() {
    for (mut cluster, nodes) in [(Cluster::new(30, 1, 0), 30), (Cluster::of_neighbours(4, 1), 4)] {
        // Every query now waits until its deadline.
        cluster.h.kill(nodes);
        for _ in 0..300 {
            let id = cluster.h.turn(1, |node, cx| node.query(cx, load(), MAX_WAIT)).unwrap();
            cluster.h.run(millis(10));
            cluster.h.turn(1, |node, cx| node.cancel(cx, id));
        }
        assert_eq!(cluster.h.events(1), []);
        let totals = cluster.query(load()).totals;
        assert_eq!((totals.answered, totals.missing), (nodes - 1, vec![PeerId(nodes.into())]));
    }
}

#[test]
fn a_restarted_node_gets_no_cached_report_of_another_query() {
    let mut cluster = Cluster::new(2, 1, 0);
    cluster.query_with_timeout(Query::of("other").unwrap(), MAX_WAIT);
    cluster.h.kill(1);
    cluster.h.restart(1, node(1, &Default::default()));
    assert_eq!(cluster.query(load()).totals.sum, 3.0);
}

#[test]
fn a_restarted_node_gets_no_cached_report_of_the_same_query() {
    let mut cluster = Cluster::new(2, 1, 0);
    for (session, value) in [(0x1234_5678_9abc_def0, 10.0), (0xfedc_ba98_7654_3210, 20.0)] {
        let record =
            Record::new("n1", session, vec!["127.0.0.1:1".parse().unwrap()], Tags::default())
                .unwrap();
        cluster
            .h
            .restart(1, Aggregate::with_id(PeerId(1), Arc::new(record), Arc::default()).unwrap());
        cluster.h.turn(2, |node, cx| node.set(cx.now, "load", value)).unwrap();
        assert_eq!(cluster.query_with_timeout(load(), MAX_WAIT).totals.sum, value);
    }
}

#[test]
fn a_slow_node_is_awaited_until_the_deadline_with_either_membership() {
    for mut cluster in [Cluster::new(4, 1, 0), Cluster::of_neighbours(4, 1)] {
        (1..=3).for_each(|site| cluster.h.cut(site, 4));
        cluster.h.turn(1, |node, cx| node.query(cx, load(), millis(10_000))).unwrap();
        cluster.h.run(millis(2000));
        assert_eq!(cluster.h.events(1), []);
        cluster.h.heal();
        cluster.h.run(millis(3000));
        let events = cluster.h.events(1);
        let [bruit_aggregate::Event::Answered(answer)] = &events[..] else { panic!("{events:?}") };
        assert_eq!((answer.totals.answered, answer.totals.silent()), (4, 0));
    }
}

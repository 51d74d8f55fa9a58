//! Aggregate queries.
#![cfg(feature = "aggregate")]

use crate::nodes::{count_live, join, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::{AggregateConfig, AggregateQuery, CallError, Filter, Node, Profile};
use std::time::Duration;
use tokio::time::{sleep, timeout};

async fn start(name: &str, load: Option<f64>) -> Node {
    let builder = named(name).tag("zone", &name[..1]);
    // A stopped node then stays a member for longer than a query waits.
    let builder = builder.profile(Profile::Wan);
    let builder =
        if load.is_some() { builder.aggregate(AggregateConfig::default()) } else { builder };
    let node = builder.start().await.unwrap();
    if let Some(load) = load {
        node.aggregate().set("load", load).await.unwrap();
    }
    node
}

/// Starts a converged cluster of the named nodes, whose gauge `load` is 1, 2, 3 and so on.
async fn cluster(names: &[&str]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (name, load) in names.iter().zip(1..) {
        nodes.push(start(name, Some(f64::from(load))).await);
    }
    for node in &nodes[1..] {
        join(node, &nodes[0]).await;
    }
    for node in &nodes {
        let answered =
            async || node.aggregate().query(load(), Duration::from_secs(2)).await.unwrap().answered;
        until(async || answered().await as usize == names.len()).await;
    }
    nodes
}

fn load() -> AggregateQuery {
    AggregateQuery::of("load").unwrap()
}

#[tokio::test]
async fn query_aggregates_over_all_members() {
    let nodes = cluster(&["a1", "a2", "b3", "b4", "b5"]).await;
    let all = nodes[3]
        .aggregate()
        .query(load().with_quantiles().with_top(2).unwrap(), TIMEOUT)
        .await
        .unwrap();
    assert_eq!(
        (all.count, all.sum, all.average, all.answered, all.expected()),
        (5, 15.0, Some(3.0), 5, 5)
    );
    let pair =
        |owned: Option<bruit::NodeValue>| owned.map(|value| (value.value, value.node.to_string()));
    assert_eq!(
        (pair(all.min), pair(all.max)),
        (Some((1.0, "a1".into())), Some((5.0, "b5".into())))
    );
    assert_eq!(all.top.iter().map(|value| &*value.node).collect::<Vec<_>>(), ["b5", "b4"]);
    assert!((all.sketch.quantile(0.5).unwrap() - 3.0).abs() < 0.031);
    let zone = load().within(Filter::parse(["zone=b"]).unwrap());
    let some = nodes[0].aggregate().query(zone, TIMEOUT).await.unwrap();
    assert_eq!((some.sum, some.expected()), (12.0, 3));
    let unknown = nodes[0].aggregate().query(AggregateQuery::of("lod").unwrap(), TIMEOUT).await;
    assert_eq!(
        unknown.unwrap_err().to_string(),
        "no queried member has a gauge named \"lod\"; existing gauges: load"
    );
}

#[test]
fn unresponsive_members_are_missing_and_those_without_the_feature_are_not() {
    in_simulation(async || {
        let mut nodes = cluster(&["a1", "a2", "b3"]).await;
        let without = start("c4", None).await;
        join(&without, &nodes[0]).await;
        for node in &nodes {
            until(async || count_live(node).await >= 4).await;
        }
        assert!(matches!(without.aggregate().set("load", 1.0).await, Err(CallError::NoAggregate)));
        nodes.pop().unwrap().stop().await;
        let mut all = timeout(TIMEOUT, nodes[0].aggregate().query(load(), Duration::from_secs(4)))
            .await
            .unwrap()
            .unwrap();
        all.missing.sort();
        assert_eq!((all.sum, all.answered, &all.missing[..]), (3.0, 2, &["b3".into()][..]));
        assert_eq!(nodes[0].aggregate().members_without(load()).await.unwrap(), ["c4".into()]);
    });
}

#[test]
fn standing_query_results_reach_all_members() {
    in_simulation(async || {
        let nodes = cluster(&["a1", "a2", "b3"]).await;
        let mut watch = nodes[2].aggregate().watch(load()).await.unwrap();
        let first = timeout(TIMEOUT, watch.next()).await.unwrap().unwrap();
        assert_eq!((first.sum, first.expected()), (6.0, 3));
        nodes[0].aggregate().set("load", 10.0).await.unwrap();
        let changed = async { while watch.next().await.unwrap().sum != 15.0 {} };
        timeout(TIMEOUT, changed).await.unwrap();
        let is_fresh = async || {
            let results = nodes[1].aggregate().standing_results().await.unwrap();
            matches!(&results[..], [one] if one.age < Duration::from_secs(5))
        };
        until(is_fresh).await;
        drop(watch);
        // The standing query ends ten seconds after its last watch is dropped.
        let over = async {
            let mut last = Duration::MAX;
            loop {
                let results = nodes[1].aggregate().standing_results().await.unwrap();
                let Some(results) = results.first() else { return };
                if results.age > Duration::from_secs(3) && results.age > last {
                    return;
                }
                last = results.age;
                sleep(Duration::from_millis(200)).await;
            }
        };
        timeout(TIMEOUT, over).await.unwrap();
    });
}

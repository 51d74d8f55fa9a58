//! A member that lacks a feature does not degrade it for the others.
#![cfg(all(feature = "aggregate", feature = "kv", feature = "ring", feature = "service"))]

use crate::nodes::{address, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::ring::{self, RingStatus};
use bruit::service::Service;
use bruit::testkit::for_each_seed;
use bruit::{
    AggregateConfig, AggregateQuery, Builder, CallError, Event, Membership, Node, StateConfig,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn with_all_features(builder: Builder) -> Builder {
    builder
        .kv(bruit::kv::Config::default())
        .aggregate(AggregateConfig::default())
        .service(Service::new("web", 80).unwrap())
        .ring(ring::Config::default())
        .ring_status(RingStatus::Ready)
}

/// Starts three nodes with all features, followed by `others`.
async fn cluster(others: impl IntoIterator<Item = Builder>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for builder in ["a", "b", "c"].map(named).map(with_all_features).into_iter().chain(others) {
        nodes.push(builder.seeds(nodes.first().map(address)).start().await.unwrap());
    }
    sleep(5 * SECOND).await;
    nodes
}

fn plain(count: usize) -> impl Iterator<Item = Builder> {
    (0..count).map(|i| named(&format!("plain-{i}")))
}

/// Returns how many members respond to an aggregate, how many should, and how many have none.
async fn coverage(node: &Node) -> (u32, u32, usize) {
    let summary = node.aggregate().query(AggregateQuery::names(), 2 * SECOND).await.unwrap();
    let without = node.aggregate().members_without(AggregateQuery::names()).await.unwrap();
    (summary.answered, summary.expected(), without.len())
}

#[test]
fn aggregates_are_complete_whichever_features_the_others_have() {
    in_simulation(async || {
        let nodes = cluster([
            named("aggregate").aggregate(AggregateConfig::default()),
            named("plain"),
            named("state").state(StateConfig::default()),
            named("kv").kv(bruit::kv::Config::default()),
            named("ring").ring(ring::Config::default()),
        ])
        .await;
        for node in &nodes[..4] {
            let start = Instant::now();
            assert_eq!(coverage(node).await, (4, 4, 4), "{}", node.name());
            assert!(start.elapsed() < SECOND, "no member is awaited");
            let mut watch =
                node.aggregate().watch(AggregateQuery::of("load").unwrap()).await.unwrap();
            let standing = watch.next().await.unwrap();
            assert_eq!((standing.answered, standing.expected()), (4, 4));
        }
    });
}

#[test]
fn a_member_may_lose_and_regain_its_features_in_a_restart() {
    in_simulation(async || {
        let mut nodes = cluster([]).await;
        let mut node = nodes.pop().unwrap();
        for has_features in [false, false, true, false] {
            node.stop().await;
            let builder = Node::bind(address(&node)).name("c").seeds([address(&nodes[0])]);
            let builder = if has_features { with_all_features(builder) } else { builder };
            node = builder.start().await.unwrap();
            sleep(10 * SECOND).await;
            let count = 2 + usize::from(has_features);
            assert_eq!(coverage(&nodes[0]).await, (count as u32, count as u32, 3 - count));
            assert_eq!(nodes[0].kv().status().await.unwrap().replicas().len(), count - 1);
            assert_eq!(nodes[0].services().resolve("web").unwrap().instances().len(), count);
            assert_eq!(owns_keys(&nodes[0], "c"), has_features);
        }
    });
}

#[test]
fn a_ring_owner_that_restarts_without_features_loses_its_slots() {
    in_simulation(async || {
        let owner = named("owner").ring(ring::Config::default()).ring_status(RingStatus::Ready);
        let nodes = cluster([owner]).await;
        assert!(owns_keys(&nodes[0], "owner"));
        nodes[3].stop().await;
        let plain = Node::bind(address(&nodes[3])).name("owner").seeds([address(&nodes[0])]);
        let _plain = plain.start().await.unwrap();
        sleep(2 * SECOND).await;
        assert!(nodes[..3].iter().all(|node| !owns_keys(node, "owner")));
    });
}

#[test]
fn a_large_state_without_aggregates_is_recognised_and_its_shared_keys_outlive_it() {
    in_simulation(async || {
        let writer = named("writer").state(StateConfig::default()).start().await.unwrap();
        for key in 0..200 {
            writer.state().set_in("shared", &key.to_string(), "value").await.unwrap();
        }
        let reader = named("reader").aggregate(AggregateConfig::default());
        let reader = reader.seeds([address(&writer)]).start().await.unwrap();
        for key in 0..100 {
            reader.state().set(&key.to_string(), "value").await.unwrap();
        }
        sleep(5 * SECOND).await;
        assert_eq!(coverage(&reader).await, (1, 1, 1));
        writer.stop().await;
        let plain = Node::bind(address(&writer)).name("writer").seeds([address(&reader)]);
        let _plain = plain.start().await.unwrap();
        sleep(5 * SECOND).await;
        assert_eq!(reader.state().shared().await.unwrap().len(), 200);
    });
}

#[test]
fn a_node_survives_a_result_that_lists_it_as_missing() {
    for_each_seed([1], async |network| {
        let mut nodes = Vec::new();
        let mut watches = Vec::new();
        for name in ["a", "b"] {
            let host = network.host(name);
            let builder = Node::bind(format!("{}:7946", host.address())).name(name);
            let builder = builder.encrypt(bruit::Encrypt::Off).seeds(nodes.first().map(address));
            let node = host.run(with_all_features(builder).start()).await.unwrap();
            watches
                .push(node.aggregate().watch(AggregateQuery::of("load").unwrap()).await.unwrap());
            nodes.push(node);
        }
        for node in &nodes {
            sleep(5 * SECOND).await;
            network.host(node.name()).pause();
            sleep(5 * SECOND).await;
            network.host(node.name()).resume();
            sleep(5 * SECOND).await;
            assert_eq!(coverage(node).await, (2, 2, 0));
        }
    });
}

fn owns_keys(node: &Node, owner: &str) -> bool {
    let mut routes = (0..100).map(|key| node.ring().route(key.to_string()).unwrap());
    routes.any(|route| matches!(route, ring::Route::To(to) if to.record.name() == owner))
}

#[test]
fn changes_spread_at_once_among_many_members_without_features() {
    in_simulation(async || {
        let nodes = cluster(plain(30)).await;
        for (i, writer) in nodes[..3].iter().enumerate() {
            let name = format!("name-{i}");
            writer.services().register(Service::new(&name, 80).unwrap()).await.unwrap();
            writer.kv().put(&name, "value").await.unwrap();
            sleep(SECOND / 10).await;
            for reader in &nodes[..3] {
                assert_eq!(reader.services().resolve(&name).unwrap().instances().len(), 1);
                assert!(reader.kv().get(&name).await.unwrap().is_some());
            }
        }
        let start = Instant::now();
        let joiner = with_all_features(named("d")).seeds([address(&nodes[9])]);
        let joiner = joiner.start().await.unwrap();
        joiner.kv().ready(TIMEOUT).await.unwrap();
        for node in [&joiner, &nodes[0]] {
            until(async || {
                node.services().resolve("web").is_ok_and(|it| it.instances().len() == 4)
            })
            .await;
        }
        assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
    });
}

#[test]
fn lost_changes_are_repaired_quickly_among_many_members_without_features() {
    for_each_seed([1], async |network| {
        let mut nodes = Vec::new();
        for i in 0..30 {
            let host = network.host(&format!("n{i}"));
            let builder = Node::bind(format!("{}:7946", host.address())).name(host.name());
            let builder = builder.encrypt(bruit::Encrypt::Off).seeds(nodes.first().map(address));
            let builder = if i < 2 { with_all_features(builder) } else { builder };
            nodes.push(host.run(builder.start()).await.unwrap());
        }
        sleep(5 * SECOND).await;
        for key in ["k1", "k2", "k3", "k4"] {
            network.set_packet_loss(1.0);
            nodes[0].state().set(key, "value").await.unwrap();
            nodes[0].kv().put(key, "value").await.unwrap();
            sleep(SECOND / 5).await;
            network.set_packet_loss(0.0);
            sleep(3 * SECOND).await;
            assert!(nodes[1].state().get("n0", key).await.unwrap().is_some(), "{key}");
            assert!(nodes[1].kv().get(key).await.unwrap().is_some(), "{key}");
        }
    });
}

#[test]
fn a_member_without_state_does_not_limit_shared_keys() {
    in_simulation(async || {
        let nodes = cluster(plain(1)).await;
        for key in 0..300 {
            nodes[0].state().set_in("shared", &key.to_string(), "value").await.unwrap();
        }
        sleep(3 * SECOND).await;
        nodes[0].services().register(Service::new("db", 80).unwrap()).await.unwrap();
    });
}

#[test]
fn a_member_with_only_state_keeps_removals_small_and_lists_only_its_own_keys() {
    in_simulation(async || {
        let mut nodes = cluster([]).await;
        let mut events = nodes[0].events();
        let generation = async |node: &Node| {
            node.state().endpoint(node.name()).await.unwrap().unwrap().heart_beat.generation
        };
        let builder = named("state").state(StateConfig::default()).seeds([address(&nodes[0])]);
        nodes.push(builder.start().await.unwrap());
        sleep(2 * SECOND).await;
        assert_eq!(nodes[0].state().endpoint("state").await.unwrap().unwrap().values().len(), 0);
        while let Some(event) = events.try_next() {
            assert!(!matches!(event, Event::State { .. }), "{event:?}");
        }
        for node in &nodes {
            let before = generation(node).await;
            for key in 0..100 {
                node.state().set(&key.to_string(), "value").await.unwrap();
                node.state().remove(&key.to_string()).await.unwrap();
            }
            sleep(SECOND).await;
            assert_eq!(generation(node).await, before, "{}", node.name());
        }
    });
}

#[test]
fn aggregates_pass_through_neighbours_without_them() {
    in_simulation(async || {
        let with_gauge = ["a", "b"].map(|name| named(name).aggregate(AggregateConfig::default()));
        let mut nodes = Vec::new();
        for builder in plain(20).chain(with_gauge) {
            let builder = builder.membership(Membership::Partial).seeds(nodes.first().map(address));
            nodes.push(builder.start().await.unwrap());
        }
        sleep(10 * SECOND).await;
        assert!(matches!(nodes[0].aggregate().set("load", 1.0).await, Err(CallError::NoAggregate)));
        nodes[20].aggregate().set("load", 1.0).await.unwrap();
        let summary = nodes[21]
            .aggregate()
            .query(AggregateQuery::of("load").unwrap(), 2 * SECOND)
            .await
            .unwrap();
        assert_eq!((summary.sum, summary.answered, summary.expected()), (1.0, 22, 22));
    });
}

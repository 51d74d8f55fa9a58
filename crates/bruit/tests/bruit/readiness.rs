//! The calls with which a server starts and answers its probes, and the clock that it reads.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::network::SECOND;
use bruit::lifecycle::{Unready, Wait};
use bruit::ring::RingStatus;
use bruit::testkit::{Network, for_each_seed};
use bruit::{CallError, Node, PeerId};
use std::net::SocketAddr;
use tokio::time::{sleep, timeout};

async fn start(network: &Network, name: &str) -> Node {
    let builder = Node::bind("0.0.0.0:7946").name(name).seeds(["a"]);
    let builder = builder.kv(bruit::kv::Config::default()).ring(Default::default());
    network.host(name).run(builder.ring_status(RingStatus::Ready).start()).await.unwrap()
}

#[test]
fn a_ready_node_has_the_keys_and_the_ring_of_its_cluster() {
    for_each_seed([1], async |network| {
        let a = start(&network, "a").await;
        a.wait_until_ready(30 * SECOND).await.unwrap();
        a.kv().put("key", vec![1; 100_000]).await.unwrap();
        network.partition(["a"]);
        let b = start(&network, "b").await;
        assert_eq!(b.readiness().await, Err(CallError::NotReady(Unready::Searching)));
        assert_eq!(b.wait_until_ready(5 * SECOND).await, Err(CallError::NoCluster(Wait::Seeds)));

        network.heal();
        b.wait_until_ready(60 * SECOND).await.unwrap();
        assert!(b.kv().get("key").await.unwrap().is_some());
        assert!(b.ring().snapshot().unwrap().members().iter().any(|member| member.name() == "a"));

        b.leave().await.unwrap();
        assert_eq!(b.readiness().await, Err(bruit::Stopped.into()));
        assert_eq!(a.members().await.unwrap().len(), 2);
        assert_eq!(a.live_members().await.unwrap().len(), 1);
    });
}

/// Only a real runtime computes the ring on another thread.
#[tokio::test]
async fn a_node_routes_its_own_keys_as_soon_as_it_is_ready() {
    let start = async |name: &str, seeds: &[SocketAddr]| {
        let builder = Node::bind("127.0.0.1:0").name(name).seed_addrs(seeds.iter().copied());
        let builder = builder.ring(Default::default()).ring_status(RingStatus::Ready);
        let node = builder.start().await.unwrap();
        let ready = async {
            while node.readiness().await.is_err() {
                sleep(SECOND / 1000).await;
            }
        };
        timeout(120 * SECOND, ready).await.expect("the node becomes ready");
        node
    };
    let a = start("a", &[]).await;
    for name in ["b", "c", "d"] {
        let node = start(name, &[a.local_addr()]).await;
        let snapshot = node.ring().snapshot().unwrap();
        let is_owner =
            |name| snapshot.get(PeerId::named(name)).is_some_and(|it| it.standing.owns());
        assert!(is_owner("a") && is_owner(name), "{name}");
        node.leave().await.unwrap();
    }
}

#[test]
fn a_clock_that_is_ahead_wins_concurrent_writes() {
    for_each_seed([1], async |network| {
        let host = network.host("b");
        host.set_wall_clock(host.wall_clock() + 20 * SECOND);
        let a = start(&network, "a").await;
        let b = start(&network, "b").await;
        b.wait_until_ready(60 * SECOND).await.unwrap();
        assert_eq!(b.wall_clock(), a.wall_clock() + 20 * SECOND);

        network.partition(["b"]);
        b.kv().put("key", "earlier").await.unwrap();
        sleep(SECOND).await;
        a.kv().put("key", "later").await.unwrap();
        network.heal();
        sleep(30 * SECOND).await;
        assert_eq!(a.kv().get("key").await.unwrap().unwrap().value, b"earlier");
    });
}

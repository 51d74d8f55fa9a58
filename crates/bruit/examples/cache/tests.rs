//! The cache under simulated faults, timed by a seed. A failure prints how to replay it.

use crate::cache::Cache;
use bruit::Node;
use bruit::testkit::{Network, for_each_seed};
use std::time::Duration;
use tokio::time::sleep;

const SEEDS: std::ops::Range<u64> = 0..6;

async fn start(network: &Network, name: &str) -> Cache {
    let builder = Node::bind("0.0.0.0:7946").name(name).seeds(["a"]);
    network.host(name).run(Cache::start(builder)).await.expect("the cache starts")
}

/// Starts caches that hold 100 entries, on a network that loses 2 % of its packets.
async fn filled<const N: usize>(network: &Network, names: [&str; N]) -> [Cache; N] {
    let mut caches = Vec::new();
    for name in names {
        caches.push(start(network, name).await);
    }
    sleep(Duration::from_secs(2)).await;
    for i in 0..100 {
        caches[0].put(&format!("key-{i}"), "value").await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    network.set_packet_loss(0.02);
    caches.try_into().ok().unwrap()
}

async fn random_delay(network: &Network, max_millis: u32) {
    sleep(Duration::from_millis(network.random(max_millis).into())).await;
}

/// Waits for the ring to settle, and checks that each key can be read.
async fn assert_readable(network: &Network, cache: &Cache, keys: impl IntoIterator<Item = String>) {
    network.set_packet_loss(0.0);
    sleep(Duration::from_secs(10)).await;
    for key in keys {
        assert_eq!(cache.get(&key).await.unwrap().as_deref(), Some("value"), "{key} is lost");
    }
}

#[test]
fn concurrent_joins_and_leaves_lose_nothing() {
    for_each_seed(SEEDS, async |network| {
        let [a, b, c] = filled(&network, ["a", "b", "c"]).await;
        let leave = async |cache: Cache| {
            random_delay(&network, 600).await;
            cache.shut_down().await.unwrap();
        };
        let join = async |name| {
            random_delay(&network, 600).await;
            start(&network, name).await
        };
        let write = async {
            for i in 100..150 {
                while a.put(&format!("key-{i}"), "value").await.is_err() {
                    sleep(Duration::from_millis(50)).await;
                }
                random_delay(&network, 40).await;
            }
        };
        let (.., d, _e) = tokio::join!(write, leave(b), leave(c), join("d"), join("e"));
        assert_readable(&network, &d, (0..150).map(|i| format!("key-{i}"))).await;
    });
}

#[test]
fn a_handover_outlives_the_crash_of_a_receiver() {
    for_each_seed(SEEDS, async |network| {
        let [a, b, _c] = filled(&network, ["a", "b", "c"]).await;
        let keys: Vec<String> = b.entries().keys().cloned().collect();
        network.set_latency(Duration::from_millis(20));
        let crash = async {
            random_delay(&network, 400).await;
            network.host("c").crash().await;
        };
        let (outcome, ()) = tokio::join!(b.shut_down(), crash);
        outcome.unwrap();
        assert_readable(&network, &a, keys).await;
    });
}

#[test]
fn a_joiner_that_crashes_takes_nothing_with_it() {
    for_each_seed(SEEDS, async |network| {
        let [a, _b] = filled(&network, ["a", "b"]).await;
        network.set_latency(Duration::from_millis(20));
        let joiner = network.host("c");
        joiner.spawn(Cache::start(Node::bind("0.0.0.0:7946").name("c").seeds(["a"])));
        random_delay(&network, 500).await;
        joiner.crash().await;
        assert_readable(&network, &a, (0..100).map(|i| format!("key-{i}"))).await;
    });
}

#[test]
fn runs_on_real_sockets() {
    crate::main().unwrap();
}

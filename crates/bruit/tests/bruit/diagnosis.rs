//! What `wait_for_cluster` reports about each mistake in a setup.

use bruit::lifecycle::{Obstacle, Wait};
use bruit::testkit::{Network, for_each_seed};
use bruit::{Builder, CallError, KeyRing, Membership, Node};
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(10);

fn node(name: &str, key: Option<&str>) -> Builder {
    let node = Node::bind("0.0.0.0:7946").name(name).seeds(["a"]);
    match key {
        Some(digit) => node.keys(KeyRing::read(digit.repeat(64).into_bytes()).unwrap()),
        None => node,
    }
}

async fn start(network: &Network, host: &str, node: Builder) -> Node {
    network.host(host).run(node.start()).await.unwrap()
}

async fn assert_fails(node: &Node, wait: Wait, text: &str) {
    let error = node.wait_for_cluster(WAIT).await.unwrap_err();
    assert_eq!(error, CallError::NoCluster(wait));
    assert!(error.to_string().contains(text), "{error}");
}

#[test]
fn a_wrong_or_missing_key_is_reported_for_as_long_as_it_is_the_cause() {
    for (theirs, ours) in [(Some("1"), Some("2")), (None, Some("2")), (Some("1"), None)] {
        for membership in [Membership::Full, Membership::Partial] {
            for_each_seed([1], async |network| {
                let a = start(&network, "a", node("a", theirs).membership(membership)).await;
                let b = start(&network, "b", node("b", ours).membership(membership)).await;
                let seed = a.advertised()[0];
                let (obstacle, text) = match ours {
                    Some(_) => (Obstacle::WrongKey { seed }, "labels differ, or it has no key"),
                    None => (Obstacle::NoKey { seed }, "requires a key and this node has none"),
                };
                for _ in 0..8 {
                    assert_fails(&b, Wait::Blocked(obstacle), text).await;
                }
                assert_eq!(b.lifecycle().wait, Some(Wait::Seeds));

                a.stop().await;
                assert_eq!(
                    b.wait_for_cluster(6 * WAIT).await,
                    Err(CallError::NoCluster(Wait::Seeds))
                );
                let _a = start(&network, "a", node("a", ours).membership(membership)).await;
                b.wait_for_cluster(6 * WAIT).await.unwrap();
                assert_eq!(b.obstacle().await, Ok(None));
            });
        }
    }
}

#[test]
fn the_name_of_the_seed_is_taken() {
    for (key, membership) in
        [(None, Membership::Full), (Some("1"), Membership::Full), (None, Membership::Partial)]
    {
        for_each_seed(1..3, async |network| {
            let a = start(&network, "a", node("a", key).membership(membership)).await;
            let twin = start(&network, "twin", node("a", key).membership(membership)).await;
            let taken = Obstacle::NameTaken { by: Some(a.advertised()[0]) };
            assert_fails(&twin, Wait::Blocked(taken), "same name").await;
        });
    }
}

#[test]
fn the_name_of_a_member_is_taken_which_ends_the_wait() {
    for_each_seed(1..3, async |network| {
        let _a = start(&network, "a", node("a", None)).await;
        let b = start(&network, "b", node("b", None)).await;
        b.wait_for_cluster(WAIT).await.unwrap();
        let before = network.elapsed();
        let twin = start(&network, "twin", node("b", None)).await;
        let taken = Obstacle::NameTaken { by: None };
        assert_fails(&twin, Wait::Blocked(taken), "same name").await;
        assert!(network.elapsed() - before < WAIT);
        assert_eq!(twin.obstacle().await, Ok(Some(taken)));
        assert!(twin.metrics().await.unwrap().contains("\nbruit_ready 0\n"));
        b.wait_for_cluster(WAIT).await.unwrap();
    });
}

#[test]
fn a_silent_seed_is_not_blamed_on_a_caller_with_another_key() {
    for_each_seed([1], async |network| {
        network.host("a");
        let b = start(&network, "b", node("b", Some("1")).seeds(["a", "missing"])).await;
        let _caller = start(&network, "c", node("c", Some("2")).seeds(["b"])).await;
        assert_fails(&b, Wait::Seeds, "has not answered; check that it is running").await;
        assert_eq!(b.obstacle().await, Ok(None));
    });
}

#[test]
fn a_failed_lookup_differs_from_a_name_that_does_not_exist() {
    for_each_seed([1], async |network| {
        let b = start(&network, "b", node("b", None).seeds(["a:port"])).await;
        assert_fails(&b, Wait::Lookup, "has not been resolved").await;

        let c = start(&network, "c", node("c", None)).await;
        c.wait_for_cluster(WAIT).await.unwrap();
        assert_eq!(c.obstacle().await, Ok(Some(Obstacle::UnknownSeed)));
    });
}

#[test]
fn a_node_on_loopback_cannot_reach_another_host() {
    for_each_seed([1], async |network| {
        let b = start(&network, "b", Node::bind("127.0.0.1:7946").seeds(["192.0.2.1"])).await;
        let obstacle = Obstacle::Loopback { bound: b.local_addr() };
        assert_fails(&b, Wait::Blocked(obstacle), "loopback address").await;
    });
}

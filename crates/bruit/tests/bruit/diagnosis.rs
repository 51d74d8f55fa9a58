//! What `wait_for_cluster`, `obstacle` and the log report about each problem.

use crate::effort;
use crate::log::capture_log;
use crate::nodes::seeded;
use bruit::lifecycle::{Obstacle, Wait};
use bruit::testkit::{Network, for_each_seed};
use bruit::{Builder, CallError, Encrypt, Event, KeyRing, Membership, Node};
use std::time::Duration;
use tokio::time::sleep;

const WAIT: Duration = Duration::from_secs(10);

fn node(name: &str, key: Option<&str>) -> Builder {
    let node = seeded(name);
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
        for_each_seed(effort::sample(1..3), async |network| {
            let a = start(&network, "a", node("a", key).membership(membership)).await;
            let twin = start(&network, "twin", node("a", key).membership(membership)).await;
            let taken = Obstacle::NameTaken { by: Some(a.advertised()[0]) };
            assert_fails(&twin, Wait::Blocked(taken), "same name").await;
            assert_eq!(a.obstacle().await, Ok(None));

            a.stop().await;
            sleep(2 * WAIT).await;
            assert_eq!(twin.obstacle().await, Ok(None));
        });
    }
}

#[test]
fn the_name_of_a_member_is_taken_which_ends_the_wait() {
    for_each_seed(effort::sample(1..3), async |network| {
        let _a = start(&network, "a", node("a", None)).await;
        let b = start(&network, "b", node("b", None)).await;
        b.wait_for_cluster(WAIT).await.unwrap();
        let before = network.elapsed();
        let twin = start(&network, "twin", node("b", None)).await;
        let taken = Obstacle::NameTaken { by: None };
        assert_fails(&twin, Wait::Blocked(taken), "same name").await;
        assert!(network.elapsed() - before < WAIT);
        assert_eq!(twin.obstacle().await, Ok(Some(taken)));
        assert_eq!(
            twin.wait_until_ready(WAIT).await,
            Err(CallError::NoCluster(Wait::Blocked(taken)))
        );
        assert!(!twin.is_running());
        b.wait_for_cluster(WAIT).await.unwrap();
    });
}

#[test]
fn a_silent_seed_is_not_blamed_on_a_caller_with_another_key() {
    for_each_seed([1], async |network| {
        network.host("a");
        let b = node("b", Some("1")).seeds(["a", "missing"]).bootstrap_expect(1);
        let b = start(&network, "b", b).await;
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
        assert_fails(&c, Wait::Blocked(Obstacle::UnknownSeed), "does not exist").await;

        let d = start(&network, "d", node("d", None).bootstrap_expect(1)).await;
        d.wait_for_cluster(WAIT).await.unwrap();
        assert_eq!(d.obstacle().await, Ok(Some(Obstacle::UnknownSeed)));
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

#[tokio::test]
async fn a_refused_connection_is_not_blamed_on_loopback() {
    // The wildcard is no loopback address, but leads to this machine.
    let seed = format!("0.0.0.0:{}", crate::ports::port());
    let node = Node::bind("127.0.0.1:0").seeds([&seed]).start().await.unwrap();
    let error = node.join([&seed]).await.unwrap_err().to_string();
    assert!(error.contains("(refused)"), "{error}");
    assert_eq!(node.obstacle().await, Ok(None));
}

#[test]
fn the_first_hang_up_is_no_obstacle() {
    for_each_seed(effort::sample(1..3), async |network| {
        let a = start(&network, "a", node("a", Some("1"))).await;
        let starting = node("b", Some("2")).start_with(Node::events);
        let (b, mut events) = network.host("b").run(starting).await.unwrap();
        while !matches!(events.next().await.unwrap(), Event::JoinFailed { .. }) {}
        assert_eq!(b.obstacle().await, Ok(None));
        let obstacle = Obstacle::WrongKey { seed: a.advertised()[0] };
        assert_fails(&b, Wait::Blocked(obstacle), "proxy without a backend").await;
    });
}

#[test]
fn a_node_without_seeds_reports_that_its_stored_members_reject_it() {
    for old_key in [Some(KeyRing::generate([1; 32])), None] {
        for_each_seed(effort::sample(1..3), async |network| {
            let durable = |name: &str| {
                let node = Node::bind("0.0.0.0:7946").name(name).data_dir("data");
                old_key.iter().cloned().fold(node, Builder::keys)
            };
            let b = start(&network, "b", durable("b")).await;
            let a = start(&network, "a", durable("a").seeds(["b"])).await;
            sleep(WAIT).await;
            b.stop().await;
            a.set_encryption(Encrypt::Require, Some(KeyRing::generate([2; 32]))).await.unwrap();

            let b = start(&network, "b", durable("b")).await;
            let seed = a.advertised()[0];
            let obstacle = match old_key {
                Some(_) => Obstacle::WrongKey { seed },
                None => Obstacle::NoKey { seed },
            };
            for _ in 0..8 {
                assert_fails(&b, Wait::Blocked(obstacle), "during the handshake").await;
            }
            a.stop().await;
            assert_fails(&b, Wait::Members, "member").await;
        });
    }
}

#[test]
fn nodes_that_missed_a_rotation_report_it_although_they_have_each_other() {
    // After the restart, the seed is on the other side or on their own.
    for seed in ["a", "d"] {
        for_each_seed(effort::sample(1..=10), async |network| {
            let log = capture_log();
            let durable = |name: &str, seed: &str| {
                let node = Node::bind("0.0.0.0:7946").name(name).seeds([seed]);
                node.keys(KeyRing::generate([1; 32])).data_dir("data")
            };
            let install_new_key = async |nodes: &[Node]| {
                for node in nodes {
                    let key = KeyRing::generate([2; 32]);
                    node.set_encryption(Encrypt::Require, Some(key)).await.unwrap();
                }
            };
            let mut nodes = Vec::new();
            for name in ["a", "b", "c", "d", "e"] {
                nodes.push(start(&network, name, durable(name, "a")).await);
            }
            sleep(WAIT).await;
            for node in nodes.split_off(3) {
                node.stop().await;
            }
            sleep(WAIT).await;
            install_new_key(&nodes).await;
            for name in ["d", "e"] {
                nodes.push(start(&network, name, durable(name, seed)).await);
            }
            let (sound, locked_out) = nodes.split_at(3);
            sleep(3 * WAIT).await;
            for _ in 0..100 {
                for node in locked_out {
                    let found = node.obstacle().await.unwrap();
                    assert!(
                        matches!(found, Some(Obstacle::SplitByKey { .. })),
                        "{seed}: {found:?}"
                    );
                }
                for node in sound {
                    assert_eq!(node.obstacle().await, Ok(None));
                }
                sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(log().matches("the cluster is split").count(), 2, "{}", log());

            install_new_key(locked_out).await;
            sleep(2 * WAIT).await;
            for node in &nodes {
                assert_eq!(node.obstacle().await, Ok(None));
            }
        });
    }
}

#[test]
fn a_node_that_expects_others_reports_its_unknown_seed() {
    for_each_seed([1], async |network| {
        let log = capture_log();
        let b = start(&network, "b", node("b", None).bootstrap_expect(2)).await;
        assert_fails(&b, Wait::Blocked(Obstacle::UnknownSeed), "does not exist").await;
        assert!(log().contains("cannot resolve a seed; retrying seed=\"a:7946\""), "{}", log());
    });
}

#[test]
fn missed_events_are_logged_without_a_subscriber() {
    for_each_seed([1], async |network| {
        let log = capture_log();
        let mut config = bruit::CoreConfig::default();
        config.events.window = 64;
        let a = start(&network, "a", node("a", None).config(config.clone())).await;
        let _b = start(&network, "b", node("b", None).config(config.clone())).await;
        let _c = start(&network, "c", node("c", None).config(config)).await;
        sleep(WAIT).await;
        a.event("deploy", "first").await.unwrap();
        sleep(WAIT).await;
        network.partition(["c"]);
        for i in 0..200 {
            a.event("deploy", [i]).await.unwrap();
        }
        sleep(WAIT).await;
        network.heal();
        sleep(9 * WAIT).await;
        let is_warning = |line: &str| line.contains("WARN") && line.contains("events were missed");
        assert!(log().lines().any(is_warning), "{}", log());
    });
}

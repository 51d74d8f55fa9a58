//! One-way partitions, suspends and wrong MTUs have the same effects in both parts of the test kit.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::effort;
use crate::network::{SECOND, start_all, status};
use bruit::testkit::{Cluster, Network, converged, for_each_seed, simulate};
use bruit::{KeyRing, Node, Status};
use tokio::time::sleep;

/// The size of a value that needs full segments.
const LARGE: usize = 20_000;

async fn replicas<const N: usize>(network: &Network) -> [Node; N] {
    let nodes = start_all(network, |builder| builder.kv(bruit::kv::Config::default())).await;
    for node in &nodes {
        node.kv().ready(30 * SECOND).await.unwrap();
    }
    nodes
}

async fn has(node: &Node, key: &str) -> bool {
    node.kv().get(key).await.unwrap().is_some()
}

#[test]
fn a_one_way_partition_passes_only_the_datagrams_of_the_other_direction() {
    for_each_seed(effort::sample(0..2), async |network| {
        let [a, b] = replicas(&network).await;
        network.partition_one_way(["a"], ["b"]);
        a.kv().put("from-a", "1").await.unwrap();
        b.kv().put("from-b", "1").await.unwrap();
        sleep(SECOND / 2).await;
        b.kv().put("large", vec![7; LARGE]).await.unwrap();
        sleep(5 * SECOND).await;
        assert!(has(&a, "from-b").await);
        assert!(!has(&b, "from-a").await && !has(&a, "large").await);
        network.heal();
        sleep(60 * SECOND).await;
        assert!(has(&b, "from-a").await && has(&a, "large").await);
    });
}

#[test]
fn a_wrong_mtu_stalls_only_large_messages_on_its_path() {
    for_each_seed(effort::sample(0..2), async |network| {
        let [a, b, c] = start_all(&network, |builder| builder).await;
        let _inboxes = [a.inbox(), b.inbox(), c.inbox()];
        let arrives = async |from: &Node, to: &Node, bytes| {
            from.send_to(to.handle().record().id(), vec![7; bytes]).await.is_ok()
        };
        network.set_path_mtu("c", 1_400);
        assert!(arrives(&a, &c, 100).await && arrives(&a, &b, LARGE).await);
        assert!(!arrives(&a, &c, LARGE).await && !arrives(&c, &b, LARGE).await);
        assert_eq!(status(&a, "c").await, Status::Alive);
        network.heal();
        sleep(30 * SECOND).await;
        assert!(arrives(&a, &c, LARGE).await);
    });
}

#[test]
fn a_wrong_mtu_drops_large_datagrams() {
    for (mtu, arrives) in [(1_400, true), (576, false)] {
        simulate(1, async |network| {
            let [a, b] = replicas(&network).await;
            network.set_path_mtu("b", mtu);
            a.kv().put("key", vec![7; 600]).await.unwrap();
            sleep(2 * SECOND).await;
            assert_eq!(has(&b, "key").await, arrives);
        });
    }
}

#[test]
fn a_suspended_host_loses_the_datagrams_that_a_paused_one_buffers() {
    for is_suspended in [false, true] {
        simulate(1, async |network| {
            let [a, b] = replicas(&network).await;
            let host = network.host("b");
            if is_suspended {
                host.suspend()
            } else {
                host.pause()
            }
            a.kv().put("key", "1").await.unwrap();
            sleep(SECOND).await;
            network.partition(["b"]);
            host.resume();
            sleep(SECOND).await;
            assert_eq!(has(&b, "key").await, !is_suspended);
        });
    }
}

#[test]
fn a_suspended_node_is_declared_dead_and_returns_with_the_right_time() {
    for_each_seed(effort::sample(0..2), async |network| {
        let [a, _b, c] = replicas(&network).await;
        let before = c.now();
        network.host("c").suspend();
        a.kv().put("key", "1").await.unwrap();
        sleep(15 * SECOND).await;
        assert_eq!(status(&a, "c").await, Status::Dead);
        network.host("c").resume();
        assert_eq!(c.now().since(before).as_secs(), 15);
        sleep(30 * SECOND).await;
        assert_eq!(status(&a, "c").await, Status::Alive);
        assert!(has(&c, "key").await);
    });
}

#[test]
fn a_suspend_renews_the_encryption_session_as_on_a_real_machine() {
    simulate(1, async |network| {
        let [a, b] = start_all(&network, |builder| builder.keys(KeyRing::generate([7; 32]))).await;
        network.host("a").pause();
        network.host("b").suspend();
        sleep(300 * SECOND).await;
        network.host("a").resume();
        network.host("b").resume();
        sleep(SECOND).await;
        for (node, renewed) in [(a, 0), (b, 1)] {
            assert_eq!(node.handle().encryption_stats().await.unwrap().unwrap().renewed, renewed);
        }
    });
}

#[test]
fn a_seed_replays_the_faults() {
    let run = |seed| {
        simulate(seed, async |network| {
            let nodes: [Node; 4] = replicas(&network).await;
            network.partition_one_way(["a"], ["b"]);
            network.set_path_mtu("c", 1_400);
            network.host("d").suspend();
            nodes[0].kv().put("large", vec![7; LARGE]).await.unwrap();
            sleep(10 * SECOND).await;
            network.heal();
            network.host("d").resume();
            sleep(10 * SECOND).await;
            nodes.map(|node| format!("{:?}", node.traffic()))
        })
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
#[should_panic = "no host named \"b\""]
fn a_one_way_partition_refuses_an_unknown_host() {
    simulate(1, async |network| network.partition_one_way([network.host("a")], ["b"]));
}

#[test]
#[should_panic = "an MTU is at least 68 bytes, but 0 was given"]
fn an_impossible_mtu_is_refused() {
    simulate(1, async |network| network.set_path_mtu(network.host("a"), 0));
}

mod cluster {
    use super::{Cluster, LARGE, SECOND, converged};

    fn replicas(n: u32, seed: u64) -> Cluster {
        let mut cluster = Cluster::new(n).seed(seed).kv(bruit::kv::Config::default());
        for i in 0..n {
            cluster.node(i).kv().ready(30 * SECOND).unwrap();
        }
        cluster.run(2 * SECOND);
        cluster
    }

    fn has(cluster: &mut Cluster, i: u32, key: &str) -> bool {
        cluster.node(i).kv().get(key).unwrap().is_some()
    }

    #[test]
    fn a_one_way_partition_passes_the_other_direction() {
        let mut cluster = replicas(2, 1);
        cluster.partition_one_way(&[0], &[1]);
        cluster.node(0).kv().put("from-0", "1").unwrap();
        cluster.node(1).kv().put("from-1", "1").unwrap();
        cluster.run(5 * SECOND);
        assert!(has(&mut cluster, 0, "from-1") && !has(&mut cluster, 1, "from-0"));
        cluster.heal();
        cluster.wait_for(|cluster| has(cluster, 1, "from-0")).unwrap();
    }

    #[test]
    fn a_wrong_mtu_keeps_large_values_from_a_live_member() {
        let mut cluster = replicas(3, 1);
        cluster.set_path_mtu(2, 1_400);
        for (key, bytes) in [("small", 10), ("large", LARGE)] {
            cluster.node(0).kv().put(key, vec![7; bytes]).unwrap();
            cluster.run(30 * SECOND);
        }
        assert!(converged(cluster.world()));
        assert!(has(&mut cluster, 2, "small") && has(&mut cluster, 1, "large"));
        assert!(!has(&mut cluster, 2, "large"));
        cluster.heal();
        cluster.wait_for(|cluster| has(cluster, 2, "large")).unwrap();
    }

    #[test]
    fn a_cluster_converges_without_a_suspended_node_and_with_it_again() {
        let mut cluster = replicas(3, 1);
        cluster.suspend(0);
        assert!(!converged(cluster.world()));
        cluster.node(1).kv().put("key", "1").unwrap();
        cluster.wipe(2);
        cluster.restart(2);
        cluster.run_until(converged).unwrap();
        assert!(!has(&mut cluster, 0, "key"));
        cluster.resume(0);
        cluster.run_until(converged).unwrap();
        cluster.wait_for(|cluster| has(cluster, 0, "key")).unwrap();
    }

    #[test]
    #[should_panic = "node 1 is suspended"]
    fn a_suspended_node_cannot_act() {
        let mut cluster = Cluster::new(2);
        cluster.suspend(1);
        _ = cluster.event(1, "deploy", b"");
    }

    #[test]
    fn a_seed_replays_the_faults() {
        let run = |seed| {
            let mut cluster = replicas(4, seed);
            cluster.partition_one_way(&[0], &[1]);
            cluster.set_path_mtu(2, 1_400);
            cluster.suspend(3);
            cluster.node(0).kv().put("large", vec![7; LARGE]).unwrap();
            cluster.run(10 * SECOND);
            cluster.heal();
            cluster.resume(3);
            cluster.run(10 * SECOND);
            cluster.world().trace()
        };
        assert_eq!(run(1), run(1));
        assert_ne!(run(1), run(2));
    }
}

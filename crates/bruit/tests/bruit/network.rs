//! Real nodes on the test kit's simulated network.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::effort;
use crate::nodes::seeded;
use bruit::query::Answer;
use bruit::testkit::{Cluster, Network, for_each_seed, simulate};
use bruit::{Builder, Event, KeyRing, Node, StartError, Status};
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) async fn start(
    network: &Network,
    name: &str,
    configure: impl FnOnce(Builder) -> Builder,
) -> Node {
    let builder = configure(seeded(name));
    let node = network.host(name).run(builder.start()).await.unwrap();
    node.wait_for_cluster(30 * SECOND).await.unwrap();
    node
}

pub(crate) async fn start_all<const N: usize>(
    network: &Network,
    configure: impl Fn(Builder) -> Builder,
) -> [Node; N] {
    let mut nodes = Vec::new();
    for name in ('a'..).take(N) {
        nodes.push(start(network, &name.to_string(), &configure).await);
    }
    sleep(2 * SECOND).await;
    nodes.try_into().unwrap()
}

pub(crate) async fn status(node: &Node, name: &str) -> Status {
    node.member(name).await.unwrap().unwrap().status
}

pub(crate) fn durable(builder: Builder) -> Builder {
    builder.data_dir("data").kv(bruit::kv::Config::default())
}

/// Returns everything that one node observes in a run with most features and faults.
fn trace(seed: u64) -> Vec<String> {
    simulate(seed, async |network| {
        let key = || KeyRing::read("11".repeat(32).into_bytes()).unwrap();
        let configure = |builder| {
            durable(builder)
                .keys(key())
                .ring(Default::default())
                .ring_status(bruit::ring::RingStatus::Ready)
        };
        let [a, b, _c, d] = start_all(&network, configure).await;
        let mut events = a.events();
        let clock = network.clone();
        let observer = tokio::spawn(async move {
            let mut seen = Vec::new();
            while let Some(event) = events.next().await {
                seen.push(format!("{:?} {event:?}", clock.elapsed()));
            }
            seen
        });
        network.set_packet_loss(0.1);
        for i in 0..20 {
            b.kv().put(&format!("key-{i}"), vec![7; 500 * i]).await.unwrap();
            b.event("written", [i as u8]).await.unwrap();
        }
        network.host("c").crash().await;
        network.partition(["d"]);
        sleep(10 * SECOND).await;
        network.heal();
        let _c = start(&network, "c", configure).await;
        _ = d.leave().await;
        let traffic = format!("{:?}", [a.traffic(), b.traffic()]);
        a.stop().await;
        [observer.await.unwrap(), vec![traffic]].concat()
    })
}

#[test]
fn a_seed_determines_the_run() {
    let first = trace(1);
    assert!(first.len() > 20, "{first:?}");
    for _ in effort::sample(0..3) {
        assert_eq!(std::thread::spawn(|| trace(1)).join().unwrap(), first);
    }
    assert_ne!(trace(2), first);
}

#[test]
fn idle_nodes_stay_alive_for_a_minute() {
    simulate(1, async |network| {
        let nodes: [Node; 5] = start_all(&network, |builder| builder).await;
        let mut events = nodes[0].events();
        sleep(60 * SECOND).await;
        assert_eq!(events.try_next(), None);
        assert_eq!(
            nodes[4].members().await.unwrap().iter().filter(|member| member.is_live()).count(),
            5
        );
    });
}

#[test]
fn a_crash_keeps_the_disk_and_a_wipe_erases_it() {
    for_each_seed(effort::sample(0..3), async |network| {
        let [a] = start_all(&network, durable).await;
        a.kv().ready(30 * SECOND).await.unwrap();
        a.kv().put("colour", "blue").await.unwrap();
        let second = network.host("a").run(Node::bind("0.0.0.0:1").data_dir("data").start()).await;
        assert!(matches!(second, Err(StartError::DataInUse { .. })), "{second:?}");
        network.host("a").crash().await;
        assert!(!a.is_running());

        let a = start(&network, "a", durable).await;
        a.kv().ready(30 * SECOND).await.unwrap();
        assert_eq!(a.kv().get("colour").await.unwrap().unwrap().value, b"blue");
        network.host("a").wipe().await;

        let a = start(&network, "a", durable).await;
        a.kv().ready(30 * SECOND).await.unwrap();
        assert_eq!(a.kv().get("colour").await.unwrap(), None);
        assert!(!std::path::Path::new("data").exists());
    });
}

#[test]
fn a_restarted_node_does_not_deliver_an_event_again() {
    for_each_seed(effort::sample(0..3), async |network| {
        let [a, b] = start_all(&network, |builder| builder.data_dir("data")).await;
        let mut events = b.events();
        a.event("deploy", "v2").await.unwrap();
        while !matches!(events.next().await.unwrap(), Event::Delivered(_)) {}
        network.host("b").crash().await;
        let b = network
            .host("b")
            .run(Node::bind("0.0.0.0:7946").name("b").data_dir("data").start())
            .await
            .unwrap();
        let mut events = b.events();
        sleep(20 * SECOND).await;
        assert_eq!(status(&b, "a").await, Status::Alive);
        assert!(
            !std::iter::from_fn(|| events.try_next())
                .any(|event| matches!(event, Event::Delivered(_)))
        );
    });
}

#[test]
fn a_pause_is_tolerated_but_a_crash_and_a_partition_are_not() {
    for_each_seed(effort::sample(0..3), async |network| {
        let [a, _b, _c, _d, _e] = start_all(&network, |builder| builder).await;
        network.host("b").pause();
        sleep(8 * SECOND).await;
        assert_eq!(status(&a, "b").await, Status::Suspect);
        network.host("b").resume();
        network.host("c").crash().await;
        network.partition([network.host("d")]);
        sleep(15 * SECOND).await;
        assert_eq!(
            [status(&a, "b").await, status(&a, "c").await, status(&a, "d").await],
            [Status::Alive, Status::Dead, Status::Dead]
        );
        network.heal();
        sleep(60 * SECOND).await;
        assert_eq!(status(&a, "d").await, Status::Alive);
    });
}

#[test]
fn requests_take_the_configured_latency() {
    simulate(1, async |network| {
        let [a, b] = start_all(&network, |builder| builder).await;
        let mut handler = b.handle_queries(["echo"]).unwrap();
        network.host("b").spawn(async move {
            while let Some(query) = handler.next().await {
                let answer = Answer::ok(query.payload());
                query.answer(answer);
            }
        });
        a.request("b", "echo", "connect", SECOND).await.unwrap();
        sleep(SECOND).await;
        network.set_latency(SECOND / 20);
        let before = network.elapsed();
        assert_eq!(
            a.request("b", "echo", vec![7; 30_000], 5 * SECOND).await.unwrap().output,
            vec![7; 30_000]
        );
        assert!(
            (100..=500).contains(&(network.elapsed() - before).as_millis()),
            "{:?}",
            network.elapsed() - before
        );
    });
}

#[test]
fn aliases_and_multicast_groups_are_simulated() {
    simulate(1, async |network| {
        network.host("one").add_alias("_bruit._udp.example.org");
        let builder = || Node::bind("[::]:7946").multicast("239.77.0.1:7947".parse().unwrap());
        let one = network.host("one").run(builder().start()).await.unwrap();
        let two = network.host("two").run(builder().start()).await.unwrap();
        two.join(["_bruit._udp.example.org"]).await.unwrap();
        assert_eq!(one.local_addr().ip(), network.host("one").address());
        assert_eq!(two.members().await.unwrap().len(), 2);
        assert!(two.multicast_group().await.unwrap().is_some());
    });
}

#[test]
#[should_panic = "inside `Host::run`"]
fn a_node_needs_a_host() {
    simulate(1, async |_| drop(Node::bind("127.0.0.1:0").start().await));
}

#[test]
#[should_panic = "a task of the host \"a\" has panicked"]
fn a_panic_on_a_host_fails_the_test() {
    simulate(1, async |network| {
        network.host("a").spawn(async { panic!("a bug") });
        sleep(SECOND).await;
    });
}

#[test]
#[should_panic = "has not ended after 600s"]
fn a_test_that_hangs_fails() {
    simulate(1, async |_| std::future::pending::<()>().await);
}

#[test]
#[should_panic = "no host named \"b\""]
fn a_partition_refuses_an_unknown_host() {
    simulate(1, async |network| network.partition(["b"]));
}

#[test]
#[should_panic = "the cluster has no node 7"]
fn a_cluster_refuses_an_unknown_node() {
    Cluster::new(3).partition(&[7]);
}

#[test]
fn a_stopped_node_has_no_cluster_and_no_tasks() {
    simulate(1, async |network| {
        let [a] = start_all(&network, |builder| builder).await;
        let task = a.spawn(std::future::pending());
        a.stop().await;
        sleep(SECOND).await;
        assert!(task.is_finished());
        assert_eq!(a.wait_for_cluster(SECOND).await, Err(bruit::Stopped.into()));
    });
}

#[test]
#[should_panic = "nothing has run on the host"]
fn a_fault_on_a_mistyped_host_is_refused() {
    simulate(1, async |network| network.host("A").crash().await);
}

#[test]
#[should_panic = "the paused hosts [\"a\"]"]
fn a_call_to_a_paused_node_names_the_host() {
    simulate(1, async |network| {
        let [a] = start_all(&network, |builder| builder).await;
        network.host("a").pause();
        _ = a.members().await;
    });
}

#[tokio::test]
#[should_panic = "use `#[test]`"]
async fn a_simulation_refuses_another_runtime() {
    for_each_seed(0..1, async |_| {});
}

//! Purges through the library: results, refusals, crashes and the data directory.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::effort;
use crate::network::{SECOND, durable, start_all};
use crate::nodes::seeded;
use bruit::Node;
use bruit::kv::{Config, LossCause, PurgeError, PurgeOptions, PurgeRefusal, PurgeStage, Write};
use bruit::testkit::{Cluster, Network, simulate};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const NAMES: [&str; 3] = ["a", "b", "c"];
const DELETED: usize = 200;
const MS: Duration = Duration::from_millis(1);

fn options() -> PurgeOptions {
    PurgeOptions::default().without_min_age().older_than(Duration::ZERO)
}

async fn restart(network: &Network, name: &str) -> Node {
    let builder = durable(seeded(name));
    network.host(name).run(builder.start()).await.unwrap()
}

fn deleted_keys() -> impl Iterator<Item = String> {
    (0..DELETED).map(|i| format!("gone/{i:03}"))
}

async fn fill(node: &Node) {
    node.kv().ready(120 * SECOND).await.unwrap();
    let write = deleted_keys().fold(Write::new(), |write, key| write.put(&key, "old"));
    node.kv().write(write.put("kept", "old")).await.unwrap();
}

async fn delete(node: &Node) {
    let write = deleted_keys().fold(Write::new(), |write, key| write.delete(&key));
    node.kv().write(write).await.unwrap();
}

async fn keys(node: &Node) -> Vec<String> {
    node.kv()
        .list("", None, 1000)
        .await
        .unwrap()
        .entries
        .into_iter()
        .map(|entry| entry.key)
        .collect()
}

/// Returns the nodes `a` and `b`, which have deleted keys that the crashed node `c` still has.
async fn with_stale_member(network: &Network) -> [Node; 2] {
    let [a, b, _c] = start_all(network, durable).await;
    fill(&a).await;
    sleep(2 * SECOND).await;
    network.host("c").crash().await;
    delete(&a).await;
    sleep(30 * SECOND).await;
    [a, b]
}

#[test]
fn purge_names_lost_members_and_ends_when_the_replicas_have_followed() {
    simulate(1, async |network| {
        let [a, b] = with_stale_member(&network).await;
        let before = a.kv().tombstones().await.unwrap();
        assert_eq!((before.count, before.horizon), (DELETED, None));
        let error = a.kv().purge(options()).await.unwrap_err();
        assert!(matches!(error, PurgeError::Refused { reason: PurgeRefusal::LostMembers(_), .. }));
        assert!(error.to_string().ends_with(" (c)"), "{error}");

        let preview = a.kv().purge(options().force(true).dry_run(true)).await.unwrap();
        assert_eq!(preview.status.bytes, before.bytes);
        assert_eq!(preview.lost_members, ["c"]);
        assert_eq!(a.kv().tombstones().await.unwrap(), before);

        let done = a.kv().purge(options().force(true)).await.unwrap().status;
        let after = b.kv().tombstones().await.unwrap();
        assert_eq!((after.count, after.bytes, after.horizon), (0, 0, done.horizon));
        let seconds = done.horizon.unwrap().0 / 1000;
        let sample = format!("bruit_kv_purge_horizon_timestamp_seconds {seconds}\n");
        assert!(b.metrics().await.unwrap().contains(&sample));
    });
}

#[test]
fn member_that_fails_during_the_checks_is_named() {
    simulate(1, async |network| {
        let [a, _b, _c] = start_all(&network, durable).await;
        fill(&a).await;
        delete(&a).await;
        sleep(2 * SECOND).await;
        network.host("c").crash().await;
        let error = a.kv().purge(options()).await.unwrap_err();
        assert!(error.to_string().ends_with(" (c)"), "{error}");
        assert_eq!(a.kv().purge_progress().await.unwrap().unwrap().refusal, Some(error));
        assert_eq!(a.kv().tombstones().await.unwrap().count, DELETED);
    });
}

#[test]
fn purger_that_no_replica_can_follow_reports_a_stall() {
    simulate(1, async |network| {
        let nodes: [Node; 3] = start_all(&network, durable).await;
        fill(&nodes[0]).await;
        nodes[0].kv().put("kept", vec![7; 10_000]).await.unwrap();
        delete(&nodes[0]).await;
        sleep(2 * SECOND).await;
        network.set_path_mtu("a", 1_400);
        nodes[0].kv().start_purge(options()).await.unwrap();
        // The others have passed the checks and miss this write, so they need a copy.
        sleep(250 * MS).await;
        nodes[0].kv().put("kept", vec![8; 10_000]).await.unwrap();
        sleep(70 * SECOND).await;
        for node in &nodes {
            assert_eq!(node.stalled_repairs().await.unwrap().len(), 1, "{}", node.name());
        }
        network.heal();
        sleep(60 * SECOND).await;
        assert_purged(&nodes, &["kept"]).await;
        for node in &nodes {
            assert!(node.stalled_repairs().await.unwrap().is_empty(), "{}", node.name());
        }
    });
}

/// Calls `run` with growing delays, until it reports that the work had ended before the fault. A
/// simulated write takes 2 ms, so an exhaustive run interrupts each write of the first 60 ms.
fn for_each_delay(run: impl AsyncFn(Network, Duration) -> bool) {
    let mut delay = Duration::ZERO;
    loop {
        println!("fault after {delay:?}");
        if simulate(1, async |network| run(network, delay).await) {
            break;
        }
        let step = if delay < 60 * MS { MS } else { delay / 8 };
        delay += effort::sample_or(2 * delay + MS, step);
    }
    assert!(delay > 2 * MS, "nothing was interrupted");
}

/// Alternates between a crash and a power cut, so that each write meets both.
async fn interrupt(network: &Network, name: &str, delay: Duration) {
    if delay.as_millis().is_multiple_of(2) {
        network.host(name).crash().await;
    } else {
        network.host(name).cut_power().await;
    }
}

async fn assert_purged(nodes: &[Node], expected: &[&str]) {
    let first = nodes[0].kv().tombstones().await.unwrap();
    assert!(first.count == 0 && first.horizon.is_some() && !first.following, "{first:?}");
    for node in nodes {
        assert_eq!(node.kv().tombstones().await.unwrap(), first);
        assert_eq!(keys(node).await, expected);
    }
}

fn interrupt_purge(victims: &[usize]) {
    for_each_delay(async |network, delay| {
        let mut nodes: [Node; 3] = start_all(&network, durable).await;
        fill(&nodes[0]).await;
        delete(&nodes[0]).await;
        sleep(2 * SECOND).await;
        nodes[0].kv().start_purge(options()).await.unwrap();
        sleep(delay).await;
        nodes[victims[0]].kv().put("during", "new").await.unwrap();
        let status = nodes[0].kv().purge_progress().await.unwrap().unwrap().status;
        for victim in victims {
            interrupt(&network, NAMES[*victim], delay).await;
        }
        for victim in victims {
            nodes[*victim] = restart(&network, NAMES[*victim]).await;
        }
        sleep(30 * SECOND).await;
        let tombstones = nodes[0].kv().tombstones().await.unwrap();
        if tombstones.horizon.is_none() {
            assert!(matches!(status.stage, PurgeStage::Checking | PurgeStage::Removing));
            assert_eq!(tombstones.count, DELETED);
            nodes[0].kv().purge(options()).await.unwrap();
        }
        assert_purged(&nodes, &["during", "kept"]).await;
        for node in &nodes {
            assert_eq!(node.kv().lost().await.unwrap(), []);
        }
        status.is_finished()
    });
}

#[test]
fn purger_may_fail_at_any_step() {
    interrupt_purge(&[0]);
}

#[test]
fn follower_may_fail_at_any_step() {
    interrupt_purge(&[1]);
}

#[test]
fn all_nodes_may_fail_at_any_step() {
    interrupt_purge(&[0, 1, 2]);
}

#[test]
fn stale_follower_may_fail_at_any_step_and_saves_what_it_drops() {
    for_each_delay(async |network, delay| {
        let [a, b] = with_stale_member(&network).await;
        a.kv().purge(options().force(true)).await.unwrap();
        let c = restart(&network, "c").await;
        while !c.kv().tombstones().await.unwrap().following {
            sleep(MS).await;
        }
        sleep(delay).await;
        let has_followed = !c.kv().tombstones().await.unwrap().following;
        interrupt(&network, "c", delay).await;
        let c = restart(&network, "c").await;
        sleep(30 * SECOND).await;
        let mut lost = c.kv().lost().await.unwrap();
        lost.sort_by(|a, b| a.key.cmp(&b.key));
        assert!(lost.iter().all(|write| write.cause == LossCause::Purge));
        assert!(lost.into_iter().map(|write| write.key).eq(deleted_keys()));
        assert_purged(&[a, b, c], &["kept"]).await;
        has_followed
    });
}

#[test]
fn simulated_cluster_purges_after_an_hour() {
    let mut cluster = Cluster::new(2).kv(Config::default());
    cluster.node(0).kv().ready(30 * SECOND).unwrap();
    cluster.node(0).kv().put("gone", "old").unwrap();
    cluster.node(0).kv().delete("gone").unwrap();
    cluster.run(PurgeOptions::MIN_AGE + SECOND);
    let mut purge = |age| cluster.node(0).kv().purge(PurgeOptions::default().older_than(age));
    let too_recent = PurgeError::Refused { reason: PurgeRefusal::TooRecent, members: Vec::new() };
    assert_eq!(purge(SECOND), Err(too_recent));
    assert_eq!(purge(PurgeOptions::MIN_AGE).unwrap().status.tombstones, 1);
    assert_eq!(cluster.node(1).kv().tombstones().unwrap().count, 0);
    assert_eq!(cluster.node(1).kv().lost().unwrap(), []);
}

#[tokio::test]
async fn purge_raises_the_format_and_shrinks_an_idle_log() {
    let dir = std::env::temp_dir().join(format!("bruit-purge-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let log = || std::fs::read(dir.join("kv")).unwrap();
    let start = || Node::bind("127.0.0.1:0").name("a").data_dir(&dir).kv(Config::default()).start();
    let node = start().await.unwrap();
    fill(&node).await;
    delete(&node).await;
    sleep(10 * MS).await;
    node.kv().purge(options().dry_run(true)).await.unwrap();
    assert_eq!(node.kv().purge(PurgeOptions::default()).await.unwrap().status.tombstones, 0);
    let before = log();
    assert!(before.starts_with(b"bruit 1\n"));

    node.kv().purge(options()).await.unwrap();
    assert!(log().starts_with(b"bruit 2\n"));
    let shrunk = async {
        while log().len() > before.len() / 10 {
            sleep(50 * MS).await;
        }
    };
    timeout(120 * SECOND, shrunk).await.expect("the log is compacted");
    node.stop().await;
    let node = start().await.unwrap();
    node.kv().ready(120 * SECOND).await.unwrap();
    assert_eq!(keys(&node).await, ["kept"]);
    node.stop().await;

    let mut damaged = log();
    damaged[0] ^= 1;
    std::fs::write(dir.join("kv"), damaged).unwrap();
    start().await.unwrap().stop().await;
    assert!(log().starts_with(b"bruit 2\n"), "a repair keeps the format");
    std::fs::remove_dir_all(&dir).unwrap();
}

#[tokio::test]
async fn runtime_polls_for_io_between_the_steps_of_a_purge() {
    let node = Node::bind("127.0.0.1:0").name("a").kv(Config::default()).start().await.unwrap();
    node.kv().ready(120 * SECOND).await.unwrap();
    for batch in 0..300 {
        let mut put = Write::new();
        let mut delete = Write::new();
        for key in deleted_keys().map(|key| format!("{batch}/{key}")) {
            put = put.put(&key, "old");
            delete = delete.delete(&key);
        }
        node.kv().write(put).await.unwrap();
        node.kv().write(delete).await.unwrap();
    }
    sleep(10 * MS).await;
    node.kv().start_purge(options()).await.unwrap();
    let mut counts = std::collections::BTreeSet::new();
    while !node.kv().purge_progress().await.unwrap().unwrap().status.is_finished() {
        // A task that yields resumes only after the runtime has polled for I/O.
        tokio::task::yield_now().await;
        counts.insert(node.kv().tombstones().await.unwrap().count);
    }
    assert!(counts.len() >= 5, "the 30 steps have left only these counts: {counts:?}");
}

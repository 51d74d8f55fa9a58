//! Replication and persistence of the key-value store.
#![cfg(feature = "kv")]

use crate::nodes::{join, named, on_reserved_port};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until_that};
use bruit::kv::{Config, Expected, Refused, WatchEvent, Write};
use bruit::{CallError, Node};
use std::path::Path;
use std::time::Duration;

async fn start(name: &str, seeds: &[&Node], dir: Option<&Path>) -> Node {
    let seeds: Vec<String> = seeds.iter().map(|node| node.local_addr().to_string()).collect();
    let mut builder = named(name).seeds(seeds).kv(Config::default());
    if let Some(dir) = dir {
        builder = builder.data_dir(dir);
    }
    let node = builder.start().await.unwrap();
    node.kv().ready(TIMEOUT).await.expect(name);
    node
}

/// Waits until `key` has `value` on `node`, where `None` means that the key is absent.
async fn until(node: &Node, key: &str, value: Option<&str>) {
    let mut watch = node.kv().watch_from(key, node.kv().cursor().await.unwrap()).unwrap();
    let has = async {
        while node.kv().get(key).await.unwrap().map(|entry| entry.value) != value.map(Into::into) {
            watch.next().await;
        }
    };
    tokio::time::timeout(TIMEOUT, has)
        .await
        .unwrap_or_else(|_| panic!("{key} is {value:?} at {}", node.name()));
}

#[tokio::test]
async fn write_replicates_and_outlives_its_writer() {
    let a = on_reserved_port("a").kv(Config::default()).start().await.unwrap();
    a.kv().ready(TIMEOUT).await.unwrap();
    let b = start("b", &[&a], None).await;
    let c = start("c", &[&a], None).await;
    let written = a.kv().put("bucket/photos", "n_val=3").await.unwrap();
    assert_eq!(
        (written.durability.disks, written.durability.memories),
        (0, 1),
        "the write is stored in memory only"
    );
    until(&b, "bucket/photos", Some("n_val=3")).await;
    let entry = b.kv().get("bucket/photos").await.unwrap().unwrap();
    assert_eq!((entry.version, entry.via.is_some()), (written.version, true));
    drop(a);
    until(&c, "bucket/photos", Some("n_val=3")).await;
    c.kv().delete("bucket/photos").await.unwrap();
    until(&b, "bucket/photos", None).await;
    assert!(matches!(
        b.kv().delete("bucket/photos").await,
        Err(CallError::Kv(Refused::Unknown(_)))
    ));
}

#[tokio::test]
async fn acknowledged_writes_survive_restart() {
    let dir = std::env::temp_dir().join(format!("bruit-kv-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let node = start("a", &[], Some(&dir)).await;
    let write = Write::new()
        .put("a", "1")
        .put_with_ttl("b", "2", Duration::from_secs(3600))
        .put("c", vec![7; 300_000]);
    let written = node.kv().write(write).await.unwrap();
    assert_eq!((written.durability.disks, written.durability.memories), (1, 0));
    node.stop().await;
    let node = start("a", &[], Some(&dir)).await;
    let all = node.kv().list("", None, 10).await.unwrap().entries;
    assert_eq!(
        all.iter().map(|entry| (entry.key.as_str(), entry.value.len())).collect::<Vec<_>>(),
        [("a", 1), ("b", 1), ("c", 300_000)]
    );
    assert!(all[1].left > Some(Duration::from_secs(3500)) && all[0].left.is_none());
    let changed = Write::new().put("a", "3").only_if(Expected::Version(written.version));
    let version = node.kv().write(changed.clone()).await.unwrap().version;
    assert!(matches!(
        node.kv().write(changed).await,
        Err(CallError::Kv(Refused::Changed(_, Some(at)))) if at == version
    ));
    node.stop().await;
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn watch_reports_changes_and_resumes_from_its_cursor() {
    in_simulation(async || {
        let a = start("a", &[], None).await;
        let mut watch = a.kv().watch_from("x/", a.kv().cursor().await.unwrap()).unwrap();
        a.kv()
            .write(Write::new().put("x/1", "1").put("y", "").put_with_ttl(
                "x/2",
                "2",
                Duration::from_secs(3),
            ))
            .await
            .unwrap();
        let mut seen = Vec::new();
        for _ in 0..3 {
            seen.push(match tokio::time::timeout(TIMEOUT, watch.next()).await.unwrap().unwrap() {
                WatchEvent::Put(entry) => {
                    format!("{} = {}", entry.key, String::from_utf8(entry.value).unwrap())
                }
                WatchEvent::Gone { key, .. } => format!("{key} gone"),
                other => panic!("{other:?}"),
            });
        }
        assert_eq!(seen, ["x/1 = 1", "x/2 = 2", "x/2 gone"]);
        let cursor = watch.cursor();
        a.kv().put("x/3", "3").await.unwrap();
        let mut resumed = a.kv().watch_from("x/", cursor).unwrap();
        assert!(matches!(resumed.next().await, Some(WatchEvent::Put(entry)) if entry.key == "x/3"));
        let mut expired = a.kv().watch_from("x/", "1-1".parse().unwrap()).unwrap();
        assert_eq!(expired.next().await, Some(WatchEvent::Gap));
        assert!(matches!(expired.next().await, Some(WatchEvent::Put(entry)) if entry.key == "x/1"));
        assert!(matches!(expired.next().await, Some(WatchEvent::Put(entry)) if entry.key == "x/3"));
        assert_eq!(expired.next().await, Some(WatchEvent::Caught));
    });
}

#[test]
fn a_node_that_joins_after_its_start_is_ready_only_with_the_data() {
    in_simulation(async || {
        let a = start("a", &[], None).await;
        a.kv()
            .write(
                (0..500).fold(Write::new(), |write, i| write.put(format!("k/{i}"), vec![0; 2000])),
            )
            .await
            .unwrap();
        for i in 0..5 {
            let b = start(&format!("b{i}"), &[], None).await;
            join(&b, &a).await;
            let early = b.kv().get("k/7").await;
            assert!(
                matches!(early, Ok(Some(_)) | Err(CallError::Kv(Refused::ReplicaUnavailable))),
                "{early:?}"
            );
            b.kv().ready(TIMEOUT).await.unwrap();
            assert_eq!(b.kv().status().await.unwrap().keys, 500);
            b.leave().await.unwrap();
        }
    });
}

#[test]
fn a_leave_hands_unreplicated_writes_over() {
    in_simulation(async || {
        let a = start("a", &[], None).await;
        let b = start("b", &[&a], None).await;
        for i in 0..20 {
            b.kv().put(&format!("k/{i}"), vec![0; 500_000]).await.unwrap();
        }
        b.kv().hand_over(TIMEOUT).await.unwrap();
        assert_eq!(a.kv().status().await.unwrap().keys, 20);
        assert!(matches!(
            b.kv().put("late", "1").await,
            Err(CallError::Kv(Refused::ReplicaUnavailable))
        ));
    });
}

/// Agents enable endpoint state and find the other features there.
#[cfg(feature = "aggregate")]
#[test]
fn nodes_with_and_without_explicit_state_interoperate() {
    in_simulation(async || {
        let with = |name: &str| {
            named(name).kv(Config::default()).aggregate(bruit::AggregateConfig::default())
        };
        let agent = with("agent").state(bruit::StateConfig::default()).start().await.unwrap();
        agent.kv().put("k", "v").await.unwrap();
        let program =
            with("program").seeds([agent.local_addr().to_string()]).start().await.unwrap();
        program.kv().ready(TIMEOUT).await.unwrap();
        assert!(program.kv().get("k").await.unwrap().is_some());
        let is_included = || {
            agent.handle().inspect(|stack| stack.runs_aggregation(bruit::PeerId::named("program")))
        };
        until_that("aggregates include the program", async || is_included().await.unwrap()).await;
    });
}

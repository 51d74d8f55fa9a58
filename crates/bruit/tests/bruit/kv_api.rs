//! Write options, conditions, delete by prefix and watches of the database.
#![cfg(feature = "kv")]

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use bruit::kv::{
    Config, DeletePrefix, Expected, InvalidWrite, Refused, Version, Versions, Watch, WatchEvent,
    Write,
};
use bruit::{CallError, Node};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

async fn start(name: &str) -> Node {
    let node = named(name).kv(Config::default()).start().await.unwrap();
    node.kv().ready(DEADLINE).await.unwrap();
    node
}

/// Writes `count` keys under `prefix`, and returns them.
async fn fill(node: &Node, prefix: &str, count: usize) -> BTreeSet<String> {
    let keys: Vec<String> = (0..count).map(|i| format!("{prefix}{i:05}")).collect();
    for batch in keys.chunks(1000) {
        node.kv()
            .write(batch.iter().fold(Write::new(), |write, key| write.put(key, "v")))
            .await
            .unwrap();
    }
    keys.into_iter().collect()
}

async fn next(watch: &mut Watch) -> WatchEvent {
    timeout(DEADLINE, watch.next()).await.expect("an event in time").expect("the node runs")
}

/// Applies events to `keys` up to the end of a snapshot.
async fn until_caught(watch: &mut Watch, keys: &mut BTreeSet<String>) {
    loop {
        match next(watch).await {
            WatchEvent::Gap => keys.clear(),
            WatchEvent::Put(entry) => _ = keys.insert(entry.key),
            WatchEvent::Gone { key, .. } => _ = keys.remove(&key),
            WatchEvent::Caught => return,
        }
    }
}

#[test]
fn a_listing_has_all_entries_up_to_its_limit_and_reports_more() {
    in_simulation(async || {
        let node = start("a").await;
        let keys = Vec::from_iter(fill(&node, "a/", 2_500).await);
        node.kv().put("b", "").await.unwrap();
        for (after, limit, expected, more) in [
            (None, usize::MAX, &keys[..], false),
            (None, 2_500, &keys[..], false),
            (Some("a/00009"), 1_200, &keys[10..1_210], true),
            (None, 0, &[], true),
        ] {
            let listing = node.kv().list("a/", after, limit).await.unwrap();
            assert!(listing.entries.iter().map(|entry| &entry.key).eq(expected), "{limit}");
            assert_eq!(listing.more, more, "{limit}");
        }
    });
}

#[test]
fn a_snapshot_follows_the_replica_until_the_node_stops() {
    in_simulation(async || {
        let a = start("a").await;
        let mut expected = fill(&a, "a/", 2_500).await;
        let b =
            named("b").kv(Config::default()).seed_addrs([a.local_addr()]).start().await.unwrap();
        let mut snapshot = b.kv().snapshot("a/").await.unwrap();
        assert!(snapshot.current().unwrap().keys().eq(&expected));

        let write = Write::new().put_with_ttl("a/short", "1", DEADLINE).put("b", "2");
        a.kv().write(write.delete("a/00000")).await.unwrap();
        expected.remove("a/00000");
        snapshot.changed().await.unwrap();
        sleep(DEADLINE / 2).await;
        assert_eq!(snapshot.get("a/short").unwrap().as_deref(), Some(&b"1"[..]));
        assert!(matches!(snapshot.get("b"), Err(CallError::OutsideSnapshot { .. })));
        sleep(DEADLINE).await;
        assert!(snapshot.current().unwrap().keys().eq(&expected));

        b.stop().await;
        while snapshot.changed().await.is_ok() {}
        assert_eq!(snapshot.get("a/00001"), Err(bruit::Stopped.into()));
    });
}

#[test]
fn options_before_a_single_change_apply_to_it() {
    in_simulation(async || {
        let node = start("a").await;
        let claim = Write::new().only_if(Expected::Nothing).put_with_ttl("k", "v", HOUR);
        node.kv().write(claim.clone()).await.unwrap();
        assert!(node.kv().get("k").await.unwrap().unwrap().left.is_some());
        assert!(matches!(node.kv().write(claim).await, Err(CallError::Kv(Refused::Changed(..)))));
    });
}

#[test]
fn options_that_cannot_be_applied_refuse_the_write() {
    in_simulation(async || {
        let node = start("a").await;
        let version = Expected::Version(node.kv().put("k", "old").await.unwrap().version);
        for (write, expected) in [
            (
                Write::new().only_if(version).put("k", "").put("l", ""),
                InvalidWrite::AmbiguousOption("only_if"),
            ),
            (
                Write::new().put("k", "").only_if(Expected::Nothing).only_if(version),
                InvalidWrite::ConflictingConditions("k".into()),
            ),
        ] {
            let result = node.kv().write(write).await;
            assert!(
                matches!(result, Err(CallError::InvalidWrite(found)) if found == expected),
                "{expected}"
            );
        }
        assert_eq!(node.kv().get("k").await.unwrap().unwrap().value, b"old");
        assert_eq!(node.kv().get("l").await.unwrap(), None);
    });
}

#[test]
fn all_conditions_of_a_change_must_hold() {
    in_simulation(async || {
        let node = start("a").await;
        let current = node.kv().put("k", "old").await.unwrap().version;
        let (listed, other) = (
            Versions::OneOf(vec![Version::default(), current]),
            Versions::OneOf(vec![Version::default()]),
        );
        let put = |key| Write::new().put(key, "new");
        for write in [
            put("k").if_match(other.clone()),
            put("k").if_none_match(listed.clone()),
            put("k").if_match(listed.clone()).if_none_match(Versions::Any),
            put("k").if_match(listed.clone()).only_if(Expected::Nothing),
            put("missing").if_match(Versions::Any),
            Write::new().delete_if_exists("missing").if_match(Versions::Any),
        ] {
            assert!(
                matches!(
                    node.kv().write(write.clone()).await,
                    Err(CallError::Kv(Refused::Changed(..)))
                ),
                "{write:?}"
            );
        }
        node.kv().write(put("k").if_match(listed).if_none_match(other)).await.unwrap();
    });
}

#[test]
fn delete_if_exists_skips_missing_keys() {
    in_simulation(async || {
        let node = start("a").await;
        node.kv().put("k", "v").await.unwrap();
        let write = Write::new().delete_if_exists("k").delete_if_exists("missing");
        assert_eq!(node.kv().write(write.clone()).await.unwrap().durability.nodes(), 1);
        assert_eq!(node.kv().get("k").await.unwrap(), None);
        assert_eq!(node.kv().write(write).await.unwrap().durability.nodes(), 0);
    });
}

#[test]
fn delete_prefix_deletes_any_number_of_keys_and_no_others() {
    in_simulation(async || {
        let node = start("a").await;
        fill(&node, "a/", 3500).await;
        node.kv().write(Write::new().put("a", "").put("a0", "")).await.unwrap();
        let empty = node.kv().delete_prefix("").await.unwrap_err();
        assert!(matches!(empty.source, CallError::InvalidWrite(InvalidWrite::EmptyPrefix)));
        let first = node.kv().delete_prefix(DeletePrefix::new("a/").limit(1200)).await.unwrap();
        assert_eq!((first.keys, first.next.as_deref()), (1200, Some("a/01199")));
        let unconfirmed = node
            .kv()
            .delete_prefix(DeletePrefix::new("a/").wait_for_acks(2, Duration::from_millis(20)))
            .await
            .unwrap_err();
        assert!(matches!(unconfirmed.source, CallError::TooFewAcks { wanted: 2, .. }));
        assert_eq!(unconfirmed.deleted, 1000);
        let rest = node.kv().delete_prefix("a/").await.unwrap();
        assert_eq!((rest.keys, rest.next), (1300, None));
        assert_eq!(node.kv().delete_prefix("a/").await.unwrap().keys, 0);
        assert_eq!(node.kv().delete_prefix(DeletePrefix::all()).await.unwrap().keys, 2);
    });
}

#[test]
fn a_watch_resumes_exactly_in_the_middle_of_a_page() {
    in_simulation(async || {
        let node = start("a").await;
        let mut watch = node.kv().watch_from("a/", node.kv().cursor().await.unwrap()).unwrap();
        fill(&node, "other/", 3).await;
        for key in fill(&node, "a/", 20).await {
            assert!(
                matches!(next(&mut watch).await, WatchEvent::Put(entry) if entry.key == key),
                "{key}"
            );
            watch = node.kv().watch_from("a/", watch.cursor()).unwrap();
        }
    });
}

#[test]
fn a_watch_resumed_during_a_snapshot_loses_nothing() {
    in_simulation(async || {
        let node = start("a").await;
        let all = fill(&node, "a/", 1500).await;
        // After the gap, within a page, at the end of a page, and after the last key.
        for stop in [1, 2, 1001, 1501] {
            let mut watch = node.kv().watch_from("a/", "1-1".parse().unwrap()).unwrap();
            for _ in 0..stop {
                assert_ne!(next(&mut watch).await, WatchEvent::Caught);
            }
            let (mut resumed, mut keys) =
                (node.kv().watch_from("a/", watch.cursor()).unwrap(), BTreeSet::new());
            until_caught(&mut resumed, &mut keys).await;
            assert_eq!(keys, all, "stopped after {stop} events");
        }
    });
}

#[test]
fn a_watch_waits_until_the_node_is_synced() {
    in_simulation(async || {
        let a = start("a").await;
        let all = fill(&a, "a/", 1500).await;
        let closed_port = format!("{}:1", a.local_addr().ip());
        let builder = named("b").seeds([closed_port]);
        let b = builder.kv(Config { alone: HOUR, ..Config::default() }).start().await.unwrap();
        let mut watch = b.kv().watch("a/").unwrap();
        assert!(timeout(DEADLINE, watch.next()).await.is_err());
        join(&b, &a).await;
        let mut keys = BTreeSet::new();
        until_caught(&mut watch, &mut keys).await;
        assert_eq!(keys, all);
    });
}

#[test]
fn a_snapshot_restarts_if_the_node_synced_again_meanwhile() {
    in_simulation(async || {
        let (a, b) = (start("a").await, start("b").await);
        let all = fill(&a, "a/", 1500).await;
        let mut watch = b.kv().watch("a/").unwrap();
        assert_eq!(next(&mut watch).await, WatchEvent::Gap);
        join(&b, &a).await;
        let filled = async {
            while b.kv().status().await.unwrap().keys < all.len() {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(DEADLINE, filled).await.unwrap();
        assert_eq!(next(&mut watch).await, WatchEvent::Gap);
        let mut keys = BTreeSet::new();
        until_caught(&mut watch, &mut keys).await;
        assert_eq!(keys, all);
    });
}

#[test]
fn a_waiting_watch_ends_when_the_node_stops() {
    in_simulation(async || {
        let node = start("a").await;
        let mut watch = node.kv().watch_from("", node.kv().cursor().await.unwrap()).unwrap();
        assert!(timeout(DEADLINE, watch.next()).await.is_err());
        node.stop().await;
        assert_eq!(timeout(DEADLINE, watch.next()).await, Ok(None));
    });
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_write_wakes_only_the_watches_of_its_prefixes() {
    in_simulation(async || {
        let node = start("a").await;
        let pause = Duration::from_millis(10);
        let mut watches = Vec::new();
        for prefix in ["", "a", "a/", "a/", "a/a", "a/b", "a/bc", "b", "è"] {
            watches.push((
                prefix,
                node.kv().watch_from(prefix, node.kv().cursor().await.unwrap()).unwrap(),
            ));
        }
        for key in ["a/b", "a/bd", "c", "é", "a", "è", "a/bc"] {
            let mut flags = Vec::new();
            for (_, watch) in &mut watches {
                assert!(timeout(pause, watch.next()).await.is_err());
                let woken = Arc::new(Woken::default());
                let waker = Waker::from(Arc::clone(&woken));
                assert!(pin!(watch.next()).poll(&mut Context::from_waker(&waker)).is_pending());
                flags.push(woken);
            }
            node.kv().put(key, "v").await.unwrap();
            sleep(pause).await;
            let end = node.kv().cursor().await.unwrap();
            for ((prefix, watch), woken) in watches.iter_mut().zip(flags) {
                let is_concerned = key.starts_with(*prefix);
                assert_eq!(woken.0.load(Ordering::Relaxed), is_concerned, "{key} for {prefix}");
                if is_concerned {
                    assert!(matches!(next(watch).await, WatchEvent::Put(put) if put.key == key));
                }
                assert_eq!(watch.cursor(), end, "{key} for {prefix}");
            }
        }
    });
}

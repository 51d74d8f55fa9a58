//! Tests the features of simulated nodes under faults.
#![cfg(all(feature = "aggregate", feature = "kv", feature = "ring"))]

use bruit::kv::{self, Cursor, WatchEvent, Write};
use bruit::ring::{self, RingStatus, Route};
use bruit::testkit::{Cluster, Links, converged};
use bruit::{AggregateConfig, AggregateQuery, CallError, Event, StateConfig, Undelivered};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns a cluster whose links lose 5% of the packets.
fn lossy(n: u32) -> Cluster {
    Cluster::new(n).links(Links { loss_ppm: 50_000, ..Links::default() })
}

fn with_ready_kv(cluster: Cluster) -> Cluster {
    let mut cluster = cluster.kv(kv::Config::default());
    for i in 0..cluster.world().len() {
        assert_eq!(cluster.node(i).kv().ready(MINUTE), Ok(()), "node {i}");
    }
    cluster
}

fn value(cluster: &mut Cluster, i: u32, key: &str) -> Option<Vec<u8>> {
    cluster.node(i).kv().get(key).ok()?.map(|entry| entry.value)
}

#[test]
fn state_crosses_a_healed_partition_and_a_restart_keeps_only_shared_keys() {
    let mut cluster = lossy(3).state(StateConfig::default());
    cluster.run_until(converged).unwrap();
    cluster.partition(&[0]);
    cluster.node(0).state().set("load", "0.7").unwrap();
    cluster.node(0).state().set_in("config", "mode", "fast").unwrap();
    cluster.run(MINUTE);
    let load = |cluster: &mut Cluster| cluster.node(2).state().get("node-000", "load").unwrap();
    assert_eq!(load(&mut cluster), None);

    cluster.heal();
    cluster.wait_for(|cluster| load(cluster).is_some()).expect("the key arrives");
    assert!(
        cluster
            .events(2)
            .iter()
            .any(|event| matches!(event, Event::State { value, .. } if &**value == "0.7"))
    );

    cluster.restart(0);
    assert_eq!(
        &*cluster
            .node(0)
            .state()
            .get_in("config", "mode")
            .unwrap()
            .expect("it was on disk")
            .value
            .value,
        "fast"
    );
    cluster
        .wait_for(|cluster| load(cluster).is_none())
        .expect("the restart discards the node's own keys");
}

#[test]
fn kv_write_survives_a_crash_during_a_partition() {
    let mut cluster = with_ready_kv(lossy(3));
    cluster.node(1).kv().write(Write::new().put("a", "1").wait_for_acks(3, MINUTE)).unwrap();
    let mut cursor = Cursor::default();
    let snapshot = cluster.node(2).kv().watch("", &mut cursor).unwrap();
    assert!(
        matches!(snapshot[..], [WatchEvent::Gap, WatchEvent::Put(_), WatchEvent::Caught]),
        "{snapshot:?}"
    );

    cluster.partition(&[0]);
    let unconfirmed = cluster
        .node(0)
        .kv()
        .write(Write::new().put("b", "2").wait_for_acks(2, Duration::from_secs(1)));
    assert!(matches!(unconfirmed, Err(CallError::TooFewAcks { wanted: 2, .. })), "{unconfirmed:?}");
    cluster.kill(0);
    assert!(matches!(cluster.node(0).kv().put("c", "3"), Err(CallError::Stopped(_))));
    cluster.restart(0);
    cluster.heal();
    cluster.wait_for(|cluster| value(cluster, 2, "b").is_some()).expect("the write is replicated");
    let changes = cluster.node(2).kv().watch("", &mut cursor).unwrap();
    assert!(matches!(&changes[..], [WatchEvent::Put(entry)] if entry.key == "b"), "{changes:?}");
}

#[test]
fn kv_of_a_wiped_node_is_not_ready_until_it_reaches_the_cluster() {
    let mut cluster = with_ready_kv(Cluster::new(3));
    cluster.node(0).state().set_in("config", "mode", "fast").unwrap();
    cluster.node(0).kv().put("a", "1").unwrap();
    cluster.partition(&[2]);
    cluster.kill(2);
    cluster.wipe(2);
    cluster.restart(2);
    assert_eq!(
        cluster.node(2).kv().ready(MINUTE),
        Err(CallError::NotReady(bruit::lifecycle::Unready::Store))
    );
    cluster.heal();
    cluster.node(2).kv().ready(5 * MINUTE).unwrap();
    assert_eq!(value(&mut cluster, 2, "a"), Some(b"1".into()));
    cluster
        .wait_for(|cluster| cluster.node(2).state().get_in("config", "mode").unwrap().is_some())
        .unwrap();
}

#[test]
fn ring_moves_the_keys_of_a_crashed_member_and_a_drain_survives_a_restart() {
    let mut cluster = lossy(3).ring(ring::Config::default(), RingStatus::Ready);
    let owners = |cluster: &mut Cluster, i| {
        cluster
            .node(i)
            .ring()
            .snapshot()
            .unwrap()
            .members()
            .iter()
            .filter(|member| member.owns())
            .count()
    };
    cluster
        .wait_for(|cluster| (0..3).all(|i| owners(cluster, i) == 3))
        .expect("all members own slots");
    let is_here = |cluster: &mut Cluster, i, key: &str| {
        cluster.node(i).ring().route(key).unwrap() == Route::Here
    };
    let key =
        (0..100).map(|i| format!("user-{i}")).find(|key| is_here(&mut cluster, 2, key)).unwrap();

    cluster.kill(2);
    assert!(matches!(cluster.node(2).ring().route(&key), Err(CallError::Stopped(_))));
    cluster
        .wait_for(|cluster| is_here(cluster, 0, &key) != is_here(cluster, 1, &key))
        .expect("another member takes over");
    cluster.restart(2);
    cluster
        .wait_for(|cluster| (0..3).all(|i| owners(cluster, i) == 3))
        .expect("the member returns");

    assert_eq!(cluster.node(0).ring().drain("node-002", Duration::ZERO).unwrap(), RingStatus::Left);
    cluster.run(Duration::from_secs(1));
    cluster.restart(2);
    cluster.run(MINUTE);
    assert_eq!(
        (owners(&mut cluster, 0), cluster.node(2).ring().role().unwrap().published),
        (2, RingStatus::Left)
    );
    cluster.node(2).ring().set_status(RingStatus::Ready).unwrap();
    assert!(is_here(&mut cluster, 2, &key));
}

#[test]
fn aggregate_query_names_a_member_behind_a_partition() {
    let mut cluster = lossy(4).aggregate(AggregateConfig::default());
    cluster.run_until(converged).unwrap();
    (0..4).for_each(|i| cluster.node(i).aggregate().set("load", f64::from(i)).unwrap());
    let query = |cluster: &mut Cluster, name| {
        cluster.node(0).aggregate().query(AggregateQuery::of(name).unwrap(), Duration::from_secs(2))
    };
    let all = query(&mut cluster, "load").unwrap();
    assert_eq!((all.count, all.sum), (4, 6.0));
    assert!(matches!(
        query(&mut cluster, "lod"),
        Err(CallError::NoNumber { known, .. }) if known == "load"
    ));

    cluster.partition(&[3]);
    let partial = query(&mut cluster, "load").unwrap();
    assert_eq!((partial.sum, partial.missing), (3.0, vec!["node-003".into()]));
}

#[test]
fn direct_message_needs_an_open_inbox_on_a_reachable_member() {
    let mut cluster = lossy(2);
    cluster.run_until(converged).unwrap();
    let (sender, receiver) = (cluster.node(0).id(), cluster.node(1).id());
    let mut inbox = cluster.node(1).inbox();
    cluster.node(0).send_to(receiver, "flush").unwrap();
    assert_eq!(
        inbox.try_next().map(|message| (message.from, message.payload)),
        Some((sender, b"flush".into()))
    );

    cluster.restart(1);
    cluster.run_until(converged).unwrap();
    assert!(matches!(
        cluster.node(0).send_to(receiver, "closed"),
        Err(CallError::Undelivered(Undelivered::Refused))
    ));

    let mut inbox = cluster.node(1).inbox();
    cluster.partition(&[1]);
    assert!(matches!(cluster.node(0).send_to(receiver, "lost"), Err(CallError::Undelivered(_))));
    assert_eq!(inbox.try_next(), None);
}

#[test]
fn features_that_are_not_enabled_fail_as_on_a_real_node() {
    let mut cluster = Cluster::new(1);
    let mut node = cluster.node(0);
    assert!(matches!(node.state().set("a", "1"), Err(CallError::NoState)));
    assert!(matches!(node.kv().put("a", "1"), Err(CallError::NoKv)));
    assert!(matches!(node.ring().route("a"), Err(CallError::NoRing)));
    assert!(matches!(node.aggregate().set("a", 1.0), Err(CallError::NoAggregate)));
}

#[test]
fn same_seed_gives_the_same_trace_with_all_features() {
    let trace = || {
        let cluster = lossy(3)
            .aggregate(AggregateConfig::default())
            .ring(ring::Config::default(), RingStatus::Ready);
        let mut cluster = with_ready_kv(cluster);
        cluster.node(1).kv().put("a", "1").unwrap();
        cluster.restart(0);
        cluster.run(Duration::from_secs(10));
        cluster.world().trace()
    };
    assert_eq!(trace(), trace());
}

//! Tests of the guarantees that applications rely on.

use crate::common::{Cluster, Node};
use bruit_events::{Config, Filter, Refused, UserEvent};
use bruit_proto::harness::Harness;
use bruit_proto::{Duration, PeerId, Tags};

fn names(from: u32, to: u32) -> Vec<String> {
    (from..to).map(|i| format!("e{i}")).collect()
}

#[test]
fn event_is_delivered_once_on_every_node_including_the_origin() {
    for loss in [0, 5, 20, 40] {
        let mut cluster = Cluster::new(24, u64::from(loss), loss);
        cluster.run(3);
        for i in 1..=10 {
            cluster.publish(i, &format!("e{i}"));
        }
        cluster.until_all_store(10, Duration::from_secs(30)).expect("all nodes receive all events");
        cluster.run(20);
        for i in 1..=24 {
            let mut delivered = cluster.delivered(i);
            delivered.sort();
            let mut all = names(1, 11);
            all.sort();
            assert_eq!(delivered, all, "node {i} at {loss} % loss");
        }
        assert!(cluster.all_equal());
    }
}

#[test]
fn filtered_event_is_stored_by_all_and_delivered_only_where_it_matches() {
    let mut cluster = Cluster::new(12, 1, 0);
    for i in 1..=12 {
        let role = if i % 3 == 0 { "web-1" } else { "db" };
        let tags: Tags = [("role", role)].into_iter().collect();
        cluster.net.turn(i, |node, _| node.events.set_tags(tags));
    }
    cluster.run(3);
    cluster.publish_to(1, "deploy", Filter::parse(["role=web-*"]).unwrap());
    cluster.run(3);
    for i in 1..=12 {
        assert_eq!(cluster.delivered(i).len(), usize::from(i % 3 == 0), "node {i}");
        assert_eq!(cluster.events(i).store().len(), 1, "node {i} must store the event for repair");
    }
}

#[test]
fn isolated_node_catches_up_in_order() {
    let mut cluster = Cluster::new(16, 2, 5);
    cluster.run(3);
    cluster.isolate(5);
    for i in 0..100 {
        cluster.publish(1 + i % 4, &format!("e{i}"));
        cluster.net.run(Duration::from_millis(100));
    }
    cluster.run(20);
    assert_eq!(cluster.delivered(5), [""; 0]);
    cluster.net.heal();
    let is_repaired = |net: &Harness<Node>| net.site(5).events.counters().delivered == 100;
    cluster
        .net
        .run_until(Duration::from_secs(5), is_repaired)
        .expect("the node is repaired within 5 s");
    let delivered = cluster.deliveries(5);
    assert_eq!(delivered.len(), 100);
    assert!(delivered.is_sorted_by_key(|event| event.ltime));
}

#[test]
fn both_sides_of_a_partition_catch_up() {
    let mut cluster = Cluster::new(20, 3, 0);
    cluster.run(3);
    for a in 1..=10 {
        for b in 11..=20 {
            cluster.net.cut(a, b);
            cluster.net.cut(b, a);
        }
    }
    for i in 0..30 {
        cluster.publish(1 + i % 10, &format!("left {i}"));
        cluster.publish(11 + i % 10, &format!("right {i}"));
        cluster.net.run(Duration::from_millis(300));
    }
    cluster.run(60);
    cluster.net.heal();
    let is_repaired =
        |net: &Harness<Node>| (1..=20).all(|i| net.site(i).events.counters().delivered == 60);
    cluster
        .net
        .run_until(Duration::from_secs(10), is_repaired)
        .expect("both sides receive all events");
    assert!((1..=20).all(|i| cluster.delivered(i).len() == 60));
}

#[test]
fn joiner_stores_earlier_events_but_delivers_only_later_ones() {
    let mut cluster = Cluster::new(8, 4, 0);
    cluster.run(3);
    (0..50).for_each(|i| cluster.publish(1 + i % 3, &format!("e{i}")));
    cluster.run(10);
    assert_eq!(cluster.delivered(8).len(), 50);
    cluster.restart(8, 99);
    cluster
        .until_all_store(50, Duration::from_secs(5))
        .expect("the joiner receives the earlier events");
    assert_eq!(cluster.delivered(8), [""; 0]);
    cluster.publish(2, "new");
    cluster.run(3);
    assert_eq!(cluster.delivered(8), ["new"]);
    let (asked, sent) = (cluster.sum(|c| c.asked), cluster.sum(|c| c.repaired + c.pushed));
    cluster.run(60);
    assert_eq!(cluster.sum(|c| c.asked), asked, "equal windows need no repair session");
    assert_eq!(cluster.sum(|c| c.repaired + c.pushed), sent);
}

#[test]
fn replay_delivers_earlier_events_to_a_joiner() {
    let mut cluster = Cluster::with(8, 4, 0, Config { replay: true, ..Config::default() });
    cluster.run(3);
    (0..50).for_each(|i| cluster.publish(1 + i % 3, &format!("e{i}")));
    cluster.run(10);
    cluster.restart(8, 99);
    cluster.delivered(8);
    cluster.run(5);
    assert_eq!(cluster.delivered(8), names(0, 50));
}

/// The restart resets the origin's clock to below the peers' floors, so the event must be deferred
/// until the clock is synced.
#[test]
fn event_from_a_restarted_origin_is_delivered() {
    let mut cluster = Cluster::with(8, 5, 0, Config { window: 16, ..Config::default() });
    cluster.run(3);
    for i in 0..40 {
        cluster.publish(1, &format!("e{i}"));
        cluster.net.run(Duration::from_millis(20));
    }
    cluster.run(10);
    (1..=8).for_each(|i| assert_eq!(cluster.delivered(i).len(), 40));
    cluster.restart(1, 7);
    cluster.publish(1, "again");
    cluster.run(3);
    (1..=8).for_each(|i| assert_eq!(cluster.delivered(i), ["again"], "node {i}"));
}

/// The first events before and after a restart have the same origin and Lamport time, but must have
/// different ids.
#[test]
fn event_ids_are_unique_across_restarts() {
    let mut cluster = Cluster::new(1, 6, 0);
    cluster.publish(1, "before restart");
    let first = cluster.deliveries(1).remove(0);
    cluster.restart(1, 12345);
    cluster.publish(1, "after restart");
    let second = cluster.deliveries(1).remove(0);
    assert_eq!((first.origin, first.ltime), (second.origin, second.ltime));
    assert_ne!(first.id, second.id);
}

#[test]
fn windows_are_bounded_and_converge() {
    let config = Config { window: 32, window_bytes: 2_000, ..Config::default() };
    let mut cluster = Cluster::with(12, 7, 10, config);
    cluster.run(3);
    for i in 0..500 {
        cluster.publish(1 + i % 12, "x");
        cluster.net.run(Duration::from_millis(300));
        assert!((1..=12).all(|i| cluster.events(i).store().len() <= 32));
    }
    cluster.run(30);
    assert!(cluster.all_equal());
    assert!(cluster.sum(|c| c.evicted) > 12 * 400);
    (1..=12).for_each(|i| assert_eq!(cluster.delivered(i).len(), 500, "node {i}"));
}

/// There is never a quiet period, so repair depends on the mismatch timeout.
#[test]
fn gaps_are_repaired_before_eviction_under_steady_load() {
    let mut cluster = Cluster::new(16, 8, 30);
    cluster.run(3);
    for i in 0..1_000 {
        cluster.publish(1 + i % 16, "x");
        cluster.net.run(Duration::from_millis(20));
    }
    cluster.run(30);
    (1..=16).for_each(|i| assert_eq!(cluster.delivered(i).len(), 1_000, "node {i}"));
    assert!(cluster.all_equal());
}

#[test]
fn idle_cluster_sends_no_events_and_starts_no_sessions() {
    let mut cluster = Cluster::new(16, 9, 10);
    cluster.run(3);
    (0..40).for_each(|i| cluster.publish(1 + i % 16, "x"));
    cluster.run(30);
    let before = cluster.sum(|c| c.asked + c.relayed + c.piggybacked + c.pushed + c.repaired);
    cluster.run(120);
    assert_eq!(
        cluster.sum(|c| c.asked + c.relayed + c.piggybacked + c.pushed + c.repaired),
        before
    );
    assert!((1..=16).all(|i| cluster.events(i).is_quiet()));
}

#[test]
fn invalid_events_are_refused_without_side_effects() {
    let mut cluster = Cluster::new(2, 10, 0);
    let mut publish = |name: &str, size: usize, filter: Filter| {
        let payload = vec![0; size];
        cluster
            .net
            .turn(1, |node, cx| {
                node.in_events(cx, |events, cx| events.event(cx, name, &payload, filter))
            })
            .unwrap_err()
    };
    assert_eq!(publish("", 0, Filter::all()), Refused::Name(0));
    assert_eq!(publish(&"n".repeat(129), 0, Filter::all()), Refused::Name(129));
    assert_eq!(publish("n", 513, Filter::all()), Refused::Payload { size: 513, limit: 512 });
    assert_eq!(cluster.sum(|c| c.said + c.news), 0);

    let config = Config { payload: UserEvent::MAX_PAYLOAD, ..Config::default() };
    let mut cluster = Cluster::with(1, 10, 0, config);
    let wide = Filter::tags([("k", &*"g".repeat(127))]).unwrap();
    let result = cluster.net.turn(1, |node, cx| {
        node.in_events(cx, |events, cx| events.event(cx, &"n".repeat(128), &[0; 900], wide))
    });
    assert!(matches!(result, Err(Refused::Size(_))), "{result:?}");
}

#[test]
fn deferred_events_are_bounded() {
    let mut cluster = Cluster::new(2, 11, 100);
    for _ in 0..64 {
        cluster.publish(1, "x");
    }
    let result = cluster.net.turn(1, |node, cx| {
        node.in_events(cx, |events, cx| events.event(cx, "x", b"", Filter::all()))
    });
    assert_eq!(result, Err(Refused::Joining));
    cluster.run(5);
    assert_eq!(cluster.delivered(1).len(), 64, "deferred events are published after the timeout");
}

/// With partial membership, a leave dismisses the neighbours at once.
#[test]
fn node_that_has_left_its_peers_refuses_events() {
    let mut cluster = Cluster::new(2, 12, 0);
    cluster.run(3);
    cluster.net.turn(1, |node, cx| node.in_events(cx, |events, cx| events.leave(cx)));
    cluster.publish(1, "still gossiped");
    cluster.net.turn(1, |node, _| node.member_limit = Some(1));
    assert_eq!(cluster.try_publish(1, "x", Filter::all()), Err(Refused::Left));
}

#[test]
fn config_is_validated() {
    assert!(Config::default().check().is_ok());
    assert!(Config { payload: 901, ..Config::default() }.check().is_err());
    assert!(Config { window: 0, ..Config::default() }.check().is_err());
    assert!(Config { window_bytes: 1, ..Config::default() }.check().is_err());
    assert!(
        std::panic::catch_unwind(|| {
            bruit_events::Events::new(PeerId(1), 1, Config { window: 5_000, ..Config::default() })
        })
        .is_err()
    );
}

/// A partial view limits only the peers that a node sends to. If it also limited the peers that a
/// node accepts messages from, a member that is in no view would never receive events.
#[test]
fn member_outside_all_partial_views_receives_events() {
    let mut cluster = Cluster::new(40, 21, 0);
    (1..=40).for_each(|i| cluster.net.turn(i, |node, _| node.view_size = Some(8)));
    cluster.run(2);
    cluster.publish(30, "deploy");
    let took =
        cluster.until_all_store(1, Duration::from_secs(30)).expect("all nodes receive the event");
    assert!(took < Duration::from_secs(20), "{took:?}");
}

//! The order of delivery.

use crate::common::{Cluster, InEvents, Node};
use crate::effort;
use bruit_events::{Config, Delivered, MAX_ORDER_WAIT, Mark, Message};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol, Restored};

const ALL_VERSIONS: [&str; 3] = ["v1", "v2", "v3"];

fn names(events: &[Delivered]) -> Vec<&str> {
    events.iter().map(|event| &*event.name).collect()
}

fn late_events(cluster: &Cluster, node: u32, events: &[Delivered]) -> Vec<String> {
    let late = events.iter().filter(|event| cluster.events(node).mark(event) == Some(Mark::Late));
    late.map(|event| event.name.to_string()).collect()
}

/// Hands node 3 a copy of an event that node 1 stores, as if node 2 had relayed it.
fn relay(cluster: &mut Cluster, name: &str) {
    let event = cluster
        .events(1)
        .store()
        .iter()
        .find(|event| &*event.name == name)
        .expect("the event is stored")
        .clone();
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, None) };
    let message = Message::Event { age: 0, hop: 2, event };
    cluster
        .net
        .turn(3, |node, cx| node.in_events(cx, |events, cx| events.on_message(cx, from, message)));
}

/// Returns a cluster in which node 3 has not received the three versions from node 1, and cannot
/// ask for them.
fn with_isolated_receiver() -> Cluster {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.run(3);
    cluster.isolate(3);
    for name in ALL_VERSIONS {
        cluster.publish(1, name);
    }
    cluster
}

#[test]
fn event_waits_for_its_predecessor_and_no_longer() {
    let mut cluster = with_isolated_receiver();
    for (arrives, delivered) in [("v3", &[][..]), ("v1", &["v1"]), ("v2", &["v2", "v3"])] {
        relay(&mut cluster, arrives);
        assert_eq!(cluster.delivered(3), delivered, "after {arrives}");
    }
}

/// The Lamport time of the missing event is not missing, and no earlier serial of the process is
/// known.
#[test]
fn first_event_of_a_process_is_awaited_although_another_has_its_time() {
    let mut cluster = with_isolated_receiver();
    cluster.publish(3, "concurrent");
    relay(&mut cluster, "v2");
    relay(&mut cluster, "v1");
    assert_eq!(cluster.delivered(3), ["concurrent", "v1", "v2"]);
}

#[test]
fn wait_is_bounded_and_the_missing_event_is_then_marked_as_late() {
    let mut cluster = with_isolated_receiver();
    relay(&mut cluster, "v2");
    cluster.net.run(MAX_ORDER_WAIT - Duration::from_millis(1));
    assert!(cluster.delivered(3).is_empty());
    cluster.net.run(Duration::from_millis(2));
    cluster.net.heal();
    cluster.run(10);
    let delivered = cluster.deliveries(3);
    assert_eq!(names(&delivered), ["v2", "v1", "v3"]);
    assert_eq!(late_events(&cluster, 3, &delivered), ["v1"]);
}

#[test]
fn expiry_of_another_senders_wait_does_not_end_that_of_a_young_event() {
    let mut cluster = with_isolated_receiver();
    cluster.run(1);
    for name in ["w1", "w2"] {
        cluster.publish(2, name);
    }
    cluster.run(1);
    relay(&mut cluster, "w2");
    cluster.net.run(MAX_ORDER_WAIT - Duration::from_millis(100));
    relay(&mut cluster, "v2");
    cluster.net.run(Duration::from_millis(200));
    assert_eq!(cluster.delivered(3), ["w2"]);
    relay(&mut cluster, "v1");
    assert_eq!(cluster.delivered(3), ["v1", "v2"]);
}

/// The backlog holds events of more processes of the sender than the receiver remembers.
#[test]
fn late_event_is_marked_after_a_backlog_of_many_earlier_processes() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.run(3);
    cluster.isolate(3);
    for session in 10..16 {
        cluster.publish(1, "earlier");
        cluster.run(1);
        cluster.restart(1, session);
        cluster.run(3);
    }
    cluster.publish(1, "v1");
    cluster.publish(1, "v2");
    relay(&mut cluster, "v2");
    cluster.net.run(MAX_ORDER_WAIT + Duration::from_millis(1));
    cluster.net.heal();
    cluster.run(10);
    let delivered = cluster.deliveries(3);
    assert_eq!((names(&delivered)[0], names(&delivered)[7]), ("v2", "v1"));
    assert_eq!(late_events(&cluster, 3, &delivered), names(&delivered[1..]));
}

#[test]
fn event_of_a_sender_that_has_lost_its_clock_is_not_late() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.run(3);
    for name in ALL_VERSIONS {
        cluster.publish(1, name);
    }
    cluster.net.run(Duration::from_millis(100));
    cluster.restart(1, 99);
    cluster.net.turn(1, |node, _| node.member_limit = Some(1));
    cluster.publish(1, "v4");
    cluster.net.turn(1, |node, _| node.member_limit = None);
    cluster.run(10);
    let delivered = cluster.deliveries(3);
    assert_eq!(delivered.last().map(|event| (&*event.name, event.ltime)), Some(("v4", 1)));
    assert!(late_events(&cluster, 3, &delivered).is_empty());
}

#[test]
fn event_that_was_waiting_at_a_crash_is_delivered_after_the_restart() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.restart_from_disk(3, 30);
    cluster.run(3);
    cluster.isolate(3);
    for name in ALL_VERSIONS {
        cluster.publish(1, name);
    }
    relay(&mut cluster, "v2");
    cluster.run(1);
    cluster.net.heal();
    cluster.restart_from_disk(3, 31);
    cluster.run(10);
    assert_eq!(cluster.delivered(3), ALL_VERSIONS);
}

/// Another sender has used the Lamport time of the stored event.
#[test]
fn first_event_after_a_restart_waits_for_the_senders_backlog() {
    let mut cluster = Cluster::with_disks(3, 1);
    cluster.isolate(1);
    cluster.publish(1, "v1");
    cluster.publish(2, "other");
    cluster.run(10);
    cluster.restart_from_disk(1, 30);
    cluster.net.heal();
    cluster.publish(1, "v2");
    cluster.run(10);
    assert_eq!(cluster.delivered(3), ["other", "v1", "v2"]);
}

#[test]
fn bursts_keep_their_order_under_packet_loss() {
    for seed in effort::sample(0..10) {
        let mut cluster = Cluster::new(12, seed, 10);
        cluster.run(3);
        for k in 0..300 {
            cluster.publish(1 + k % 3, &format!("{k:03}"));
            cluster.net.run(Duration::from_millis(u64::from(k % 7) * (seed % 3)));
        }
        cluster.run(10);
        for node in 1..=12 {
            let delivered = cluster.deliveries(node);
            assert_eq!(delivered.len(), 300, "seed {seed}, node {node}");
            for origin in (1..=3).map(PeerId) {
                let of_origin = delivered.iter().filter(|event| event.origin == origin);
                assert!(
                    of_origin.map(|event| &event.name).is_sorted(),
                    "seed {seed}, node {node}: {:?}",
                    late_events(&cluster, node, &delivered)
                );
            }
        }
    }
}

/// Three nodes send concurrently. The backlog is pushed in one datagram, or needs both parts of a
/// repair session.
#[test]
fn backlog_is_delivered_in_lamport_order() {
    for (count, restarts) in
        [(3, true), (3, false), (30, true), (900, true), (900, false), (3_000, true)]
    {
        let mut cluster = Cluster::new(4, 7, 0);
        cluster.restart_from_disk(4, 40);
        cluster.run(3);
        cluster.isolate(4);
        for k in 0..count {
            cluster.publish(1 + k % 3, "e");
            cluster.net.run(Duration::from_millis(u64::from(k % 2) * 9));
        }
        cluster.run(2);
        cluster.net.heal();
        if restarts {
            cluster.restart_from_disk(4, 41);
        }
        cluster.run(10);
        let delivered = cluster.deliveries(4);
        assert_eq!(delivered.len(), count as usize);
        assert!(
            delivered.is_sorted_by_key(|event| event.ltime),
            "{count} events, restart: {restarts}"
        );
        assert!(late_events(&cluster, 4, &delivered).is_empty());
    }
}

#[test]
fn events_of_an_earlier_process_are_replayed_on_request() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.restart_from_disk(3, 30);
    cluster.run(3);
    cluster.publish(1, "v1");
    cluster.publish(1, "v2");
    cluster.run(1);
    assert_eq!(cluster.delivered(3), ["v1", "v2"]);
    cluster.net.kill(3);
    cluster.publish(1, "v3");
    let restored = Restored::new(cluster.net.disk(3).clone()).part::<InEvents>();
    let mut node = Node::new(PeerId(3), 1, 31, Config::default());
    node.events = node.events.with_persistence(&restored).with_marks();
    cluster.net.restart(3, node);
    cluster.run(5);
    let delivered = cluster.deliveries(3);
    assert_eq!(names(&delivered), ALL_VERSIONS);
    let is_replayed = |event| matches!(cluster.events(3).mark(event), Some(Mark::Replayed { .. }));
    assert_eq!(delivered.iter().map(is_replayed).collect::<Vec<_>>(), [true, true, false]);
}

/// Restarts node 1, which has delivered `v1` and `v2`, and hands it `v3` while it knows this many
/// members.
fn returning_with_the_newest_event(members: u32) -> Cluster {
    let mut cluster = Cluster::new(2, 1, 0);
    cluster.restart_from_disk(1, 30);
    cluster.run(3);
    cluster.publish(2, "v1");
    cluster.publish(2, "v2");
    cluster.run(1);
    assert_eq!(cluster.delivered(1), ["v1", "v2"]);
    cluster.net.kill(1);
    cluster.publish(2, "v3");
    cluster.run(30);
    let restored = Restored::new(cluster.net.disk(1).clone()).part::<InEvents>();
    let mut node = Node::new(PeerId(1), 1, 31, Config::default());
    node.events = node.events.with_persistence(&restored).with_marks();
    cluster.net.restart(1, node);
    let event = cluster
        .events(2)
        .store()
        .iter()
        .find(|event| &*event.name == "v3")
        .expect("the event is stored")
        .clone();
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, None) };
    cluster.net.turn(1, |node, cx| {
        node.member_limit = Some(members);
        node.in_events(cx, |events, cx| {
            events.on_message(cx, from, Message::Event { age: 0, hop: 1, event })
        });
        node.member_limit = None;
    });
    cluster
}

#[test]
fn event_that_arrives_before_the_first_member_waits_for_the_replays() {
    let mut cluster = returning_with_the_newest_event(1);
    cluster.run(5);
    assert_eq!(cluster.delivered(1), ALL_VERSIONS);
}

/// Of two sessions that cross, the one of the lower id is refused.
#[test]
fn refused_session_does_not_end_the_wait_for_the_replays() {
    let mut cluster = returning_with_the_newest_event(2);
    for (node, peer) in [(1, 2), (2, 1)] {
        cluster.net.turn(node, |node, cx| {
            node.in_events(cx, |events, cx| events.sync_with(cx, PeerId(peer)))
        });
        cluster.net.run(Duration::from_millis(3));
    }
    cluster.run(5);
    assert_eq!(cluster.events(2).counters().turned_away, 1);
    assert_eq!(cluster.delivered(1), ALL_VERSIONS);
}

/// All windows are empty, so the Lamport times that the returning node lacks belong to no event any
/// more.
#[test]
fn times_that_nobody_can_supply_delay_no_event() {
    let mut cluster = Cluster::new(3, 1, 0);
    for node in 1..=3 {
        cluster.restart_from_disk(node, node.into());
    }
    cluster.run(3);
    cluster.net.kill(3);
    cluster.publish(1, "lost");
    cluster.run(1);
    cluster.net.kill(1);
    for node in 2..=3 {
        cluster.restart_from_disk(node, u64::from(node) + 10);
    }
    cluster.run(10);
    cluster.publish(2, "next");
    cluster.net.run(Duration::from_millis(20));
    assert_eq!(cluster.delivered(3), ["next"]);
}

#[test]
fn replays_keep_their_order_if_the_first_peer_lacks_some() {
    let mut cluster = Cluster::new(3, 1, 0);
    cluster.restart_from_disk(3, 30);
    cluster.run(3);
    cluster.isolate(2);
    for name in ALL_VERSIONS {
        cluster.publish(1, name);
    }
    cluster.run(1);
    assert_eq!(cluster.delivered(3), ALL_VERSIONS);
    cluster.net.heal();
    cluster.isolate(1);
    let restored = Restored::new(cluster.net.disk(3).clone()).part::<InEvents>();
    let mut node = Node::new(PeerId(3), 1, 31, Config::default());
    node.events = node.events.with_persistence(&restored).with_marks();
    cluster.net.restart(3, node);
    cluster.run(3);
    for (arrives, delivered) in [("v3", &[][..]), ("v1", &["v1"]), ("v2", &["v2", "v3"])] {
        relay(&mut cluster, arrives);
        assert_eq!(cluster.delivered(3), delivered, "after {arrives}");
    }
}

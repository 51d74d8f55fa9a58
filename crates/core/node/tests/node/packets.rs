//! Datagrams: the messages of one call to one peer are coalesced into one packet.

use crate::world::*;
use bruit_node::{Direction, Tapped};
use bruit_proto::{PeerId, Reader, Time};
use bruit_wire::{Envelope, MIN_PACKET, take_message};
use std::time::Duration;

#[test]
fn a_ping_is_answered() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
    w.run(Duration::from_millis(5));
    assert_eq!(w.log(1), ["start".to_string(), format!("{:?} sent Pong(7)", id(2))]);
    assert_eq!(w.sent.len(), 2);
}

#[test]
fn one_call_sends_one_packet_per_peer_with_piggybacking() {
    let mut w = World::new(3);
    w.turn(1, |p, cx| {
        p.gossip = vec![1, 2, 3];
        [2, 3, 2].iter().for_each(|j| cx.send(id(*j), TestMessage::Ping(7)));
    });
    let sizes: Vec<_> = w.sent.iter().map(|x| (x.1, x.2.len() - Envelope::HEADER)).collect();
    assert_eq!(sizes, [(at(2), 2 * 3 + 3 * 3), (at(3), 3)]);
}

#[test]
fn calls_share_packets_while_those_are_held() {
    let mut w = World::new(2);
    w.node(1).hold_packets();
    for _ in 0..3 {
        w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
    }
    assert!(w.sent.is_empty());
    w.node(1).release_packets();
    w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
    let sizes: Vec<_> = w.sent.iter().map(|x| x.2.len() - Envelope::HEADER).collect();
    assert_eq!(sizes, [3 * 3, 3]);
}

#[test]
fn several_messages_in_one_packet_are_answered_by_one_packet() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| (0..5).for_each(|n| cx.send(id(2), TestMessage::Ping(n))));
    w.run(Duration::from_millis(5));
    assert_eq!(w.sent.len(), 2);
    assert_eq!(w.log(1).len(), 6);
}

#[test]
fn overflow_is_split_into_independent_packets() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| (0..10).for_each(|n| cx.send(id(2), TestMessage::Item(n, vec![0; 400]))));
    assert_eq!(w.sent.iter().map(|x| x.2.len() <= 1200).collect::<Vec<_>>(), [true; 5]);
    let last = w.due.keys().next_back().copied().unwrap();
    w.due.retain(|key, _| *key == last);
    w.run(Duration::from_millis(5));
    assert_eq!(w.nodes[&2].protocol().items, [8, 9]);
}

#[test]
fn oversized_and_unroutable_messages_are_dropped_and_counted() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| {
        cx.send(id(2), TestMessage::Item(1, vec![0; 1200]));
        cx.send(PeerId(99), TestMessage::Ping(1));
    });
    assert!(w.sent.is_empty());
    assert_eq!(
        (w.node(1).counters().dropped().too_large, w.node(1).counters().dropped().unknown_peer),
        (1, 1)
    );
}

#[test]
fn a_contact_is_reached_by_address_alone() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| cx.set_peer_record(id(2), None));
    let contact = w.node(1).contact(at(2));
    assert_eq!(w.node(1).contact(at(2)), contact);
    w.turn(1, |_, cx| cx.send(contact, TestMessage::Ping(7)));
    w.run(Duration::from_millis(5));
    assert_eq!(w.log(1)[1], format!("{:?} sent Pong(7)", id(2)));
}

#[test]
fn packet_too_large_reduces_the_limit() {
    let mut w = World::new(2);
    (0..9).for_each(|_| w.node(1).packet_too_large(at(2), 600));
    w.turn(1, |_, cx| (0..10).for_each(|n| cx.send(id(2), TestMessage::Item(n, vec![0; 300]))));
    assert!(w.sent.iter().all(|x| x.2.len() <= MIN_PACKET));
    assert_eq!(w.sent.len(), 10);
}

#[test]
#[should_panic(expected = "addressed to the local node")]
fn sending_to_self_panics() {
    World::new(1).turn(1, |_, cx| cx.send(id(1), TestMessage::Ping(1)));
}

#[test]
#[should_panic(expected = "in one turn")]
fn a_turn_is_bounded() {
    World::new(2).turn(1, |_, cx| (0..10_001).for_each(|n| cx.send(id(2), TestMessage::Ping(n))));
}

/// Returns one node whose alarm is overdue by 20 seconds.
fn paused() -> World {
    let mut w = World::new(1);
    w.turn(1, |_, cx| cx.set(TestTimer::Alarm, Duration::from_secs(1)));
    w.now = Time(5_000_000 + 21_000_000);
    w
}

#[test]
fn pause_is_reported_before_overdue_timers() {
    let mut w = paused();
    w.run(Duration::ZERO);
    assert_eq!(w.log(1), ["start", "pause 20s", "alarm"]);
}

#[test]
fn pause_is_reported_even_if_the_first_input_moves_the_timer() {
    let mut w = paused();
    w.turn(1, |_, cx| cx.set(TestTimer::Alarm, Duration::from_secs(1)));
    w.run(Duration::from_millis(10));
    assert_eq!(w.log(1), ["start", "pause 20s"]);
}

#[test]
fn pause_is_reported_before_the_first_input() {
    let mut w = paused();
    w.turn(1, |_, cx| cx.notify("read".into()));
    w.run(Duration::ZERO);
    assert_eq!(w.log(1), ["start", "pause 20s", "event read", "alarm"]);
}

#[test]
fn second_pause_is_reported_without_a_tick_in_between() {
    let mut w = paused();
    w.turn(1, |_, cx| cx.notify("read".into()));
    w.now = w.now + Duration::from_secs(60);
    w.turn(1, |_, cx| cx.notify("read".into()));
    w.run(Duration::ZERO);
    assert_eq!(w.log(1), ["start", "pause 20s", "event read", "pause 60s", "event read", "alarm"]);
}

#[test]
fn persist_completes_and_events_are_output() {
    let mut w = World::new(1);
    w.turn(1, |_, cx| {
        cx.persist(vec![(b"key".to_vec(), None)]);
        cx.notify("hello".into());
    });
    w.run(Duration::from_millis(5));
    assert_eq!(w.log(1), ["start", "event hello", "stored 1 Ok(())"]);
}

#[test]
fn idle_node_is_small() {
    let overhead = size_of::<bruit_node::Node<TestProtocol>>() - size_of::<TestProtocol>();
    assert!(overhead <= 336, "{overhead} bytes");
}

#[test]
fn nodes_can_share_scratch_buffers() {
    let mut w = World::new(2);
    let scratch = w.node(1).take_scratch();
    w.node(2).set_scratch(scratch.unwrap_or_default());
    w.turn(2, |_, cx| cx.send(id(1), TestMessage::Ping(7)));
    w.run(Duration::from_millis(5));
    assert_eq!(w.log(2).len(), 2);
}

#[test]
fn packets_are_sampled_only_while_the_tap_is_enabled() {
    let mut w = World::new(2);
    let ping = |w: &mut World| {
        w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
        w.run(Duration::from_millis(5));
    };
    ping(&mut w);
    assert_eq!((w.nodes[&1].tapped(0).count(), w.nodes[&1].tap_counts()), (0, (0, 0)));
    let now = w.clock();
    w.node(1).tap(now, 1_000);
    ping(&mut w);
    let sampled: Vec<Tapped> = w.nodes[&1].tapped(0).cloned().collect();
    let summary: Vec<_> = sampled
        .iter()
        .map(|packet| (packet.direction, packet.peer, packet.address, packet.sealed))
        .collect();
    assert_eq!(
        summary,
        [(Direction::Out, id(2), at(2), false), (Direction::In, id(2), at(2), false)]
    );
    assert_eq!(take_message(&mut Reader::new(&sampled[0].body)), Ok(Some(TestMessage::Ping(7))));
    assert_eq!(take_message(&mut Reader::new(&sampled[1].body)), Ok(Some(TestMessage::Pong(7))));
    assert_eq!((sampled[0].number, sampled[0].bytes), (1, w.sent[2].2.len()));
    let now = w.clock();
    w.node(1).tap(now, 0);
    assert_eq!(w.nodes[&1].tapped(0).count(), 0);
}

//! Streams: every open ends in exactly one `Closed`, and bulk data is subject to flow control.

use crate::world::*;
use bruit_node::{MAX_INBOUND, MAX_OUTBOUND};
use bruit_proto::{Class, PeerId, StreamId};
use std::time::Duration;

fn second() -> Duration {
    Duration::from_secs(1)
}

/// Returns the stream events that node `i` has logged.
fn stream_events(w: &World, i: usize) -> Vec<&str> {
    w.log(i)
        .iter()
        .map(String::as_str)
        .filter(|l| l.contains("Opened") || l.contains("Closed"))
        .collect()
}

#[test]
fn bulk_transfer_completes_with_flow_control() {
    let mut w = World::new(2);
    w.chunk = 5_000;
    w.turn(1, |p, cx| p.fetch(cx, id(2), 1_000, Class::Bulk));
    w.run(second());
    assert_eq!(w.nodes[&1].protocol().items, (0..1_000).collect::<Vec<_>>());
    assert_eq!(stream_events(&w, 1), ["1 Opened", "1 Closed(Done)"]);
    assert_eq!(stream_events(&w, 2), ["1 Closed(Done)"]);
    assert!(w.nodes[&2].protocol().fills > 8, "504 kB went through a buffer of 64 KiB");
    assert_eq!(w.node(1).streams() + w.node(2).streams(), 0);
    assert_eq!(w.dropped.len(), 2);
}

#[test]
fn writes_are_buffered_until_the_connection_opens() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| {
        let s = cx.open(id(2), Class::Ask, second());
        cx.write(s, TestMessage::Ping(1)).unwrap();
        cx.close(s);
    });
    w.run(second() / 2);
    assert_eq!(w.log(1)[2], format!("{:?} sent Pong(1)", id(2)));
}

#[test]
fn full_buffer_refuses_writes_and_calls_fill_later() {
    let mut w = World::new(2);
    let refused = w.turn(1, |_, cx| {
        let s = cx.open(id(2), Class::Bulk, second());
        (0..1_000).find(|n| cx.write(s, TestMessage::Item(*n, vec![0; 1_000])).is_err())
    });
    assert_eq!(refused, Some(65), "65 of 1,004 bytes are 64 KiB");
    w.run(second() / 2);
    assert!(w.nodes[&1].protocol().fills >= 1);
}

#[test]
fn empty_buffer_accepts_one_oversized_message() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| {
        let s = cx.open(id(2), Class::Bulk, second());
        cx.write(s, TestMessage::Item(1, vec![0; 250_000])).unwrap();
        assert!(cx.write(s, TestMessage::Item(2, vec![0; 10])).is_err());
    });
    w.run(second() / 2);
    assert_eq!(w.nodes[&2].protocol().items, [1]);
}

#[test]
fn request_stream_times_out_once() {
    let mut w = World::new(2);
    w.silent = true;
    w.turn(1, |_, cx| cx.open(id(2), Class::Ask, second()));
    w.run(5 * second());
    assert_eq!(stream_events(&w, 1), ["1 Closed(Late)"]);
    assert_eq!(w.dropped, [(1, StreamId(1))]);
}

#[test]
fn activity_extends_the_deadline_of_bulk_streams_only() {
    for (class, end) in [(Class::Ask, "1 Closed(Late)"), (Class::Bulk, "1 Closed(Done)")] {
        let mut w = World::new(2);
        w.pace = Duration::from_millis(1);
        w.turn(1, |p, cx| {
            p.request = Some(TestMessage::Fetch(1_000));
            cx.open(id(2), class, Duration::from_millis(300))
        });
        w.run(10 * second());
        assert_eq!(stream_events(&w, 1), ["1 Opened", end]);
    }
}

#[test]
fn absent_and_unknown_peers_are_refused_in_a_later_call() {
    let mut w = World::new(1);
    let contact = w.node(1).contact(at(9));
    w.turn(1, |_, cx| {
        cx.open(contact, Class::Ask, second());
        cx.open(PeerId(99), Class::Ask, second());
    });
    assert_eq!(stream_events(&w, 1), [""; 0]);
    w.run(second() / 2);
    assert_eq!(stream_events(&w, 1), ["1 Closed(Refused)", "2 Closed(Refused)"]);
    assert_eq!(w.dropped, [(1, StreamId(1))], "no connection was requested for the second stream");
}

#[test]
fn abandoned_connection_attempt_is_done_and_dropped() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| {
        let s = cx.open(id(2), Class::Ask, second());
        cx.close(s);
    });
    w.run(second() / 2);
    assert_eq!(stream_events(&w, 1), ["1 Closed(Done)"]);
    assert_eq!(w.node(2).streams(), 0, "the peer drops the stream without having received data");
    assert_eq!(stream_events(&w, 2), [""; 0]);
}

#[test]
fn stream_to_another_node_at_the_same_address_is_reset() {
    let mut w = World::new(2);
    w.turn(1, |p, cx| {
        let old = bruit_proto::Record::new("old", 1, vec![at(2)], Default::default()).unwrap();
        cx.set_peer_record(old.id(), Some(&std::sync::Arc::new(old.clone())));
        p.fetch(cx, old.id(), 3, Class::Ask)
    });
    w.run(second());
    assert_eq!(stream_events(&w, 1), ["1 Opened", "1 Closed(Reset)"]);
    assert_eq!(w.node(2).counters().rejected(), [("handshake addressed to another node", 1)]);
}

#[test]
fn stream_to_own_address_is_reset() {
    let mut w = World::new(1);
    let contact = w.node(1).contact(at(1));
    w.turn(1, |p, cx| p.fetch(cx, contact, 3, Class::Ask));
    w.run(second());
    assert!(stream_events(&w, 1).contains(&"1 Closed(Reset)"));
    assert_eq!(w.node(1).streams(), 0);
}

#[test]
fn streams_are_bounded_both_ways() {
    let mut w = World::new(2);
    let now = w.clock();
    let accepted =
        (0..MAX_INBOUND + 9).filter_map(|_| w.node(2).stream_accepted(now, at(1))).count();
    assert_eq!((accepted, w.node(2).counters().dropped().inbound_full), (MAX_INBOUND, 9));
    w.silent = true;
    w.turn(1, |_, cx| (0..MAX_OUTBOUND + 9).for_each(|_| _ = cx.open(id(2), Class::Ask, second())));
    assert_eq!(w.node(1).counters().dropped().outbound_full, 9);
    w.run(20 * second());
    assert_eq!(w.node(1).streams() + w.node(2).streams(), 0);
    assert_eq!(stream_events(&w, 1).len(), MAX_OUTBOUND + 9);
}

#[test]
fn replies_beyond_one_frame_reset_the_stream() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| {
        let s = cx.open(id(2), Class::Bulk, second());
        cx.write(s, TestMessage::Storm(1_000)).unwrap();
    });
    w.run(second() / 2);
    assert_eq!(w.node(2).counters().dropped().stream_overflow, 1);
    assert_eq!(stream_events(&w, 1), ["1 Opened", "1 Closed(Reset)"]);
}

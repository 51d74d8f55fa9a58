//! Robustness: for any network input and any order of driver calls, nothing panics, all state is
//! bounded, drops are counted, and every stream ends exactly once.

use crate::world::*;
use bruit_node::{
    INBOUND_IDLE_TIMEOUT, MAX_INBOUND, MAX_PARTIAL_BYTES, MAX_REASONS, Node, Now, Output,
};
use bruit_proto::{Class, CloseReason, PeerId, StreamId, Time, Wall};
use bruit_wire::{Envelope, put_message};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

fn now(micros: u64) -> Now {
    Now { mono: Time(micros), wall: Wall(0) }
}

fn started_node() -> Node<TestProtocol> {
    let mut node = new_node(settings(1));
    node.start(now(0));
    node
}

fn drain(node: &mut Node<TestProtocol>) -> Vec<Output<String>> {
    std::iter::from_fn(|| node.poll()).collect()
}

fn envelope(me: PeerId) -> Envelope {
    Envelope::plaintext("test", me)
}

/// Returns a packet for node 1 with a valid envelope around any `body`.
fn packet(body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    envelope(id(2)).begin(&mut bytes);
    bytes.extend_from_slice(body);
    envelope(id(2)).finish_plaintext(id(1), &mut bytes);
    bytes
}

fn hello() -> Vec<u8> {
    let mut bytes = Vec::new();
    envelope(id(2)).hello(id(1), &mut bytes);
    bytes
}

fn frame(messages: &[TestMessage]) -> Vec<u8> {
    let (mut body, mut bytes) = (Vec::new(), Vec::new());
    messages.iter().for_each(|s| put_message(&mut body, s));
    envelope(id(2)).frame(&body, &mut bytes);
    bytes
}

#[test]
fn a_flood_of_garbage_changes_nothing_but_counters() {
    let mut node = started_node();
    let mut rng = bruit_proto::Rng::seeded(1);
    for i in 0..100_000 {
        let bytes: Vec<u8> = (0..rng.below(60)).map(|_| rng.bits() as u8).collect();
        node.receive(now(i), at(2), &bytes);
    }
    assert_eq!(node.counters().rejections(), 100_000);
    assert!(node.counters().rejected().len() <= 4, "{:?}", node.counters().rejected());
    assert!(drain(&mut node).is_empty());
    assert_eq!((node.protocol().log.len(), node.streams(), node.deadline()), (1, 0, None));
}

#[test]
fn misaddressed_packets_are_rejected_with_a_reason() {
    let mut node = started_node();
    let mut send = |label: &str, from: PeerId, to: PeerId| {
        let envelope = Envelope::plaintext(label, from);
        let mut bytes = Vec::new();
        envelope.begin(&mut bytes);
        put_message(&mut bytes, &TestMessage::Ping(1));
        envelope.finish_plaintext(to, &mut bytes);
        node.receive(now(1), at(2), &bytes);
    };
    send("other", id(2), id(1));
    send("test", id(2), id(3));
    send("test", id(1), id(1));
    send("test", PeerId::NONE, id(1));
    let counted = [
        ("bad checksum: corrupt, or for another cluster label or node", 2),
        ("packet from a sender with this node's name", 1),
        ("invalid sender id", 1),
    ];
    assert_eq!(node.counters().rejected(), counted);
    assert!(drain(&mut node).is_empty());
}

#[test]
fn messages_before_a_malformed_one_are_delivered() {
    let mut node = started_node();
    let mut body = Vec::new();
    put_message(&mut body, &TestMessage::Ping(1));
    body.push(0);
    put_message(&mut body, &TestMessage::Ping(2));
    node.receive(now(1), at(2), &packet(&body));
    assert_eq!(drain(&mut node).len(), 1);
    assert_eq!(node.counters().rejected(), [("unknown message", 1)]);
}

/// A message of a disabled protocol is skipped by its length, anywhere in a packet. On a stream it
/// ends the stream.
#[test]
fn unknown_messages_are_skipped_and_counted() {
    let mut node = started_node();
    let mut body = vec![0x82, 56, 1];
    put_message(&mut body, &TestMessage::Gossip(1));
    body.extend([0xC1, 1, 60]);
    body.extend([0; 64]);
    put_message(&mut body, &TestMessage::Gossip(2));
    node.receive(now(1), at(2), &packet(&body));
    assert_eq!(node.protocol().log.len(), 3, "both known messages were delivered");
    assert_eq!((node.counters().rejections(), node.counters().dropped().unknown_message), (0, 2));
    let stream = node.stream_accepted(now(1), at(2)).unwrap();
    node.stream_receive(now(1), stream, &hello());
    let mut bytes = Vec::new();
    envelope(id(2)).frame(&[0x82, 56, 1], &mut bytes);
    node.stream_receive(now(1), stream, &bytes);
    assert_eq!((node.streams(), node.counters().dropped().unknown_message), (0, 3));
}

#[test]
fn stream_without_a_hello_or_a_complete_frame_times_out() {
    for (start, drip) in
        [(vec![], b"bru".to_vec()), (hello(), frame(&[TestMessage::Item(1, vec![0; 50_000])]))]
    {
        let mut node = started_node();
        let stream = node.stream_accepted(now(0), at(2)).unwrap();
        node.stream_receive(now(1), stream, &start);
        let mut drip = drip.iter();
        let mut t = 1;
        while node.streams() > 0 {
            t += 100_000;
            let next: Vec<u8> = drip.next().into_iter().copied().collect();
            node.stream_receive(now(t), stream, &next);
            node.tick(now(t));
        }
        assert!(
            t <= 1 + INBOUND_IDLE_TIMEOUT.as_micros() as u64,
            "an incomplete frame does not extend the deadline"
        );
        assert_eq!(node.protocol().log, ["start"], "the protocol never saw the stream");
    }
}

#[test]
fn slow_frame_keeps_its_stream_open_and_a_trickle_does_not() {
    for (bytes_per_second, open) in [(1_000, 1), (100, 0)] {
        let mut node = started_node();
        let stream = node.stream_accepted(now(0), at(2)).unwrap();
        node.stream_receive(now(1), stream, &[hello(), frame(&[TestMessage::Ping(1)])].concat());
        let large = frame(&[TestMessage::Item(1, vec![0; 50_000])]);
        for (second, bytes) in (1..=30).zip(large.chunks(bytes_per_second)) {
            node.stream_receive(now(second * 1_000_000), stream, bytes);
            node.tick(now(second * 1_000_000));
        }
        assert_eq!(node.streams(), open);
    }
}

#[test]
fn half_close_within_a_frame_resets_the_stream() {
    let frame = frame(&[TestMessage::Ping(1), TestMessage::Ping(2)]);
    for (sent, end) in [
        (frame.len(), None),
        (frame.len() - 1, None),
        (2 * frame.len() - 1, Some("1 Closed(Reset)")),
    ] {
        let mut node = started_node();
        let stream = node.stream_accepted(now(0), at(2)).unwrap();
        node.stream_receive(now(0), stream, &hello());
        node.stream_receive(now(0), stream, &frame.repeat(2)[..sent]);
        node.stream_ended(now(1), stream);
        assert_eq!(node.protocol().log.get(1).map(String::as_str), end);
        assert_eq!(
            node.streams(),
            usize::from(sent == frame.len()),
            "after a complete frame the stream stays half open"
        );
    }
}

#[test]
fn stream_is_done_only_after_its_last_byte_is_sent() {
    let mut node = started_node();
    let contact = node.contact(at(2));
    let stream = node.command(now(0), |_, cx| {
        let stream = cx.open(contact, Class::Ask, Duration::from_secs(2));
        cx.write(stream, TestMessage::Ping(1)).unwrap();
        cx.close(stream);
        stream
    });
    node.stream_opened(now(1), stream);
    let written: usize = drain(&mut node)
        .iter()
        .map(|o| if let Output::Write { bytes, .. } = o { bytes.len() } else { 0 })
        .sum();
    node.stream_ended(now(2), stream);
    node.stream_sent(now(3), stream, written - 1);
    assert_eq!((node.streams(), drain(&mut node).len()), (1, 0), "a drop now would lose a byte");
    node.stream_sent(now(4), stream, 1);
    assert_eq!(node.protocol().log.last().unwrap(), "1 Closed(Done)");
}

#[test]
fn connection_flood_is_bounded_and_times_out() {
    let mut node = started_node();
    for i in 0..10_000 {
        if let Some(stream) = node.stream_accepted(now(i), at(2)) {
            node.stream_receive(now(i), stream, &hello());
        }
    }
    assert_eq!(node.streams(), MAX_INBOUND);
    assert_eq!(node.counters().dropped().inbound_full, 10_000 - MAX_INBOUND as u64);
    node.tick(now(10_010_000));
    assert_eq!(node.streams(), 0);
    assert_eq!(drain(&mut node).len(), MAX_INBOUND);
}

#[test]
fn incomplete_frames_are_bounded_across_streams() {
    let mut node = started_node();
    let part = &frame(&[TestMessage::Item(1, vec![0; 200_000])])[..150_000];
    let streams = MAX_PARTIAL_BYTES / part.len() + 20;
    for i in 0..streams as u64 {
        let stream = node.stream_accepted(now(i), at(2)).unwrap();
        node.stream_receive(now(i), stream, &hello());
        node.stream_receive(now(i), stream, part);
    }
    assert_eq!(
        (node.streams(), node.counters().dropped().held_full),
        (MAX_PARTIAL_BYTES / part.len(), 20)
    );
    node.tick(now(10_010_000));
    let stream = node.stream_accepted(now(10_010_000), at(2)).unwrap();
    node.stream_receive(now(10_010_000), stream, &hello());
    node.stream_receive(now(10_010_000), stream, part);
    assert_eq!(node.streams(), 1, "closed streams release their buffers");
}

#[test]
fn reasons_are_bounded() {
    let mut node = started_node();
    let from = bruit_proto::Origin { peer: None, path: bruit_proto::Path::new(0, None) };
    for i in 0..1_000 {
        let why: &'static str = Box::leak(format!("reason {i}").into_boxed_str());
        node.command(now(1), |_, cx| cx.reject(from, why));
    }
    assert_eq!(
        (node.counters().rejected().len(), node.counters().rejections()),
        (MAX_REASONS, 1_000)
    );
}

/// An action of a driver, a peer or the user. The numbers are stream ids and sizes.
#[derive(Clone, Debug)]
enum Action {
    Open(bool),
    Accept,
    Write(u64, usize),
    Wake(u64),
    Close(u64),
    Opened(u64),
    Hello(u64),
    Bytes(u64, Vec<u8>),
    Message(u64, u8),
    Sent(u64, usize),
    Ended(u64),
    Failed(u64),
    Wait(u32),
    Packet(Vec<u8>),
}

fn action() -> impl Strategy<Value = Action> {
    let stream = 1..8_u64;
    let bytes = prop::collection::vec(any::<u8>(), 1..40);
    prop_oneof![
        any::<bool>().prop_map(Action::Open),
        Just(Action::Accept),
        (stream.clone(), 0..70_000_usize).prop_map(|(s, n)| Action::Write(s, n)),
        stream.clone().prop_map(Action::Wake),
        stream.clone().prop_map(Action::Close),
        stream.clone().prop_map(Action::Opened),
        stream.clone().prop_map(Action::Hello),
        (stream.clone(), bytes.clone()).prop_map(|(s, b)| Action::Bytes(s, b)),
        (stream.clone(), any::<u8>()).prop_map(|(s, n)| Action::Message(s, n)),
        (stream.clone(), 0..100_000_usize).prop_map(|(s, n)| Action::Sent(s, n)),
        stream.clone().prop_map(Action::Ended),
        stream.prop_map(Action::Failed),
        (0..4_000_000_u32).prop_map(Action::Wait),
        bytes.prop_map(Action::Packet),
    ]
}

/// The externally observed state of one stream.
#[derive(Default)]
struct Seen {
    connected: bool,
    requested: bool,
    opened: bool,
    shut: bool,
    dropped: bool,
    closed: usize,
}

/// Applies actions to a node and checks its outputs against the stream contract.
struct Checker {
    node: Node<TestProtocol>,
    t: u64,
    seen: BTreeMap<StreamId, Seen>,
}

impl Checker {
    fn new() -> Checker {
        Checker { node: started_node(), t: 1, seen: BTreeMap::new() }
    }

    fn turn(
        &mut self,
        f: impl FnOnce(&mut TestProtocol, &mut bruit_proto::Context<'_, TestProtocol>),
    ) {
        self.node.command(now(self.t), f);
    }

    fn act(&mut self, action: &Action) {
        let (now, node) = (now(self.t), &mut self.node);
        match action {
            Action::Open(known) => {
                let to = if *known { node.contact(at(2)) } else { PeerId(9) };
                let id =
                    node.command(now, |_, cx| cx.open(to, Class::Bulk, Duration::from_secs(2)));
                self.seen.entry(id).or_default().requested = true;
            }
            Action::Accept => {
                if let Some(id) = node.stream_accepted(now, at(2)) {
                    let seen = self.seen.entry(id).or_default();
                    (seen.connected, seen.opened) = (true, true);
                }
            }
            Action::Write(s, n) => {
                self.turn(|_, cx| _ = cx.write(StreamId(*s), TestMessage::Item(1, vec![1; *n])))
            }
            Action::Wake(s) => self.turn(|_, cx| cx.wake(StreamId(*s))),
            Action::Close(s) => self.turn(|_, cx| cx.close(StreamId(*s))),
            Action::Opened(s) => {
                // A driver completes only connections that the node requested.
                if let Some(seen) = self.seen.get_mut(&StreamId(*s)).filter(|s| s.connected) {
                    seen.opened = true;
                    node.stream_opened(now, StreamId(*s));
                }
            }
            Action::Hello(s) => node.stream_receive(now, StreamId(*s), &hello()),
            Action::Bytes(s, bytes) => node.stream_receive(now, StreamId(*s), bytes),
            Action::Message(s, n) => {
                let messages = [
                    TestMessage::Ping(1),
                    TestMessage::Fetch(u64::from(*n)),
                    TestMessage::End,
                    TestMessage::Storm(u64::from(*n)),
                ];
                node.stream_receive(
                    now,
                    StreamId(*s),
                    &frame(&messages[usize::from(n % 4)..][..1]),
                );
            }
            Action::Sent(s, n) => node.stream_sent(now, StreamId(*s), *n),
            Action::Ended(s) => node.stream_ended(now, StreamId(*s)),
            Action::Failed(s) => node.stream_failed(now, StreamId(*s), CloseReason::Reset),
            Action::Wait(micros) => self.t += u64::from(*micros),
            Action::Packet(body) => node.receive(now, at(2), &packet(body)),
        }
        self.check_outputs();
        while let Some((due, _)) = self.node.deadline().filter(|d| d.0 <= Time(self.t)) {
            self.t = self.t.max(due.0);
            self.node.tick(self::now(self.t));
            self.check_outputs();
        }
    }

    fn check_outputs(&mut self) {
        for output in drain(&mut self.node) {
            match output {
                Output::Dial { stream, .. } => {
                    self.seen.entry(stream).or_default().connected = true
                }
                Output::Write { stream, .. } => {
                    let seen = &self.seen[&stream];
                    assert!(
                        seen.opened && !seen.shut && !seen.dropped,
                        "write on a stream that is not open"
                    );
                }
                Output::Shut { stream } => {
                    let seen = self.seen.get_mut(&stream).unwrap();
                    assert!(
                        seen.opened && !seen.shut && !seen.dropped,
                        "half-close on a stream that is not open"
                    );
                    seen.shut = true;
                }
                Output::Drop { stream } => {
                    let seen = self.seen.get_mut(&stream).unwrap();
                    assert!(seen.connected && !seen.dropped, "dropped twice or never connected");
                    seen.dropped = true;
                }
                Output::Packet { bytes, .. } => assert!(bytes.len() <= 1_200),
                Output::Persist { .. } | Output::WriteAhead(_) | Output::Event(_) => {}
            }
        }
        let closed = |line: &&String| line.contains("Closed");
        for (id, seen) in &mut self.seen {
            let name = format!("{} ", id.0);
            let log = &self.node.protocol().log;
            seen.closed = log.iter().filter(|l| l.starts_with(&name)).filter(closed).count();
            assert!(seen.closed <= 1, "close reported twice");
            let last = log.iter().rfind(|l| l.starts_with(&name));
            assert!(
                seen.closed == 0 || last.is_some_and(|l| l.contains("Closed")),
                "event reported after the close"
            );
        }
    }
}

proptest! {
    #[test]
    fn every_stream_ends_exactly_once_whatever_happens(
        actions in prop::collection::vec(action(), 1..80),
    ) {
        let mut checker = Checker::new();
        actions.iter().for_each(|action| checker.act(action));
        // The longest idle timeout, with output in transit.
        checker.act(&Action::Wait(210_000_000));
        prop_assert_eq!(checker.node.streams(), 0);
        for seen in checker.seen.values() {
            prop_assert!(seen.dropped == seen.connected, "a connection is dropped once");
            prop_assert!(!seen.requested || seen.closed == 1, "every opened stream closes once");
        }
    }

    #[test]
    fn a_valid_envelope_around_garbage_never_panics(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..20),
    ) {
        let mut node = started_node();
        let stream = node.stream_accepted(now(1), at(2)).unwrap();
        node.stream_receive(now(1), stream, &hello());
        for body in bodies.iter().filter(|b| !b.is_empty()) {
            node.receive(now(2), at(2), &packet(body));
            let mut bytes = Vec::new();
            envelope(id(2)).frame(body, &mut bytes);
            node.stream_receive(now(2), stream, &bytes);
        }
        let small = drain(&mut node)
            .iter()
            .all(|o| !matches!(o, Output::Packet { bytes, .. } if bytes.len() > 1_200));
        prop_assert!(small);
    }
}

//! Tests of direct messages in the harness, and the protocol conformance tests.

use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Context, Duration, PeerId, StreamId};
use bruit_unicast::{
    ACK_TIMEOUT, DirectMessage, Event, IDLE_TIMEOUT, MAX_KEPT_CONNECTIONS, MAX_PENDING, Message,
    Undelivered, Unicast,
};

fn direct_message(bytes: usize) -> DirectMessage {
    DirectMessage { port: 1, payload: vec![7; bytes] }
}

#[test]
fn each_message_completes_once_with_the_receivers_reply() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    for (answer, outcome) in [
        (Some(true), Ok(())),
        (Some(false), Err(Undelivered::Refused)),
        (None, Err(Undelivered::Unanswered)),
    ] {
        let id = net.turn(1, |node, cx| node.send(cx, PeerId(2), direct_message(9))).unwrap();
        net.run(ACK_TIMEOUT / 5);
        let events = net.events(2);
        let [Event::Received { stream, from: PeerId(1), message: received }] = &events[..] else {
            panic!("{events:?}")
        };
        assert_eq!(*received, direct_message(9));
        if let Some(accepted) = answer {
            net.turn(2, |node, cx| node.acknowledge(cx, *stream, accepted));
        }
        net.run(ACK_TIMEOUT);
        assert_eq!(net.events(1), [Event::Done { stream: id, outcome }]);
    }
}

const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

/// Sends a message from node 1, and waits for longer than its timeout.
fn send_and_stall(net: &mut Harness<Unicast>, to: u32) -> StreamId {
    let id = net.turn(1, |node, cx| {
        node.send_unmetered(cx, PeerId(to.into()), direct_message(9), SHORT_TIMEOUT)
    });
    net.run(2 * SHORT_TIMEOUT);
    id.unwrap()
}

/// Acknowledges the only message that `node` has received, and returns its stream.
fn acknowledge(net: &mut Harness<Unicast>, node: u32) -> StreamId {
    let events = net.events(node);
    let [Event::Received { stream, .. }] = events[..] else { panic!("{events:?}") };
    net.turn(node, |node, cx| node.acknowledge(cx, stream, true));
    net.run(SHORT_TIMEOUT);
    stream
}

#[test]
fn kept_connection_outlives_late_acknowledgements() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    let mut first = None;
    for _ in 0..20 {
        let id = send_and_stall(&mut net, 2);
        let outcome = Err(Undelivered::Unanswered);
        assert_eq!(net.events(1), [Event::Done { stream: id, outcome }]);
        let stream = acknowledge(&mut net, 2);
        assert_eq!(*first.get_or_insert(stream), stream);
    }
}

#[test]
fn kept_connection_is_replaced_if_it_stays_silent() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    send_and_stall(&mut net, 2);
    let kept = acknowledge(&mut net, 2);
    let end = net.now() + IDLE_TIMEOUT;
    while net.now() < end {
        send_and_stall(&mut net, 2);
    }
    net.events(2);
    send_and_stall(&mut net, 2);
    assert_ne!(acknowledge(&mut net, 2), kept);
}

#[test]
fn only_connection_to_a_peer_has_a_short_time_to_open_and_longer_afterwards() {
    let last = MAX_KEPT_CONNECTIONS as u32 + 2;
    let mut net = Harness::new(last, 1, Links::default(), |_| Unicast::default());
    for to in 2..last {
        net.turn(1, |node, cx| node.send(cx, PeerId(to.into()), direct_message(9))).unwrap();
    }
    let id = send_and_stall(&mut net, last);
    acknowledge(&mut net, last);
    assert_eq!(net.events(1), [Event::Done { stream: id, outcome: Ok(()) }]);

    net.cut(1, last);
    let id = send_and_stall(&mut net, last);
    let outcome = Err(Undelivered::NotConnected);
    assert_eq!(net.events(1), [Event::Done { stream: id, outcome }]);
}

#[test]
fn send_fails_immediately_beyond_a_limit() {
    let mut net = Harness::new(2, 1, Links::default(), |_| Unicast::default());
    let mut send =
        |to, bytes| net.turn(1, |node, cx| node.send(cx, PeerId(to), direct_message(bytes))).err();
    assert_eq!(
        send(2, DirectMessage::MAX + 1),
        Some(Undelivered::TooLarge(DirectMessage::MAX + 1))
    );
    assert_eq!(send(3, 1), Some(Undelivered::NotLive));
    assert!((0..MAX_PENDING).all(|_| send(2, 1).is_none()));
    assert_eq!(send(2, 1), Some(Undelivered::Busy));
}

#[test]
fn passes_conformance_tests() {
    let samples = [
        Message::Direct(direct_message(0)),
        Message::Direct(direct_message(200)),
        Message::Ack { accepted: true },
    ];
    round_trips(&samples);
    corrupted_round_trips(&samples);
    ConformanceTest {
        ids: (1..=3).map(PeerId).collect(),
        make: &|_| Unicast::default(),
        greet: &|_, node: &mut Unicast, cx: &mut Context<'_, Unicast>| {
            let bytes = cx.rng.below(99) as usize;
            _ = node.send(cx, PeerId(1), direct_message(bytes));
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 2,
        holds: &Unicast::pending,
        most: 1,
    }
    .check();
}

//! The conformance tests that every protocol must pass, and tests with misbehaving peers.

use crate::common::{self, Cluster, Node};
use bruit_events::{
    Answer, EventId, Filter, Have, Hello, Message, Reply, Report, Stamp, Trace, UserEvent, Wait,
    WantList,
};
use bruit_proto::conformance::{ConformanceTest, corrupted};
use bruit_proto::harness::Pulse;
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Protocol, Rng, StreamId};
use std::sync::Arc;

fn event(ltime: u64, origin: u64) -> Message {
    let stamp = Stamp { ltime, id: EventId { origin: PeerId(origin), serial: 1 } };
    let filter = Filter::parse(["role=web*"]).unwrap();
    let event =
        UserEvent { stamp, filter, wait: Wait::Named, name: "n".into(), payload: [7; 600].into() };
    Message::Event { age: 3, hop: 2, event: Arc::new(event) }
}

fn id(origin: u64) -> EventId {
    EventId { origin: PeerId(origin), serial: 1 }
}

fn report(origin: u64, have: Have) -> Message {
    Message::Report(Report { id: id(origin), hop: 9, seq: 1, have })
}

fn samples() -> Vec<Message> {
    let floor = Some(Stamp { ltime: 2, id: EventId { origin: PeerId(1), serial: 5 } });
    vec![
        event(1, 2),
        event(70_000, 3),
        event(u64::MAX, 4),
        Message::Digest { digest: 0 },
        Message::Digest { digest: 7 },
        Message::Hello(Hello {
            clock: 3,
            floor: None,
            salt: 1,
            since: 0,
            recent: vec![],
            has_large_window: false,
            older: 0,
        }),
        Message::Hello(Hello {
            clock: u64::MAX,
            floor,
            salt: 1,
            since: 9,
            recent: vec![1; 99],
            has_large_window: false,
            older: 4,
        }),
        Message::Reply(Reply {
            clock: 9,
            floor,
            want: WantList::new((0..99).collect()),
            rest: Some((0..99).collect()),
        }),
        Message::Want(WantList::new((0..999).collect())),
        Message::Busy,
        Message::DigestRequest,
        Message::DigestReply,
        report(3, Have::Count(7)),
        report(1, Have::Ids((1..=5).map(PeerId).collect())),
        report(2, Have::Bits { view: 7, bits: vec![0xFF] }),
        Message::ReportReply { id: id(1), seq: 1, answer: Answer::Taken },
        Message::ReportReply { id: id(2), seq: 2, answer: Answer::OtherView },
        Message::EventRequest { id: id(2) },
        Message::TraceRequest { id: id(2) },
        Message::TraceReply {
            id: id(3),
            trace: Some(Trace { via: Some(PeerId(1)), hop: 3, held: 7 }),
        },
    ]
}

fn arbitrary(rng: &mut Rng) -> common::Message {
    if rng.chance(50_000) {
        common::Message::Beat(Pulse::Ping)
    } else {
        common::Message::Events(corrupted(&samples(), rng))
    }
}

#[test]
fn passes_conformance_tests() {
    let config = bruit_events::Config { window: 64, ..Default::default() };
    let make = |site: u32| Node::new(PeerId(u64::from(site)), 1, u64::from(site), config.clone());
    let greet = |site: u32, node: &mut Node, cx: &mut Context<'_, Node>| {
        node.in_events(cx, |events, cx| {
            events.event_covered(cx, "hello", &[site as u8], Filter::all())
        })
        .expect("the event is valid");
    };
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &make,
        greet: &greet,
        arbitrary: &arbitrary,
        timers: 6,
        holds: &|node| node.events.store().len(),
        most: 64,
    };
    subject.check();
    subject.check_composition();
}

/// Delivers a message from node 2 to node 1 on an inbound stream.
fn send_on_stream(cluster: &mut Cluster, stream: u64, message: Message) {
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, Some(StreamId(stream))) };
    cluster.net.turn(1, |node, cx| node.on_message(cx, from, common::Message::Events(message)));
}

fn hello(clock: u64, floor: Option<Stamp>) -> Message {
    Message::Hello(Hello {
        clock,
        floor,
        salt: 1,
        since: 0,
        recent: vec![],
        has_large_window: false,
        older: 0,
    })
}

#[test]
fn inbound_sessions_are_limited() {
    let mut cluster = Cluster::new(2, 1, 0);
    (0..10).for_each(|stream| send_on_stream(&mut cluster, 1_000 + stream, hello(1, None)));
    let counters = cluster.events(1).counters();
    assert_eq!((counters.answered, counters.turned_away), (4, 6));
    cluster.run(61);
    send_on_stream(&mut cluster, 2_000, hello(1, None));
    assert_eq!(cluster.events(1).counters().answered, 5, "stalled sessions must time out");
}

/// Adopting such a floor would reject all future events.
#[test]
fn floor_above_the_clock_is_ignored() {
    let mut cluster = Cluster::new(2, 2, 0);
    cluster.publish(1, "one");
    cluster.net.run(Duration::from_secs(2));
    let floor = Stamp { ltime: 1 << 40, id: EventId { origin: PeerId(2), serial: 1 } };
    send_on_stream(&mut cluster, 1_000, hello(u64::MAX, Some(floor)));
    assert_eq!(cluster.events(1).store().floor(), None);
    assert_eq!(cluster.events(1).store().len(), 1);
}

#[test]
fn event_from_too_far_ahead_is_rejected() {
    let mut cluster = Cluster::new(2, 3, 0);
    cluster.publish(1, "one");
    cluster.run(2);
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, None) };
    let message = common::Message::Events(event(1 << 30, 2));
    cluster.net.turn(1, |node, cx| node.on_message(cx, from, message));
    assert_eq!(cluster.events(1).counters().too_far, 1);
    assert_eq!(cluster.net.rejected(1), ["event timestamp too far ahead"]);
    assert_eq!(cluster.events(1).store().len(), 1);
}

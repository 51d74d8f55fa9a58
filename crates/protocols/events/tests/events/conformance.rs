//! The conformance tests that every protocol must pass, and tests with misbehaving peers.

use crate::common::{self, Cluster, Node};
use bruit_events::{
    Answer, Buckets, EventId, Filter, Have, Hello, LegacyMessage, List, Message, Reply, Report,
    Run, Stamp, Standing, Step, Trace, UserEvent, Wait, WantList,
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

fn summary(clock: u64, horizon: u64) -> Message {
    let standing = Standing { clock, horizon, joining_for: None };
    Message::Sync(Step::Summary { standing, digests: vec![1, 2] })
}

fn runs(list: List) -> Message {
    let stamp = |ltime, serial| Stamp { ltime, id: EventId { origin: PeerId(1), serial } };
    Message::Sync(Step::Runs(list, vec![Run { first: stamp(1, 1), last: stamp(80, 70) }]))
}

fn samples() -> Vec<Message> {
    let floor = Some(Stamp { ltime: 2, id: EventId { origin: PeerId(1), serial: 5 } });
    vec![
        event(1, 2),
        event(70_000, 3),
        event(u64::MAX, 4),
        Message::Digest { digest: 0, is_joining: true },
        Message::Digest { digest: 7, is_joining: false },
        summary(3, 0),
        summary(u64::MAX, 9),
        runs(List::Gone),
        runs(List::Held),
        runs(List::Absent),
        runs(List::Wanted),
        runs(List::Young),
        Message::Sync(Step::Table {
            standing: Standing { clock: 90, horizon: 0, joining_for: Some(u64::MAX - 1) },
            buckets: Buckets::new([true, false, true]),
            loss_age: u64::MAX,
        }),
        Message::Sync(Step::Want),
        Message::Legacy(LegacyMessage::Digest(7)),
        Message::Legacy(LegacyMessage::Hello(Hello {
            clock: 3,
            floor: None,
            salt: 1,
            since: 0,
            recent: vec![],
            has_large_window: false,
            older: 0,
        })),
        Message::Legacy(LegacyMessage::Hello(Hello {
            clock: u64::MAX,
            floor,
            salt: 1,
            since: 9,
            recent: vec![1; 99],
            has_large_window: false,
            older: 4,
        })),
        Message::Legacy(LegacyMessage::Reply(Reply {
            clock: 9,
            floor,
            want: WantList::new((0..99).collect()),
            rest: Some((0..99).collect()),
        })),
        Message::Legacy(LegacyMessage::Want(WantList::new((0..999).collect()))),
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
        most: 2 * 64,
    };
    subject.check();
    subject.check_composition();
}

/// Delivers a message from node 2 to node 1 on an inbound stream.
fn send_on_stream(cluster: &mut Cluster, stream: u64, message: Message) {
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, Some(StreamId(stream))) };
    cluster.net.turn(1, |node, cx| node.on_message(cx, from, common::Message::Events(message)));
}

#[test]
fn inbound_sessions_are_limited() {
    let mut cluster = Cluster::new(2, 1, 0);
    (0..10).for_each(|stream| send_on_stream(&mut cluster, 1_000 + stream, summary(1, 0)));
    let counters = cluster.events(1).counters();
    assert_eq!((counters.answered, counters.turned_away), (4, 6));
    cluster.run(61);
    send_on_stream(&mut cluster, 2_000, summary(1, 0));
    assert_eq!(cluster.events(1).counters().answered, 5, "stalled sessions must time out");
}

/// Adopting such a horizon would reject all future events.
#[test]
fn horizon_above_the_clock_is_ignored() {
    let mut cluster = Cluster::new(2, 2, 0);
    cluster.publish(1, "one");
    cluster.net.run(Duration::from_secs(2));
    send_on_stream(&mut cluster, 1_000, summary(u64::MAX, 1 << 40));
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

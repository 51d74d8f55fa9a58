//! The conformance tests that every protocol must pass, and tests with misbehaving peers.

use crate::common::Cluster;
use bruit_history::{
    Checkpoint, Checksum, Config, Entry, EntryId, History, Message, Operation, Range, RangeSummary,
    Turn,
};
use bruit_proto::conformance::{ConformanceTest, corrupted};
use bruit_proto::{
    Context, Duration, Origin, Path, PeerId, Protocol, Restored, Rng, StreamId, Wall,
};
use std::sync::Arc;

fn id(ltime: u64) -> EntryId {
    EntryId { ltime, origin: PeerId(2), serial: 5 }
}

fn entry(ltime: u64) -> Message {
    let entry = Entry {
        id: id(ltime),
        what: Operation::Prune,
        node: "node".into(),
        by: "ops".into(),
        at: Wall(9),
    };
    Message::Entry(Arc::new(entry))
}

fn turn(ranges: Vec<Range>, want: Vec<EntryId>) -> Message {
    Message::Turn(Turn { checkpoint: None, ranges, want })
}

fn everything(count: u32) -> Range {
    Range { upto: EntryId::LAST, holds: RangeSummary::Sum(Checksum { count, sum: 1 }) }
}

fn samples() -> Vec<Message> {
    let list = |from: u64, to: u64| Range {
        upto: id(to),
        holds: RangeSummary::List((from..to).map(id).collect()),
    };
    let checkpoint = |ltime| Some(Checkpoint { upto: id(ltime), count: 3, sum: 4 });
    vec![
        Message::Digest { digest: 0 },
        Message::Digest { digest: 7 },
        entry(1),
        entry(9),
        entry(70_000),
        entry(1 << 47),
        turn(vec![everything(0)], vec![]),
        turn(vec![everything(9)], vec![id(1), id(2)]),
        turn(
            vec![
                list(1, 40),
                Range { upto: id(90), holds: RangeSummary::Skip },
                list(91, 120),
                everything(3),
            ],
            vec![],
        ),
        Message::Turn(Turn {
            checkpoint: checkpoint(1),
            ranges: vec![everything(3)],
            want: vec![],
        }),
        Message::Turn(Turn {
            checkpoint: checkpoint(u64::MAX),
            ranges: vec![everything(u32::MAX)],
            want: vec![],
        }),
        Message::Turn(Turn::default()),
        Message::Busy,
    ]
}

#[test]
fn passes_conformance_tests() {
    let config = Config { limit: 64, patience: Duration::ZERO, ..Config::default() };
    let make = |site: u32| {
        History::new(PeerId(u64::from(site)), u64::from(site), config.clone(), &Restored::default())
    };
    let greet = |site: u32, history: &mut History, cx: &mut Context<'_, History>| {
        for what in [Operation::Join, Operation::Leave] {
            history.append(cx, what, &format!("node-{site}"), "ops").expect("the entry is valid");
        }
    };
    let arbitrary = |rng: &mut Rng| corrupted(&samples(), rng);
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &make,
        greet: &greet,
        arbitrary: &arbitrary,
        timers: 2,
        holds: &|history| history.log().len(),
        most: 64,
    };
    subject.check();
}

/// Delivers a message from node 2 to node 1 on an inbound stream.
fn send_on_stream(cluster: &mut Cluster, stream: u64, message: Message) {
    let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, Some(StreamId(stream))) };
    cluster.net.turn(1, |history, cx| history.on_message(cx, from, message));
}

#[test]
fn inbound_sessions_are_limited() {
    let mut cluster = Cluster::settled(2, 1, 100, 100);
    (0..10).for_each(|stream| {
        send_on_stream(&mut cluster, 1_000 + stream, turn(vec![everything(3)], vec![]))
    });
    let counters = cluster.net.site(1).counters();
    assert_eq!((counters.answered, counters.turned_away), (4, 6));
    cluster.run(60);
    send_on_stream(&mut cluster, 2_000, turn(vec![everything(3)], vec![]));
    assert_eq!(cluster.net.site(1).counters().answered, 5, "stalled sessions must time out");
}

/// Accepting such turns would let a peer grow the send queue without bound.
#[test]
fn turn_is_rejected_until_the_previous_response_is_sent() {
    let mut cluster = Cluster::settled(2, 2, 0, 100);
    (0..50).for_each(|_| send_on_stream(&mut cluster, 1_000, turn(vec![everything(0)], vec![])));
    assert_eq!(cluster.net.rejected(1), ["unexpected history sync message"; 49]);
}

#[test]
fn entry_from_too_far_ahead_is_rejected() {
    let mut cluster = Cluster::settled(2, 3, 0, 100);
    cluster.append(1, "a");
    cluster.run(5);
    send_on_stream(&mut cluster, 1_000, turn(vec![everything(3)], vec![]));
    send_on_stream(&mut cluster, 1_000, entry(1 << 30));
    assert_eq!(cluster.net.site(1).counters().too_far, 1);
    assert_eq!(cluster.net.rejected(1), ["history entry timestamp too far ahead"]);
    assert_eq!(cluster.entries(1).len(), 1);
}

#[test]
fn messages_from_non_members_or_on_the_wrong_transport_are_rejected() {
    let mut cluster = Cluster::settled(2, 4, 100, 100);
    let mut rejection = |peer: u64, stream: Option<u64>, message: Message| {
        let from = Origin { peer: Some(PeerId(peer)), path: Path::new(2, stream.map(StreamId)) };
        cluster.net.turn(1, |history, cx| history.on_message(cx, from, message));
        cluster.net.rejected(1).last().copied().unwrap_or_default()
    };
    assert_eq!(
        rejection(77, None, Message::Digest { digest: 1 }),
        "history digest from a node that is not a member"
    );
    assert_eq!(rejection(77, None, entry(1)), "history entry from a node that is not a member");
    assert_eq!(
        rejection(2, None, Message::Turn(Turn::default())),
        "sync message in a datagram instead of a stream"
    );
    assert_eq!(
        rejection(2, Some(1_000), entry(1)),
        "history entry on a stream without a sync session"
    );
    assert_eq!(
        rejection(2, Some(1_000), Message::Digest { digest: 1 }),
        "datagram message on a stream"
    );
    assert_eq!(rejection(2, Some(1_000), Message::Busy), "unexpected busy response");
}

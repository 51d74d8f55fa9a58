//! The protocol conformance tests, run with messages that a faulty peer might send.

use crate::common::stack::{self, Node};
use bruit_data_structures::Hlc;
use bruit_proto::conformance::{ConformanceTest, corrupted};
use bruit_proto::harness::Pulse;
use bruit_proto::{Change, PeerId, Protocol, Rng};
use bruit_state::{
    Ack, Ack2, Config, Delta, Digest, HeartBeat, Key, Message, RangeChecksums, State, Status, Syn,
    Value,
};
use std::sync::Arc;

fn delta(node: u64, generation: u64, version: u64) -> Delta {
    let own = (Key::own("load"), Value { value: "0.5".into(), version, stamp: None });
    let stamp = Some(Hlc(1 << 40));
    let shared = (
        Key::shared("bucket", "w"),
        Value { value: "x".repeat(90).into(), version: version + 2, stamp },
    );
    let values = vec![own, shared];
    Delta {
        node: PeerId(node),
        generation,
        status: Status::Running,
        above: 0,
        heartbeat: version + 1,
        end: 0,
        age: 0,
        values,
    }
}

fn samples() -> Vec<Message> {
    let digest = |node, generation, version| Digest { node: PeerId(node), generation, version };
    let all = || (1..=5).map(|node| digest(node, 3, 7)).collect::<Vec<_>>();
    let (low, high) = (PeerId(1), PeerId(u64::MAX >> 1));
    let gone = |node| Delta {
        status: Status::Removed,
        values: vec![],
        heartbeat: 0,
        end: 0,
        age: 3,
        ..delta(node, 1, 2)
    };
    let mut messages = vec![
        Message::Checksum { sum: 0 },
        Message::Checksum { sum: 7 },
        Message::RangeChecksums(RangeChecksums {
            first: low,
            parts: vec![(PeerId(3), 1), (high, 2)],
        }),
        Message::Syn(Syn { first: low, last: high, digests: all() }),
        Message::Syn(Syn {
            first: low,
            last: high,
            digests: vec![digest(2, 1, HeartBeat::REMOVED), digest(9, 0, 0)],
        }),
        Message::Syn(Syn { first: PeerId(2), last: PeerId(2), digests: vec![] }),
        Message::Ack(Ack { wants: all(), deltas: vec![delta(2, 1, 40)], more: true }),
        Message::Signal,
        Message::NotLinked,
        Message::Batch { deltas: vec![delta(2, 4, 6), gone(3), delta(78, 1, 2)] },
        Message::DigestRequest { node: PeerId(2) },
        Message::RenewalRequest { node: PeerId(2), generation: 1 },
        Message::Ack2(Ack2 { deltas: vec![delta(3, 2, 4), gone(4)], more: true }),
        Message::Echo { generation: 1 },
        Message::EchoReply { generation: 1 },
    ];
    for node in [1, 2, 3, 4, 5, 77, u64::MAX >> 1] {
        messages.push(Message::Push(delta(node, 1, 50)));
        messages.push(Message::Push(delta(
            node,
            HeartBeat::MAX_GENERATION,
            HeartBeat::MAX_VERSION - 2,
        )));
        messages.push(Message::Push(gone(node)));
        messages.push(Message::Push(Delta {
            status: Status::Shutdown,
            above: 9,
            ..delta(node, 1, 60)
        }));
    }
    messages
}

#[test]
fn passes_conformance_tests_with_heartbeats() {
    let config = Arc::new(Config { nodes: 40, ..Config::phi() });
    let samples = samples();
    let make = |site: u32| {
        let mut state: State = State::new(PeerId(site.into()), config.clone());
        state.set_seeds(&[PeerId(1)]);
        state
    };
    ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &make,
        greet: &|_, state, cx| drop(state.set(cx, "hello", "world")),
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 5,
        holds: &State::tracked_entries,
        most: 40 + 256 + 40,
    }
    .check();
}

#[test]
fn passes_conformance_tests_in_a_stack() {
    let config = Arc::new(Config { nodes: 40, ..Config::default() });
    let samples = samples();
    let arbitrary = |rng: &mut Rng| {
        if rng.chance(50_000) {
            stack::Message::Beat(Pulse::Ping)
        } else {
            stack::Message::State(corrupted(&samples, rng))
        }
    };
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| Node::new(PeerId(site.into()), 1, config.clone(), None),
        greet: &|site, node: &mut Node, cx| {
            if site % 2 == 1 {
                node.in_state(cx, |state, cx| state.advertise(cx, "role", "test"))
                    .expect("the write is within the limits");
            }
            node.in_state(cx, |state, cx| {
                state.set_in(cx, "greetings", "hello", "world").map(drop)
            })
            .expect("the write is within the limits");
            node.on_peer(cx, PeerId(2), Change::Left);
        },
        arbitrary: &arbitrary,
        timers: 5,
        holds: &|node| node.state.tracked_entries(),
        most: 40 + 256 + 40,
    };
    subject.check();
    subject.check_composition();
}

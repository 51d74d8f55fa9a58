//! Protocol conformance tests and message encoding.

use crate::common::{self, ALL, Item, Node, Number, item, timestamp};
use bruit_antientropy::{
    Compare, Config, Entry, Exchange, Flow, Method, NextStep, Part, Retention,
};
use bruit_data_structures::{Checksum, Order, Position, Set, Span, Version};
use bruit_proto::conformance::{ConformanceTest, corrupted, round_trips};
use bruit_proto::{Context, Duration, PeerId, Reader, Wire};
use std::sync::Arc;

type Message = bruit_antientropy::Message<Number, Item>;

/// The capacity of each database in the conformance tests.
const ITEMS: usize = 120;

fn samples() -> Vec<Message> {
    let flow = Flow { pushes: true, pulls: true };
    let versions = vec![
        Version::new(Number(3), timestamp(3)),
        Version { active: timestamp(9), ..Version::new(Number(500), timestamp(4)) },
    ];
    let part = Part::ALL
        .children()
        .nth(11)
        .and_then(|part| part.children().nth(3))
        .expect("the root has grandchildren");
    let span = Span { from: Position(1 << 60, 0), upto: Position(u64::MAX, 7) };
    let (order, then) = (Order::KeyHash, NextStep::RequestRest { upto: Position(5 << 40, 0) });
    vec![
        Message::Item(item(3)),
        Message::Item(Entry::deleted(Number(3), timestamp(4), &[PeerId(1), PeerId(2)])),
        Message::ItemRequest { version: versions[1] },
        Message::List {
            flow,
            order,
            span: part.span(),
            versions: versions.clone(),
            then: NextStep::Stop,
        },
        Message::List { flow, order, span: Span::ALL, versions: versions.clone(), then },
        Message::List {
            flow,
            order: Order::Time,
            span,
            versions: versions.clone(),
            then: NextStep::Peel { checksum: 7, step: 3 },
        },
        Message::List { flow, order: Order::Time, span, versions, then: NextStep::Acknowledge },
        Message::ListRequest { flow: Flow { pushes: false, pulls: true }, order, span },
        Message::OlderChecksum { flow, before: span.upto, checksum: 9 },
        Message::Checksum { flow, method: Method::PeelBack, checksum: 9 },
        Message::Checksum { flow, method: Method::Merkle, checksum: 0 },
        Message::ListAck { flow, since: span.from },
        Message::ChildChecksums { flow, parent: part, checksums: [5; 16] },
        Message::RangeChecksumsRequest { checksum: 9 },
        Message::RangeChecksums { checksums: [5; 16] },
        Message::Busy,
        Message::Sketch {
            flow,
            checksum: Checksum { count: 300, prints: 7 },
            counts: Box::new([3; 128]),
            cells: vec![1, 2, 3],
        },
        Message::Cells {
            flow,
            checksum: Checksum { count: 3, prints: 7 },
            first: 2,
            upto: 4,
            cells: vec![1 << 90, 2],
        },
        Message::CellsRequest { flow, checksum: Checksum::default(), first: 20, upto: 400 },
        Message::KeysRequest { key_hashes: vec![5, 1 << 50] },
        Message::Items(vec![item(3), item(4)]),
        Message::Piece { at: 0, size: 5, bytes: vec![1, 2, 3] },
        Message::Piece { at: 3, size: 5, bytes: vec![1, 2] },
        Message::TransferRequest { span: part.span() },
        Message::TransferProgress { upto: span.from, checksum: 0 },
        Message::TransferProgress { upto: Position::EDGE, checksum: 17 },
        Message::EndOfTurn,
        Message::EndOfStream,
    ]
}

#[test]
fn every_method_passes_conformance_tests() {
    let exchanges = [
        Exchange::PushPull,
        Exchange::Push,
        Exchange::Pull,
        Exchange::PushPull,
        Exchange::PushPull,
    ];
    for (compare, exchange) in ALL.into_iter().zip(exchanges) {
        let every = Duration::from_secs(6);
        let config = Arc::new(Config {
            compare,
            exchange,
            every,
            packet: 256,
            burst: 2048,
            most: 16 << 10,
            ..Config::default()
        });
        let retention =
            Retention { items: ITEMS, sketch: compare == Compare::Sketch, ..Retention::default() };
        let make = |site: u32| {
            let database = bruit_antientropy::Database::new(PeerId(site.into()), retention);
            Node::new(Arc::clone(&config), database).expect("the config is valid")
        };
        let greet = |site: u32, node: &mut Node, _: &mut Context<'_, Node>| {
            (0..20)
                .for_each(|i| assert!(node.ledger_mut().insert(item(1000 * u64::from(site) + i))));
        };
        let subject = ConformanceTest {
            ids: (1..=5).map(PeerId).collect(),
            make: &make,
            greet: &greet,
            arbitrary: &|rng| corrupted(&samples(), rng),
            timers: 3,
            holds: &|node| node.ledger().len() + node.ledger().dormant(),
            most: ITEMS,
        };
        subject.check();
    }
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
}

#[test]
fn encoding_matches_known_bytes() {
    let flow = Flow { pushes: true, pulls: false };
    let hex = |message: Message| {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let versions = vec![Version::new(Number(5), timestamp(2))];
    let span = Part::ALL.children().nth(15).expect("the root has sixteen children").span();
    let list = Message::List { flow, order: Order::KeyHash, span, versions, then: NextStep::Stop };
    assert_eq!(hex(list), "0a01f0000100000000000200000005");
    assert_eq!(
        hex(Message::Checksum { flow, method: Method::Merkle, checksum: 0x0102 }),
        "8c000000000000000102"
    );
    assert_eq!(hex(Message::RangeChecksumsRequest { checksum: 1 }), "8400fffffffffffffffe");
    assert!(hex(Message::RangeChecksums { checksums: [0; 16] }).starts_with("0600"));
    assert_eq!(hex(Message::Busy), "070300");
    assert_eq!(hex(Message::Item(item(5))), "00000000000005000000050005");
    let span = Span { from: Position(1 << 16, 1), upto: Position::EDGE };
    assert_eq!(
        hex(Message::ListRequest { flow, order: Order::Time, span }),
        "2b100000000000010000000000000000000100"
    );
}

#[test]
fn list_longer_than_its_input_is_rejected_before_allocation() {
    let list = [0x0A, 0, 0, 0xFF, 0xFF, 0xFF, 0x7F, 1, 2, 3];
    assert!(Message::decode(&mut Reader::new(&list)).is_err());
    assert!(matches!(
        Message::decode(&mut Reader::new(&[7, 99])),
        Err(bruit_proto::Malformed::UNKNOWN)
    ));
}

/// No message exceeds the packet size, whatever the comparison method.
#[test]
fn messages_fit_their_packet() {
    for compare in ALL {
        let config = Config {
            compare,
            packet: 256,
            burst: 4096,
            every: Duration::from_secs(1),
            ..Config::default()
        };
        let mut net = common::cluster(2, 3, &config);
        common::write(&mut net, 1, (0..900).map(item));
        common::write(&mut net, 2, (600..1500).map(item));
        net.run(Duration::from_secs(10));
        assert!(common::equal(&net, 2), "{compare:?}");
        let longest = (1..=2).map(|i| net.site(i).counters().longest).max();
        assert!(longest > Some(130) && longest <= Some(256), "{compare:?}: {longest:?}");
    }
}

//! Protocol conformance tests and message encoding.

use crate::common::{Cluster, del, millis, put};
use bruit_data_structures::Hlc;
use bruit_kv::{Ack, Config, Item, KeyHash, Kv, Message, Origin, Root, Version};
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::{Context, Duration, Notation, PeerId, Reader, Restored, Wire};
use std::sync::Arc;

/// Returns the kind and the encoding of the messages that share a tag with another.
fn encodings() -> Vec<(&'static str, Vec<u8>)> {
    let word = [1; 8];
    let checksums = [2; 128];
    let origin = [&word[..], &[5, 3, 0, 1]].concat();
    let version = |delay: u8| [&word[..], &[delay << 1], &[3; 16]].concat();
    let piece = |size: u8, bytes: &[u8]| {
        [&[124, 7, 5, 0, 0, 0, 0, 0, 0, 0, size, bytes.len() as u8], bytes].concat()
    };
    let framed = |fields: &[&[u8]]| {
        let mut out = vec![125];
        bruit_proto::put_bytes(&mut out, &fields.concat());
        out
    };
    vec![
        ("kv.update-notice", [&[120][..], &word, &word, &[0]].concat()),
        ("kv.update-notice", [&[120][..], &[0; 8], &word, &[0]].concat()),
        ("kv.barrier", vec![121, 9, 0]),
        ("kv.update-piece", piece(2, &[1, 2, 3, 4, 8, 9])),
        ("kv.receipt", piece(0, &[1, 2, 3, 4])),
        ("kv.entry-request", [&[124, 1][..], &version(1)].concat()),
        ("kv.repair", [&[124, 1][..], &version(0)].concat()),
        ("kv.handshake", framed(&[&[0], &origin, &word, &word, &[0, 0, 1, 1, 0], &word, &[0, 0]])),
        ("kv.donation", framed(&[&[1], &word, &word])),
        ("kv.survey", framed(&[&[2], &word, &word])),
        ("kv.report", framed(&[&[3], &[1; 32], &[1], &checksums])),
        ("kv.report", framed(&[&[3], &[1; 32], &[1], &checksums, &[1], &word])),
        ("kv.lifetime-request", framed(&[&[4], &version(0), &[0, 9]])),
        ("kv.lifetime", framed(&[&[5], &[3; 16], &[7, 8, 0, 9, 1]])),
        ("kv.verifying", framed(&[&[6]])),
        ("kv.probe", framed(&[&[7]])),
        ("kv.probe-reply", framed(&[&[8, 2], &checksums])),
        ("kv.unknown", framed(&[&[99, 1, 2]])),
    ]
}

fn decode(bytes: &[u8]) -> Message {
    Message::decode(&mut Reader::new(bytes)).unwrap()
}

/// Returns one message of each kind, with items taken from a real replica.
fn samples() -> Vec<Message> {
    let mut cluster = Cluster::new(2, 1, 0);
    let mut lease = put("lease", "mine");
    lease.ttl = Some(Duration::from_secs(30));
    let mut items = Vec::new();
    for mutation in [put("bucket/photos", "n_val=3"), lease, put("gone", ""), del("gone")] {
        let version = cluster.write(1, std::slice::from_ref(&mutation)).unwrap().stamp;
        let id = bruit_data_structures::Version::new(KeyHash::of(&mutation.key), version.at)
            .by(version.by);
        items.extend(bruit_data_structures::Set::get(cluster.h.site(1).table(), id));
    }
    assert!(matches!(items[..], [Item::Value(_), Item::Value(_), Item::Value(_), Item::Gone(..)]));
    let versions = items.iter().map(Item::version).collect();
    let mut samples = vec![
        Message::Update { root: Root::Writer(PeerId(1)), last: PeerId(5), items },
        Message::AckRequest { id: 300, versions },
        Message::Ack { id: 1, on_disk: true },
        Message::Handshake {
            origin: Origin { id: 7, age: 100_000, filled: true, whole: true, merged: vec![3, 4] },
            is_request: true,
            progress: None,
        },
        Message::Repair(bruit_antientropy::Message::ItemRequest {
            version: bruit_data_structures::Version::new(KeyHash::of("a"), Hlc(5)),
        }),
    ];
    samples.extend(encodings().iter().map(|(_, bytes)| decode(bytes)));
    samples
}

#[test]
fn messages_that_share_a_tag_are_told_apart() {
    for (kind, bytes) in encodings() {
        let message = decode(&bytes);
        let mut encoded = Vec::new();
        message.encode(&mut encoded);
        assert_eq!((message.kind(), encoded), (kind, bytes));
    }
}

#[test]
fn passes_conformance_tests() {
    let config = Arc::new(Config::default());
    let greet = |site: u32, kv: &mut Kv, cx: &mut Context<'_, Kv>| {
        if site < 3 {
            // The write may be refused during discovery. The conformance tests run long after that.
            let _ = kv.write(cx, &[put("a", "1")], Some(Ack { nodes: 2, within: millis(500) }));
        }
    };
    let samples = samples();
    let subject = ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| {
            Kv::new(PeerId(site.into()), Arc::clone(&config), Restored::default()).unwrap()
        },
        greet: &greet,
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 4,
        holds: &Kv::tracked_entries,
        most: 1024 + 1024 + 2 * 5,
    };
    subject.check();
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
}

#[test]
fn decoded_messages_encode_consistently() {
    corrupted_round_trips(&samples());
}

#[test]
fn version_from_another_century_is_refused() {
    let mut cluster = Cluster::new(2, 3, 0);
    let version = cluster.put(1, "a", "1");
    let far = Version { at: Hlc(u64::MAX), ..version };
    let mut bytes = Vec::new();
    let Some(item) = bruit_data_structures::Set::get(
        cluster.h.site(1).table(),
        bruit_data_structures::Version::new(KeyHash::of("a"), version.at).by(version.by),
    ) else {
        panic!("the item was just written");
    };
    item.encode(&mut bytes);
    bytes[1..9].copy_from_slice(&far.at.0.to_be_bytes());
    let item = Item::decode(&mut Reader::new(&bytes)).unwrap();
    let from = bruit_proto::Origin { peer: Some(PeerId(2)), path: bruit_proto::Path::new(2, None) };
    let update =
        Message::Update { root: Root::Writer(PeerId(2)), last: PeerId(1), items: vec![item] };
    cluster.h.turn(1, |kv, cx| bruit_proto::Protocol::on_message(kv, cx, from, update));
    assert_eq!(
        (cluster.h.site(1).table().refused(), cluster.get(1, "a").as_deref()),
        (1, Some("1"))
    );
}

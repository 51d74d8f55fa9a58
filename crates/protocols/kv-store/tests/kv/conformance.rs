//! Protocol conformance tests and message encoding.

use crate::common::{Cluster, del, millis, put};
use bruit_data_structures::Hlc;
use bruit_kv::{Ack, Config, Item, KeyHash, Kv, Message, Origin, Version};
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::{Context, Duration, PeerId, Reader, Restored, Wire};
use std::sync::Arc;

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
    vec![
        Message::Tell(PeerId(1), PeerId(5), items),
        Message::Have(300, versions),
        Message::Kept(1, true),
        Message::Meet(
            Origin { id: 7, age: 100_000, filled: true, whole: true, merged: vec![3, 4] },
            true,
        ),
        Message::Repair(bruit_antientropy::Message::Want(bruit_data_structures::Version::new(
            KeyHash::of("a"),
            Hlc(5),
        ))),
    ]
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
    let update = Message::Tell(PeerId(2), PeerId(1), vec![item]);
    cluster.h.turn(1, |kv, cx| bruit_proto::Protocol::on_message(kv, cx, from, update));
    assert_eq!(
        (cluster.h.site(1).table().refused(), cluster.get(1, "a").as_deref()),
        (1, Some("1"))
    );
}

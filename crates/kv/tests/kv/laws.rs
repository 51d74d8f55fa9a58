//! The laws that every protocol must pass.

use crate::common::{Cluster, del, millis, put};
use bruit_kit::Hlc;
use bruit_kv::{Ack, Config, Item, Kv, Message, Name, Origin, Stamp};
use bruit_proto::laws::{Subject, corrupted, reads_alike, round_trips};
use bruit_proto::{Context, Duration, PeerId, Reader, Restored, Wire};
use std::sync::Arc;

/// What nodes really say, and a few words that they seldom have to.
fn samples() -> Vec<Message> {
    let mut cluster = Cluster::new(2, 1, 0);
    let mut lease = put("lease", "mine");
    lease.ttl = Some(Duration::from_secs(30));
    let mut items = Vec::new();
    for order in [put("bucket/photos", "n_val=3"), lease, put("gone", ""), del("gone")] {
        let stamp = cluster.write(1, std::slice::from_ref(&order)).unwrap().stamp;
        let version = bruit_kit::Version::new(Name::of(&order.key), stamp.at).by(stamp.by);
        items.extend(bruit_kit::Set::get(cluster.h.site(1).base(), version));
    }
    assert!(matches!(items[..], [Item::Value(_), Item::Value(_), Item::Value(_), Item::Gone(..)]));
    let versions = items.iter().map(Item::version).collect();
    vec![
        Message::Tell(PeerId(1), PeerId(5), items),
        Message::Have(300, versions),
        Message::Kept(1, true),
        Message::Meet(Origin { id: 7, age: 100_000, filled: true, whole: true, merged: vec![3, 4] }, true),
        Message::Repair(bruit_antientropy::Message::Want(bruit_kit::Version::new(Name::of("a"), Hlc(5)))),
    ]
}

#[test]
fn all_laws_hold() {
    let config = Arc::new(Config::default());
    let greet = |site: u32, kv: &mut Kv, cx: &mut Context<'_, Kv>| {
        if site < 3 {
            // Refused while it looks for others; the laws go on long after that.
            let _ = kv.write(cx, &[put("a", "1")], Some(Ack { nodes: 2, within: millis(500) }));
        }
    };
    let samples = samples();
    let subject = Subject {
        ids: (1..=5).map(PeerId).collect(),
        make: &|site| Kv::new(PeerId(site.into()), Arc::clone(&config), Restored::default()).unwrap(),
        greet: &greet,
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 4,
        holds: &Kv::holds,
        most: 1024 + 1024 + 2 * 5,
    };
    subject.check();
}

#[test]
fn messages_are_read_as_they_were_written() {
    round_trips(&samples());
}

#[test]
fn what_is_read_is_written_alike() {
    reads_alike(&samples());
}

#[test]
fn a_stamp_of_another_century_is_refused() {
    let mut cluster = Cluster::new(2, 3, 0);
    let stamp = cluster.put(1, "a", "1");
    let far = Stamp { at: Hlc(u64::MAX), ..stamp };
    let mut bytes = Vec::new();
    let Some(item) = bruit_kit::Set::get(cluster.h.site(1).base(), bruit_kit::Version::new(Name::of("a"), stamp.at).by(stamp.by))
    else {
        panic!("it was just written");
    };
    item.encode(&mut bytes);
    bytes[1..9].copy_from_slice(&far.at.0.to_be_bytes());
    let item = Item::decode(&mut Reader::new(&bytes)).unwrap();
    let from = bruit_proto::Origin { peer: Some(PeerId(2)), path: bruit_proto::Path::new(2, None) };
    let tell = Message::Tell(PeerId(2), PeerId(1), vec![item]);
    cluster.h.turn(1, |kv, cx| bruit_proto::Protocol::on_message(kv, cx, from, tell));
    assert_eq!((cluster.h.site(1).base().refused(), cluster.get(1, "a").as_deref()), (1, Some("1")));
}

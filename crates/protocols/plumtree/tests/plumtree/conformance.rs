//! The conformance tests that every protocol must pass.

use crate::common::{Message, Node, Number, node};
use bruit_plumtree::{Announcement, Config};
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use bruit_proto::{Context, PeerId};

fn samples() -> Vec<Message> {
    let ids = |n: u64| (0..n).map(|i| Announcement { id: Number(300 + i), hop: i as u8 }).collect();
    let messages = vec![
        Message::Have(ids(1)),
        Message::Have(ids(48)),
        Message::Graft(ids(0)),
        Message::Graft(ids(3)),
    ];
    messages
        .into_iter()
        .chain([
            Message::Gossip { item: Number(300), hop: 3 },
            Message::Gossip { item: Number(7), hop: 255 },
            Message::Prune,
        ])
        .collect()
}

#[test]
fn passes_conformance_tests() {
    let samples = samples();
    ConformanceTest {
        ids: (1..=5).map(PeerId).collect(),
        make: &|_| node(&Config::default()),
        greet: &|site, node: &mut Node, cx: &mut Context<'_, Node>| {
            _ = node.publish(cx, Number(site.into()))
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 2,
        holds: &|node| node.tracked_entries(),
        most: 5 * 5 * Config::MAX_UNCONFIRMED + Config::MAX_IDS,
    }
    .check();
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
    corrupted_round_trips(&samples());
}

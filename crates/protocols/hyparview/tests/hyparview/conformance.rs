//! Runs the protocol conformance tests on HyParView.

use crate::common::{descriptor, id, record};
use bruit_hyparview::{Config, HyParView, Mark, Message, Priority};
use bruit_proto::PeerId;
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use std::sync::Arc;

fn samples() -> Vec<Message> {
    let mark = Mark { epoch: 1, digest: 2, links: 5, settled: true, linked: false };
    let mut samples = vec![
        Message::Refuse(vec![]),
        Message::Refuse((1..=4).map(descriptor).collect()),
        Message::Disconnect(None),
        Message::Ping(mark),
        Message::Ping(Mark { linked: true, ..mark }),
        Message::Ack(Mark { epoch: u32::MAX, settled: false, ..mark }),
        Message::Census(0, vec![]),
        Message::Census(7, (0..16).collect()),
        Message::ShuffleReply((1..=8).map(descriptor).collect()),
    ];
    for site in 1..=6 {
        samples.extend([
            Message::Join(descriptor(site)),
            Message::ForwardJoin(descriptor(site), 6),
            Message::Neighbour { card: descriptor(site), priority: Priority::Low, room: None },
            Message::Neighbour {
                card: descriptor(site),
                priority: Priority::High,
                room: Some(descriptor(3)),
            },
            Message::Accept(descriptor(site), vec![descriptor(4)]),
            Message::Disconnect(Some(descriptor(site))),
            Message::Shuffle(vec![descriptor(site), descriptor(9)], 2),
        ]);
    }
    samples
}

#[test]
fn hyparview_passes_the_conformance_tests() {
    let (config, samples) =
        (Arc::new(Config { active: 3, passive: 10, ..Config::default() }), samples());
    ConformanceTest {
        ids: (1..=5).map(id).collect(),
        make: &|site| HyParView::new(config.clone(), record(site)).expect("the settings are valid"),
        greet: &|site, node, cx| {
            if site > 1 {
                node.join(cx, &[PeerId::contact(1)]);
            }
        },
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 3,
        holds: &|node| node.memory(),
        most: 8 << 10,
    }
    .check();
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
    corrupted_round_trips(&samples());
}

//! Runs the protocol conformance tests on HyParView.

use crate::common::{descriptor, id, record};
use bruit_hyparview::{Config, HyParView, Message, Priority, Status};
use bruit_proto::PeerId;
use bruit_proto::conformance::{ConformanceTest, corrupted, corrupted_round_trips, round_trips};
use std::sync::Arc;

fn samples() -> Vec<Message> {
    let status = Status { epoch: 1, digest: 2, links: 5, settled: true, linked: false };
    let mut samples = vec![
        Message::Refuse { alternatives: vec![] },
        Message::Refuse { alternatives: (1..=4).map(descriptor).collect() },
        Message::Disconnect { referral: None },
        Message::Ping(status),
        Message::Ping(Status { linked: true, ..status }),
        Message::Ack(Status { epoch: u32::MAX, settled: false, ..status }),
        Message::Census { epoch: 0, lowest: vec![] },
        Message::Census { epoch: 7, lowest: (0..16).collect() },
        Message::ShuffleReply { descriptors: (1..=8).map(descriptor).collect() },
    ];
    for site in 1..=6 {
        samples.extend([
            Message::Join(descriptor(site)),
            Message::ForwardJoin { joiner: descriptor(site), hops_left: 6 },
            Message::Neighbour {
                sender: descriptor(site),
                priority: Priority::Low,
                referral: None,
            },
            Message::Neighbour {
                sender: descriptor(site),
                priority: Priority::High,
                referral: Some(descriptor(3)),
            },
            Message::Accept { sender: descriptor(site), alternatives: vec![descriptor(4)] },
            Message::Disconnect { referral: Some(descriptor(site)) },
            Message::Shuffle { descriptors: vec![descriptor(site), descriptor(9)], hops_left: 2 },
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

//! The laws that every protocol must pass.

use crate::common::{card, id, record};
use bruit_hyparview::{Config, HyParView, Mark, Message, Priority};
use bruit_proto::PeerId;
use bruit_proto::laws::{Subject, corrupted, reads_alike, round_trips};
use std::sync::Arc;

fn samples() -> Vec<Message> {
    let mark = Mark { epoch: 1, digest: 2, links: 5, settled: true, linked: false };
    let mut samples = vec![
        Message::Refuse(vec![]),
        Message::Refuse((1..=4).map(card).collect()),
        Message::Disconnect(None),
        Message::Ping(mark),
        Message::Ping(Mark { linked: true, ..mark }),
        Message::Ack(Mark { epoch: u32::MAX, settled: false, ..mark }),
        Message::Census(0, vec![]),
        Message::Census(7, (0..16).collect()),
        Message::ShuffleReply((1..=8).map(card).collect()),
    ];
    for site in 1..=6 {
        samples.extend([
            Message::Join(card(site)),
            Message::ForwardJoin(card(site), 6),
            Message::Neighbour { card: card(site), priority: Priority::Low, room: None },
            Message::Neighbour { card: card(site), priority: Priority::High, room: Some(card(3)) },
            Message::Accept(card(site), vec![card(4)]),
            Message::Disconnect(Some(card(site))),
            Message::Shuffle(vec![card(site), card(9)], 2),
        ]);
    }
    samples
}

#[test]
fn all_laws_hold() {
    let (config, samples) = (Arc::new(Config { active: 3, passive: 10, ..Config::default() }), samples());
    Subject {
        ids: (1..=5).map(id).collect(),
        make: &|site| HyParView::new(config.clone(), record(site)).expect("settings in their bounds"),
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
fn messages_are_read_as_they_were_written() {
    round_trips(&samples());
    reads_alike(&samples());
}

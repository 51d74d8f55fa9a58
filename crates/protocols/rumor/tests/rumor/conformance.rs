//! The conformance tests that every protocol must pass.

use crate::common::{Message, Node, Number, node};
use bruit_proto::conformance::{ConformanceTest, corrupted, round_trips};
use bruit_proto::{Context, PeerId};
use bruit_rumor::{Config, Exchange, Message as Msg, Stop};

fn samples() -> Vec<Message> {
    let id = Number(300);
    vec![
        Msg::Rumor { item: id, hop: 3 },
        Msg::Feedback { id, was_new: true },
        Msg::Feedback { id, was_new: false },
        Msg::Pull,
        Msg::Offer { id, counter: 2 },
        Msg::Known { id, counter: None },
        Msg::Known { id, counter: Some(2) },
        Msg::Want(id),
        Msg::Call,
        Msg::Accept,
        Msg::Busy,
    ]
}

#[test]
fn all_variants_pass_conformance_tests() {
    let minimized = Config { exchange: Exchange::PushPull, minimize: true, ..Config::default() };
    let limited = Config {
        connections: Some(1),
        hunt: 3,
        stop: Stop::Coin { feedback: true, k: 2 },
        ..Config::default()
    };
    let linked = Config { exchange: Exchange::Pull, stop: Stop::Linked, ..Config::default() };
    let wide = Config { contacts: 3, connections: Some(2), hunt: 2, ..Config::default() };
    for config in [minimized, limited, linked, wide].map(|config| Config { capacity: 8, ..config })
    {
        let make = |_: u32| node(&config);
        let greet = |site: u32, node: &mut Node, cx: &mut Context<'_, Node>| {
            node.start(cx, Number(site.into()));
        };
        let test = ConformanceTest {
            ids: (1..=5).map(PeerId).collect(),
            make: &make,
            greet: &greet,
            arbitrary: &|rng| corrupted(&samples(), rng),
            timers: 1,
            holds: &|node| node.hot(),
            most: 8,
        };
        test.check();
    }
}

#[test]
fn messages_round_trip() {
    round_trips(&samples());
}

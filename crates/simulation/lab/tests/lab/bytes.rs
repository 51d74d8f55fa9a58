//! The bytes that an experiment sends.

use crate::experiment::outcome;
use bruit_lab::antientropy::backed::{Id, Item};
use bruit_lab::antientropy::item;
use bruit_lab::experiment::{CATALOG, Experiment, Latency, RumorMongering, Runnable, Subject};
use bruit_proto::Wire;
use bruit_rumor::Message;

const SMALL: Experiment = Experiment::new(16, 1);

fn bytes(setup: &str, experiment: &Experiment) -> f64 {
    outcome(setup, experiment).bytes.expect("experiments measure bytes")
}

#[test]
fn every_protocol_counts_bytes() {
    for entry in CATALOG {
        let result = outcome(entry.name, &SMALL);
        assert!(result.bytes > Some(result.messages), "{}: {result:?}", entry.name);
    }
}

#[test]
fn lost_copies_count_and_unsent_ones_do_not() {
    let copy_size = 19.0;
    for latency in [None, Some(Latency::default())] {
        let lossy = Experiment { latency, loss_ppm: 500_000, ..SMALL };
        assert_eq!(bytes("mail", &lossy), 15.0 * copy_size / 16.0);
        assert_eq!(
            bytes("mail", &Experiment { crash: "root@50%".parse().ok(), ..lossy }),
            7.0 * copy_size / 16.0
        );
    }
}

#[test]
fn rumor_sizes_match_the_encoding() {
    fn all<I: Copy, T>(id: I, item: T) -> [Message<I, T>; 10] {
        use Message::{Accept, Busy, Call, Feedback, Known, Offer, Pull, Rumor, Want};
        [
            Rumor { item, hop: 3 },
            Feedback { id, was_new: true },
            Offer { id, counter: 1 },
            Known { id, counter: None },
            Known { id, counter: Some(2) },
            Want(id),
            Pull,
            Call,
            Accept,
            Busy,
        ]
    }
    let item: Item = item(1, 1);
    let encoded = all::<Id, Item>(item.version, item).map(|message| message.size());
    assert_eq!(all((), ()).map(|message| RumorMongering::message_size(&message)), encoded);
}

#[test]
fn checksums_beat_a_full_exchange_only_with_shared_items() {
    for latency in [None, Some(Latency::default())] {
        let cost = |method: &str, items: u32| {
            let result = outcome(
                &format!("anti-entropy:compare={method},items={items}"),
                &Experiment { latency, ..SMALL },
            );
            assert_eq!(result.residue, 0.0, "{method}");
            result.bytes.expect("experiments measure bytes")
        };
        let full = cost("full", 500);
        for method in ["recent", "peel-back", "merkle", "sketch"] {
            assert!(cost(method, 500) < full / 10.0, "{method}: {} of {full}", cost(method, 500));
        }
        assert!(cost("full", 0) < cost("merkle", 0));
    }
}

#[test]
fn shared_items_are_limited() {
    let setup = "anti-entropy:items=2001".parse().expect("well formed");
    let error = Runnable::new(&setup, &Experiment::new(1000, 1)).expect_err("too many items");
    assert_eq!(
        error,
        "items is 2001, but must be at most 2000 with 1000 nodes: use fewer of either"
    );
}

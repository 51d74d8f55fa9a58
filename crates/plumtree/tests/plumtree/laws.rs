//! The laws that every protocol must pass.

use crate::common::{Message, Node, Number, node};
use bruit_plumtree::Config;
use bruit_proto::laws::{Subject, corrupted, reads_alike, round_trips};
use bruit_proto::{Context, PeerId};

fn samples() -> Vec<Message> {
    let names = |n: u64| (0..n).map(|i| (Number(300 + i), i as u8)).collect();
    let messages = vec![Message::Have(names(1)), Message::Have(names(48)), Message::Graft(names(0)), Message::Graft(names(3))];
    messages.into_iter().chain([Message::Gossip(Number(300), 3), Message::Gossip(Number(7), 255), Message::Prune]).collect()
}

#[test]
fn all_laws_hold() {
    let samples = samples();
    Subject {
        ids: (1..=5).map(PeerId).collect(),
        make: &|_| node(&Config::default()),
        greet: &|site, node: &mut Node, cx: &mut Context<'_, Node>| _ = node.publish(cx, Number(site.into())),
        arbitrary: &|rng| corrupted(&samples, rng),
        timers: 2,
        holds: &|node| node.holds(),
        most: 5 * 5 * Config::ALONE + Config::NAMES,
    }
    .check();
}

#[test]
fn messages_are_read_as_they_were_written() {
    round_trips(&samples());
    reads_alike(&samples());
}

//! IP multicast: a node accepts group packets only from members, only once, and only with messages
//! allowed in a group.

use crate::world::*;
use bruit_node::{EncryptionConfig, Mode, Settings};
use bruit_wire::{Envelope, put_message};
use std::net::SocketAddr;

const GROUP: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::new(239, 77, 0, 1)), 7947);

fn session(i: usize) -> EncryptionConfig {
    encryption_config(Mode::Require, 7, 100 + i as u64)
}

/// Returns nodes `1..=n` in a multicast group. All but the last have each other's records.
fn world(n: usize, encrypted: bool) -> World {
    let mut w = World::new(0);
    for i in 1..=n {
        let settings =
            Settings { encryption: encrypted.then(|| session(i)), ..settings(i).group(GROUP) };
        w.start(i, settings);
        for j in (1..n).filter(|j| *j != i && i < n) {
            let record = record_with_session(j, 100 + j as u64);
            w.turn(i, |_, cx| cx.set_peer_record(id(j), Some(&record)));
        }
    }
    w
}

fn multicast(w: &mut World, i: usize) -> Vec<u8> {
    w.turn(i, |_, cx| cx.send_group(TestMessage::Gossip(7)));
    let (from, to, bytes) = w.sent.pop().expect("a packet");
    assert_eq!((from, to, w.sent.len()), (i, GROUP, 0), "one packet serves the whole group");
    bytes
}

fn deliver(w: &mut World, i: usize, from: usize, bytes: &[u8]) {
    let now = w.clock();
    w.node(i).receive_group(now, at(from), bytes);
    w.drain(i);
    assert!(w.sent.is_empty(), "a group packet is never answered");
}

fn refused(w: &mut World, i: usize) -> Vec<(&'static str, u64)> {
    w.node(i).group().unwrap().refused().to_vec()
}

#[test]
fn group_packets_are_accepted_once_and_only_from_members() {
    for encrypted in [false, true] {
        let mut w = world(4, encrypted);
        let bytes = multicast(&mut w, 1);
        for i in 1..=3 {
            deliver(&mut w, i, 1, &bytes);
        }
        assert_eq!(w.log(2), ["start".to_string(), format!("{:?} sent Gossip(7)", id(1))]);
        assert_eq!((w.log(1).len(), w.log(3).len()), (1, 2));
        assert_eq!(refused(&mut w, 1), [], "the looped-back packet is not counted as rejected");
        deliver(&mut w, 4, 1, &bytes);
        let reason = if encrypted {
            "multicast packet from an unverified session"
        } else {
            "multicast packet from a node that is not a member"
        };
        assert_eq!((w.log(4).len(), refused(&mut w, 4)), (1, vec![(reason, 1)]));
        if encrypted {
            deliver(&mut w, 2, 1, &bytes);
            assert_eq!(refused(&mut w, 2), [("multicast packet replayed, or too late", 1)]);
        }
        let counted =
            [1, 2, 3].map(|i| w.node(i).group().map(|group| (group.sent, group.received)).unwrap());
        assert_eq!(counted, [(1, 0), (0, 1), (0, 1)]);
        assert_eq!((1..=4).map(|i| w.node(i).counters().rejections()).sum::<u64>(), 0);
    }
}

#[test]
fn disallowed_or_corrupt_group_packets_are_rejected_entirely() {
    for encrypted in [false, true] {
        let mut w = world(3, encrypted);
        let mut envelope = match encrypted {
            true => Envelope::encrypted("test", id(1), session(1)),
            false => Envelope::plaintext("test", id(1)),
        };
        let mut draft = Vec::new();
        envelope.begin(&mut draft);
        [TestMessage::Gossip(1), TestMessage::Ping(1)]
            .iter()
            .for_each(|message| put_message(&mut draft, message));
        let bytes = envelope.finish_group([], draft);
        deliver(&mut w, 2, 1, &bytes);
        assert_eq!(
            (w.log(2).len(), refused(&mut w, 2)),
            (1, vec![("message not allowed in a multicast packet", 1)])
        );
        let message = multicast(&mut w, 1);
        for i in 0..message.len() {
            let mut bad = message.clone();
            bad[i] ^= 0x10;
            deliver(&mut w, 2, 1, &bad);
            deliver(&mut w, 2, 1, &message[..i]);
        }
        assert_eq!(
            (w.log(2).len(), refused(&mut w, 2).iter().map(|x| x.1).sum::<u64>()),
            (1, 1 + 2 * message.len() as u64)
        );
        assert_eq!((w.node(2).deadline(), w.node(2).streams()), (None, 0));
    }
}

#[test]
fn without_a_group_nothing_is_sent_or_received() {
    let mut w = World::new(2);
    w.turn(1, |_, cx| cx.send_group(TestMessage::Gossip(7)));
    assert!(w.sent.is_empty());
    let bytes = multicast(&mut world(3, false), 1);
    deliver(&mut w, 2, 1, &bytes);
    assert_eq!((w.log(2).len(), w.node(2).group().is_none()), (1, true));
}

#[test]
#[should_panic(expected = "not allowed in a multicast group")]
fn sending_a_request_to_a_group_panics() {
    World::new(1).turn(1, |_, cx| cx.send_group(TestMessage::Ping(7)));
}

//! Mismatch reports: incompatible nodes each report the reason and the other's address. Compatible
//! or absent peers cause none.

use crate::world::*;
use bruit_node::{KeyRing, MAX_PARTIAL_BYTES, Mismatch, Mode, Now, Output, Settings};
use bruit_proto::{Class, Time, Wall};
use bruit_wire::Envelope;
use std::net::SocketAddr;
use std::time::Duration;

/// Returns the settings of node `i` with this label and optional key.
fn node(i: usize, label: &str, key: Option<u8>) -> Settings {
    let open = settings(i).label(label);
    let encryption = key.map(|key| encryption_config(Mode::Require, key, 100 + i as u64));
    Settings { encryption, ..open }
}

/// Returns a key whose short id is the same as that of key 7 if `alike`, and different otherwise.
fn key_like_7(alike: bool) -> u8 {
    let bits = |key: u8| KeyRing::generate([key; 32]).ids().next().unwrap().0 & 0x1F;
    (8..=255).find(|key| (bits(*key) == bits(7)) == alike).unwrap()
}

fn reports(w: &mut World, i: usize) -> Vec<(SocketAddr, Mismatch)> {
    std::iter::from_fn(|| w.node(i).next_mismatch()).collect()
}

/// Connects node 1 to node 2 by address, and returns the mismatches that each reports.
fn connect(one: Settings, two: Settings) -> [Vec<Mismatch>; 2] {
    connect_with_delay(one, two, Duration::ZERO)
}

/// Like [`connect`], but delays the first datagrams by `extra_delay` relative to the connection.
fn connect_with_delay(one: Settings, two: Settings, extra_delay: Duration) -> [Vec<Mismatch>; 2] {
    let mut w = World::new(0);
    for (i, settings) in [(1, one), (2, two)] {
        w.start(i, settings);
    }
    let contact = w.node(1).contact(at(2));
    w.turn(1, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
    let due = std::mem::take(&mut w.due).into_iter();
    w.due = due
        .map(|((at, i), due)| {
            ((if matches!(due.1, Due::Packet { .. }) { at + extra_delay } else { at }, i), due)
        })
        .collect();
    w.run(Duration::from_millis(500));
    assert_eq!(w.node(1).streams(), 0, "the stream ends before its deadline");
    let [outbound, inbound] = [reports(&mut w, 1), reports(&mut w, 2)];
    assert_eq!(w.node(1).mismatch(contact), outbound.first().map(|x| x.1));
    assert!(outbound.iter().all(|x| x.0 == at(2)) && inbound.iter().all(|x| x.0 == at(1)));
    [outbound, inbound].map(|reports| reports.into_iter().map(|x| x.1).collect())
}

#[test]
fn both_sides_report_a_mismatch() {
    let (other, alike) = (key_like_7(false), key_like_7(true));
    for (one, two, inbound) in [
        (("a", Some(7)), ("a", Some(other)), Mismatch::Key),
        (("a", Some(7)), ("a", Some(alike)), Mismatch::LabelOrKey),
        (("a", Some(7)), ("b", Some(7)), Mismatch::LabelOrKey),
        (("a", Some(7)), ("a", None), Mismatch::NoKeyHere),
        (("a", None), ("a", Some(7)), Mismatch::NoKeyThere),
        (("a", None), ("b", None), Mismatch::Label),
        (("a", None), ("", None), Mismatch::Label),
    ] {
        let reports = connect(node(1, one.0, one.1), node(2, two.0, two.1));
        assert_eq!(reports, [vec![Mismatch::HungUp], vec![inbound]], "{one:?} {two:?}");
    }
}

/// A seed that exits while it is called hangs up as one with another label does.
#[test]
fn hang_up_on_a_short_request_is_not_reported() {
    let mut w = World::new(0);
    for (i, label) in [(1, "a"), (2, "b")] {
        w.start(i, node(i, label, None));
    }
    let contact = w.node(1).contact(at(2));
    for (class, expected) in [(Class::Ask, vec![]), (Class::Bulk, vec![(at(2), Mismatch::HungUp)])]
    {
        w.turn(1, |p, cx| p.fetch(cx, contact, 1, class));
        w.run(Duration::from_millis(500));
        assert_eq!(reports(&mut w, 1), expected);
    }
}

#[test]
fn compatible_nodes_report_nothing() {
    for key in [None, Some(7)] {
        assert_eq!(connect(node(1, "a", key), node(2, "a", key)), [vec![], vec![]]);
    }
}

/// Covers the migration from a plaintext cluster to an encrypted one.
#[test]
fn permissive_node_reports_no_mismatch_with_an_encrypting_peer() {
    let mut one = node(1, "a", Some(7));
    if let Some(encryption) = &mut one.encryption {
        encryption.mode = Mode::Permissive;
    }
    // Node 1 connects in plaintext before node 2's reply shows that it encrypts.
    assert_eq!(
        connect_with_delay(one, node(2, "a", Some(7)), 3 * DELAY),
        [vec![], vec![Mismatch::NoKeyThere]]
    );
}

#[test]
fn duplicate_name_is_reported_on_both_sides() {
    for key in [None, Some(7)] {
        let duplicate = Settings { id: id(1), ..node(2, "a", key) };
        assert_eq!(
            connect(node(1, "a", key), duplicate),
            [vec![Mismatch::Name], vec![Mismatch::Name]]
        );
    }
}

#[test]
fn input_from_a_duplicate_name_is_not_buffered() {
    let now = Now { mono: Time(5_000_000), wall: Wall(5_000) };
    let mut node = new_node(node(1, "a", None));
    let stream = node.stream_accepted(now, at(2)).unwrap();
    let mut hello = Vec::new();
    Envelope::plaintext("a", id(1)).hello(id(1), &mut hello);
    node.stream_receive(now, stream, &hello);
    // Send more than the limit for all streams together.
    (0..=MAX_PARTIAL_BYTES >> 20).for_each(|_| node.stream_receive(now, stream, &vec![1; 1 << 20]));
    assert_eq!((node.counters().dropped().held_full, node.streams()), (0, 1));
    node.stream_sent(now, stream, hello.len());
    node.stream_ended(now, stream);
    assert_eq!((node.next_mismatch(), node.streams()), (Some((at(2), Mismatch::Name)), 0));
}

#[test]
fn connection_to_self_is_detected() {
    for key in [None, Some(7)] {
        let now = Now { mono: Time(5_000_000), wall: Wall(5_000) };
        let mut node = new_node(node(1, "a", key));
        let contact = node.contact(at(1));
        let outbound = node.command(now, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
        let inbound = node.stream_accepted(now, at(1)).unwrap();
        node.stream_opened(now, outbound);
        while let Some(output) = node.poll() {
            let other = |stream| if stream == outbound { inbound } else { outbound };
            match output {
                Output::Write { stream, bytes } => node.stream_receive(now, other(stream), &bytes),
                Output::Drop { stream } => node.stream_ended(now, other(stream)),
                _ => {}
            }
        }
        assert_eq!(node.mismatch(contact), Some(Mismatch::Itself));
        assert_eq!(
            (node.next_mismatch(), node.streams()),
            (None, 0),
            "a connection to self is not reported"
        );
    }
}

#[test]
fn reply_in_another_protocol_is_reported_but_a_request_is_not() {
    for key in [None, Some(7)] {
        let now = Now { mono: Time(5_000_000), wall: Wall(5_000) };
        let mut node = new_node(node(1, "a", key));
        let contact = node.contact(at(2));
        let outbound = node.command(now, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
        node.stream_opened(now, outbound);
        let inbound = node.stream_accepted(now, at(3)).unwrap();
        for stream in [inbound, outbound] {
            node.stream_receive(now, stream, &[10; 118]);
        }
        assert_eq!(
            (node.next_mismatch(), node.next_mismatch()),
            (Some((at(2), Mismatch::OtherProtocol)), None)
        );
    }
}

#[test]
fn mismatch_is_cleared_when_the_peer_is_gone() {
    let mut w = World::new(0);
    for (i, label) in [(1, "a"), (2, "b")] {
        w.nodes.insert(i, new_node(node(i, label, None)));
    }
    let contact = w.node(1).contact(at(2));
    w.turn(1, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
    w.run(Duration::from_millis(500));
    assert_eq!(w.node(1).mismatch(contact), Some(Mismatch::HungUp));
    w.nodes.remove(&2);
    w.turn(1, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
    w.run(Duration::from_millis(500));
    assert_eq!(w.node(1).mismatch(contact), None);
}

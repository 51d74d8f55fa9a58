//! Links: connections that carry packets if the record of either end asks for TCP.

use crate::world::*;
use bruit_node::{MAX_LINKS, Mode, Transport};
use bruit_proto::{CloseReason, PeerId, Record, Tags};
use bruit_wire::{Envelope, LinkMessage, put_message};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn session(i: usize) -> u64 {
    100 + i as u64
}

fn with_transport(i: usize, address: SocketAddr, transport: Transport) -> Arc<Record> {
    let tags = transport.announce(&Tags::default());
    Arc::new(Record::new(&format!("node-{i}"), session(i), vec![address], tags).unwrap())
}

fn introduce(w: &mut World, to: usize, i: usize, transport: Transport) {
    let record = with_transport(i, at(i), transport);
    w.turn(to, |_, cx| cx.set_peer_record(id(i), Some(&record)));
}

/// Returns nodes 1 and 2, which know each other. Only node 1 has chosen TCP.
fn pair(modes: [Option<Mode>; 2]) -> World {
    let mut w = World::new(0);
    for (i, mode) in (1..).zip(modes) {
        let mut settings = settings(i);
        settings.encryption = mode.map(|mode| encryption_config(mode, 7, session(i)));
        w.start(i, settings);
        introduce(&mut w, i, 1, Transport::Tcp);
        introduce(&mut w, i, 2, Transport::Udp);
    }
    w
}

/// Sends a ping over a network that drops all datagrams, and returns whether it was answered.
fn ping_without_udp(w: &mut World, from: usize, to: PeerId) -> bool {
    let pongs = |w: &World| w.log(from).iter().filter(|line| line.contains("Pong")).count();
    let before = pongs(w);
    w.turn(from, |_, cx| cx.send(to, TestMessage::Ping(7)));
    for _ in 0..1_000 {
        w.due.retain(|_, (_, due)| !matches!(due, Due::Packet { .. }));
        w.run(DELAY / 2);
    }
    pongs(w) == before + 1
}

#[test]
fn both_directions_share_one_link_that_the_protocol_does_not_see() {
    for mode in [None, Some(Mode::Permissive), Some(Mode::Require)] {
        for (first, second) in [(1, 2), (2, 1)] {
            let mut w = pair([mode; 2]);
            assert!(ping_without_udp(&mut w, first, id(second)), "{mode:?}");
            w.sent.clear();
            assert!(ping_without_udp(&mut w, second, id(first)), "{mode:?}");
            assert_eq!((w.conns.len(), w.sent.len()), (1, 0));
            for i in [1, 2] {
                assert_eq!(w.log(i).len(), 2, "a start and a pong: {:?}", w.log(i));
                assert_eq!((w.node(i).links(), w.node(i).streams()), (1, 0));
                assert_eq!(w.node(i).counters().rejections(), 0);
            }
        }
    }
}

#[test]
fn copy_by_udp_is_not_counted_as_a_replay() {
    let mut w = pair([Some(Mode::Require); 2]);
    w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
    w.run(SECOND);
    assert_eq!(w.sent.len(), 1, "node 2 may be of a release without links");
    assert_eq!(w.node(2).counters().links().packets_received, 1);
    assert_eq!((w.log(1).len(), w.node(2).counters().rejections()), (2, 0));
}

#[test]
fn stranger_is_answered_on_its_link() {
    let mut w = pair([Some(Mode::Require); 2]);
    w.turn(2, |_, cx| cx.set_peer_record(id(1), None));
    w.turn(1, |_, cx| cx.set_peer_record(id(2), None));
    let contact = w.node(1).contact(at(2));
    assert!(ping_without_udp(&mut w, 1, contact));
}

#[test]
fn permissive_node_links_to_peers_in_every_mode() {
    for mode in [None, Some(Mode::Require)] {
        let mut w = pair([Some(Mode::Permissive), mode]);
        assert!((0..3).any(|_| ping_without_udp(&mut w, 1, id(2))), "{mode:?}");
    }
}

#[test]
fn idle_link_closes_and_loses_no_packet() {
    for delay in 0..8 {
        let mut w = pair([Some(Mode::Require); 2]);
        let start = w.now;
        assert!(ping_without_udp(&mut w, 2, id(1)));
        w.run((start + 10 * SECOND + delay * DELAY).since(w.now));
        assert!(ping_without_udp(&mut w, 2, id(1)), "{delay}");
        w.run(11 * SECOND);
        assert_eq!((w.node(1).links(), w.node(2).links()), (0, 0));
    }
}

#[test]
fn link_is_left_once_neither_end_wants_it() {
    let mut w = pair([None; 2]);
    assert!(ping_without_udp(&mut w, 2, id(1)));
    introduce(&mut w, 2, 1, Transport::Udp);
    assert!(!ping_without_udp(&mut w, 2, id(1)));
}

#[test]
fn peer_that_hangs_up_gets_datagrams_and_is_rarely_dialled() {
    let mut w = pair([None; 2]);
    w.silent = true;
    for _ in 0..25 {
        w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
        let conn = w.conns.len() - 1;
        w.schedule(DELAY, 1, Due::Opened(conn));
        w.schedule(2 * DELAY, 1, Due::Failed(conn, CloseReason::Reset));
        w.run(SECOND);
    }
    assert_eq!(w.sent.iter().filter(|(from, ..)| *from == 1).count(), 25);
    assert_eq!(w.node(1).counters().links().dialled, 3);
    assert_eq!(w.node(1).next_mismatch(), None);
}

#[test]
fn full_buffer_drops_packets() {
    let mut w = pair([None; 2]);
    w.silent = true;
    w.turn(2, |_, cx| {
        for n in 0..100 {
            cx.send(id(1), TestMessage::Item(n, vec![0; 1_000]));
        }
    });
    let links = w.node(2).counters().links();
    assert_eq!((links.packets_sent, links.packets_dropped), (63, 37));
}

#[test]
fn dials_and_outbound_links_are_bounded() {
    let mut w = pair([None; 2]);
    w.silent = true;
    let send = |w: &mut World, i: usize| {
        let record = with_transport(i, SocketAddr::new(at(9).ip(), i as u16), Transport::Tcp);
        w.turn(1, |_, cx| {
            cx.set_peer_record(id(i), Some(&record));
            cx.send(id(i), TestMessage::Ping(7));
        });
    };
    for i in 1_000..1_400 {
        send(&mut w, i);
    }
    w.run(SECOND);
    for i in 2_000..2_100 {
        send(&mut w, i);
    }
    let links = w.node(1).counters().links();
    assert_eq!((links.dialled, links.dials_limited, links.evicted), (306, 194, 50));
    assert_eq!(w.node(1).links(), MAX_LINKS);
}

#[test]
fn inbound_links_are_bounded() {
    let mut w = pair([None; 2]);
    let now = w.clock();
    for i in 1_000..1_400 {
        let envelope = Envelope::plaintext("test", id(i));
        let mut body = Vec::new();
        put_message(&mut body, &LinkMessage::Open { session: 1 });
        let mut bytes = Vec::new();
        envelope.hello(id(2), &mut bytes);
        envelope.frame(&body, &mut bytes);
        let stream = w.node(2).stream_accepted(now, at(9)).unwrap();
        w.node(2).stream_receive(now, stream, &bytes);
    }
    assert_eq!((w.node(2).links(), w.node(2).streams()), (MAX_LINKS, 0));
}

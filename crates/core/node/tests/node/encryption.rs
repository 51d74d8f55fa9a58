//! End-to-end tests of encryption between nodes.

use crate::world::*;
use bruit_node::Settings;
use bruit_proto::{Class, Reader, Wall};
use bruit_wire::{EncryptionConfig, KeyRing, Mode, take_message};
use std::time::Duration;

fn sealed(i: usize, mode: Mode, session: u64) -> Settings {
    settings(i).encryption(encryption_config(mode, 7, session))
}

/// Returns encrypting nodes `1..=n`. If `with_records`, they have each other's records.
fn world(n: usize, mode: Mode, with_records: bool) -> World {
    let mut w = World::new(0);
    for i in 1..=n {
        // The default test records all have session 1, so the records below are built with each
        // node's real session.
        w.start(i, sealed(i, mode, 100 + i as u64));
        for j in (1..=n).filter(|j| *j != i && with_records) {
            let record = record_with_session(j, 100 + j as u64);
            w.turn(i, |_, cx| cx.set_peer_record(id(j), Some(&record)));
        }
    }
    w
}

fn pongs(w: &World, i: usize) -> usize {
    w.log(i).iter().filter(|line| line.contains("Pong")).count()
}

fn ping(w: &mut World, i: usize, j: usize) {
    w.turn(i, |_, cx| cx.send(id(j), TestMessage::Ping(7)));
    w.run(Duration::from_millis(20));
}

#[test]
fn members_exchange_no_plaintext_packets() {
    let mut w = world(2, Mode::Require, true);
    (0..100).for_each(|_| ping(&mut w, 1, 2));
    assert_eq!(pongs(&w, 1), 100);
    assert_eq!(w.sent.len(), 200, "the records supply the sessions, so no hello is needed");
    assert!(w.sent.iter().all(|x| x.2[0] & 0x80 != 0));
    assert_eq!((w.node(1).counters().rejections(), w.node(2).counters().rejections()), (0, 0));
}

#[test]
fn packet_to_a_contact_waits_for_the_hello_exchange() {
    let mut w = world(2, Mode::Require, false);
    let contact = w.node(1).contact(at(2));
    w.turn(1, |_, cx| cx.send(contact, TestMessage::Ping(7)));
    w.run(Duration::from_millis(20));
    assert_eq!((pongs(&w, 1), w.sent.len()), (1, 4));
    assert_eq!(w.node(1).encryption_stats().unwrap().asked, 1);
}

#[test]
fn replayed_packets_are_ignored_even_after_a_restart() {
    let mut w = world(3, Mode::Require, true);
    (0..5).for_each(|_| [(1, 2), (2, 3), (3, 1)].iter().for_each(|(i, j)| ping(&mut w, *i, *j)));
    let recorded = w.sent.clone();
    w.nodes.insert(2, new_node(sealed(2, Mode::Require, 202)));
    let log_lengths = |w: &World| [1, 2, 3].map(|i| w.log(i).len());
    let before = log_lengths(&w);
    for (from, _, bytes) in &recorded {
        for j in 1..=3 {
            let now = w.clock();
            w.node(j).receive(now, at(*from), bytes);
            while w.node(j).poll().is_some() {}
        }
    }
    assert_eq!(log_lengths(&w), before);
}

/// Fetches `n` items from node 2 to node 1.
fn fetch(w: &mut World, n: u64, class: Class) {
    w.turn(1, |p, cx| p.fetch(cx, id(2), n, class));
    w.run(Duration::from_secs(1));
}

#[test]
fn encrypted_bulk_transfer_completes_with_flow_control() {
    for (chunk, class) in [(100, Class::Bulk), (5_000, Class::Ask), (100_000, Class::Bulk)] {
        let mut w = world(2, Mode::Require, true);
        (w.chunk, w.pace) = (chunk, Duration::from_nanos(1));
        fetch(&mut w, 1_000, class);
        assert_eq!(w.nodes[&1].protocol().items, (0..1_000).collect::<Vec<_>>());
        assert_eq!(w.log(1)[1..], ["1 Opened", "1 Closed(Done)"]);
        assert_eq!(w.log(2)[1..], ["1 Closed(Done)"]);
        assert_eq!((w.node(1).streams(), w.node(2).streams(), w.dropped.len()), (0, 0, 2));
        assert_eq!(w.node(1).counters().rejections() + w.node(2).counters().rejections(), 0);
        let (sent, received) =
            (w.node(2).counters().streams.sent, w.node(1).counters().streams.received);
        assert_eq!(sent, received, "handshake messages are not counted as frames");
    }
}

#[test]
fn encrypted_stream_to_a_contact_identifies_the_peer() {
    let mut w = world(2, Mode::Require, false);
    let contact = w.node(1).contact(at(2));
    w.turn(1, |_, cx| {
        let s = cx.open(contact, Class::Ask, Duration::from_secs(1));
        cx.write(s, TestMessage::Ping(1)).unwrap();
        cx.close(s);
    });
    w.run(Duration::from_millis(500));
    assert_eq!(w.log(1)[1..], ["1 Opened".to_string(), format!("{:?} sent Pong(1)", id(2))]);
    assert!(w.written.iter().all(|x| !x.2.starts_with(b"bru")));
}

#[test]
fn replayed_streams_are_rejected_even_after_a_restart() {
    let mut w = world(3, Mode::Require, true);
    fetch(&mut w, 3, Class::Ask);
    let recorded: Vec<u8> =
        w.written.iter().filter(|x| x.1 == 0).flat_map(|x| x.2.clone()).collect();
    w.nodes.insert(2, new_node(sealed(2, Mode::Require, 202)));
    let log_lengths = [1, 2, 3].map(|i| w.log(i).len());
    for j in 1..=3 {
        let now = w.clock();
        let stream = w.node(j).stream_accepted(now, at(1)).unwrap();
        w.node(j).stream_receive(now, stream, &recorded);
        while w.node(j).poll().is_some() {}
        assert_eq!((w.node(j).streams(), w.node(j).counters().dropped().unspoken), (0, 1));
    }
    assert_eq!([1, 2, 3].map(|i| w.log(i).len()), log_lengths);
    let rejections = |i: usize| w.nodes[&i].counters().rejected().to_vec();
    assert_eq!(rejections(2), [("cannot decrypt a record of the stream", 1)]);
    assert_eq!(rejections(3), [("handshake addressed to another node", 1)]);
}

#[test]
fn half_open_streams_time_out_after_ten_seconds() {
    let mut w = world(2, Mode::Require, true);
    fetch(&mut w, 1, Class::Ask);
    let opening: Vec<u8> = w.written.iter().find(|x| x.1 == 0).unwrap().2.clone();
    let log_length = w.log(2).len();
    let begun = [&opening[..], &[0x40, 0x10], &[7; 9_000]].concat();
    for n in 0..1_000 {
        let now = w.clock();
        let stream = w.node(2).stream_accepted(now, at(9)).unwrap();
        // Replay a prefix of the recorded opening, all of it, or all of it plus the start of an
        // encrypted record.
        let bytes = [&opening[..n % (opening.len() + 1)], &opening, &begun][n % 3];
        w.node(2).stream_receive(now, stream, bytes);
        w.drain(2);
    }
    assert_eq!(w.node(2).streams(), 1_000);
    // Input that completes no frame must not extend the deadline.
    w.run(bruit_node::INBOUND_IDLE_TIMEOUT / 2);
    for n in 0..1_000 {
        let (now, stream) = (w.clock(), bruit_proto::StreamId(2 + n));
        w.node(2).stream_receive(now, stream, &[]);
        w.drain(2);
    }
    w.run(bruit_node::INBOUND_IDLE_TIMEOUT / 2 + Duration::from_millis(1));
    assert_eq!((w.node(2).streams(), w.node(2).counters().dropped().unspoken), (0, 1_000));
    assert_eq!(w.log(2).len(), log_length);
    w.turn(1, |p, cx| p.fetch(cx, id(2), 1, Class::Ask));
    w.run(Duration::from_secs(1));
    assert_eq!(w.nodes[&1].protocol().items, [0, 0]);
}

#[test]
fn clock_divergence_resets_encrypted_streams() {
    let mut w = world(2, Mode::Require, true);
    w.pace = Duration::from_millis(10);
    w.turn(1, |p, cx| p.fetch(cx, id(2), 1_000, Class::Bulk));
    w.run(Duration::from_millis(100));
    assert_eq!(w.node(1).streams(), 1);
    let mut now = w.clock();
    now.wall = Wall(now.wall.0 + 3_600_000);
    w.node(1).command(now, |_, _| ());
    assert_eq!((w.node(1).streams(), w.log(1).last().unwrap().as_str()), (0, "1 Closed(Reset)"));
}

/// The image of a hibernated machine can be resumed twice, and the copies must not share nonces.
#[test]
fn suspend_starts_a_new_session_although_both_clocks_include_it() {
    let mut w = world(2, Mode::Require, true);
    ping(&mut w, 1, 2);
    let hour = Duration::from_secs(3_600);
    let mut now = w.clock();
    now.mono = now.mono + hour;
    now.wall = Wall(now.wall.0 + 3_600_000);
    w.node(1).resume(now, hour);
    w.node(1).command(now, |_, _| ());
    w.node(2).command(now, |_, _| ());
    assert_eq!(w.node(1).encryption_stats().unwrap().renewed, 1);
    assert_eq!(w.node(2).encryption_stats().unwrap().renewed, 0, "a pause keeps the session");
}

#[test]
fn a_stream_ends_when_its_key_is_removed_or_plaintext_is_no_longer_accepted() {
    let [old, new] = [7, 8].map(|byte| KeyRing::generate([byte; 32]));
    let both = KeyRing::join([&new, &old]).unwrap();
    for (is_encrypted, mode, keys, survives) in [
        (true, Mode::Require, &both, true),
        (true, Mode::Require, &new, false),
        (false, Mode::Permissive, &old, true),
        (false, Mode::Require, &old, false),
    ] {
        for end in [1, 2] {
            let mut w = if is_encrypted { world(2, Mode::Require, true) } else { World::new(2) };
            w.pace = Duration::from_millis(10);
            w.turn(1, |p, cx| p.fetch(cx, id(2), 1_000, Class::Bulk));
            w.run(Duration::from_millis(100));
            let now = w.clock();
            w.node(end).change_encryption(
                now,
                &settings(end).label,
                Some(EncryptionConfig { keys: keys.clone(), ..encryption_config(mode, 7, 9) }),
            );
            assert_eq!(
                w.node(end).streams(),
                usize::from(survives),
                "{mode:?} with {keys:?} at node {end}"
            );
        }
    }
}

#[test]
fn a_stream_that_is_opened_while_encryption_is_required_never_starts_in_plaintext() {
    let mut w = world(2, Mode::Require, true);
    w.turn(1, |p, cx| p.fetch(cx, id(2), 1, Class::Ask));
    let now = w.clock();
    w.node(1).change_encryption(now, &settings(1).label, None);
    w.drain(1);
    w.run(Duration::from_secs(1));
    assert!(
        w.written.is_empty() && w.log(1).last().unwrap() == "1 Closed(Reset)",
        "{:?}",
        w.log(1)
    );
}

#[test]
fn encryption_can_be_enabled_and_disabled_at_runtime() {
    let mut w = World::new(2);
    let config = |mode, session| Some(encryption_config(mode, 7, session));
    let mut items = 0;
    let mut exchange = |w: &mut World, sealed: bool| {
        let (before, pongs_before) = (w.sent.len(), pongs(w, 1));
        ping(w, 1, 2);
        fetch(w, 1, Class::Ask);
        items += 1;
        assert_eq!((pongs(w, 1), w.nodes[&1].protocol().items.len()), (pongs_before + 1, items));
        let last = w.sent.last().unwrap();
        assert!(w.sent.len() > before && (last.2[0] & 0x80 != 0) == sealed, "{last:?}");
        let opening = &w.written.iter().find(|x| x.0 == w.conns.len() - 1).unwrap().2;
        assert_eq!(opening[0] & 0x80 != 0, sealed);
    };
    exchange(&mut w, false);
    // The records have session 1 for all nodes, which is the session that each starts with.
    w.node(1).set_encryption("test", config(Mode::Permissive, 11));
    exchange(&mut w, false);
    w.node(2).set_encryption("test", config(Mode::Permissive, 12));
    exchange(&mut w, true);
    w.node(1).set_encryption("test", config(Mode::Require, 11));
    exchange(&mut w, true);
    w.node(2).set_encryption("test", config(Mode::Require, 12));
    exchange(&mut w, true);
    w.node(1).set_encryption("test", None);
    w.node(2).set_encryption("test", None);
    exchange(&mut w, false);
    let mut pairs: Vec<_> =
        w.sent.iter().filter(|x| x.2[0] & 0x80 != 0).map(|x| x.2[1..15].to_vec()).collect();
    pairs.sort();
    assert!(pairs.windows(2).all(|p| p[0] != p[1]));
}

#[test]
fn a_full_packet_stays_within_the_limit() {
    let mut w = world(2, Mode::Require, true);
    w.turn(1, |_, cx| (0..40).for_each(|n| cx.send(id(2), TestMessage::Item(n, vec![0; 100]))));
    assert!(w.sent.iter().all(|x| x.2.len() <= 1_200) && w.sent.len() == 4);
    w.run(Duration::from_millis(20));
    assert_eq!(w.nodes[&2].protocol().items.len(), 40);
}

#[test]
fn session_and_counter_pairs_stay_unique_after_clock_divergence() {
    let mut w = world(2, Mode::Require, true);
    (0..10).for_each(|_| ping(&mut w, 1, 2));
    let mut now = w.clock();
    now.wall = Wall(now.wall.0 + 3_600_000);
    w.node(1).command(now, |_, _| ());
    assert_eq!(w.node(1).encryption_stats().unwrap().renewed, 1);
    w.turn(1, |_, cx| cx.send(id(2), TestMessage::Ping(7)));
    let mut pairs: Vec<_> = w.sent.iter().map(|x| x.2[1..15].to_vec()).collect();
    pairs.sort();
    assert!(pairs.windows(2).all(|p| p[0] != p[1]));
}

#[test]
fn permissive_mode_works_with_encrypting_and_plaintext_peers() {
    let mut w = world(2, Mode::Permissive, true);
    ping(&mut w, 1, 2);
    assert_eq!(pongs(&w, 1), 1);
    let before = w.sent.len();
    ping(&mut w, 1, 2);
    assert!(
        w.sent[before..].iter().all(|x| x.2[0] & 0x80 != 0) && w.sent.len() == before + 2,
        "packets are encrypted once both nodes have exchanged one"
    );
    w.nodes.insert(2, new_node(settings(2)));
    w.turn(2, |_, cx| cx.set_peer_record(id(1), Some(&record(1))));
    ping(&mut w, 2, 1);
    assert_eq!(pongs(&w, 1), 2, "node 2 has no key yet");
}

#[test]
fn tap_shows_the_plaintext_and_wire_size_of_encrypted_packets() {
    let mut w = world(2, Mode::Require, true);
    let now = w.clock();
    w.node(1).tap(now, 1_000);
    ping(&mut w, 1, 2);
    let kept: Vec<_> = w.nodes[&1].tapped(0).filter(|packet| !packet.body.is_empty()).collect();
    assert!(kept.len() == 2 && kept.iter().all(|packet| packet.sealed), "{kept:?}");
    assert_eq!(take_message(&mut Reader::new(&kept[0].body)), Ok(Some(TestMessage::Ping(7))));
    assert!(
        w.sent.iter().any(|sent| sent.2.len() == kept[0].bytes
            && !sent.2.windows(2).any(|two| two == kept[0].body))
    );
}

//! Two nodes that cannot talk: each side says why, with the other's address, and whoever fits or is not there is told of nothing.

use crate::world::*;
use bruit_node::{KeyRing, MAX_HELD, Mismatch, Mode, Node, Now, Output, Seal, Settings};
use bruit_proto::{Class, Nobody, Time, Wall};
use bruit_wire::Envelope;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

static FRESH: AtomicU64 = AtomicU64::new(1_000);

/// Node `i` of this label, with this key or none.
fn node(i: usize, label: &str, key: Option<u8>) -> Settings {
    let open = settings(i).label(label);
    let fresh = Arc::new(|| FRESH.fetch_add(1, Ordering::Relaxed));
    let seal = key.map(|key| Seal { mode: Mode::Require, keys: KeyRing::generate([key; 32]), session: 100 + i as u64, fresh });
    Settings { seal, ..open }
}

/// A key whose id begins as that of key 7, or does not.
fn key_like_7(alike: bool) -> u8 {
    let bits = |key: u8| KeyRing::generate([key; 32]).ids().next().unwrap().0 & 0x1F;
    (8..=255).find(|key| (bits(*key) == bits(7)) == alike).unwrap()
}

fn told(w: &mut World, i: usize) -> Vec<(SocketAddr, Mismatch)> {
    std::iter::from_fn(|| w.node(i).next_mismatch()).collect()
}

/// Node 1 dials node 2 by its address: what each is told.
fn call(one: Settings, two: Settings) -> [Vec<Mismatch>; 2] {
    call_with(one, two, Duration::ZERO)
}

/// Where the first datagrams take longer than a connection, by this much.
fn call_with(one: Settings, two: Settings, longer: Duration) -> [Vec<Mismatch>; 2] {
    let mut w = World::new(0);
    for (i, settings) in [(1, one), (2, two)] {
        w.nodes.insert(i, Node::new(settings, Parrot::default(), Box::new(Nobody)));
        let now = w.clock();
        w.node(i).start(now);
    }
    let contact = w.node(1).contact(at(2));
    w.turn(1, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
    let due = std::mem::take(&mut w.due).into_iter();
    w.due = due.map(|((at, i), due)| ((if matches!(due.1, Due::Packet { .. }) { at + longer } else { at }, i), due)).collect();
    w.run(Duration::from_millis(500));
    assert_eq!(w.node(1).streams(), 0, "nobody waits for a deadline");
    let [here, there] = [told(&mut w, 1), told(&mut w, 2)];
    assert_eq!(w.node(1).mismatch(contact), here.first().map(|x| x.1));
    assert!(here.iter().all(|x| x.0 == at(2)) && there.iter().all(|x| x.0 == at(1)));
    [here, there].map(|told| told.into_iter().map(|x| x.1).collect())
}

#[test]
fn each_side_says_why_the_two_cannot_talk() {
    let (other, alike) = (key_like_7(false), key_like_7(true));
    for (one, two, there) in [
        (("a", Some(7)), ("a", Some(other)), Mismatch::Key),
        (("a", Some(7)), ("a", Some(alike)), Mismatch::LabelOrKey),
        (("a", Some(7)), ("b", Some(7)), Mismatch::LabelOrKey),
        (("a", Some(7)), ("a", None), Mismatch::NoKeyHere),
        (("a", None), ("a", Some(7)), Mismatch::NoKeyThere),
        (("a", None), ("b", None), Mismatch::Label),
        (("a", None), ("", None), Mismatch::Label),
    ] {
        let told = call(node(1, one.0, one.1), node(2, two.0, two.1));
        assert_eq!(told, [vec![Mismatch::HungUp], vec![there]], "{one:?} {two:?}");
    }
}

#[test]
fn who_fits_is_told_of_nothing() {
    for key in [None, Some(7)] {
        assert_eq!(call(node(1, "a", key), node(2, "a", key)), [vec![], vec![]]);
    }
}

/// On the way from a cluster in the open to a sealed one.
#[test]
fn who_seals_as_soon_as_the_other_does_is_not_told_that_they_do_not_fit() {
    let mut one = node(1, "a", Some(7));
    one.seal.iter_mut().for_each(|seal| seal.mode = Mode::Permissive);
    // It is dialled in the open before it has answered that it seals.
    assert_eq!(call_with(one, node(2, "a", Some(7)), 3 * DELAY), [vec![], vec![Mismatch::NoKeyThere]]);
}

#[test]
fn two_of_one_name_hear_of_it() {
    for key in [None, Some(7)] {
        let twin = Settings { id: id(1), ..node(2, "a", key) };
        assert_eq!(call(node(1, "a", key), twin), [vec![Mismatch::Name], vec![Mismatch::Name]]);
    }
}

#[test]
fn what_a_namesake_goes_on_saying_is_not_kept() {
    let now = Now { mono: Time(5_000_000), wall: Wall(5_000) };
    let mut node = Node::new(node(1, "a", None), Parrot::default(), Box::new(Nobody));
    let stream = node.stream_accepted(now, at(2)).unwrap();
    let mut hello = Vec::new();
    Envelope::clear("a", id(1)).hello(id(1), &mut hello);
    node.stream_receive(now, stream, &hello);
    // More than all streams together may hold.
    (0..=MAX_HELD >> 20).for_each(|_| node.stream_receive(now, stream, &vec![1; 1 << 20]));
    assert_eq!((node.counters().dropped().held_full, node.streams()), (0, 1));
    node.stream_sent(now, stream, hello.len());
    node.stream_ended(now, stream);
    assert_eq!((node.next_mismatch(), node.streams()), (Some((at(2), Mismatch::Name)), 0));
}

#[test]
fn a_node_that_dials_itself_knows_it() {
    for key in [None, Some(7)] {
        let now = Now { mono: Time(5_000_000), wall: Wall(5_000) };
        let mut node = Node::new(node(1, "a", key), Parrot::default(), Box::new(Nobody));
        let contact = node.contact(at(1));
        let dialled = node.command(now, |p, cx| p.fetch(cx, contact, 1, Class::Bulk));
        let accepted = node.stream_accepted(now, at(1)).unwrap();
        node.stream_opened(now, dialled);
        while let Some(output) = node.poll() {
            let other = |stream| if stream == dialled { accepted } else { dialled };
            match output {
                Output::Write { stream, bytes } => node.stream_receive(now, other(stream), &bytes),
                Output::Drop { stream } => node.stream_ended(now, other(stream)),
                _ => {}
            }
        }
        assert_eq!(node.mismatch(contact), Some(Mismatch::Itself));
        assert_eq!((node.next_mismatch(), node.streams()), (None, 0), "no trouble to tell of");
    }
}

#[test]
fn whoever_is_not_there_any_more_does_not_fit_badly() {
    let mut w = World::new(0);
    for (i, label) in [(1, "a"), (2, "b")] {
        w.nodes.insert(i, Node::new(node(i, label, None), Parrot::default(), Box::new(Nobody)));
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

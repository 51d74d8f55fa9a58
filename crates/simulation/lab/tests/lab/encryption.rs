//! Encrypted clusters: replayed packets have no effect, nonces never repeat, and encryption can be
//! enabled node by node.

use bruit_events::Filter;
use bruit_lab::cluster::{self, cluster, encryption_config, full_with, join, name};
use bruit_lab::{Links, ProcessStart, World};
use bruit_node::Mode;
use bruit_proto::{Change, Peers};
use bruit_stacks::{CoreConfig, Event, Stack};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The captured packets: sending host, receiving host and bytes.
type Capture = Rc<RefCell<Vec<(u32, u32, Vec<u8>)>>>;

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn start_capture(world: &mut World<Stack>) -> Capture {
    let capture = Capture::default();
    let sink = Rc::clone(&capture);
    world.tap(move |_, from, to, bytes| sink.borrow_mut().push((from, to, bytes.to_vec())));
    capture
}

/// Starts hosts `0..n` and waits for membership to converge.
fn form(world: &mut World<Stack>, n: u32) {
    cluster::form(world, n, seconds(20)).expect("the cluster forms");
}

pub(super) fn send_event(world: &mut World<Stack>, i: u32) {
    world
        .command(i, |stack, cx| stack.event(cx, "deploy", b"v2", Filter::all()))
        .expect("the event is within the size limit");
}

fn delivered(world: &mut World<Stack>) -> usize {
    world.take_events().iter().filter(|t| matches!(t.event, Event::Delivered(_))).count()
}

/// Asserts that no two packets have the same session and counter, which make up the nonce.
fn assert_nonces_are_unique(capture: &Capture) {
    let capture = capture.borrow();
    let pairs: BTreeSet<&[u8]> = capture.iter().map(|x| &x.2[1..15]).collect();
    assert!(
        capture.len() > 100 && pairs.len() == capture.len(),
        "{} pairs in {} packets",
        pairs.len(),
        capture.len()
    );
}

#[test]
fn replayed_packets_have_no_effect_on_running_restarted_or_new_nodes() {
    let mut world = cluster(6, 1, Links::default(), CoreConfig::default(), Some(Mode::Require));
    let capture = start_capture(&mut world);
    form(&mut world, 5);
    (0..5).for_each(|i| send_event(&mut world, i));
    world.run(seconds(5));
    assert_eq!(delivered(&mut world), 25);
    assert!(capture.borrow().iter().all(|x| x.2[0] & 0x80 != 0), "found a plaintext packet");
    assert_nonces_are_unique(&capture);

    let recorded = capture.borrow().clone();
    replay(&mut world, &recorded, 0);
    world.run(seconds(5));
    assert_eq!(world.take_events(), [], "a replayed event was delivered again");
    // Stop all nodes, so that the wiped node and the new node receive only the recording.
    (0..5).for_each(|i| world.kill(i));
    world.wipe(3);
    for i in [3, 5] {
        world.start(i);
        replay(&mut world, &recorded, i);
        world.run(seconds(5));
        assert_eq!(
            (world.take_events(), world.protocol(i).swim().len()),
            (vec![], 0),
            "the replay produced an event or a member"
        );
        let counters = world.node(i).counters();
        assert!(counters.rejections() >= recorded.len() as u64 / 2, "{counters:?}");
    }
}

fn replay(world: &mut World<Stack>, recorded: &[(u32, u32, Vec<u8>)], to: u32) {
    for (from, _, bytes) in recorded {
        let from = world.address(*from);
        world.entry(to, |node, now| node.receive(now, from, bytes));
    }
}

#[test]
fn duplicate_node_gets_name_taken_and_nonces_stay_unique() {
    let config = CoreConfig::default();
    let make = move |start: ProcessStart<'_>| {
        full_with(
            &start,
            &config,
            &name(start.node.min(3)),
            Some(encryption_config(start.seed, Mode::Require)),
            |stack| stack,
        )
    };
    let mut world = World::new(5, 2, Links::default(), make);
    let capture = start_capture(&mut world);
    form(&mut world, 4);
    world.start(4);
    join(&mut world, 4, &[0]);
    world.run(seconds(10));
    let taken: Vec<u32> = world
        .take_events()
        .iter()
        .filter(|t| matches!(t.event, Event::NameTaken))
        .map(|t| t.node)
        .collect();
    assert_eq!(taken, [4]);
    assert_nonces_are_unique(&capture);
}

#[test]
fn rolling_change_from_plaintext_to_required_encryption_loses_nothing() {
    const N: u32 = 6;
    let mut world = cluster(N, 3, Links::default(), CoreConfig::default(), None);
    form(&mut world, N);
    let capture = start_capture(&mut world);
    let mut sent = 0;
    for mode in [Mode::Permissive, Mode::Require] {
        for i in 0..N {
            let encryption =
                encryption_config(world.protocol(i).swim().me().record.session(), mode);
            world.entry(i, |node, _| node.set_encryption("", Some(encryption)));
            for from in 0..N {
                send_event(&mut world, from);
                sent += 1;
                world.run(Duration::from_millis(200));
            }
        }
        world.run(seconds(2));
    }
    world.run(seconds(10));
    let emitted = world.take_events();
    let down = emitted
        .iter()
        .filter(|t| matches!(t.event, Event::Member { change: Change::Down, .. }))
        .count();
    let delivered = emitted.iter().filter(|t| matches!(t.event, Event::Delivered(_))).count();
    assert_eq!((down, delivered), (0, sent * N as usize));
    capture.borrow_mut().clear();
    (0..N).for_each(|i| send_event(&mut world, i));
    world.run(seconds(5));
    assert!(capture.borrow().iter().all(|x| x.2[0] & 0x80 != 0));
    assert_nonces_are_unique(&capture);
}

#[test]
fn flood_of_corrupted_packets_only_increments_counters() {
    let mut world = cluster(4, 4, Links::default(), CoreConfig::default(), Some(Mode::Require));
    let capture = start_capture(&mut world);
    form(&mut world, 4);
    world.take_events();
    let (recorded, from) = (capture.borrow().clone(), world.address(1));
    let before = world.node(0).counters().clone();
    let mut rng = bruit_proto::Rng::seeded(1);
    for n in 0..100_000 {
        // Corrupt one byte of a recorded packet, so that the session and key id are usually valid.
        let (_, _, mut bytes) = recorded[n % recorded.len()].clone();
        let i = rng.below(bytes.len() as u32) as usize;
        bytes[i] ^= 1 + rng.below(255) as u8;
        world.entry(0, |node, now| node.receive(now, from, &bytes));
        if n % 1_000 == 0 {
            world.run(Duration::from_millis(100));
        }
    }
    let after = world.node(0).counters().clone();
    assert!(after.rejections() - before.rejections() >= 100_000);
    world.run(seconds(10));
    send_event(&mut world, 0);
    world.run(seconds(5));
    let emitted = world.take_events();
    let delivered = emitted.iter().filter(|t| matches!(t.event, Event::Delivered(_))).count();
    let quiet = emitted.iter().filter(|t| matches!(t.event, Event::Quiet(_))).count();
    assert_eq!((delivered, quiet), (4, emitted.len() - 4), "{emitted:?}");
}

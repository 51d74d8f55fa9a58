//! Encrypted clusters: replayed packets have no effect, nonces never repeat, and encryption can be
//! enabled node by node.

use crate::harness::bare;
use bruit_cluster::encryption_config;
use bruit_cluster::{Cluster, Process, SECOND, name};
use bruit_node::Mode;
use bruit_proto::{Change, Peers};
use bruit_stacks::Event;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The captured packets: sending host, receiving host and bytes.
type Capture = Rc<RefCell<Vec<(u32, u32, Vec<u8>)>>>;

fn start_capture(cluster: &mut Cluster) -> Capture {
    let capture = Capture::default();
    let sink = Rc::clone(&capture);
    cluster.tap(move |_, from, to, bytes| sink.borrow_mut().push((from, to, bytes.to_vec())));
    capture
}

/// Starts hosts `0..n` and waits for membership to converge.
fn form(cluster: &mut Cluster, n: u32) {
    cluster.form(n, 20 * SECOND).expect("the cluster forms");
}

fn delivered(cluster: &mut Cluster) -> usize {
    cluster.take_events().iter().filter(|t| matches!(t.event, Event::Delivered(_))).count()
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
    let mut cluster = Cluster::builder(6).seed(1).nodes(bare).build();
    let capture = start_capture(&mut cluster);
    form(&mut cluster, 5);
    (0..5).for_each(|i| cluster.send(i, "deploy"));
    cluster.run(5 * SECOND);
    assert_eq!(delivered(&mut cluster), 25);
    assert!(capture.borrow().iter().all(|x| x.2[0] & 0x80 != 0), "found a plaintext packet");
    assert_nonces_are_unique(&capture);

    let recorded = capture.borrow().clone();
    replay(&mut cluster, &recorded, 0);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.take_events(), [], "a replayed event was delivered again");
    // Stop all nodes, so that the wiped node and the new node receive only the recording.
    (0..5).for_each(|i| cluster.kill(i));
    cluster.wipe(3);
    for i in [3, 5] {
        cluster.spawn(i, false);
        replay(&mut cluster, &recorded, i);
        cluster.run(5 * SECOND);
        assert_eq!(
            (cluster.take_events(), cluster.protocol(i).swim().len()),
            (vec![], 0),
            "the replay produced an event or a member"
        );
        let counters = cluster.node(i).counters();
        assert!(counters.rejections() >= recorded.len() as u64 / 2, "{counters:?}");
    }
}

fn replay(cluster: &mut Cluster, recorded: &[(u32, u32, Vec<u8>)], to: u32) {
    for (from, _, bytes) in recorded {
        let from = cluster.address(*from);
        cluster.entry(to, |node, now| node.receive(now, from, bytes));
    }
}

#[test]
fn duplicate_node_gets_name_taken_and_nonces_stay_unique() {
    let node = |mut process: Process| {
        process.name = name(process.host.min(3));
        bare(process)
    };
    let mut cluster = Cluster::builder(5).seed(2).nodes(node).build();
    let capture = start_capture(&mut cluster);
    form(&mut cluster, 4);
    cluster.start(4);
    cluster.run(10 * SECOND);
    let taken: Vec<u32> = cluster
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
    let mut cluster = Cluster::builder(N).seed(3).encrypted(false).nodes(bare).build();
    form(&mut cluster, N);
    let capture = start_capture(&mut cluster);
    let mut sent = 0;
    for mode in [Mode::Permissive, Mode::Require] {
        for i in 0..N {
            let encryption =
                encryption_config(cluster.protocol(i).swim().me().record.session(), mode);
            cluster.entry(i, |node, _| node.set_encryption("", Some(encryption)));
            for from in 0..N {
                cluster.send(from, "deploy");
                sent += 1;
                cluster.run(Duration::from_millis(200));
            }
        }
        cluster.run(2 * SECOND);
    }
    cluster.run(10 * SECOND);
    let emitted = cluster.take_events();
    let down = emitted
        .iter()
        .filter(|t| matches!(t.event, Event::Member { change: Change::Down, .. }))
        .count();
    let delivered = emitted.iter().filter(|t| matches!(t.event, Event::Delivered(_))).count();
    assert_eq!((down, delivered), (0, sent * N as usize));
    capture.borrow_mut().clear();
    (0..N).for_each(|i| cluster.send(i, "deploy"));
    cluster.run(5 * SECOND);
    assert!(capture.borrow().iter().all(|x| x.2[0] & 0x80 != 0));
    assert_nonces_are_unique(&capture);
}

#[test]
fn flood_of_corrupted_packets_only_increments_counters() {
    let mut cluster = Cluster::builder(4).seed(4).nodes(bare).build();
    let capture = start_capture(&mut cluster);
    form(&mut cluster, 4);
    cluster.take_events();
    let (recorded, from) = (capture.borrow().clone(), cluster.address(1));
    let before = cluster.node(0).counters().clone();
    let mut rng = bruit_proto::Rng::seeded(1);
    for n in 0..100_000 {
        // Corrupt one byte of a recorded packet, so that the session and key id are usually valid.
        let (_, _, mut bytes) = recorded[n % recorded.len()].clone();
        let i = rng.below(bytes.len() as u32) as usize;
        bytes[i] ^= 1 + rng.below(255) as u8;
        cluster.entry(0, |node, now| node.receive(now, from, &bytes));
        if n % 1_000 == 0 {
            cluster.run(Duration::from_millis(100));
        }
    }
    let after = cluster.node(0).counters().clone();
    assert!(after.rejections() - before.rejections() >= 100_000);
    cluster.run(10 * SECOND);
    cluster.send(0, "deploy");
    cluster.run(5 * SECOND);
    let emitted = cluster.take_events();
    let delivered = emitted.iter().filter(|t| matches!(t.event, Event::Delivered(_))).count();
    let quiet = emitted.iter().filter(|t| matches!(t.event, Event::Quiet(_))).count();
    assert_eq!((delivered, quiet), (4, emitted.len() - 4), "{emitted:?}");
}

//! Key rotation among library nodes without endpoint state.

use crate::effort;
use crate::nodes::seeded;
use bruit::rotation::{ObstacleReason, Phase};
use bruit::testkit::{Host, KeyRotation, Network, RotationError, for_each_seed, simulate};
use bruit::{Builder, CallError, Encrypt, KeyId, KeyRing, Membership, Node, StartError};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const NAMES: [&str; 3] = ["a", "b", "c"];
const MILLISECOND: Duration = Duration::from_millis(1);

fn old_key() -> KeyRing {
    KeyRing::generate([7; 32])
}

fn builder(name: &str) -> Builder {
    seeded(name).keys(old_key()).data_dir("data")
}

async fn start(network: &Network, name: &str) -> Node {
    network.host(name).run(builder(name).key_rotation().start()).await.unwrap()
}

async fn start_all(network: &Network, names: &[&str]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(start(network, name).await);
    }
    sleep(Duration::from_secs(3)).await;
    nodes
}

async fn key_ids(nodes: &[Node]) -> Vec<Vec<KeyId>> {
    let mut ids = Vec::new();
    for node in nodes {
        ids.push(node.key_ids().await.unwrap());
    }
    ids
}

async fn assert_all_have_only(nodes: &[Node], key: &KeyRing) {
    assert_eq!(key_ids(nodes).await, vec![[key.primary_id()]; nodes.len()]);
}

async fn assert_none_is_locked_out(nodes: &[Node]) {
    let ids = key_ids(nodes).await;
    assert!(ids.iter().all(|own| ids.iter().all(|other| other.contains(&own[0]))), "{ids:?}");
}

/// Returns how many of the steps install, use and retire of the first rotation a node has taken.
fn progress(node: &Node) -> u8 {
    let keys = node.key_status().unwrap().keys;
    match keys.iter().position(|id| *id == old_key().primary_id()) {
        Some(0) => u8::from(keys.len() > 1),
        Some(_) => 2,
        None => 3,
    }
}

/// Runs a rotation on a new cluster, and interrupts it after `duration`. Returns the nodes, and the
/// times at which they have changed their keys.
async fn rotate_for(network: &Network, duration: Duration) -> (Vec<Node>, BTreeSet<Duration>) {
    let nodes = start_all(network, &NAMES).await;
    let mut changes = BTreeSet::new();
    let start = network.elapsed();
    let observe = async {
        while network.elapsed() - start < duration {
            let before: u8 = nodes.iter().map(progress).sum();
            sleep(MILLISECOND).await;
            if nodes.iter().map(progress).sum::<u8>() != before {
                changes.insert(network.elapsed() - start);
            }
        }
    };
    let mut rotation = KeyRotation::new(&nodes[0]);
    tokio::select! {
        biased;
        () = observe => {}
        key = rotation.finish() => drop(key.unwrap()),
    }
    (nodes, changes)
}

/// A run without faults shows when the members write. The same seed is then replayed with a fault
/// in each millisecond of each write.
#[test]
fn no_member_is_locked_out_by_a_crash_or_a_power_cut_at_any_step() {
    let seed = std::env::var("BRUIT_SEED").map_or(1, |seed| seed.parse().unwrap());
    let changes = simulate(seed, async |network| rotate_for(&network, Duration::MAX).await.1);
    let around = |change: &Duration| [0, 1, 2, 3, 4].map(|before| *change - MILLISECOND * before);
    let after_crash = RefCell::new(BTreeSet::new());
    let after_power_cut = RefCell::new(BTreeSet::new());
    let times: BTreeSet<_> = changes.iter().flat_map(around).collect();
    for time in times.into_iter().step_by(effort::sample_or(11, 1)) {
        for crashes_first in [false, true] {
            for_each_seed([seed], async |network| {
                println!("fault after {time:?}, crash first: {crashes_first}");
                let mut nodes = rotate_for(&network, time).await.0;
                if crashes_first {
                    let found = restart_all(&network, &mut nodes, Host::crash).await;
                    after_crash.borrow_mut().extend(found);
                }
                let found = restart_all(&network, &mut nodes, Host::cut_power).await;
                after_power_cut.borrow_mut().extend(found);
                finish_anywhere(&network, &nodes).await;
            });
        }
    }
    if effort::is_exhaustive() {
        // Each of the nine writes was interrupted between its rename and its sync.
        assert_eq!(after_crash.borrow().len(), 9, "{after_crash:?}");
        assert!(after_power_cut.borrow().len() < 9, "a power cut must undo a rename");
    }
}

/// Restarts all nodes after a fault, and checks that none has lost a step that it had reported.
/// Returns the unreported steps that they have found on disk.
async fn restart_all(
    network: &Network,
    nodes: &mut [Node],
    fault: impl AsyncFn(&Host),
) -> Vec<(&'static str, u8)> {
    for name in NAMES {
        fault(&network.host(name)).await;
    }
    let mut found = Vec::new();
    for (node, name) in nodes.iter_mut().zip(NAMES) {
        let reported = progress(node);
        *node = start(network, name).await;
        assert!(progress(node) >= reported, "{name} has lost step {reported}");
        if progress(node) > reported {
            found.push((name, progress(node)));
        }
    }
    assert_none_is_locked_out(nodes).await;
    found
}

async fn finish_anywhere(network: &Network, nodes: &[Node]) {
    let mut rotation = KeyRotation::new(&nodes[network.random(3) as usize]);
    loop {
        match rotation.finish().await {
            Ok(key) => return assert_all_have_only(nodes, &key).await,
            Err(error) => println!("{error}"),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn concurrent_rotations_survive_packet_loss_and_restarts() {
    for_each_seed(effort::sample(0..4), async |network| {
        let mut nodes = start_all(&network, &NAMES).await;
        network.set_packet_loss(0.02);
        for _ in 0..6 {
            let [mut first, mut second] =
                [(); 2].map(|()| KeyRotation::new(&nodes[network.random(3) as usize]));
            let fault = async {
                sleep(MILLISECOND * network.random(1 << network.random(12))).await;
                let index = network.random(3) as usize;
                let host = network.host(NAMES[index]);
                if network.random(2) == 0 {
                    host.crash().await
                } else {
                    host.cut_power().await
                }
                nodes[index] = start(&network, NAMES[index]).await;
                assert_none_is_locked_out(&nodes).await;
            };
            _ = tokio::join!(first.finish(), second.finish(), fault);
            assert_none_is_locked_out(&nodes).await;
        }
        finish_anywhere(&network, &nodes).await;
    });
}

#[test]
fn a_rotation_reaches_more_members_than_it_asks_at_once() {
    for_each_seed([1], async |network| {
        let mut nodes = start_all(&network, &["a"]).await;
        for number in 0..34 {
            nodes.push(start(&network, &format!("n{number}")).await);
        }
        sleep(Duration::from_secs(2)).await;
        assert_all_have_only(&nodes, &KeyRotation::new(&nodes[0]).finish().await.unwrap()).await;
    });
}

#[test]
fn the_inbox_receives_the_messages_of_the_program_and_no_others() {
    for_each_seed(effort::sample(0..3), async |network| {
        let nodes = start_all(&network, &["a", "b"]).await;
        let mut inboxes: Vec<_> = nodes.iter().map(Node::inbox).collect();
        let mut rotation = KeyRotation::new(&nodes[0]);
        while rotation.step().await.unwrap() != Phase::Done {
            nodes[0].send_to("b".into(), b"work").await.unwrap();
            nodes[1].send_to("a".into(), b"work").await.unwrap();
            for inbox in &mut inboxes {
                assert_eq!(inbox.try_next().unwrap().payload, b"work");
                assert_eq!(inbox.try_next(), None);
            }
        }
        let key = rotation.finish().await.unwrap().print();
        assert!(!format!("{rotation:?}").contains(key.lines().last().unwrap()));
    });
}

#[test]
fn an_outdated_configured_key_is_reported_and_never_used_again() {
    for_each_seed([1], async |network| {
        let is_outdated = |node: &Node| node.key_status().unwrap().is_configured_key_outdated;
        let mut nodes = start_all(&network, &["a", "b"]).await;
        assert!(!is_outdated(&nodes[1]));
        let new = KeyRotation::new(&nodes[0]).finish().await.unwrap();

        // Dropping the node must free its port and its data directory.
        nodes.pop();
        sleep(Duration::from_secs(1)).await;
        let restart = builder("b").key_rotation().start_with(is_outdated);
        let (b, was_outdated) = network.host("b").run(restart).await.unwrap();
        assert!(was_outdated);
        b.wait_for_cluster(Duration::from_secs(10)).await.unwrap();
        assert!(b.metrics().await.unwrap().contains("\nbruit_key_file_outdated 1\n"));

        for (configured, expected) in [(new.clone(), false), (old_key(), true)] {
            b.set_encryption(Encrypt::Require, Some(configured)).await.unwrap();
            assert_eq!(b.key_ids().await.unwrap(), [new.primary_id()]);
            assert_eq!(is_outdated(&b), expected);
        }
        assert!(matches!(b.set_encryption(Encrypt::Permissive, None).await, Err(CallError::NoKey)));
        KeyRotation::new(&b).finish().await.unwrap();
    });
}

#[test]
fn keys_that_are_set_through_the_handle_are_those_of_the_next_rotation() {
    for_each_seed([1], async |network| {
        let node = start(&network, "a").await;
        node.wait_for_cluster(Duration::from_secs(60)).await.unwrap();
        let new = KeyRing::generate([8; 32]);
        node.handle().set_encryption(Encrypt::Require, Some(new.clone())).await.unwrap();
        assert_eq!(node.key_status().unwrap().keys, [new.primary_id()]);
        KeyRotation::new(&node).step().await.unwrap();
        assert!(!node.key_ids().await.unwrap().contains(&old_key().primary_id()));
    });
}

#[test]
fn a_stop_during_a_write_unlocks_the_data_directory() {
    for_each_seed([1], async |network| {
        let node = start(&network, "a").await;
        node.wait_for_cluster(Duration::from_secs(60)).await.unwrap();
        timeout(MILLISECOND, KeyRotation::new(&node).step()).await.unwrap_err();
        node.stop().await;
        assert_eq!(progress(&start(&network, "a").await), 1);
    });
}

#[test]
fn a_member_that_takes_no_part_is_named_at_once_and_nothing_changes() {
    for other in [builder("c"), builder("c").key_rotation().encrypt(Encrypt::Permissive)] {
        for_each_seed([1], async |network| {
            let mut nodes = start_all(&network, &["a", "b"]).await;
            nodes.push(network.host("c").run(other.clone().start()).await.unwrap());
            let mut inbox = nodes[2].inbox();
            sleep(Duration::from_secs(3)).await;
            for node in &nodes {
                let outcome = timeout(MILLISECOND * 100, KeyRotation::new(node).finish()).await;
                let Ok(Err(RotationError::Blocked(obstacles))) = outcome else {
                    panic!("{outcome:?}")
                };
                let [only] = &obstacles[..] else { panic!("{obstacles:?}") };
                assert_eq!((&*only.node, only.reason), ("c", ObstacleReason::Unsupported));
                assert!(only.detail.contains("`Builder::key_rotation`"), "{only}");
            }
            assert_all_have_only(&nodes, &old_key()).await;
            assert_eq!(inbox.try_next(), None);
        });
    }
}

#[cfg(feature = "state")]
#[test]
fn an_unreachable_member_without_endpoint_state_is_not_called_unsupported() {
    for_each_seed(effort::sample(1..4), async |network| {
        let with_state = builder("a").key_rotation().state(bruit::StateConfig::default());
        let a = network.host("a").run(with_state.start()).await.unwrap();
        let others = start_all(&network, &["b", "c"]).await;
        sleep(Duration::from_secs(10)).await;
        others[1].stop().await;
        let outcome = KeyRotation::new(&a).step().await;
        let Err(RotationError::Blocked(obstacles)) = outcome else { panic!("{outcome:?}") };
        let [only] = &obstacles[..] else { panic!("{obstacles:?}") };
        assert_eq!(&*only.node, "c");
        assert_ne!(only.reason, ObstacleReason::Unsupported);
    });
}

#[test]
fn opting_in_needs_a_data_directory_a_key_and_full_membership() {
    for_each_seed([1], async |network| {
        for (builder, remedy) in [
            (Node::bind("127.0.0.1:0").keys(old_key()), "`Builder::data_dir`"),
            (Node::bind("127.0.0.1:0").data_dir("data"), "`Builder::key_file`"),
            (builder("a").encrypt(Encrypt::Off), "`Encrypt::Off`"),
            (builder("a").membership(Membership::Partial), "full membership"),
        ] {
            let started = network.host("a").run(builder.key_rotation().start()).await;
            let error = started.unwrap_err().to_string();
            assert!(error.starts_with("key rotation") && error.contains(remedy), "{error}");
        }
    });
}

#[cfg(unix)]
#[tokio::test]
async fn the_stored_ring_is_private_and_a_start_does_not_change_it() {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    let directory = std::env::temp_dir().join(format!("bruit-rotation-{}", std::process::id()));
    let file = directory.join("keyring");
    let builder =
        Node::bind("127.0.0.1:0").name("a").keys(old_key()).data_dir(&directory).key_rotation();
    let node = builder.clone().start().await.unwrap();
    fs::write(directory.join("keyring.new"), "readable by all").unwrap();
    assert_eq!(KeyRotation::new(&node).step().await, Ok(Phase::Install));
    let keys = node.key_ids().await.unwrap();
    node.stop().await;
    let written = fs::metadata(&file).unwrap();
    assert_eq!(written.mode() & 0o777, 0o600);

    let node = builder.clone().start().await.unwrap();
    assert_eq!(node.key_ids().await.unwrap(), keys);
    node.stop().await;
    assert_eq!(fs::metadata(&file).unwrap().ino(), written.ino());

    fs::write(&file, "damaged").unwrap();
    assert!(matches!(builder.start().await, Err(StartError::StoredKeys { .. })));
    fs::remove_dir_all(directory).unwrap();
}

//! The database outlives the machines of its cluster: joiners that bring a database along, and the
//! leave of the last copy.

use bruit_cluster::{Cluster, Leave, MS, Process, SECOND};
use bruit_proto::{Duration, Reader, Restored, Wire};
use bruit_stacks::Stack;
use bruit_stacks::kv::{self, Ack, Awaiting, Mutation, Refused, SyncState};
use std::ops::Range;
use std::sync::Arc;

/// The host on which images are built.
const BUILDER: u32 = 30;
/// The time after which a database no longer merges automatically.
const AGEING: Duration = Duration::from_secs(70);
const TOMBSTONE_TIME: Duration = Duration::from_secs(600);

/// What the smoke test of an image has left in its database.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Image {
    Empty,
    Tombstone,
    Value,
}

fn agent(mut process: Process) -> Stack {
    Arc::make_mut(&mut process.config.swim).tombstone = TOMBSTONE_TIME;
    process.agent(|_| {})
}

/// Builds an agent that finds its log as an earlier release has written it.
fn agent_with_old_log(mut process: Process) -> Stack {
    let rows = std::mem::take(&mut process.restored).into_rows().map(|(key, mut value)| {
        if key == [Stack::KV_KEY_PREFIX, b'o'] {
            value.truncate(kv::Origin::decode(&mut Reader::new(&value)).unwrap().size());
        }
        (key, value)
    });
    process.restored = Restored::new(rows.collect());
    agent(process)
}

/// Writes a key as a client does, which asks for a second copy, and runs for a second.
fn put(cluster: &mut Cluster, node: u32, key: &str, value: &str) {
    let value = Some(value.into());
    let mutation = Mutation { key: key.into(), value, ttl: None, only_if: None };
    let ack = Some(Ack { nodes: 2, within: SECOND });
    cluster.write(node, &[mutation], ack);
    cluster.run(SECOND);
}

/// Returns a cluster of `size` agents with an empty database, among further hosts.
fn empty(size: u32, seed: u64) -> Cluster {
    let mut cluster =
        Cluster::builder(BUILDER + 1).seed(seed).encrypted(false).nodes(agent).build();
    form(&mut cluster, 0..size);
    cluster
}

/// Returns a cluster that has an established database with the key `k`.
fn established(size: u32, seed: u64) -> Cluster {
    let mut cluster = empty(size, seed);
    put(&mut cluster, 0, "k", "precious");
    cluster.run(AGEING);
    cluster
}

fn form(cluster: &mut Cluster, nodes: Range<u32>) {
    cluster.start_all(nodes.clone(), nodes.start);
    cluster.until_ready(nodes);
}

fn start_copy(cluster: &mut Cluster, node: u32, source: u32, seeds: Range<u32>) {
    *cluster.disk(node) = cluster.disk(source).clone();
    cluster.start_with(node, seeds);
}

/// Builds an image whose smoke test uses the same key as the cluster.
fn build(cluster: &mut Cluster, image: Image) {
    form(cluster, BUILDER..BUILDER + 1);
    if image != Image::Empty {
        put(cluster, BUILDER, "k", "smoke");
    }
    if image == Image::Tombstone {
        cluster.delete(BUILDER, "k").run(SECOND);
    }
    assert!(cluster.leave([BUILDER], Leave::Command));
    cluster.run(AGEING);
}

fn awaiting(cluster: &Cluster, node: u32) -> Option<Awaiting> {
    cluster.kv(node).sync_status(cluster.monotonic(node)).awaiting
}

/// Checks throughout twenty seconds that some nodes are ready, and others are not.
#[track_caller]
fn watch(cluster: &mut Cluster, ready: Range<u32>, unready: Range<u32>) {
    for _ in 0..4000 {
        assert_eq!(ready.clone().find(|i| !cluster.is_ready(*i)), None, "a member is not ready");
        assert_eq!(unready.clone().find(|i| cluster.is_ready(*i)), None, "a stray node is ready");
        cluster.run(5 * MS);
    }
}

fn merge(cluster: &mut Cluster, node: u32) {
    cluster.command(node, |stack, cx| stack.merge_kv(cx));
    cluster.run(20 * SECOND);
}

#[test]
fn a_rolling_replacement_from_an_image_without_values_keeps_the_database() {
    for image in [Image::Empty, Image::Tombstone] {
        for has_old_log in [false, true] {
            let mut cluster = established(3, 1);
            build(&mut cluster, image);
            cluster.set_nodes(if has_old_log { agent_with_old_log } else { agent });
            for old in 0..3 {
                let new = old + 3;
                start_copy(&mut cluster, new, BUILDER, old..new);
                assert_eq!(cluster.kv(new).get("k"), Err(Refused::ReplicaUnavailable));
                cluster.until_ready([new]);
                assert_eq!(cluster.get(new, "k"), Some("precious"));
                assert!(cluster.leave([old], Leave::Command));
            }
            cluster.run(10 * SECOND);
            assert!((3..6).all(|node| cluster.get(node, "k") == Some("precious")
                && cluster.kv(node).table().lost().len() == 0));
        }
    }
}

#[test]
fn a_crash_while_an_image_gives_way_neither_serves_nor_spreads_its_tombstones() {
    let mut cluster = established(2, 2);
    build(&mut cluster, Image::Tombstone);
    for node in 2..14 {
        start_copy(&mut cluster, node, BUILDER, 0..2);
        cluster.poll(MS / 4, 10 * SECOND, |cluster| cluster.kv(node).id() != 0).unwrap();
        cluster.run(MS / 2 * (node - 2));
        cluster.kill(node);
        cluster.start_with(node, 0..2);
        assert_ne!(cluster.kv(node).get("k"), Ok(None));
        cluster.until_ready([node]);
        assert!(cluster.leave([node], Leave::Command));
        assert_eq!(cluster.get(0, "k"), Some("precious"));
    }
}

#[test]
fn a_database_without_values_resumes_only_under_its_own_name() {
    let mut cluster = established(1, 3);
    cluster.delete(0, "k").run(SECOND);
    let id = cluster.kv(0).id();
    for _ in 0..2 {
        cluster.kill(0);
        cluster.start_with(0, []);
        cluster.run(SECOND);
        assert_eq!(cluster.kv(0).state(), SyncState::Discovering);
    }
    start_copy(&mut cluster, 1, 0, 0..0);
    cluster.until_ready(0..2);
    assert_eq!((cluster.kv(0).id(), cluster.kv(0).table().tombstones()), (id, 1));
    assert_ne!(cluster.kv(1).id(), id);
}

#[test]
fn databases_without_values_give_way_after_they_have_served() {
    for is_called in [false, true] {
        let mut cluster = established(2, 4);
        build(&mut cluster, Image::Tombstone);
        start_copy(&mut cluster, 2, BUILDER, 2..4);
        start_copy(&mut cluster, 3, BUILDER, 2..4);
        cluster.start_with(BUILDER, []);
        cluster.run(AGEING);
        for node in [2, BUILDER] {
            assert!(cluster.is_ready(node));
            if is_called {
                cluster.join(0, &[node])
            } else {
                cluster.join(node, &[0])
            }
            watch(&mut cluster, 0..2, 0..0);
        }
        assert!(
            [0, 1, 2, 3, BUILDER].iter().all(|node| cluster.get(*node, "k") == Some("precious"))
        );
    }
}

#[test]
fn machines_from_an_image_with_values_are_not_ready_until_a_merge() {
    for (seed, (size, end)) in (0..).zip([(1, 2), (1, 4), (3, 4), (3, 6), (2, 14), (2, 5)]) {
        let mut cluster = established(size, seed);
        build(&mut cluster, Image::Value);
        cluster.set_nodes(if seed == 5 { agent_with_old_log } else { agent });
        for node in size..end {
            start_copy(&mut cluster, node, BUILDER, 0..end);
        }
        cluster.set_nodes(agent);
        watch(&mut cluster, 0..size, size..end);
        assert!((size..end).all(|node| awaiting(&cluster, node) == Some(Awaiting::Merge)));

        // Restarts change neither side, and nodes that join through a stray one get the cluster's
        // database.
        for node in [0, size] {
            cluster.kill(node);
            cluster.start_with(node, 0..end);
            watch(&mut cluster, 0..0, size..end);
        }
        cluster.start_with(end, size..end);
        start_copy(&mut cluster, end + 1, 0, size..end);
        watch(&mut cluster, 0..size, size..end);
        cluster.until_ready(end..end + 2);
        assert_eq!(cluster.get(end, "k"), Some("precious"));

        merge(&mut cluster, if seed % 2 == 0 { 0 } else { size });
        cluster.until_ready(0..end + 2);
        assert!((0..end + 2).all(|node| cluster.kv(node).id() == cluster.kv(0).id()));
    }
}

#[test]
fn an_older_image_displaces_neither_a_young_nor_an_empty_database() {
    for has_value in [false, true] {
        let mut cluster = empty(0, 5);
        build(&mut cluster, Image::Value);
        form(&mut cluster, 0..3);
        if has_value {
            put(&mut cluster, 0, "k", "precious");
        }
        let id = cluster.kv(0).id();
        start_copy(&mut cluster, 3, BUILDER, 0..3);
        watch(&mut cluster, 0..3, 0..0);
        assert_eq!(cluster.kv(0).id(), id);
        assert_eq!(cluster.get(0, "k"), Some(if has_value { "precious" } else { "smoke" }));
        assert_eq!(cluster.is_ready(3), !has_value);
    }
}

#[test]
fn a_cluster_forms_from_an_image_with_values() {
    let mut cluster = empty(0, 6);
    build(&mut cluster, Image::Value);
    start_copy(&mut cluster, 0, BUILDER, 0..3);
    start_copy(&mut cluster, 1, BUILDER, 0..3);
    cluster.start_with(2, 0..3);
    cluster.until_ready(0..3);
    assert_eq!(cluster.get(2, "k"), Some("smoke"));
    put(&mut cluster, 2, "k", "precious");
    cluster.kill(1);
    cluster.run(AGEING);
    start_copy(&mut cluster, 3, BUILDER, 0..3);
    cluster.until_ready(3..4);
    assert_eq!(cluster.get(3, "k"), Some("precious"));
}

#[test]
fn a_single_node_that_joins_with_its_own_values_is_not_ready() {
    for size in [1, 3] {
        for restarts in [false, true] {
            let mut cluster = established(size, 7);
            form(&mut cluster, 3..4);
            put(&mut cluster, 3, "own", "1");
            cluster.run(AGEING);
            if restarts {
                cluster.kill(3);
                cluster.start_with(3, 0..1);
            } else {
                cluster.join(3, &[0]);
                cluster.run(50 * MS);
            }
            watch(&mut cluster, 0..size, 3..4);
            merge(&mut cluster, 3);
            assert!(cluster.is_ready(3) && cluster.get(0, "own").is_some());
        }
    }
}

#[test]
fn the_clone_of_another_clusters_member_is_not_ready() {
    let mut cluster = established(2, 8);
    form(&mut cluster, 10..12);
    put(&mut cluster, 10, "k", "staging");
    assert!(cluster.leave(10..11, Leave::Command) && cluster.leave(11..12, Leave::Command));
    cluster.run(AGEING);
    start_copy(&mut cluster, 2, 11, 0..4);
    start_copy(&mut cluster, 3, 11, 0..4);
    watch(&mut cluster, 0..2, 2..4);
}

#[test]
fn stray_nodes_do_not_inherit_the_cluster() {
    let mut cluster = established(2, 9);
    build(&mut cluster, Image::Value);
    start_copy(&mut cluster, 2, BUILDER, 0..4);
    start_copy(&mut cluster, 3, BUILDER, 0..4);
    watch(&mut cluster, 0..2, 2..4);
    assert!(cluster.leave(0..1, Leave::Command));
    assert!(!cluster.leave(1..2, Leave::Command));
    cluster.kill(1);
    cluster.run(2 * TOMBSTONE_TIME);
    cluster.kill(2);
    cluster.start_with(2, 0..4);
    watch(&mut cluster, 0..0, 2..4);
    assert_eq!(awaiting(&cluster, 2), Some(Awaiting::FailedMembers));
    cluster.force_leave(2, 1, false);
    cluster.until_ready(2..4);
}

/// Returns a cluster of three, whose last member has failed before a write that the other two have
/// stored.
fn with_outdated_member(seed: u64) -> Cluster {
    let mut cluster = established(3, seed);
    cluster.kill(2);
    put(&mut cluster, 0, "late", "1");
    cluster.run(AGEING);
    cluster
}

#[test]
fn two_members_cannot_leave_with_a_write_that_the_dead_third_lacks() {
    for is_simultaneous in [false, true] {
        let mut cluster = with_outdated_member(10);
        if is_simultaneous {
            assert!(!cluster.leave(0..2, Leave::Command));
        } else {
            assert!(cluster.leave(0..1, Leave::Command) && !cluster.leave(1..2, Leave::Command));
        }
        let last = u32::from(cluster.is_up(1));
        cluster.kill(last);
        cluster.start_with(last, 0..3);
        assert!(!cluster.leave([last], Leave::Command), "a restart changes nothing");
        cluster.start_with(2, 0..3);
        cluster.until_ready(2..3);
        assert!(cluster.leave([last], Leave::Command));
        assert_eq!(cluster.get(2, "late"), Some("1"));
    }
}

#[test]
fn the_last_copy_waits_for_a_dead_member_that_it_never_met_however_old() {
    for age in [Duration::ZERO, 2 * TOMBSTONE_TIME] {
        let mut cluster = with_outdated_member(11);
        cluster.run(age);
        cluster.start_with(3, 0..2);
        cluster.until_ready(3..4);
        assert!(cluster.leave(0..2, Leave::Command));
        assert!(!cluster.leave(3..4, Leave::Command));
        cluster.force_leave(3, 2, false);
        assert!(cluster.leave(3..4, Leave::Command));
    }
}

#[test]
fn the_last_copy_waits_for_a_replica_that_is_still_copying() {
    let mut cluster = established(1, 12);
    cluster.disk(1).set_full(true);
    cluster.start_with(1, 0..1);
    cluster.run(5 * MS);
    assert!(!cluster.leave(0..1, Leave::Command));
    cluster.disk(1).set_full(false);
    assert!(cluster.leave(0..1, Leave::Command));
    assert_eq!(cluster.get(1, "k"), Some("precious"));
}

#[test]
fn a_healthy_cluster_shuts_down_in_turn_or_at_once() {
    for (seed, size) in (0..).zip([1, 2, 3, 3, 5, 5, 12, 24]) {
        let mut cluster = empty(size, seed);
        put(&mut cluster, 0, "k", "precious");
        assert!(cluster.leave(0..size, Leave::Command), "{size} nodes at once");
        form(&mut cluster, 0..size);
        cluster.run(10 * SECOND);
        assert!(
            (0..size).all(|node| cluster.leave([node], Leave::Command)),
            "{size} nodes in turn"
        );
    }
}

#[test]
fn the_mutants_switch_the_rules_off() {
    let mut cluster = with_outdated_member(13);
    build(&mut cluster, Image::Value);
    bruit_proto::plant("joiner with a stray database is ready");
    start_copy(&mut cluster, 3, BUILDER, 0..2);
    cluster.until_ready(3..4);
    bruit_proto::plant("last copy leaves while a replica lacks its data");
    assert!(cluster.leave(0..1, Leave::Command) && cluster.leave(1..2, Leave::Command));
    bruit_proto::plant("");
}

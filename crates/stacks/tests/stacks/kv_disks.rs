//! Acknowledgements and leaves in clusters where only some agents have a disk.

use bruit_cluster::{Cluster, Leave, MS, Process, SECOND, name};
use bruit_proto::{Duration, plant};
use bruit_sim::PathFault;
use bruit_stacks::kv::SyncState;
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Phase};

/// Starts `size` agents, of which the first `disks` have a disk.
fn with_disks(size: u32, disks: u32, seed: u64) -> Cluster {
    let agent = move |mut process: Process| {
        process.kv.disk = process.host < disks;
        process.agent(|_| {})
    };
    let mut cluster = Cluster::builder(size).seed(seed).nodes(agent).build();
    cluster.start_all(0..size, 0);
    cluster.until(0..size, 20 * SECOND, |cluster, i| {
        let kv = cluster.kv(i);
        kv.state() == SyncState::Synced && kv.replicas().len() + 1 == size as usize
    });
    cluster
}

/// Returns the copies on disk and in memory, whether they suffice, and the time taken.
fn put(cluster: &mut Cluster, i: u32, nodes: u32) -> ((u32, u32, bool), Duration) {
    let (ack, took) = cluster.put_with_ack(i, "key", "v", nodes);
    ((ack.disks, ack.memories, ack.is_done), took)
}

/// Returns whether the handover succeeds, and the time taken.
fn hand_over(cluster: &mut Cluster, i: u32, cause: Leave) -> (bool, Duration) {
    cluster.begin_leave(i, cause);
    let took = cluster.until([i], 10 * SECOND, |cluster, i| cluster.phase(i) != Phase::HandingOver);
    (!cluster.protocol(i).lifecycle().status().handover_failed, took)
}

#[test]
fn a_writer_with_a_disk_counts_only_disks() {
    let mut cluster = with_disks(4, 2, 1);
    assert_eq!(put(&mut cluster, 0, 2).0, (2, 0, true));
    assert_eq!(put(&mut cluster, 0, 3).0, (2, 0, false));
    assert_eq!(put(&mut cluster, 3, 4).0, (2, 2, true));
}

#[test]
fn a_writer_without_a_disk_needs_the_listed_disks_until_they_are_pruned() {
    let mut cluster = with_disks(5, 2, 1);
    for nodes in [1, 2, 3] {
        let ((disks, memories, is_done), _) = put(&mut cluster, 4, nodes);
        assert!(is_done && disks >= nodes.min(2) && disks + memories >= nodes, "{nodes}");
    }
    cluster.kill(0);
    assert!(hand_over(&mut cluster, 1, Leave::Signal).0);
    cluster.run(30 * SECOND);
    cluster.stop(1);
    assert_eq!(put(&mut cluster, 4, 2).0, (0, 3, false));
    plant("memory counts while disks are down");
    assert!(put(&mut cluster, 4, 2).0.2);
    plant("");

    for (pruned, is_done) in [(0, false), (1, true)] {
        cluster.command(2, |stack, cx| stack.force_leave(cx, &name(pruned), true)).unwrap();
        cluster.run(5 * SECOND);
        assert_eq!(put(&mut cluster, 4, 2).0.2, is_done);
    }
}

#[test]
fn a_disk_that_stopped_hours_ago_still_counts_after_a_rolling_restart() {
    for (mutant, has_left) in [("", false), ("", true), ("joiner forgets stopped disks", false)] {
        plant(mutant);
        let mut cluster = with_disks(3, 1, 1);
        assert!(
            put(&mut cluster, 2, 2).0.2
                && (!has_left || hand_over(&mut cluster, 0, Leave::Signal).0)
        );
        cluster.run(SECOND);
        cluster.kill(0);
        cluster.run(7_200 * SECOND);
        for (restarted, seed) in [(1, 2), (2, 1)] {
            cluster.stop(restarted);
            cluster.wipe(restarted);
            cluster.start_with(restarted, [seed]);
            cluster.run(10 * SECOND);
        }
        assert_eq!(put(&mut cluster, 2, 2).0.2, !mutant.is_empty(), "left: {has_left}");
        cluster.force_leave(1, 0, true);
        cluster.run(5 * SECOND);
        assert!(put(&mut cluster, 2, 2).0.2, "left: {has_left}");
    }
}

#[test]
fn a_writer_without_a_disk_asks_the_few_disks_of_a_large_cluster_at_once() {
    let (copies, took) = put(&mut with_disks(60, 3, 2), 59, 3);
    assert!(copies.0 == 3 && copies.2 && took < 150 * MS, "{copies:?} after {took:?}");
}

#[test]
fn a_writer_finds_the_few_disks_of_a_large_cluster_and_remembers_them() {
    let mut cluster = with_disks(crate::effort::sample_or(100, 400), 3, 2);
    let (copies, took) = put(&mut cluster, 0, 3);
    assert!(copies == (3, 0, true) && took < SECOND, "{copies:?} after {took:?}");
    // A simulated disk takes up to 100 ms, and a search two retries of 100 ms each.
    let (copies, took) = put(&mut cluster, 0, 3);
    assert!(copies == (3, 0, true) && took < 150 * MS, "{copies:?} after {took:?}");
}

#[test]
fn a_write_reaches_a_replica_that_it_needs_although_udp_is_blocked_between_the_two() {
    for (disks, nodes) in [(2, 2), (4, 4)] {
        let mut cluster = with_disks(4, disks, 7);
        cluster.run(30 * SECOND);
        cluster.break_paths(0, &[1], PathFault::Udp);
        assert_eq!(put(&mut cluster, 0, nodes).0, (nodes, 0, true));
    }
}

#[test]
fn a_leave_finds_the_only_other_disk() {
    for (seed, cause) in [(3, Leave::Command), (4, Leave::Signal)] {
        let mut cluster = with_disks(100, 2, seed);
        cluster.partition(&[1]);
        put(&mut cluster, 1, 1);
        cluster.heal();
        let (is_done, took) = hand_over(&mut cluster, 1, cause);
        assert!(is_done && took < 2 * SECOND, "{is_done} after {took:?}");
        assert_eq!(cluster.kv(0).table().len(), 1);
    }
}

#[test]
fn the_last_disk_leaves_only_after_a_signal() {
    let mut cluster = with_disks(4, 1, 5);
    put(&mut cluster, 0, 1);
    assert!(!hand_over(&mut cluster, 0, Leave::Command).0);
    assert!(cluster.kv(0).links().is_last_disk());

    let mut cluster = with_disks(4, 1, 5);
    put(&mut cluster, 0, 1);
    let (is_done, took) = hand_over(&mut cluster, 0, Leave::Signal);
    assert!(is_done && took < SECOND, "{is_done} after {took:?}");
}

#[test]
fn after_a_signal_memory_takes_the_data_that_a_full_disk_cannot() {
    let mut cluster = with_disks(3, 2, 6);
    assert_eq!(put(&mut cluster, 0, 2).0, (2, 0, true));
    cluster.disk(1).set_full(true);
    put(&mut cluster, 0, 1);
    let (is_done, took) = hand_over(&mut cluster, 0, Leave::Signal);
    assert!(is_done && took >= DEFAULT_HANDOVER_TIMEOUT / 2, "{is_done} after {took:?}");
}

//! Acknowledgements and leaves in clusters where only some agents have a disk.

use crate::cluster::world::{self, Hosts, until};
use crate::cluster::{MS, SECOND};
use bruit_proto::{Duration, plant};
use bruit_sim::{PathFault, World, name};
use bruit_stacks::Stack;
use bruit_stacks::history::Operation;
use bruit_stacks::kv::{self, Ack, Mutation, SyncState};
use bruit_stacks::lifecycle::{self, DEFAULT_HANDOVER_TIMEOUT, Departure, Phase};
use bruit_stacks::parts::KvPart;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

struct Cluster {
    world: World<Stack>,
    /// The copies of the last write on disk and in memory, and 1 if it has failed or 2 if not.
    outcome: Arc<[AtomicU32; 3]>,
}

impl Cluster {
    /// Starts `size` agents, of which the first `disks` have a disk.
    fn new(size: u32, disks: u32, seed: u64) -> Cluster {
        let outcome = Arc::<[AtomicU32; 3]>::default();
        let shared = Arc::clone(&outcome);
        let mut world = Hosts::encrypted(size, seed).build(move |process| {
            let config = kv::Config { disk: process.index < disks, ..kv::Config::default() };
            let shared = Arc::clone(&shared);
            let watcher = move |event| {
                if let kv::Event::Written { safe, done, .. } = event {
                    for (field, value) in
                        shared.iter().zip([safe.disks, safe.memories, 1 + u32::from(done)])
                    {
                        field.store(value, Relaxed);
                    }
                }
            };
            let replica = process.kv(config);
            process.agent(lifecycle::Config::default(), |parts| {
                parts.kv = Some(KvPart { replica, watcher: Box::new(watcher) });
            })
        });
        world::start_all(&mut world, 0..size, 0);
        let is_synced = |world: &mut World<Stack>| {
            let mut stores = (0..size).map(|i| world.protocol(i).kv().unwrap());
            stores.all(|kv| {
                kv.state() == SyncState::Synced && kv.replicas().len() + 1 == size as usize
            })
        };
        until(&mut world, 100 * MS, 60 * SECOND, is_synced).unwrap();
        Cluster { world, outcome }
    }

    /// Returns the copies on disk and in memory, whether they suffice, and the time taken.
    fn put(&mut self, i: u32, nodes: u32) -> ((u32, u32, bool), Duration) {
        let put = Mutation { key: "key".into(), value: Some(vec![7]), ttl: None, only_if: None };
        let ack = Some(Ack { nodes, within: 5 * SECOND });
        self.world.command(i, |stack, cx| stack.write(cx, &[put], ack)).unwrap().unwrap();
        let has_ended = |_: &mut World<Stack>| self.outcome[2].load(Relaxed) != 0;
        let took = until(&mut self.world, MS, 6 * SECOND, has_ended).unwrap();
        let [disks, memories, end] = self.outcome.each_ref().map(|field| field.swap(0, Relaxed));
        ((disks, memories, end == 2), took)
    }

    /// Returns whether the handover succeeds, and the time taken.
    fn leave(&mut self, i: u32, by_command: bool) -> (bool, Duration) {
        let request = Departure {
            handover: Some(DEFAULT_HANDOVER_TIMEOUT),
            stays_on_failure: by_command,
            requester: "test".into(),
        };
        self.world.command(i, |stack, cx| stack.depart(cx, request));
        let status = |world: &World<Stack>| world.protocol(i).lifecycle().status();
        let has_ended = |world: &mut World<Stack>| status(world).phase != Phase::HandingOver;
        let took = until(&mut self.world, 10 * MS, 10 * SECOND, has_ended).unwrap();
        (!status(&self.world).handover_failed, took)
    }
}

#[test]
fn a_writer_with_a_disk_counts_only_disks() {
    let mut cluster = Cluster::new(4, 2, 1);
    assert_eq!(cluster.put(0, 2).0, (2, 0, true));
    assert_eq!(cluster.put(0, 3).0, (2, 0, false));
    assert_eq!(cluster.put(3, 4).0, (2, 2, true));
}

#[test]
fn a_writer_without_a_disk_needs_the_listed_disks_until_they_are_pruned() {
    let mut cluster = Cluster::new(5, 2, 1);
    for nodes in [1, 2, 3] {
        let ((disks, memories, is_done), _) = cluster.put(4, nodes);
        assert!(is_done && disks >= nodes.min(2) && disks + memories >= nodes, "{nodes}");
    }
    cluster.world.kill(0);
    assert!(cluster.leave(1, false).0);
    cluster.world.run(30 * SECOND);
    cluster.world.stop(1);
    assert_eq!(cluster.put(4, 2).0, (0, 3, false));
    plant("memory counts while disks are down");
    assert!(cluster.put(4, 2).0.2);
    plant("");

    for (pruned, is_done) in [(0, false), (1, true)] {
        cluster.world.command(2, |stack, cx| stack.force_leave(cx, &name(pruned), true)).unwrap();
        cluster.world.run(5 * SECOND);
        assert_eq!(cluster.put(4, 2).0.2, is_done);
    }
}

#[test]
fn a_disk_that_stopped_hours_ago_still_counts_after_a_rolling_restart() {
    for (mutant, has_left) in [("", false), ("", true), ("joiner forgets stopped disks", false)] {
        plant(mutant);
        let mut cluster = Cluster::new(3, 1, 1);
        assert!(cluster.put(2, 2).0.2 && (!has_left || cluster.leave(0, false).0));
        cluster.world.run(SECOND);
        cluster.world.kill(0);
        cluster.world.run(7_200 * SECOND);
        for (restarted, seed) in [(1, 2), (2, 1)] {
            cluster.world.stop(restarted);
            cluster.world.wipe(restarted);
            world::start_all(&mut cluster.world, restarted..restarted + 1, seed);
            cluster.world.run(10 * SECOND);
        }
        assert_eq!(cluster.put(2, 2).0.2, !mutant.is_empty(), "left: {has_left}");
        cluster.world.command(1, |stack, cx| {
            stack.force_leave(cx, &name(0), true).unwrap();
            stack.append(cx, Operation::Prune, &name(0), "test").unwrap();
        });
        cluster.world.run(5 * SECOND);
        assert!(cluster.put(2, 2).0.2, "left: {has_left}");
    }
}

#[test]
fn a_writer_without_a_disk_asks_the_few_disks_of_a_large_cluster_at_once() {
    let (copies, took) = Cluster::new(60, 3, 2).put(59, 3);
    assert!(copies.0 == 3 && copies.2 && took < 150 * MS, "{copies:?} after {took:?}");
}

#[test]
fn a_writer_finds_the_few_disks_of_a_large_cluster_and_remembers_them() {
    let mut cluster = Cluster::new(crate::effort::sample_or(100, 400), 3, 2);
    let (copies, took) = cluster.put(0, 3);
    assert!(copies == (3, 0, true) && took < SECOND, "{copies:?} after {took:?}");
    // A simulated disk takes up to 100 ms, and a search two retries of 100 ms each.
    let (copies, took) = cluster.put(0, 3);
    assert!(copies == (3, 0, true) && took < 150 * MS, "{copies:?} after {took:?}");
}

#[test]
fn a_write_reaches_a_replica_that_it_needs_although_udp_is_blocked_between_the_two() {
    for (disks, nodes) in [(2, 2), (4, 4)] {
        let mut cluster = Cluster::new(4, disks, 7);
        cluster.world.run(30 * SECOND);
        cluster.world.break_paths(0, &[1], PathFault::Udp);
        assert_eq!(cluster.put(0, nodes).0, (nodes, 0, true));
    }
}

#[test]
fn a_leave_finds_the_only_other_disk() {
    for (seed, by_command) in [(3, true), (4, false)] {
        let mut cluster = Cluster::new(100, 2, seed);
        cluster.world.partition(&[1]);
        cluster.put(1, 1);
        cluster.world.heal();
        let (is_done, took) = cluster.leave(1, by_command);
        assert!(is_done && took < 2 * SECOND, "{is_done} after {took:?}");
        assert_eq!(cluster.world.protocol(0).kv().unwrap().table().len(), 1);
    }
}

#[test]
fn the_last_disk_leaves_only_after_a_signal() {
    let mut cluster = Cluster::new(4, 1, 5);
    cluster.put(0, 1);
    assert!(!cluster.leave(0, true).0);
    assert!(cluster.world.protocol(0).kv().unwrap().is_last_disk());

    let mut cluster = Cluster::new(4, 1, 5);
    cluster.put(0, 1);
    let (is_done, took) = cluster.leave(0, false);
    assert!(is_done && took < SECOND, "{is_done} after {took:?}");
}

#[test]
fn after_a_signal_memory_takes_the_data_that_a_full_disk_cannot() {
    let mut cluster = Cluster::new(3, 2, 6);
    assert_eq!(cluster.put(0, 2).0, (2, 0, true));
    cluster.world.disk(1).set_full(true);
    cluster.put(0, 1);
    let (is_done, took) = cluster.leave(0, false);
    assert!(is_done && took >= DEFAULT_HANDOVER_TIMEOUT / 2, "{is_done} after {took:?}");
}

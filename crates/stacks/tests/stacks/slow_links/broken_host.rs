//! The last hosts of a small cluster are behind a wrong MTU, and write large values.

use super::{DEVICE, SEEDS, Setup, Sites, kv};
use crate::cluster::world::until;
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::start;
use bruit_sim::{PathFault, PathMtu, World};
use bruit_stacks::Stack;

const LARGE: usize = 20_000;
/// The writes that the healthy host 1 misses.
const MISSED: usize = 200;

/// Starts a cluster with keys, and breaks all paths between its two sites.
fn cluster(near: u32, far: u32, seed: u64) -> Sites {
    let mut sites = Setup { near, far, has_zones: far > 1, ..DEVICE }.start(seed, 0);
    sites.write(1_000, 10);
    sites.world.run(3 * SECOND);
    sites.break_link();
    sites
}

impl Sites {
    fn break_link(&mut self) {
        let near = Vec::from_iter(0..self.far[0]);
        for &host in &self.far {
            self.world.break_paths(host, &near, PathFault::LargePackets(PathMtu::new(1_400)));
        }
    }

    /// Runs for up to `seconds`, in each of which each far host writes a large value. Returns
    /// whether `is_done` has held.
    fn write_until(&mut self, seconds: u32, is_done: impl Fn(&World<Stack>) -> bool) -> bool {
        (0..seconds).any(|_| {
            for host in self.far.clone() {
                self.write_on(host, &format!("large{host}"), 1, LARGE);
            }
            until(&mut self.world, 100 * MS, SECOND, |world| is_done(world)).is_some()
        })
    }
}

fn has_missed_writes(world: &World<Stack>, i: u32) -> bool {
    kv(world, i).table().scan("missed", None).count() == MISSED
}

fn is_stalled(world: &World<Stack>, i: u32) -> bool {
    kv(world, i).stall(world.monotonic(i)).is_some()
}

#[test]
fn healthy_host_catches_up_after_an_outage() {
    for seed in effort::sample(SEEDS) {
        for (near, far) in [(2, 1), (4, 1), (3, 3), (2, 6)] {
            let mut sites = cluster(near, far, seed);
            sites.write_until(30, |_| false);
            sites.world.partition(&[1]);
            sites.write_until(15, |_| false);
            sites.write_on(0, "missed", MISSED, 300);
            sites.world.run(SECOND);
            sites.world.heal();
            sites.break_link();
            let is_repaired = sites.write_until(15, |world| has_missed_writes(world, 1));
            assert!(is_repaired, "seed {seed}, {near} and {far} hosts");
        }
    }
}

#[test]
fn healthy_hosts_are_ready_with_each_others_writes_after_a_restart_of_all() {
    for seed in effort::sample(1..9) {
        for (near, far) in [(2, 1), (4, 1), (3, 3)] {
            let mut sites = cluster(near, far, seed);
            if seed % 2 == 0 {
                sites.write_until(5, |_| false);
            }
            for i in 1..near {
                sites.world.unplug(i);
            }
            for i in sites.far.clone() {
                sites.world.unplug(i);
            }
            sites.write_on(0, "missed", MISSED, 300);
            sites.world.run(3 * SECOND);
            sites.world.unplug(0);
            for i in 0..near + far {
                start(&mut sites.world, i);
            }
            let elapsed = until(&mut sites.world, 50 * MS, 75 * SECOND, |world| {
                let ready = Vec::from_iter((0..near).filter(|i| kv(world, *i).is_ready()));
                assert!(ready.iter().all(|i| has_missed_writes(world, *i)), "seed {seed}");
                ready.len() == near as usize
            });
            assert!(elapsed.is_some(), "seed {seed}, {near} and {far} hosts");
        }
    }
}

#[test]
fn hosts_keep_reporting_a_stall_under_steady_large_writes() {
    for seed in effort::sample(SEEDS) {
        let mut sites = cluster(3, 3, seed);
        for round in 0..36 {
            sites.write_on(round % 3, "near", 1, LARGE);
            sites.write_until(5, |world| {
                let passing = (0..6).find(|i| round >= 15 && !is_stalled(world, *i));
                assert_eq!(passing, None, "seed {seed}, round {round}");
                false
            });
        }
    }
}

#[test]
fn hosts_with_a_surplus_report_a_stall_only_if_they_lack_a_value() {
    for seed in effort::sample(SEEDS) {
        for (far, lacks_value) in [(1, true), (3, true), (6, true), (1, false)] {
            let mut sites = cluster(3, far, seed);
            sites.write_on(0, "missed", 2 * MISSED, 2_000);
            sites.world.run(2 * SECOND);
            if lacks_value {
                sites.write_on(3, "large", 1, LARGE);
            }
            sites.world.run(120 * SECOND);
            for _ in 0..30 {
                let stalled = [0, 1, 2, 3].map(|i| is_stalled(&sites.world, i));
                assert_eq!(
                    stalled,
                    [lacks_value, lacks_value, lacks_value, true],
                    "seed {seed}, {far}"
                );
                sites.world.run(SECOND);
            }
        }
    }
}

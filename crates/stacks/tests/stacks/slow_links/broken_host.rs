//! The last hosts of a small cluster are behind a wrong MTU, and write large values.

use super::{DEVICE, SEEDS, Setup, Sites};
use crate::effort;
use bruit_cluster::{Cluster, MS, SECOND};
use bruit_proto::{Duration, plant};
use bruit_sim::{PathFault, PathMtu};

const LARGE: usize = 20_000;
/// The writes that the healthy host 1 misses.
const MISSED: usize = 200;

/// Starts a cluster with keys, and breaks all paths between its two sites.
fn broken(near: u32, far: u32, seed: u64) -> Sites {
    let mut sites = Setup { near, far, has_zones: far > 1, ..DEVICE }.start(seed, 0);
    sites.write(1_000, 10);
    sites.cluster.run(3 * SECOND);
    sites.break_link();
    sites
}

impl Sites {
    fn break_link(&mut self) {
        let near = Vec::from_iter(0..self.far[0]);
        for &host in &self.far {
            self.cluster.break_paths(host, &near, PathFault::LargePackets(PathMtu::new(1_400)));
        }
    }

    /// Runs for up to `seconds`, in each of which each far host writes a large value. Returns
    /// whether `is_done` has held.
    fn write_until(&mut self, seconds: u32, is_done: impl Fn(&Cluster) -> bool) -> bool {
        (0..seconds).any(|_| {
            for host in self.far.clone() {
                self.write_on(host, &format!("large{host}"), 1, LARGE);
            }
            self.cluster.poll(100 * MS, SECOND, |cluster| is_done(cluster)).is_some()
        })
    }
}

fn has_missed_writes(cluster: &Cluster, i: u32) -> bool {
    cluster.kv(i).table().scan("missed", None).count() == MISSED
}

fn is_stalled(cluster: &Cluster, i: u32) -> bool {
    cluster.kv(i).stall(cluster.monotonic(i)).is_some()
}

#[test]
fn healthy_host_catches_up_after_an_outage() {
    for seed in effort::sample(SEEDS) {
        for (near, far) in [(2, 1), (4, 1), (3, 3), (2, 6)] {
            let mut sites = broken(near, far, seed);
            sites.write_until(30, |_| false);
            sites.cluster.partition(&[1]);
            sites.write_until(15, |_| false);
            sites.write_on(0, "missed", MISSED, 300);
            sites.cluster.run(SECOND);
            sites.cluster.heal();
            sites.break_link();
            let is_repaired = sites.write_until(15, |cluster| has_missed_writes(cluster, 1));
            assert!(is_repaired, "seed {seed}, {near} and {far} hosts");
        }
    }
}

#[test]
fn healthy_hosts_are_ready_with_each_others_writes_after_a_restart_of_all() {
    for seed in effort::sample(1..9) {
        for (near, far) in [(2, 1), (4, 1), (3, 3)] {
            let mut sites = broken(near, far, seed);
            if seed % 2 == 0 {
                sites.write_until(5, |_| false);
            }
            for i in 1..near {
                sites.cluster.unplug(i);
            }
            for i in sites.far.clone() {
                sites.cluster.unplug(i);
            }
            sites.write_on(0, "missed", MISSED, 300);
            sites.cluster.run(3 * SECOND);
            sites.cluster.unplug(0);
            sites.cluster.start_all(0..near + far, 0);
            let elapsed = sites.cluster.poll(50 * MS, 75 * SECOND, |cluster| {
                let ready = Vec::from_iter((0..near).filter(|i| cluster.kv(*i).is_ready()));
                assert!(ready.iter().all(|i| has_missed_writes(cluster, *i)), "seed {seed}");
                ready.len() == near as usize
            });
            assert!(elapsed.is_some(), "seed {seed}, {near} and {far} hosts");
        }
    }
}

/// Restarts all hosts while the broken one lacks `missed` large values, and has `own` ones that the
/// others lack. Returns the time until the healthy hosts are ready.
fn restart_beside_a_broken_host(
    near: u32,
    missed: usize,
    own: usize,
    seed: u64,
) -> Option<Duration> {
    let mut sites = broken(near, 1, seed);
    for (host, count) in [(0, missed), (near, own)] {
        for i in 0..count {
            sites.write_on(
                host,
                &format!("large{host}-{i}"),
                1,
                if count > 9 { 2_000 } else { LARGE },
            );
        }
    }
    sites.cluster.run(5 * SECOND);
    for i in 0..=near {
        sites.cluster.unplug(i);
    }
    for i in 0..=near {
        sites.cluster.start(i);
    }
    sites.cluster.poll(100 * MS, 40 * SECOND, |cluster| (0..near).all(|i| cluster.kv(i).is_ready()))
}

#[test]
fn the_wait_beside_a_broken_host_does_not_grow_with_the_cluster() {
    for seed in effort::sample(1..9) {
        for near in [4, 15] {
            for (missed, own) in [(3, 0), (0, 3), (200, 3)] {
                let elapsed = restart_beside_a_broken_host(near, missed, own, seed);
                assert!(elapsed.is_some(), "seed {seed}, {near} hosts, {missed} and {own} values");
            }
        }
    }
    plant("busy replica declines a pull");
    assert!((1..4).any(|seed| restart_beside_a_broken_host(15, 3, 0, seed).is_none()));
}

#[test]
fn the_lag_is_the_largest_difference_from_any_peer() {
    for mutant in ["", "any match resets the lag"] {
        plant(mutant);
        let mut sites = broken(3, 1, 1);
        sites.write_on(3, "missed", MISSED, 2_000);
        sites.cluster.run(30 * SECOND);
        let is_steady = (0..600).all(|_| {
            sites.cluster.run(100 * MS);
            sites.cluster.kv(0).sync_status(sites.cluster.monotonic(0)).lag > MISSED as u64 / 2
        });
        assert_eq!(is_steady, mutant.is_empty());
        sites.cluster.heal();
        sites.cluster.run(30 * SECOND);
        assert_eq!(sites.cluster.kv(0).sync_status(sites.cluster.monotonic(0)).lag, 0);
    }
}

#[test]
fn hosts_keep_reporting_a_stall_under_steady_large_writes() {
    for seed in effort::sample(SEEDS) {
        let mut sites = broken(3, 3, seed);
        for round in 0..36 {
            sites.write_on(round % 3, "near", 1, LARGE);
            sites.write_until(5, |cluster| {
                let passing = (0..6).find(|i| round >= 15 && !is_stalled(cluster, *i));
                assert_eq!(passing, None, "seed {seed}, round {round}");
                false
            });
        }
    }
}

#[test]
fn hosts_that_lack_a_value_report_a_stall_whatever_its_holder_lacks() {
    for seed in effort::sample(SEEDS) {
        for (far, missed) in [(1, 3), (1, 400), (3, 400), (6, 400), (1, 500)] {
            let mut sites = broken(3, far, seed);
            sites.write_on(0, "missed", missed, 2_000);
            sites.write_on(1, "also missed", missed, 2_000);
            sites.cluster.run(2 * SECOND);
            sites.write_on(3, "large", 1, LARGE);
            sites.cluster.run(75 * SECOND);
            for _ in 0..30 {
                let stalled = [0, 1, 2, 3].map(|i| is_stalled(&sites.cluster, i));
                assert_eq!(stalled, [true; 4], "seed {seed}, {far} hosts, {missed} values");
                sites.cluster.run(SECOND);
            }
        }
    }
}

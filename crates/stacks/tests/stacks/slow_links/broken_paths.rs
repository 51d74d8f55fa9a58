//! One host of a site has a broken path to the other site.

use super::{DEVICE, SEEDS, Setup, Sites, has_all_keys, site_in_mid_copy};
use crate::effort;
use bruit_cluster::{SECOND, id};
use bruit_sim::{PathFault, PathMtu};

const SMALL_SITES: Setup = Setup { near: 3, far: 4, has_zones: true, ..DEVICE };

fn faults() -> [PathFault; 2] {
    [PathFault::Tcp, PathFault::LargePackets(PathMtu::new(1_400))]
}

impl Sites {
    fn near(&self) -> Vec<u32> {
        (0..self.far[0]).collect()
    }

    /// Breaks the paths from a far host to the near site. It no longer counts as one of `far`.
    fn break_paths(&mut self, host: u32, fault: PathFault) {
        let near = self.near();
        self.cluster.break_paths(host, &near, fault);
        self.far.retain(|other| *other != host);
    }

    fn far_gateway(&self) -> u32 {
        self.far.iter().copied().min_by_key(|i| id(*i)).unwrap()
    }

    #[track_caller]
    fn assert_neighbours_catch_up(&mut self, seconds: u32, seed: u64) {
        let elapsed = self.cluster.poll(SECOND, seconds * SECOND, |cluster| {
            self.far.iter().all(|i| has_all_keys(cluster, *i))
        });
        assert!(elapsed.is_some(), "seed {seed}");
    }
}

#[test]
fn site_that_joins_replaces_a_stuck_fetcher() {
    for seed in effort::sample(SEEDS) {
        for fault in faults() {
            let mut sites = site_in_mid_copy(seed);
            let progress = |i: &u32| sites.cluster.kv(*i).table().len();
            let fetcher = sites.far.iter().copied().max_by_key(progress).unwrap();
            sites.break_paths(fetcher, fault);
            sites.limit(100_000, SECOND);
            sites.assert_neighbours_catch_up(45, seed);
        }
    }
}

#[test]
fn site_that_returns_does_not_wait_for_a_stuck_gateway() {
    for seed in effort::sample(SEEDS) {
        for fault in faults() {
            let mut sites = SMALL_SITES.start(seed, 0);
            sites.cluster.partition(&sites.far);
            sites.cluster.run(30 * SECOND);
            sites.write(30, 12_000);
            sites.cluster.run(2 * SECOND);
            sites.cluster.heal();
            sites.break_paths(sites.far_gateway(), fault);
            sites.assert_neighbours_catch_up(40, seed);
        }
    }
}

#[test]
fn restart_of_the_other_site_does_not_stop_a_site_with_a_stuck_gateway() {
    for seed in effort::sample(SEEDS) {
        for fault in faults() {
            let mut sites = SMALL_SITES.start(seed, 0);
            let near = sites.near();
            sites.break_paths(sites.far_gateway(), fault);
            for i in near {
                sites.cluster.kill(i);
                sites.cluster.run(8 * SECOND);
                sites.cluster.start(i);
                sites.cluster.run(3 * SECOND);
                sites.write(30, 12_000 + i as usize);
            }
            sites.assert_neighbours_catch_up(30, seed);
        }
    }
}

#[test]
fn stale_host_does_not_delay_the_restarts_of_others() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 5, far: 1, ..SMALL_SITES }.start(seed, 0);
        sites.break_paths(5, faults()[1]);
        sites.write(30, 12_000);
        for i in 1..5 {
            sites.cluster.run(3 * SECOND);
            sites.cluster.restart(i);
            sites.cluster.run(3 * SECOND);
            assert!(has_all_keys(&sites.cluster, i), "seed {seed}, host {i}");
        }
    }
}

#[test]
fn host_with_a_broken_path_catches_up_from_its_neighbours() {
    for seed in effort::sample(SEEDS) {
        let mut sites = Setup { near: 10, far: 3, ..SMALL_SITES }.start(seed, 0);
        let gateway = sites.far_gateway();
        sites.break_paths(gateway, faults()[1]);
        sites.far.push(gateway);
        for size in 100_000..100_004 {
            sites.write(4, size);
            sites.cluster.run(SECOND);
            sites.assert_neighbours_catch_up(20, seed);
        }
    }
}

//! Agents that restart together are ready only with the writes that they have missed.

use super::{DEVICE, HOUR, SEEDS, Setup, Sites, has_all_keys};
use crate::effort;
use bruit_cluster::{Cluster, MS, SECOND, id};
use bruit_proto::{Duration, Peers};
use bruit_stacks::Membership;

const RACK: Setup = Setup { near: 2, far: 12, ..DEVICE };

impl Sites {
    /// Cuts the power of the far site, which misses `count` writes of 1 kB.
    fn power_off_far_site(&mut self, count: usize) {
        self.write(1_000, 1);
        self.cluster.run(3 * SECOND);
        for i in self.far.clone() {
            self.cluster.unplug(i);
        }
        self.cluster.run(20 * SECOND);
        self.write(count, 1_000);
        self.cluster.run(2 * SECOND);
    }

    /// Starts the hosts that are down, and returns the time until all are ready. None may be ready
    /// before it `is_current`.
    #[track_caller]
    fn boot(&mut self, is_current: impl Fn(&Cluster, u32) -> bool) -> Duration {
        let mut hosts = Vec::from_iter(0..self.cluster.len());
        hosts.retain(|i| !self.cluster.is_up(*i));
        for &i in &hosts {
            self.cluster.start(i);
        }
        let elapsed = self.cluster.poll(10 * MS, 300 * SECOND, |cluster| {
            let ready = hosts.iter().filter(|i| cluster.is_ready(**i));
            assert_eq!(
                ready.clone().find(|i| !is_current(cluster, **i)),
                None,
                "{:?}",
                cluster.now()
            );
            ready.count() == hosts.len()
        });
        elapsed.expect("all hosts become ready")
    }

    fn power_off_all(&mut self) {
        for i in 0..self.cluster.len() {
            self.cluster.unplug(i);
        }
        self.cluster.run(SECOND);
    }
}

#[test]
fn rack_is_ready_only_with_the_writes_that_it_has_missed() {
    for seed in effort::sample(SEEDS) {
        // The larger transfers outlast every timeout.
        for (has_zones, count, kbit) in [(false, 30, 1_000), (false, 400, 512), (true, 1_000, 256)]
        {
            let mut sites = Setup { has_zones, ..RACK }.start(seed, 0);
            sites.power_off_far_site(count);
            sites.limit(kbit, 200 * MS);
            sites.boot(has_all_keys);
        }
    }
}

#[test]
fn cluster_that_restarts_waits_for_its_only_current_replica() {
    for seed in effort::sample(SEEDS) {
        for (count, kbit, seconds) in [(30, 100_000, 8), (400, 256, 200)] {
            let mut sites = Setup { near: 1, ..RACK }.start(seed, 0);
            sites.power_off_far_site(count);
            sites.power_off_all();
            sites.limit(kbit, 200 * MS);
            let elapsed = sites.boot(has_all_keys);
            assert!(elapsed < seconds * SECOND, "seed {seed}: {elapsed:?}");
        }
    }
}

#[test]
fn agent_in_a_migration_waits_for_its_keys_and_instances() {
    for seed in effort::sample(SEEDS) {
        let setup = Setup { near: 3, far: 4, membership: Membership::Both, instances: 20, ..RACK };
        let mut sites = setup.start(seed, 0);
        sites.power_off_far_site(30);
        sites.limit(1_000, 200 * MS);
        sites.boot(|cluster, i| {
            has_all_keys(cluster, i) && (0..3).all(|of| cluster.lists(i, "web", of))
        });
    }
}

#[test]
fn rolling_restart_waits_for_no_timeout() {
    for seed in effort::sample(SEEDS) {
        let mut sites = RACK.start(seed, 0);
        sites.write(100, 10);
        for i in 1..14 {
            sites.cluster.run(SECOND);
            sites.cluster.kill(i);
            let elapsed = sites.boot(has_all_keys);
            assert!(elapsed < SECOND, "seed {seed}: {elapsed:?}");
        }
    }
}

#[test]
fn cluster_restarts_with_a_hot_key_and_a_mute_member() {
    for seed in effort::sample(SEEDS) {
        for (size, interval) in [(10, 2 * MS), (20_000, 50 * MS)] {
            let mut sites = Setup { far: 9, pause_tolerance: HOUR, ..RACK }.start(seed, 0);
            sites.write(100, 10);
            sites.cluster.run(3 * SECOND);
            sites.power_off_all();
            let cluster = &mut sites.cluster;
            let mute = cluster.len() - 1;
            for i in 0..=mute {
                cluster.start(i);
            }
            // It stays a member, but its store answers only the first few handshakes.
            let is_listed = |cluster: &mut Cluster| {
                (0..mute).any(|i| cluster.kv(i).replicas().contains(&id(mute)))
            };
            cluster.poll(MS, 5 * SECOND, is_listed).unwrap();
            cluster.pause(mute, 600 * SECOND);
            let elapsed = cluster.poll(interval, 60 * SECOND, |cluster| {
                cluster.put(0, "hot", vec![7; size]);
                (0..mute).all(|i| cluster.kv(i).is_ready())
            });
            assert_eq!(cluster.protocol(0).swim().len(), mute, "the mute member is still listed");
            assert!(elapsed.is_some_and(|it| it > 15 * SECOND), "seed {seed}: {elapsed:?}");
        }
    }
}

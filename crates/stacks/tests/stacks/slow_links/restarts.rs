//! Agents that restart together are ready only with the writes that they have missed.

use super::{DEVICE, HOUR, SEEDS, Setup, Sites, has_all_keys, kv};
use crate::cluster::world::until;
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::{lists, start};
use bruit_proto::{Duration, Peers};
use bruit_sim::{World, id};
use bruit_stacks::kv::Mutation;
use bruit_stacks::{Membership, Stack};

const RACK: Setup = Setup { near: 2, far: 12, ..DEVICE };

fn is_ready(world: &World<Stack>, i: u32) -> bool {
    world.protocol(i).readiness(world.monotonic(i)).is_ok()
}

impl Sites {
    /// Cuts the power of the far site, which misses `count` writes of 1 kB.
    fn power_off_far_site(&mut self, count: usize) {
        self.write(1_000, 1);
        self.world.run(3 * SECOND);
        for i in self.far.clone() {
            self.world.unplug(i);
        }
        self.world.run(20 * SECOND);
        self.write(count, 1_000);
        self.world.run(2 * SECOND);
    }

    /// Starts the hosts that are down, and returns the time until all are ready. None may be ready
    /// before it `is_current`.
    #[track_caller]
    fn boot(&mut self, is_current: impl Fn(&World<Stack>, u32) -> bool) -> Duration {
        let mut hosts = Vec::from_iter(0..self.world.len());
        hosts.retain(|i| !self.world.is_up(*i));
        for &i in &hosts {
            start(&mut self.world, i);
        }
        let elapsed = until(&mut self.world, 10 * MS, 300 * SECOND, |world| {
            let ready = hosts.iter().filter(|i| is_ready(world, **i));
            assert_eq!(ready.clone().find(|i| !is_current(world, **i)), None, "{:?}", world.now());
            ready.count() == hosts.len()
        });
        elapsed.expect("all hosts become ready")
    }

    fn power_off_all(&mut self) {
        for i in 0..self.world.len() {
            self.world.unplug(i);
        }
        self.world.run(SECOND);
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
        sites.boot(|world, i| has_all_keys(world, i) && (0..3).all(|of| lists(world, i, of)));
    }
}

#[test]
fn rolling_restart_waits_for_no_timeout() {
    for seed in effort::sample(SEEDS) {
        let mut sites = RACK.start(seed, 0);
        sites.write(100, 10);
        for i in 1..14 {
            sites.world.run(SECOND);
            sites.world.kill(i);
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
            sites.world.run(3 * SECOND);
            sites.power_off_all();
            let world = &mut sites.world;
            let mute = world.len() - 1;
            for i in 0..=mute {
                start(world, i);
            }
            // It stays a member, but its store answers only the first few handshakes.
            let is_listed = |world: &mut World<Stack>| {
                (0..mute).any(|i| kv(world, i).replicas().contains(&id(mute)))
            };
            until(world, MS, 5 * SECOND, is_listed).unwrap();
            world.pause(mute, 600 * SECOND);
            let elapsed = until(world, interval, 60 * SECOND, |world| {
                let value = Some(vec![7; size]);
                let put = Mutation { key: "hot".into(), value, ttl: None, only_if: None };
                world.command(0, |stack, cx| stack.write(cx, &[put], None)).unwrap().unwrap();
                (0..mute).all(|i| kv(world, i).is_ready())
            });
            assert_eq!(world.protocol(0).swim().len(), mute, "the mute member is still listed");
            assert!(elapsed.is_some_and(|it| it > 15 * SECOND), "seed {seed}: {elapsed:?}");
        }
    }
}

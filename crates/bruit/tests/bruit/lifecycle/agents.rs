//! Simulated nodes with the lifecycle of an agent.

use bruit::lifecycle::{Phase, Wait};
use bruit::stacks::lifecycle::Seed;
use bruit::testkit::Cluster;
use bruit::{CoreConfig, Local, Profile};
use std::time::Duration;

pub(super) const STEP: Duration = Duration::from_millis(5);

pub(super) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Agents with fixed addresses and the key-value store. Node `i` has the seeds `seeds[i]`.
pub(super) struct Agents {
    pub(super) cluster: Cluster,
    pub(super) seeds: Vec<Vec<u32>>,
}

impl Agents {
    pub(super) fn new(seeds: Vec<Vec<u32>>, bootstrap_expect: u32, seed: u64) -> Agents {
        Agents::with_profile(Profile::Lan, seeds, bootstrap_expect, seed)
    }

    pub(super) fn with_profile(
        profile: Profile,
        seeds: Vec<Vec<u32>>,
        bootstrap_expect: u32,
        seed: u64,
    ) -> Agents {
        let has_seeds: Vec<bool> = seeds.iter().map(|seeds| !seeds.is_empty()).collect();
        let make = move |local: &Local| {
            let (name, address) = (local.record.name(), local.record.addresses()[0]);
            let host = name["node-".len()..].parse().unwrap();
            let mut process = bruit_cluster::Process::new(host, name.into(), address, local.seed);
            process.config = CoreConfig::of(profile);
            process.lifecycle.has_seeds = has_seeds[host as usize];
            process.lifecycle.may_be_seed = true;
            process.lifecycle.bootstrap_expect = bootstrap_expect;
            process.restored = local.restored.clone();
            process.agent(|_| {})
        };
        let mut agents = Agents {
            cluster: Cluster::with_protocol(seeds.len() as u32, make, |_, _, _| {}).seed(seed),
            seeds,
        };
        for i in 0..agents.seeds.len() as u32 {
            agents.report_seeds(i);
        }
        agents
    }

    /// Returns `n` agents whose seed is the first, once they have formed a cluster.
    pub(super) fn star(n: usize, seed: u64) -> Agents {
        let mut agents =
            Agents::new((0..n).map(|i| if i == 0 { vec![] } else { vec![0] }).collect(), 1, seed);
        agents.until_members(0..n as u32);
        agents.cluster.run(secs(10));
        agents
    }

    pub(super) fn report_seeds(&mut self, i: u32) {
        let world = self.cluster.world();
        let others = self.seeds[i as usize].iter().filter(|seed| **seed != i);
        let seeds: Vec<Seed> =
            others.map(|seed| Seed::at(world.contact(i, *seed), world.address(*seed))).collect();
        world.command(i, |stack, cx| stack.report_seeds(cx, &seeds));
    }

    pub(super) fn restart(&mut self, i: u32) {
        self.cluster.restart(i);
        self.report_seeds(i);
    }

    pub(super) fn phase(&mut self, i: u32) -> Phase {
        self.cluster.protocol(i).lifecycle().status().phase
    }

    pub(super) fn wait(&mut self, i: u32) -> Option<Wait> {
        self.cluster.protocol(i).check_cluster().err()
    }

    /// Runs until all `nodes` are members, and stops within [`STEP`] of that.
    #[track_caller]
    pub(super) fn until_members(
        &mut self,
        nodes: impl IntoIterator<Item = u32> + Clone,
    ) -> Duration {
        let start = self.cluster.world().now();
        while let Some(node) = nodes.clone().into_iter().find(|i| self.phase(*i) != Phase::Member) {
            assert!(
                self.cluster.world().now() - start < secs(30),
                "node {node} waits for {:?}",
                self.wait(node)
            );
            self.cluster.run(STEP);
        }
        self.cluster.world().now() - start
    }
}

use super::Claim;
use crate::paper::demers_spatial::{SubnetResult, run_subnets};
use crate::paper::{Mean, Verdict};
use bruit_sim::cycles::{Complete, Subnets};
use bruit_sim::runner::each;

pub(super) const SUBNETS: Claim = Claim {
    name: "subnets",
    about: "topology",
    claim: "picking a partner in the local subnet with probability 1 - 1/n makes router load constant and at \
            most doubles latency",
    command: "bruit lab paper demers-spatial",
    measure: |effort| {
        let sizes: &[u32] = effort.quick_or_full(&[8, 16], &[8, 16, 32]);
        let runs = effort.quick_or_full(20, 100);
        let verdicts = |size: &u32| {
            let nets = Subnets { n: size * size, size: *size };
            let mean = |metric: fn(&SubnetResult) -> f64, runs: &[(u64, SubnetResult)]| {
                let mut mean = Mean::default();
                runs.iter().for_each(|(_, run)| mean.add(metric(run)));
                mean.mean()
            };
            let by_subnet = each(0..runs, effort.threads, |i| run_subnets(nets, nets, effort.seeds.get(i)), |_, _| true);
            let uniform =
                each(0..runs, effort.threads, |i| run_subnets(Complete(nets.n), nets, effort.seeds.get(i)), |_, _| true);
            let last = |runs: &[(u64, SubnetResult)]| mean(|run| run.last as f64, runs);
            [
                // One in n contacts of the subnet's n nodes leaves it, and as many contacts enter it.
                Verdict::near(
                    format!("{size} subnets of {size}: contacts per router per cycle"),
                    mean(|run| run.load, &by_subnet),
                    2.0,
                    0.1,
                ),
                Verdict::range(
                    format!("{size} subnets of {size}: cycles to reach all nodes, relative to uniform selection"),
                    last(&by_subnet) / last(&uniform),
                    1.0,
                    2.0,
                ),
            ]
        };
        sizes.iter().flat_map(verdicts).collect()
    },
};

use super::Claim;
use crate::paper::Verdict;
use crate::paper::demers_spatial::compare_selection;

pub(super) const SUBNETS: Claim = Claim {
    name: "subnets",
    about: "topology",
    claim: "picking a partner in the local subnet with probability 1 - 1/n makes router load \
            constant and at most doubles latency",
    command: "bruit lab paper demers-spatial",
    measure: |effort| {
        let sizes: &[u32] = effort.quick_or_full(&[8, 16], &[8, 16, 32]);
        let runs = effort.quick_or_full(20, 100);
        let verdicts = |size: &u32| {
            let [by_subnet, uniform] = compare_selection(*size, runs, &effort.runner());
            let claim = |metric: &str| format!("{size} subnets of {size}: {metric}");
            let slowdown = by_subnet.last / uniform.last;
            [
                // One in n contacts of the subnet's n nodes leaves it, and as many contacts enter
                // it.
                Verdict::near(claim("contacts per router per cycle"), by_subnet.load, 2.0, 0.1),
                Verdict::range(
                    claim("cycles to reach all nodes, relative to uniform selection"),
                    slowdown,
                    1.0,
                    2.0,
                ),
            ]
        };
        sizes.iter().flat_map(verdicts).collect()
    },
};

use super::Claim;
use crate::miss::prove;
use crate::paper::Verdict;

/// The expected number of missed nodes over all runs, at the target miss probability. With this
/// many, a claim that holds with a margin of a factor of two is almost always confirmed.
const EXPECTED_MISSES: f64 = 1000.0;

pub(super) const MISS: Claim = Claim {
    name: "rumor-miss",
    about: "rumor",
    claim: "the miss probability can be made arbitrarily small: the counter is derived from node \
            count, loss and the target",
    command: "bruit lab article rumor-miss",
    measure: |effort| {
        let targets: &[(u32, u32, f64)] = effort.quick_or_full(
            &[(300, 0, 1e-2), (300, 200_000, 2e-2)],
            &[(1000, 0, 1e-2), (1000, 0, 1e-3), (1000, 200_000, 1e-3), (1000, 0, 1e-4)],
        );
        let verdict = |(nodes, loss_ppm, miss): &(u32, u32, f64)| {
            let runs = (EXPECTED_MISSES / miss / f64::from(*nodes)) as u64;
            let proof = prove(*nodes, *loss_ppm, *miss, runs, &effort.runner())
                .expect("a counter meets the target");
            let lost = loss_ppm / 10_000;
            let claim = format!(
                "{nodes} nodes, {lost} % loss, target {miss}, k={}: miss probability, 99 % upper \
                 confidence limit",
                proof.k
            );
            Verdict::range(claim, proof.at_most, 0.0, *miss).percentage()
        };
        targets.iter().map(verdict).collect()
    },
};

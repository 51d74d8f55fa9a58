//! Verifies by simulation that a rumor whose counter was computed for a target miss probability
//! meets that target.

use crate::epidemic::Epidemic;
use crate::paper::Runner;
use bruit_rumor::{Config, Invalid, Stop};
use bruit_sim::cycles::Complete;
use serde::Serialize;

/// The significance level of the bound in a [`Proof`]: one correct claim in a hundred is not
/// confirmed.
const SIGNIFICANCE: f64 = 0.01;

/// The result of testing [`Config::for_miss`] over many runs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Proof {
    /// The number of nodes in each run.
    pub nodes: u32,
    /// The message loss rate, in parts per million.
    pub loss_ppm: u32,
    /// The target probability that a rumor misses a given node.
    pub miss: f64,
    /// The counter computed from `nodes`, `loss_ppm` and `miss`.
    pub k: u32,
    /// The number of runs.
    pub runs: u64,
    /// The number of missed nodes, summed over all runs.
    pub missed: u64,
    /// The measured fraction of missed nodes.
    pub seen: f64,
    /// The one-sided 99 % upper confidence limit of the miss probability, assuming that nodes are
    /// missed independently.
    pub at_most: f64,
    /// The payloads sent per node.
    pub traffic: f64,
}

impl Proof {
    /// Returns whether the upper confidence limit meets the target.
    pub fn holds(&self) -> bool {
        self.at_most <= self.miss
    }
}

/// Computes the counter for the target `miss` and simulates it with `runs` different seeds.
///
/// Confirming a target takes several hundred missed nodes, so `runs` times `nodes` should be about
/// `1000 / miss`.
///
/// # Errors
/// Fails if no counter meets the target.
pub fn prove(
    nodes: u32,
    loss_ppm: u32,
    miss: f64,
    runs: u64,
    runner: &Runner<'_>,
) -> Result<Proof, Invalid> {
    let config = Config::for_miss(nodes, f64::from(loss_ppm) / 1e6, miss)?;
    let Stop::Counter { k, .. } = config.stop else {
        return Err(Invalid("a target miss probability requires a counter"));
    };
    let run = |seed| {
        let mut epidemic =
            Epidemic::new(&config, Complete(nodes), seed).expect("config was validated");
        epidemic.cycles().set_loss(loss_ppm);
        epidemic.finish();
        (u64::from(nodes) - epidemic.informed(), epidemic.metrics().traffic)
    };
    let results = runner.seeded(runs, run);
    let missed = results.iter().map(|(missed, _)| missed).sum();
    let traffic = results.iter().map(|(_, traffic)| traffic / runs as f64).sum();
    let trials = runs as f64 * f64::from(nodes - 1);
    let seen = missed as f64 / trials;
    let at_most = poisson_upper_limit(missed) / trials;
    Ok(Proof { nodes, loss_ppm, miss, k, runs, missed, seen, at_most, traffic })
}

/// Returns the largest mean for which a Poisson variable is at most `seen` with probability
/// `SIGNIFICANCE`.
pub fn poisson_upper_limit(seen: u64) -> f64 {
    let cdf = |mean: f64| {
        let log = |i: u64| i as f64 * libm::log(mean) - mean - libm::lgamma(i as f64 + 1.0);
        (0..=seen).map(|i| libm::exp(log(i))).sum::<f64>()
    };
    let mut low = seen as f64;
    let mut high = seen as f64 + 10.0 + 5.0 * libm::sqrt(seen as f64);
    for _ in 0..50 {
        let middle = (low + high) / 2.0;
        if cdf(middle) > SIGNIFICANCE {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}

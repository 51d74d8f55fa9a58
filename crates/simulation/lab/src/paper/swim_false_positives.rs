//! Das, Gupta, Motivala 2002, section 3.1: how often packet loss makes SWIM's probe of a healthy
//! member fail.

use super::{Mean, Paper, Runner, Verdict};
use crate::members::{published, solo};
use bruit_proto::PeerId;
use bruit_swim::{Config, Swim};
use std::time::Duration;

const MEMBERS: u32 = 1000;
const PERIOD: Duration = Duration::from_secs(1);
/// The number of protocol periods per run.
const PERIODS: u64 = 100;
/// The relative tolerance of the results.
pub const TOLERANCE: f64 = 0.03;

/// The parameters (q, k): the probability that a packet arrives, and the number of indirect probe
/// helpers.
pub const PAIRS: [(f64, u32); 5] = [(0.8, 2), (0.9, 1), (0.9, 3), (0.95, 1), (0.99, 1)];

/// Returns the probability that a probe fails: the ping or its ack is lost, and so is one of the
/// four packets of every helper.
pub fn failure_probability(q: f64, k: u32) -> f64 {
    let helped = q * q * q * q;
    (1.0 - q * q) * (0..k).fold(1.0, |all, _| all * (1.0 - helped))
}

/// Returns the number of runs needed for three standard errors to be within `tolerance`.
fn runs_of(q: f64, k: u32, tolerance: f64) -> u64 {
    let probes = 9.0 / (tolerance * tolerance * failure_probability(q, k));
    (probes / f64::from(MEMBERS) / PERIODS as f64) as u64 + 1
}

/// Returns a configuration that isolates probing: a probe's result is gossiped only once, and no
/// suspicion expires during a run.
pub(super) fn probe_only_config(helpers: u32) -> Config {
    Config { helpers, retransmit: 0, suspicion_tenths: 10_000, ..published() }
}

/// Returns the number of failed probes and the number of distinct members convicted per period,
/// both summed over one run.
fn run(q: f64, k: u32, seed: u64) -> (u64, u64) {
    let mut solo = solo(MEMBERS, seed, probe_only_config(k));
    solo.set_loss(((1.0 - q) * 1e6 + 0.5) as u32);
    solo.run(2 * PERIOD);
    let mut failed = 0;
    let mut convicted = 0;
    for _ in 0..PERIODS {
        // A probe that fails during a period was already in flight when the period began.
        let state = |swim: &Swim| (swim.diagnostics().probing(), swim.counters().probes_failed);
        let before: Vec<_> = solo.protocols().map(state).collect();
        solo.run(PERIOD);
        let now = solo
            .protocols()
            .zip(&before)
            .filter(|(swim, was)| swim.counters().probes_failed > was.1);
        let mut targets: Vec<Option<PeerId>> = now.map(|(_, was)| was.0).collect();
        failed += targets.len() as u64;
        targets.sort_unstable();
        targets.dedup();
        convicted += targets.len() as u64;
    }
    (failed, convicted)
}

/// Reproduces the table, with enough runs for a relative error within `tolerance`.
pub fn paper(tolerance: f64, runner: &Runner<'_>) -> Paper {
    runner.plan(PAIRS.iter().map(|(q, k)| runs_of(*q, *k, tolerance)).sum());
    let source = "Das, Gupta, Motivala 2002, SWIM: false positives of a probe, 1,000 members";
    let mut paper = Paper { source, ..Paper::default() };
    let per_run = f64::from(MEMBERS) * PERIODS as f64;
    for (q, k) in PAIRS {
        let counts = runner.seeded(runs_of(q, k, tolerance), |seed| run(q, k, seed));
        let failed = Mean::of(&counts, |(failed, _)| *failed as f64 / per_run);
        let convicted = Mean::of(&counts, |(_, convicted)| *convicted as f64 / per_run);
        let b = failure_probability(q, k);
        let others = f64::from(MEMBERS - 1);
        let by_any = 1.0 - libm::pow(1.0 - b / others, others);
        let e = libm::exp(1.0);
        let row = format!("q={q} k={k}");
        paper.verdicts.push(
            Verdict::near(format!("{row}: probe failure rate, b"), failed.mean(), b, tolerance)
                .published(b)
                .percentage(),
        );
        let claim = format!("{row}: members convicted per period, exactly 1-(1-b/(n-1))^(n-1)");
        paper.verdicts.push(Verdict::near(claim, convicted.mean(), by_any, tolerance).percentage());
        paper.notes.push(format!(
            "{row}: the paper gives {:.3e}, which is b e/(e-1); b is {b:.3e}",
            b * e / (e - 1.0)
        ));
    }
    paper.notes.push("b = (1-q^2)(1-q^4)^k for packets that arrive with probability q".into());
    paper
}

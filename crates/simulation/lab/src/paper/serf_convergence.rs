//! Rounds until a broadcast reaches all members: compares the formula of Serf's convergence page
//! with simulated SWIM updates.

use super::{Paper, Runner, Verdict};
use crate::members::{change_tags, solo};
use crate::plot::{Axis, Curve, Plot, Style};
use bruit_sim::Links;
use bruit_swim::{Config, Profile};
use std::time::Duration;

/// The number of peers that a member gossips to per round: memberlist's `GossipNodes`.
const FANOUT: f64 = 3.0;
/// The fraction of informed members at which the page considers a broadcast converged.
const CONVERGED: f64 = 0.9999;
/// The round limit of a run. By then the update is no longer retransmitted.
const MAX_ROUNDS: u32 = 60;
/// The length of a round. It equals the link latency, so an update received in one round is
/// forwarded in the next.
const ROUND: Duration = Duration::from_micros(500);
/// The number of runs per group size and loss rate.
pub const RUNS: u64 = 20;
/// The group sizes.
pub const SIZES: [u32; 4] = [30, 100, 1_000, 10_000];
/// The packet loss rates, in parts per million.
const LOSSES: [u32; 2] = [0, 250_000];

/// Returns the number of informed members after `round` rounds by Serf's formula:
/// `n / (1 + (n + 1) e^(-contact n r))` with `contact = f / n (1 - loss) / 2`.
fn serf_formula(n: f64, loss: f64, round: f64) -> f64 {
    n / (1.0 + (n + 1.0) * libm::exp(-FANOUT * (1.0 - loss) / 2.0 * round))
}

/// Returns the first round in which the broadcast has converged by Serf's formula.
pub fn serf_rounds(n: u32, loss: f64) -> u32 {
    let converged =
        |round: &u32| serf_formula(n.into(), loss, f64::from(*round)) >= CONVERGED * f64::from(n);
    (0..MAX_ROUNDS).find(converged).unwrap_or(MAX_ROUNDS)
}

/// Returns the rounds to convergence by the recurrence in which each informed member gossips to
/// `FANOUT` others per round, and misses a given uninformed member independently of the other
/// senders.
pub fn expected_rounds(n: u32, loss: f64) -> u32 {
    let n = f64::from(n);
    let missed = 1.0 - FANOUT * (1.0 - loss) / (n - 1.0);
    let mut informed = 1.0;
    let mut round = 0;
    while informed < CONVERGED * n && n - informed >= 0.5 {
        informed += (n - informed) * (1.0 - libm::pow(missed, informed));
        round += 1;
    }
    round
}

/// Changes one member's tags and returns the rounds to convergence under memberlist's rules, or
/// `MAX_ROUNDS` if it never converges.
fn rounds(n: u32, loss_ppm: u32, seed: u64) -> u32 {
    let mut solo =
        solo(n, seed, Config { gossip_every: ROUND, ..Config::memberlist(Profile::Lan) });
    solo.set_links(Links { spread_us: 0, loss_ppm, ..Links::default() });
    let has_update = change_tags(&mut solo, (seed % u64::from(n)) as u32);
    // A packet sent at the start of the first time bucket is delivered in the second.
    solo.run(ROUND);
    for round in 1..MAX_ROUNDS {
        solo.run(ROUND);
        if solo.protocols().filter(|swim| has_update(swim)).count() as f64
            >= CONVERGED * f64::from(n)
        {
            return round;
        }
    }
    MAX_ROUNDS
}

/// Runs `runs` broadcasts for each group size, without and with loss.
pub fn paper(sizes: &[u32], runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan((LOSSES.len() * sizes.len()) as u64 * runs);
    let source = "Serf's convergence page: rounds to inform 99.99 % of members with fan-out 3, \
                  against memberlist's rules in strict rounds";
    let mut paper = Paper { source, notes: vec![NOTE.into()], ..Paper::default() };
    let mut curves = Vec::new();
    for (hue, loss_ppm) in LOSSES.into_iter().enumerate() {
        let loss = f64::from(loss_ppm) / 1e6;
        let mut points = Vec::new();
        for n in sizes.iter().copied() {
            let mut all = runner.seeded(runs, |seed| rounds(n, loss_ppm, seed));
            all.sort_unstable();
            let measured = f64::from(all[all.len() / 2]);
            let group = format!("{n} members, {:.0} % loss", 100.0 * loss);
            let serf = f64::from(serf_rounds(n, loss));
            let expected = f64::from(expected_rounds(n, loss));
            let claim = format!("{group}: median rounds; the recurrence gives {expected}");
            paper.verdicts.push(Verdict::around(claim, measured, expected, 1.0));
            let claim = format!("{group}: rounds relative to the {serf} of Serf's formula");
            paper.verdicts.push(Verdict::range(claim, measured / serf, 0.0, 1.0).percentage());
            points.push((f64::from(n), measured));
        }
        let label = |name: &str| format!("{name}, {:.0} % loss", 100.0 * loss);
        let ends = [points[0].0, points[points.len() - 1].0];
        curves.push(Curve::new(label("measured"), Style::Measured, hue, points));
        curves.push(Curve::theory(label("Serf's formula"), hue, ends, |n| {
            serf_rounds(n as u32, loss).into()
        }));
    }
    let x = Axis::log10("members");
    let y = Axis::linear("median rounds to inform 99.99 %");
    paper.plots.push(Plot { title: "Convergence of a memberlist broadcast".into(), x, y, curves });
    paper
}

const NOTE: &str = "the formula halves the contact rate, even in the final rounds: there it \
                    shrinks the uninformed members by e^-1.5 per round, whereas three copies per \
                    member leave e^-3 of them";

//! Demers et al. 1987, section 1.3: how fast push, pull and push-pull anti-entropy reach the last
//! sites.

use super::{Mean, Paper, Runner, Verdict};
use crate::antientropy::{holders, item, nodes};
use bruit_antientropy::{Config, Exchange};
use bruit_data_structures::Set;

/// The number of sites. The paper's formulas assume that it is large.
const SITES: u32 = 1000;
/// The number of runs per row.
pub const RUNS: u64 = 100;
/// The initial conditions: the number of sites that lack the item when the measured cycle starts.
const LACKING: [u32; 3] = [300, 100, 30];

const MODES: [(&str, Exchange); 3] = [
    ("pull: p^2", Exchange::Pull),
    ("push: p (1 - 1/n)^(n (1 - p))", Exchange::Push),
    ("push-pull: p^2 (1 - 1/n)^(n (1 - p))", Exchange::PushPull),
];

/// Returns the expected fraction of sites that lack the item after a cycle that starts with
/// fraction `p`. A site never picks itself.
pub fn expected_residue(exchange: Exchange, p: f64) -> f64 {
    let n = f64::from(SITES);
    let pulled = p * (n * p - 1.0) / (n - 1.0);
    let missed = libm::exp(n * (1.0 - p) * libm::log1p(-1.0 / (n - 1.0)));
    match exchange {
        Exchange::Pull => pulled,
        Exchange::Push => p * missed,
        Exchange::PushPull => pulled * missed,
    }
}

/// Runs one cycle in which `lacking` sites initially lack an item, and returns the fraction that
/// still lack it.
fn residue_after_cycle(exchange: Exchange, lacking: u32, seed: u64) -> f64 {
    let config = Config { exchange, ..Config::default() };
    let mut cycles = nodes(&config, SITES, 0, seed).expect("valid config");
    for i in lacking..SITES {
        assert!(cycles.command(i, |node, _| node.ledger_mut().insert(item(1, 1))));
    }
    cycles.step();
    1.0 - f64::from(holders(&cycles, 1)) / f64::from(SITES)
}

const INTRODUCTION: &[&str] =
    &["A fraction p of the sites lacks an update. The table shows the share that still lacks it \
     one cycle later."];

/// Runs each exchange mode `count` times from each initial condition.
pub fn paper(count: u64, runner: &Runner<'_>) -> Paper {
    runner.plan(count * (MODES.len() * LACKING.len()) as u64);
    let source = "Demers et al. 1987, section 1.3: fraction p of 1,000 sites that lack an item \
                  after one cycle of anti-entropy";
    let note = "bounds are four standard errors of this run around the formula; a site does not \
                choose itself";
    let mut paper =
        Paper { source, introduction: INTRODUCTION, notes: vec![note.into()], ..Paper::default() };
    for ((name, exchange), lacking) in
        MODES.into_iter().flat_map(|mode| LACKING.map(|lacking| (mode, lacking)))
    {
        let residues = runner.seeded(count, |seed| residue_after_cycle(exchange, lacking, seed));
        let measured = Mean::of(&residues, |residue| *residue);
        let p = f64::from(lacking) / f64::from(SITES);
        let claim = format!("{name}, from p={p}");
        paper.verdicts.push(
            Verdict::around(
                claim,
                measured.mean(),
                expected_residue(exchange, p),
                4.0 * measured.error(),
            )
            .published(expected_residue(exchange, p))
            .percentage(),
        );
    }
    paper
}

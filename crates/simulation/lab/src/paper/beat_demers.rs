//! Improves on the tables of Demers et al. 1987: push while few sites have the rumor, then pull,
//! and send a payload only to sites that lack it.

use super::{Mean, Paper, Runner, Verdict};
use crate::epidemic::sample;
use bruit_rumor::{Config, Exchange, Stop};

/// The number of runs. The claim holds only if none of them misses a site.
pub const RUNS: u64 = 1000;
const SITES: u32 = 1000;

/// Runs push-then-pull and minimized push-pull.
pub fn paper(runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan(2 * runs);
    let counter = |k| Stop::Counter { feedback: true, k };
    let base = Config { minimize: true, ..Config::default() };
    let push_pull = Config { exchange: Exchange::PushPull, stop: counter(3), ..base.clone() };
    let push_then_pull = Config {
        exchange: Exchange::PushThenPull { copies: 10, hops: 2 },
        stop: counter(6),
        ..base
    };
    let source = "compared with Demers et al. 1987, table 3, k=3: traffic 6.1, residue 4e-6, \
                  t_last 14.0; 1,000 sites";
    let mut paper = Paper { source, ..Paper::default() };
    for (name, config, traffic, last) in [
        ("push-pull, minimized", push_pull, 1.35, 9.6),
        ("push, then pull", push_then_pull, 1.01, 9.0),
    ] {
        let samples = sample(&config, SITES, runs, runner);
        let missed = Mean::of(&samples, |run| run.residue * f64::from(SITES));
        let min_traffic = f64::from(SITES - 1) / f64::from(SITES);
        let row = |claim: &str, measured, low, high| {
            Verdict::range(format!("{name}: {claim}"), measured, low, high)
        };
        paper.verdicts.push(row("sites missed in all runs", missed.mean() * runs as f64, 0.0, 0.0));
        paper.verdicts.push(
            row(
                "payloads sent per site",
                Mean::of(&samples, |run| run.traffic).mean(),
                min_traffic,
                traffic,
            )
            .published(6.1),
        );
        paper.verdicts.push(
            row("t_last, cycles", Mean::of(&samples, |run| run.last).mean(), 0.0, last)
                .published(14.0),
        );
        paper.notes.push(format!(
            "{name}: {:.1} messages per site in total, including requests and replies without a \
             payload: the cost is one request per cycle",
            Mean::of(&samples, |run| run.messages).mean()
        ));
    }
    paper
}

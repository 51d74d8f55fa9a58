//! The number of rounds until a rumor reaches all nodes by push, pull and push-pull, compared with the published formulas.

use super::mean::Mean;
use super::{Paper, Seeds, Verdict};
use crate::epidemic::simulate_until_all_informed;
use crate::plot::{Axis, Curve, Plot, Point, Style};
use bruit_rumor::{Config, Exchange, Stop};
use bruit_sim::runner::each;

/// The number of runs for clusters of fewer than 2^16 nodes. Larger clusters get a tenth as many.
pub const RUNS: u64 = 40;

/// An exchange mode with the published formula for its number of rounds.
struct Mode {
    name: &'static str,
    theorem: &'static str,
    exchange: Exchange,
    formula: fn(f64) -> f64,
    /// The accepted range of the O(1) term that the formula omits.
    offset: [f64; 2],
}

const MODES: [Mode; 3] = [
    Mode {
        name: "push",
        theorem: "log₂ n + ln n",
        exchange: Exchange::Push,
        formula: |n| libm::log2(n) + libm::log(n),
        offset: [0.8, 1.8],
    },
    Mode {
        name: "pull",
        theorem: "log₂ n + log₂ ln n",
        exchange: Exchange::Pull,
        formula: |n| libm::log2(n) + libm::log2(libm::log(n)),
        offset: [0.2, 1.55],
    },
    Mode {
        name: "push-pull",
        theorem: "log₃ n + log₂ ln n",
        exchange: Exchange::PushPull,
        formula: |n| libm::log(n) / libm::log(3.0) + libm::log2(libm::log(n)),
        offset: [-0.25, 0.25],
    },
];

/// Measures each exchange mode at each of `sizes`, given as exponents of two. Calls `done` after each run.
pub fn paper(sizes: &[u32], runs: u64, threads: usize, seeds: Seeds, done: &mut dyn FnMut()) -> Paper {
    let source = "Pittel 1987; Karp et al. 2000; Doerr, Kostrygin 2017: rounds to inform all nodes, if no node loses interest";
    let note = "for every n, push takes 1.1 to 1.5 rounds more than its formula and pull 0.5 to 1.25: the theorems' O(1) term";
    let mut paper = Paper { source, notes: vec![note.into()], ..Paper::default() };
    let mut curves = Vec::new();
    for (mode, hue) in MODES.iter().zip(0..) {
        let mut points = Vec::new();
        for size in sizes {
            let (x, measured) = (f64::from(1u32 << size), mode.rounds(*size, runs, threads, seeds, done));
            // Rounds are integers, so even identical runs determine the mean only to within half a round each.
            let min_error = 0.5 / (runs_for_size(*size, runs) as f64).sqrt();
            let (formula, slack) = ((mode.formula)(x), 4.0 * measured.error().max(min_error));
            let bar = mode.offset.map(|offset| formula + offset);
            let [low, high] = [bar[0] - slack, bar[1] + slack];
            let claim = format!("{}: {} at 2^{size}, rounds", mode.name, mode.theorem);
            paper.verdicts.push(Verdict::range(claim, measured.mean(), low, high));
            points.push(Point { x, y: measured.mean(), bar: Some([low, high]) });
        }
        let ends = [points[0].x, points[points.len() - 1].x];
        curves.push(Curve::new(mode.name, Style::Measured, hue, points));
        curves.push(Curve::theory(mode.theorem, hue, ends, mode.formula));
    }
    let (x, y) = (Axis::log2("nodes"), Axis::linear("mean rounds to inform all nodes; bars: range allowed by the theorems"));
    paper.plots.push(Plot { title: "Rounds to spread a rumor".into(), x, y, curves });
    paper
}

impl Mode {
    /// Returns the mean number of rounds to inform 2^`size` nodes.
    fn rounds(&self, size: u32, runs: u64, threads: usize, seeds: Seeds, done: &mut dyn FnMut()) -> Mean {
        // The counter limit is never reached, so rumors stay hot.
        let config = Config { exchange: self.exchange, stop: Stop::Counter { feedback: true, k: 1000 }, ..Config::default() };
        let run = |i| simulate_until_all_informed(&config, 1 << size, seeds.get(i)).expect("valid config");
        let mut last = Mean::default();
        for (_, metrics) in each(0..runs_for_size(size, runs), threads, run, |_, _| {
            done();
            true
        }) {
            last.add(metrics.last);
        }
        last
    }
}

fn runs_for_size(size: u32, runs: u64) -> u64 {
    if size < 16 { runs } else { runs.div_ceil(10) }
}

/// Returns the number of runs that [`paper`] performs.
pub fn runs(sizes: &[u32], runs: u64) -> u64 {
    MODES.len() as u64 * sizes.iter().map(|size| runs_for_size(*size, runs)).sum::<u64>()
}

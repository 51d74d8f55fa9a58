//! The number of rounds until a rumor reaches all nodes by push, pull and push-pull, compared with
//! the published formulas.

use super::{Mean, Paper, Runner, Verdict};
use crate::epidemic::{Epidemic, endless};
use crate::plot::{Axis, Curve, Plot, Point, Style};
use bruit_rumor::Exchange;
use bruit_sim::cycles::Complete;

/// The number of runs for clusters of fewer than 2^16 nodes. Larger clusters get a tenth as many.
pub const RUNS: u64 = 40;

/// An exchange mode with the published formula for its number of rounds.
pub(crate) struct Mode {
    name: &'static str,
    theorem: &'static str,
    exchange: Exchange,
    formula: fn(f64) -> f64,
    /// The accepted range of the O(1) term that the formula omits.
    offset: [f64; 2],
}

pub(crate) const PUSH: Mode = Mode {
    name: "push",
    theorem: "log₂ n + ln n",
    exchange: Exchange::Push,
    formula: |n| libm::log2(n) + libm::log(n),
    offset: [0.8, 1.8],
};

const MODES: [Mode; 3] = [
    PUSH,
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

impl Mode {
    /// Measures the rounds to inform 2^`size` nodes, and compares them with the formula.
    pub(crate) fn measure(
        &self,
        claim: String,
        size: u32,
        runs: u64,
        runner: &Runner<'_>,
    ) -> (Verdict, Point) {
        let x = f64::from(1u32 << size);
        let runs = runs_for_size(size, runs);
        let measured = rounds_to_inform_all(self.exchange, 1 << size, runs, runner);
        // Rounds are integers, so even identical runs determine the mean only to within half a
        // round each.
        let min_error = 0.5 / (runs as f64).sqrt();
        let formula = (self.formula)(x);
        let slack = 4.0 * measured.error().max(min_error);
        let low = formula + self.offset[0] - slack;
        let high = formula + self.offset[1] + slack;
        let verdict = Verdict::range(claim, measured.mean(), low, high).published(formula);
        (verdict, Point { x, y: measured.mean(), bar: Some([low, high]) })
    }
}

/// Measures each exchange mode at each of `sizes`, given as exponents of two.
pub fn paper(sizes: &[u32], runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan(
        MODES.len() as u64 * sizes.iter().map(|size| runs_for_size(*size, runs)).sum::<u64>(),
    );
    let source = "Pittel 1987; Karp et al. 2000; Doerr, Kostrygin 2017: rounds to inform all \
                  nodes, if no node loses interest";
    let note = "for every n, push takes 1.1 to 1.5 rounds more than its formula and pull 0.5 to \
                1.25: the theorems' O(1) term";
    let mut paper = Paper { source, notes: vec![note.into()], ..Paper::default() };
    let mut curves = Vec::new();
    for (mode, hue) in MODES.iter().zip(0..) {
        let mut points = Vec::new();
        for size in sizes {
            let claim = format!("{}: {} at 2^{size}, rounds", mode.name, mode.theorem);
            let (verdict, point) = mode.measure(claim, *size, runs, runner);
            paper.verdicts.push(verdict);
            points.push(point);
        }
        let ends = [points[0].x, points[points.len() - 1].x];
        curves.push(Curve::new(mode.name, Style::Measured, hue, points));
        curves.push(Curve::theory(mode.theorem, hue, ends, mode.formula));
    }
    let x = Axis::log2("nodes");
    let y = Axis::linear("mean rounds to inform all nodes; bars: range allowed by the theorems");
    paper.plots.push(Plot { title: "Rounds to spread a rumor".into(), x, y, curves });
    paper
}

/// Returns the mean number of rounds until `exchange` has informed all `n` nodes, if none loses
/// interest.
pub(super) fn rounds_to_inform_all(
    exchange: Exchange,
    n: u32,
    runs: u64,
    runner: &Runner<'_>,
) -> Mean {
    let samples = runner.seeded(runs, |seed| {
        let mut epidemic =
            Epidemic::new(&endless(exchange), Complete(n), seed).expect("valid config");
        while epidemic.informed() < u64::from(n) && !epidemic.is_over() {
            epidemic.step();
        }
        epidemic.metrics()
    });
    Mean::of(&samples, |metrics| metrics.last)
}

fn runs_for_size(size: u32, runs: u64) -> u64 {
    if size < 16 { runs } else { runs.div_ceil(10) }
}

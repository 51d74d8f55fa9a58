//! Compares HyParView with Cyclon: the fraction of surviving nodes that a broadcast reaches after
//! many nodes fail at once.

use super::{Paper, Runner, Verdict};
use crate::overlay::{Outcome, Protocol, Setup, run};
use crate::plot::{Axis, Curve, Plot, Style};

/// The size of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of items broadcast after each failure.
    pub items: u32,
    /// The factor by which the bounds are widened.
    pub slack: f64,
}

impl Size {
    /// The size used in the paper.
    pub const FULL: Size = Size { nodes: 10_000, items: 1_000, slack: 1.0 };
    /// A tenth of the nodes. So few survive that a single node is 2 % of the survivors.
    pub const QUICK: Size = Size { nodes: 1_000, items: 300, slack: 4.0 };
}

/// HyParView with the paper's passive view size.
const PAPER_VIEW: Protocol = Protocol::HyParView { passive: 30 };
/// HyParView with bruit's default passive view size.
const DEFAULT_VIEW: Protocol = Protocol::HyParView { passive: 100 };

/// A mass failure of `fail` percent of the nodes. `published` is the reliability read from figure 2
/// by eye, and `bound` is the accepted range, both in percent of the live nodes.
struct Scenario {
    protocol: Protocol,
    fail: u32,
    published: f64,
    bound: [f64; 2],
}

const fn scenario(protocol: Protocol, fail: u32, published: f64, low: f64, high: f64) -> Scenario {
    Scenario { protocol, fail, published, bound: [low, high] }
}

const SCENARIOS: [Scenario; 8] = [
    scenario(PAPER_VIEW, 80, 100.0, 99.0, 100.0),
    scenario(PAPER_VIEW, 90, 100.0, 94.0, 100.0),
    scenario(PAPER_VIEW, 95, 91.0, 78.0, 100.0),
    scenario(DEFAULT_VIEW, 80, 100.0, 99.5, 100.0),
    scenario(DEFAULT_VIEW, 90, 100.0, 99.0, 100.0),
    scenario(DEFAULT_VIEW, 95, 91.0, 97.0, 100.0),
    scenario(Protocol::Cyclon, 50, 73.0, 71.0, 75.0),
    scenario(Protocol::Cyclon, 70, 12.0, 10.0, 16.0),
];

impl Scenario {
    fn name(&self) -> String {
        match self.protocol {
            Protocol::HyParView { passive } | Protocol::Plumtree { passive } => {
                format!("HyParView, passive view of {passive}")
            }
            Protocol::Cyclon => "Cyclon".into(),
        }
    }

    fn run(&self, size: Size, seed: u64) -> Outcome {
        let Size { nodes, items, .. } = size;
        run(&Setup {
            fail_ppm: self.fail * 10_000,
            items,
            seed,
            ..Setup::new(self.protocol, nodes)
        })
    }

    fn verdict(&self, size: Size, outcome: &Outcome) -> Verdict {
        let [low, high] = self.bound;
        let low = high - (high - low) * size.slack;
        let high = high.min(100.0) + if high < 100.0 { size.slack } else { 0.0 };
        let claim = format!("{}: {} % fail, % of survivors reached", self.name(), self.fail);
        Verdict::range(claim, outcome.reached() * 100.0, low.max(0.0), high)
            .published(self.published)
    }
}

/// Runs all scenarios.
pub fn paper(size: Size, runner: &Runner<'_>) -> Paper {
    runner.plan(SCENARIOS.len() as u64);
    let seed = runner.seeds.get(1);
    let outcomes = runner.map(&SCENARIOS, |scenario| scenario.run(size, seed));
    let measured: Vec<(&Scenario, Outcome)> = SCENARIOS.iter().zip(outcomes).collect();
    let mut paper = Paper {
        source: "Leitão, Pereira, Rodrigues 2007, figure 2: HyParView and Cyclon after a mass \
                 failure",
        verdicts: measured
            .iter()
            .map(|(scenario, outcome)| scenario.verdict(size, outcome))
            .collect(),
        notes: vec![
            "published: HyParView about 100, 100 and 91 % at 80, 90 and 95 %; Cyclon 73 and 12 % \
             at 50 and 70 %"
                .into(),
            format!(
                "{} items are broadcast in sequence within 30 s, one shuffle interval; the first \
                 ones run before any view is repaired",
                size.items
            ),
        ],
        ..Paper::default()
    };
    let curve = |protocol: Protocol, hue: usize| {
        let matching: Vec<&(&Scenario, Outcome)> =
            measured.iter().filter(|(scenario, _)| scenario.protocol == protocol).collect();
        let points = matching
            .iter()
            .map(|(scenario, outcome)| (f64::from(scenario.fail), outcome.reached() * 100.0));
        let published =
            matching.iter().map(|(scenario, _)| (f64::from(scenario.fail), scenario.published));
        let name = matching[0].0.name();
        [
            Curve::new(name.clone(), Style::Measured, hue, points),
            Curve::new(format!("{name}, published"), Style::Published, hue, published),
        ]
    };
    let curves = [PAPER_VIEW, Protocol::Cyclon]
        .into_iter()
        .zip(0..)
        .flat_map(|(protocol, hue)| curve(protocol, hue));
    let default_view = curve(DEFAULT_VIEW, 2).into_iter().take(1);
    let x = Axis::linear("% of nodes failed");
    let y = Axis::linear("% of survivors reached");
    paper.plots.push(Plot {
        title: "Broadcast reliability after a failure".into(),
        x,
        y,
        curves: curves.chain(default_view).collect(),
    });
    paper
}

//! HyParView beside Cyclon: how many of the nodes that are left get an item, after a share of all has failed at once.

use super::{Paper, Verdict};
use crate::overlay::{Outcome, Protocol, Setup, run};
use crate::plot::{Axis, Curve, Look, Plot};
use bruit_sim::runner::each;

/// How much to run.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Nodes.
    pub nodes: u32,
    /// Items after each failure.
    pub items: u32,
    /// How much wider bounds are, as a factor.
    pub slack: f64,
}

impl Size {
    /// As it was published.
    pub const FULL: Size = Size { nodes: 10_000, items: 1_000, slack: 1.0 };
    /// A tenth of the nodes: what is left of them is so few that one more or less is 2 % of them.
    pub const QUICK: Size = Size { nodes: 1_000, items: 300, slack: 4.0 };
}

/// The reserve of the paper, and ours.
const SMALL: Protocol = Protocol::HyParView { passive: 30 };
const USUAL: Protocol = Protocol::HyParView { passive: 100 };

/// A failure, in percent; what was published of it, by eye from figure 2; the least and the most that must be seen. All in
/// percent of the live nodes.
struct Scenario {
    protocol: Protocol,
    fail: u32,
    published: f64,
    bound: [f64; 2],
}

const fn work(protocol: Protocol, fail: u32, published: f64, least: f64, most: f64) -> Scenario {
    Scenario { protocol, fail, published, bound: [least, most] }
}

const WORKS: [Scenario; 8] = [
    work(SMALL, 80, 100.0, 99.0, 100.0),
    work(SMALL, 90, 100.0, 94.0, 100.0),
    work(SMALL, 95, 91.0, 78.0, 100.0),
    work(USUAL, 80, 100.0, 99.5, 100.0),
    work(USUAL, 90, 100.0, 99.0, 100.0),
    work(USUAL, 95, 91.0, 97.0, 100.0),
    work(Protocol::Cyclon, 50, 73.0, 71.0, 75.0),
    work(Protocol::Cyclon, 70, 12.0, 10.0, 16.0),
];

/// How many runs that is.
pub const RUNS: u64 = WORKS.len() as u64;

impl Scenario {
    fn name(&self) -> String {
        match self.protocol {
            Protocol::HyParView { passive } | Protocol::Plumtree { passive } => format!("HyParView, {passive} in reserve"),
            Protocol::Cyclon => "Cyclon".into(),
        }
    }

    fn run(&self, size: Size) -> Outcome {
        let Size { nodes, items, .. } = size;
        run(&Setup { fail_ppm: self.fail * 10_000, items, ..Setup::new(self.protocol, nodes) })
    }

    fn judge(&self, size: Size, outcome: &Outcome) -> Verdict {
        let [least, most] = self.bound;
        let (least, most) = (most - (most - least) * size.slack, most.min(100.0) + if most < 100.0 { size.slack } else { 0.0 });
        let claim = format!("{}: {} % fail, % of the rest reached", self.name(), self.fail);
        Verdict::range(claim, outcome.reached() * 100.0, least.max(0.0), most)
    }
}

/// All of them, on so many threads; `done` hears of each run.
pub fn paper(size: Size, threads: usize, done: &mut dyn FnMut()) -> Paper {
    let run = |i: u64| WORKS[i as usize].run(size);
    let outcomes = each(0..RUNS, threads, run, |_, _| {
        done();
        true
    });
    let seen: Vec<(&Scenario, Outcome)> = outcomes.into_iter().map(|(i, outcome)| (&WORKS[i as usize], outcome)).collect();
    let mut paper = Paper {
        source: "Leitão, Pereira, Rodrigues 2007, figure 2: HyParView and Cyclon after a share of the nodes has failed",
        verdicts: seen.iter().map(|(work, outcome)| work.judge(size, outcome)).collect(),
        notes: vec![
            "published: HyParView about 100, 100 and 91 % at 80, 90 and 95 %; Cyclon 73 and 12 % at 50 and 70 %".into(),
            format!(
                "{} items follow one another in 30 s, the time between two shuffles; the first find nobody repaired",
                size.items
            ),
        ],
        ..Paper::default()
    };
    let curve = |protocol: Protocol, hue: usize| {
        let of: Vec<&(&Scenario, Outcome)> = seen.iter().filter(|(work, _)| work.protocol == protocol).collect();
        let points = of.iter().map(|(work, outcome)| (f64::from(work.fail), outcome.reached() * 100.0));
        let published = of.iter().map(|(work, _)| (f64::from(work.fail), work.published));
        let name = of[0].0.name();
        [
            Curve::new(name.clone(), Look::Seen, hue, points),
            Curve::new(format!("{name}, published"), Look::Published, hue, published),
        ]
    };
    let curves = [SMALL, Protocol::Cyclon].into_iter().zip(0..).flat_map(|(protocol, hue)| curve(protocol, hue));
    let usual = curve(USUAL, 2).into_iter().take(1);
    let (x, y) = (Axis::linear("% of the nodes failed"), Axis::linear("% of the rest reached"));
    paper.plots.push(Plot { title: "Items after a failure".into(), x, y, curves: curves.chain(usual).collect() });
    paper
}

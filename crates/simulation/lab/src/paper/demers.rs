//! Demers et al. 1987, tables 1 to 3: residue, traffic and delay of rumor mongering among 1,000
//! sites.

use super::{Mean, Paper, Runner, Verdict};
use crate::epidemic::{Metrics, sample};
use crate::plot::{Axis, Curve, Plot, Point, Style};
use bruit_rumor::{Config, Exchange, Stop};

/// The number of sites, as in the paper.
const SITES: u32 = 1000;

/// The assumed number of runs behind each published value. The paper states it for tables 4 and 5,
/// but not for tables 1 to 3. One missed site in 250 runs gives the 4.0e-6 of table 3.
const PUBLISHED_RUNS: f64 = 250.0;

/// One of the paper's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// Push, feedback, counter.
    One,
    /// Push, blind, coin.
    Two,
    /// Pull, feedback, counter.
    Three,
}

/// Overrides of the paper's rules. Different rules give different results.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// Whether a useful contact resets the counter.
    pub reset: Option<bool>,
    /// The connection limit: the number of contacts that a site accepts per cycle.
    pub connections: Option<u32>,
    /// The hunt limit: the number of other sites that a site tries after a rejected contact.
    pub hunt: Option<u32>,
}

/// A row of a published table. Each pair holds a value and the unit of its last digit.
struct Row {
    k: u32,
    runs: u64,
    residue: (f64, f64),
    traffic: (f64, f64),
    average: (f64, f64),
    last: (f64, f64),
}

const fn row(
    k: u32,
    runs: u64,
    residue: (f64, f64),
    traffic: f64,
    average: (f64, f64),
    last: (f64, f64),
) -> Row {
    Row { k, runs, residue, traffic: (traffic, 0.1), average, last }
}

const TABLE_1: [Row; 5] = [
    row(1, 1000, (0.18, 0.01), 1.7, (11.0, 0.1), (16.8, 0.1)),
    row(2, 1000, (0.037, 0.001), 3.3, (12.1, 0.1), (16.9, 0.1)),
    row(3, 1000, (0.011, 0.001), 4.5, (12.5, 0.1), (17.4, 0.1)),
    row(4, 1000, (0.0036, 0.0001), 5.6, (12.7, 0.1), (17.5, 0.1)),
    row(5, 1000, (0.0012, 0.0001), 6.7, (12.8, 0.1), (17.7, 0.1)),
];
const TABLE_2: [Row; 5] = [
    row(1, 3000, (0.96, 0.01), 0.04, (19.0, 1.0), (38.0, 1.0)),
    row(2, 1000, (0.20, 0.01), 1.6, (17.0, 1.0), (33.0, 1.0)),
    row(3, 1000, (0.060, 0.001), 2.8, (15.0, 1.0), (32.0, 1.0)),
    row(4, 1000, (0.021, 0.001), 3.9, (14.1, 0.1), (32.0, 1.0)),
    row(5, 1000, (0.008, 0.001), 4.9, (13.8, 0.1), (32.0, 1.0)),
];
const TABLE_3: [Row; 3] = [
    row(1, 1000, (3.1e-2, 1e-3), 2.7, (9.97, 0.01), (17.6, 0.1)),
    row(2, 4000, (5.8e-4, 1e-5), 4.5, (10.07, 0.01), (15.4, 0.1)),
    row(3, 40_000, (4.0e-6, 1e-6), 6.1, (10.08, 0.01), (14.0, 0.1)),
];

impl Table {
    fn rows(self) -> &'static [Row] {
        match self {
            Table::One => &TABLE_1,
            Table::Two => &TABLE_2,
            Table::Three => &TABLE_3,
        }
    }

    fn config(self, k: u32, rules: Rules) -> Config {
        let (exchange, stop) = match self {
            Table::One => (Exchange::Push, Stop::Counter { feedback: true, k }),
            Table::Two => (Exchange::Push, Stop::Coin { feedback: false, k }),
            Table::Three => (Exchange::Pull, Stop::Counter { feedback: true, k }),
        };
        let reset = rules.reset.unwrap_or(true);
        let hunt = rules.hunt.unwrap_or(0);
        Config { exchange, stop, reset, hunt, connections: rules.connections, ..Config::default() }
    }
}

const INTRODUCTION: &[&str] =
    &["Sites spread a rumor until they lose interest, which takes longer with a larger k. The \
     residue is the share of sites that never receive it, and the traffic is the copies sent per \
     site. t_ave and t_last are the average delay and the delay of the last arrival."];

/// Reproduces `table`.
///
/// `share` is the fraction to perform of the runs that the published precision requires.
pub fn paper(table: Table, rules: Rules, share: f64, runner: &Runner<'_>) -> Paper {
    let runs = |row: &Row| ((row.runs as f64 * share) as u64).max(20);
    runner.plan(table.rows().iter().map(runs).sum());
    let mut paper = Paper { source: source(table), introduction: INTRODUCTION, ..Paper::default() };
    let mut points = Vec::new();
    for row in table.rows() {
        let samples = sample(&table.config(row.k, rules), SITES, runs(row), runner);
        verdicts(&mut paper, table, row, &samples);
        points.push((
            Mean::of(&samples, |run| run.traffic).mean(),
            Mean::of(&samples, |run| run.residue).mean(),
        ));
    }
    paper.plots.push(plot(table, points));
    paper.notes.push(String::from(
        "bounds are the published value plus or minus one unit of its last digit and four \
         standard errors of this run. Delays vary by more than a cycle between runs, so their \
         bounds also include the error of the 250 runs that the paper averaged",
    ));
    if table != Table::Three {
        paper.notes.push(String::from(
            "in tables 1 and 2, t_ave is the sum of the times of all useful pushes divided by the \
             number of sites reached, so two pushes to a site in one cycle both count. The mean \
             time of first arrival is listed separately",
        ));
    }
    paper
}

/// Plots residue against traffic. By section 1.4, every push variant gives s = e^-m, and pull
/// misses fewer sites.
fn plot(table: Table, measured: Vec<(f64, f64)>) -> Plot {
    let published = table.rows().iter().map(|row| {
        let (residue, digit) = row.residue;
        Point { x: row.traffic.0, y: residue, bar: Some([residue - digit, residue + digit]) }
    });
    let max_traffic = table.rows().iter().map(|row| row.traffic.0).fold(0.0, f64::max);
    let mut curves = vec![
        Curve::new("measured", Style::Measured, 0, measured),
        Curve::new("published, ±1 in the last digit", Style::Published, 1, published),
    ];
    if table != Table::Three {
        curves.push(Curve::theory("s = e⁻ᵐ", 2, [0.01, max_traffic], |traffic| {
            libm::exp(-traffic)
        }));
    }
    let x = Axis::linear("traffic m: updates sent per site");
    let y = Axis::log10("residue s: fraction of sites never reached");
    Plot { title: "Residue against traffic".into(), x, y, curves }
}

fn source(table: Table) -> &'static str {
    match table {
        Table::One => "Demers et al. 1987, table 1: push, feedback, counter; 1,000 sites",
        Table::Two => "Demers et al. 1987, table 2: push, blind, coin; 1,000 sites",
        Table::Three => "Demers et al. 1987, table 3: pull, feedback, counter; 1,000 sites",
    }
}

fn verdicts(paper: &mut Paper, table: Table, row: &Row, samples: &[Metrics]) {
    let k = row.k;
    let first_arrival = Mean::of(samples, |run| run.average);
    // Table 3 of the paper averages over first arrivals only.
    let average = if table == Table::Three {
        first_arrival
    } else {
        Mean::of(samples, |run| run.average_useful)
    };
    let verdict = |metric: &str, measured: Mean, (published, digit): (f64, f64)| {
        let published_error =
            if metric.starts_with("t_") { measured.error_for_runs(PUBLISHED_RUNS) } else { 0.0 };
        let slack = digit + 4.0 * libm::hypot(measured.error(), published_error);
        let claim = format!("k={k} {metric}");
        Verdict::around(claim, measured.mean(), published, slack).published(published)
    };
    paper.verdicts.extend([
        verdict("residue s", Mean::of(samples, |run| run.residue), row.residue).percentage(),
        verdict("traffic m", Mean::of(samples, |run| run.traffic), row.traffic),
        verdict("t_ave, cycles", average, row.average),
        verdict("t_last, cycles", Mean::of(samples, |run| run.last), row.last),
    ]);
    if table != Table::Three {
        paper.notes.push(format!(
            "k={k}: mean time of first arrival is {:.2} cycles",
            first_arrival.mean()
        ));
    }
}

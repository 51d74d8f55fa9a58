//! Scuttlebutt under overload: how the ordering of updates affects staleness when messages cannot
//! hold all pending updates.

mod cluster;
mod precise;

use super::{Paper, Runner, Verdict};
use crate::plot::{Axis, Curve, Plot, Style};
use bruit_state::{Order, State};
use cluster::{Cluster, Participant};
pub use cluster::{Setup, Staleness};
use precise::Precise;

/// The order in which pending updates are put into a message.
#[derive(Clone, Copy, Debug)]
pub enum Strategy {
    /// One of the orders that [`State`] implements.
    Scuttle(Order),
    /// Precise reconciliation, newest update first.
    Newest,
}

/// The reference values for one ordering. `staleness` (in seconds) and `stale` (a count of values)
/// are the peaks, averaged over participants, in an independent re-run of the paper's rules.
/// `figure` holds the same peaks for one participant, read from figure 2 by eye.
struct Row {
    strategy: Strategy,
    name: &'static str,
    staleness: f64,
    stale: f64,
    figure: (f64, f64),
}

const ROWS: [Row; 4] = [
    Row {
        strategy: Strategy::Scuttle(Order::Depth),
        name: "scuttle-depth",
        staleness: 20.8,
        stale: 1_930.0,
        figure: (24.0, 2_240.0),
    },
    Row {
        strategy: Strategy::Scuttle(Order::Oldest),
        name: "precise, oldest first",
        staleness: 48.8,
        stale: 3_012.0,
        figure: (44.0, 3_240.0),
    },
    Row {
        strategy: Strategy::Scuttle(Order::Breadth),
        name: "scuttle-breadth",
        staleness: 61.0,
        stale: 2_758.0,
        figure: (62.0, 3_050.0),
    },
    Row {
        strategy: Strategy::Newest,
        name: "precise, newest first",
        staleness: 56.5,
        stale: 1_747.0,
        figure: (73.0, 2_150.0),
    },
];
/// The number of runs per ordering. A single run varies by about 10 %.
pub const RUNS: u64 = 6;
/// The relative tolerance between the mean of the runs and the re-run.
pub const TOLERANCE: f64 = 0.15;
/// The staleness with unbounded messages, in seconds. The re-run gives 4.4 to 4.8, and the same
/// tolerance applies.
const UNBOUNDED_STALENESS: f64 = 4.6;
/// The initial time in figure 2 during which messages are unbounded, in seconds.
const UNBOUNDED_SECS: u32 = 15;
/// The maximum seconds from the end of updates, at 120 s, until no value is stale. The paper
/// converges at 124 to 130 s, and the re-run at 126 to 132 s.
pub const MAX_CONVERGENCE_SECS: f64 = 12.0;
/// The maximum time for which a run continues after updates end, in seconds.
const DRAIN_SECS: u32 = 40;
/// Explains the differences from the paper, and which ordering bruit does not implement.
const NOTES: [&str; 3] = [
    "staleness is the time since a replicated value was overwritten at its owner: the maximum per \
     participant, averaged over all. Bounds are centred on a re-run of the paper's rules, because \
     the figure is read by eye and shows only one participant",
    "nodes run State with Dynamo's round, spread off, and packets that hold 100 values. One \
     heartbeat per second is sent in addition and does not count against that limit. Messages are \
     bounded from the start, because settings cannot change at run time. Every key has an initial \
     value that all nodes hold before the first second",
    "precise reconciliation, newest first, uses a protocol that exists only in the lab: it sends \
     values out of version order, and a digest of maximum versions cannot reveal the gaps. Oldest \
     first preserves version order, so State can implement it",
];

/// The peak values for one ordering, averaged over participants and runs.
#[derive(Clone, Copy, Debug)]
pub struct Peaks {
    /// The maximum staleness, in seconds.
    pub staleness: f64,
    /// The maximum number of stale values.
    pub stale: f64,
    /// The seconds from the last update until no value is stale, or infinity if the run did not
    /// converge.
    pub convergence: f64,
}

impl Peaks {
    /// Computes the peaks from the per-second samples of a run whose updates end at second `end`.
    pub fn of(samples: &[Staleness], end: u32) -> Peaks {
        let peak =
            |metric: fn(&Staleness) -> f64| samples.iter().map(metric).fold(f64::NAN, f64::max);
        let converged = samples.last().filter(|last| last.count == 0.0);
        let convergence =
            converged.map_or(f64::INFINITY, |_| samples.len() as f64 - f64::from(end));
        Peaks {
            staleness: peak(|stale| stale.longest),
            stale: peak(|stale| stale.count),
            convergence,
        }
    }

    /// Averages the peaks of several runs. The result is not finite if any run has no samples.
    fn mean(series: &[Vec<Staleness>], end: u32) -> Peaks {
        let peaks: Vec<Peaks> = series.iter().map(|samples| Peaks::of(samples, end)).collect();
        let mean =
            |metric: fn(&Peaks) -> f64| peaks.iter().map(metric).sum::<f64>() / peaks.len() as f64;
        Peaks {
            staleness: mean(|peaks| peaks.staleness),
            stale: mean(|peaks| peaks.stale),
            convergence: mean(|peaks| peaks.convergence),
        }
    }
}

/// Returns one staleness sample per second until the cluster converges, or no samples if the
/// cluster failed to form.
pub fn run(setup: Setup, strategy: Strategy, seed: u64) -> Vec<Staleness> {
    match strategy {
        Strategy::Scuttle(order) => {
            sample_staleness(setup, Cluster::<State>::with_state(setup, order, seed))
        }
        Strategy::Newest => sample_staleness(setup, Cluster::<Precise>::precise(setup, seed)),
    }
}

fn sample_staleness<P: Participant>(setup: Setup, cluster: Option<Cluster<P>>) -> Vec<Staleness> {
    let Some(mut cluster) = cluster else { return Vec::new() };
    let mut samples: Vec<Staleness> = Vec::new();
    for second in 1..=setup.end + DRAIN_SECS {
        cluster.run_second();
        samples.push(cluster.stale());
        if second >= setup.end && samples.last().is_some_and(|last| last.count == 0.0) {
            break;
        }
    }
    samples
}

/// Returns one staleness sample, taken at the end of the phase with unbounded messages.
fn steady(seed: u64) -> Vec<Staleness> {
    let setup = Setup { values: usize::MAX, ..Setup::PUBLISHED };
    let Some(mut cluster) = Cluster::with_state(setup, Order::Depth, seed) else {
        return Vec::new();
    };
    for _ in 0..UNBOUNDED_SECS {
        cluster.run_second();
    }
    vec![cluster.stale()]
}

/// Performs `each` runs per ordering.
///
/// `tolerance` is the accepted relative difference from the re-run.
pub fn paper(each: u64, tolerance: f64, runner: &Runner<'_>) -> Paper {
    let runs = (ROWS.len() as u64 + 1) * each;
    runner.plan(runs);
    let seeds = runner.seeds;
    // The runs of each row come first, followed by the runs with unbounded messages.
    let run_one = |i: u64| match ROWS.get((i / each) as usize) {
        Some(row) => run(Setup::PUBLISHED, row.strategy, seeds.get(1 + i % each)),
        None => steady(seeds.get(1 + i % each)),
    };
    let series = runner.numbered(runs, run_one);
    let (orders, unbounded) = series.split_at(ROWS.len() * each as usize);
    let mut claims = Vec::new();
    let mut curves = Vec::new();
    for (hue, (row, series)) in ROWS.iter().zip(orders.chunks(each as usize)).enumerate() {
        claims.extend(verdicts(row, Peaks::mean(series, Setup::PUBLISHED.end), tolerance));
        curves.push(curve(row, hue, &series[0]));
    }
    let steady = Peaks::mean(unbounded, 0).staleness;
    claims.push(
        Verdict::near(
            "unbounded: staleness at 15 s, in s, published 5",
            steady,
            UNBOUNDED_STALENESS,
            tolerance,
        )
        .published(5.0),
    );
    Paper {
        source: "van Renesse et al. 2008, figure 2: 128 participants, 64 keys each, 100 values \
                 per message",
        verdicts: claims,
        notes: NOTES.map(Into::into).to_vec(),
        plots: vec![Plot {
            title: "Staleness under overload from 25 to 75 s; updates end at 120 s".into(),
            x: Axis::linear("seconds"),
            y: Axis::linear("maximum staleness in s, mean over participants, one run"),
            curves,
        }],
        ..Paper::default()
    }
}

fn curve(row: &Row, hue: usize, samples: &[Staleness]) -> Curve {
    let points = (1..).zip(samples).map(|(second, stale)| (f64::from(second), stale.longest));
    Curve::new(row.name, Style::Line, hue, points)
}

fn verdicts(row: &Row, peaks: Peaks, tolerance: f64) -> [Verdict; 3] {
    let Row { name, staleness, stale, figure, .. } = row;
    [
        Verdict::near(
            format!("{name}: peak staleness in s, published {}", figure.0),
            peaks.staleness,
            *staleness,
            tolerance,
        )
        .published(figure.0),
        Verdict::near(
            format!("{name}: peak number of stale values, published {}", figure.1),
            peaks.stale,
            *stale,
            tolerance,
        )
        .published(figure.1),
        Verdict::range(
            format!("{name}: time from the last update to convergence in s, published 4 to 10"),
            peaks.convergence,
            1.0,
            MAX_CONVERGENCE_SECS,
        ),
    ]
}

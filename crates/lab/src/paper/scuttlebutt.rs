//! Scuttlebutt under overload: how stale values grow when messages do not hold all news, by whose news goes first.

mod cluster;
mod precise;

use super::{Paper, Verdict};
use crate::plot::{Axis, Curve, Look, Plot};
use bruit_sim::runner;
use bruit_state::{Order, State};
use cluster::{Cluster, Participant, Setup, Stale};
use precise::Precise;

/// Whose news goes first.
#[derive(Clone, Copy, Debug)]
enum How {
    /// By one of the orders of [`State`].
    Scuttle(Order),
    /// Newest first, by the exact difference.
    Newest,
}

/// Of an order: peak staleness in seconds and stale values at most, averaged over participants, in a re-run of the paper by
/// its rules alone; and what figure 2 shows of one participant, read by eye.
struct Row {
    how: How,
    name: &'static str,
    staleness: f64,
    stale: f64,
    figure: (f64, f64),
}

const ROWS: [Row; 4] = [
    Row { how: How::Scuttle(Order::Depth), name: "scuttle-depth", staleness: 20.8, stale: 1_930.0, figure: (24.0, 2_240.0) },
    Row {
        how: How::Scuttle(Order::Oldest),
        name: "precise, oldest first",
        staleness: 48.8,
        stale: 3_012.0,
        figure: (44.0, 3_240.0),
    },
    Row { how: How::Scuttle(Order::Breadth), name: "scuttle-breadth", staleness: 61.0, stale: 2_758.0, figure: (62.0, 3_050.0) },
    Row { how: How::Newest, name: "precise, newest first", staleness: 56.5, stale: 1_747.0, figure: (73.0, 2_150.0) },
];
/// Runs of each order; one alone strays by a tenth.
pub const RUNS: u64 = 6;
/// How far from the re-run their mean may be.
pub const WITHIN: f64 = 0.15;
/// Staleness in seconds as long as messages hold everything: the re-run's 4.4 to 4.8, of which we may be as far off.
const STEADY: f64 = 4.6;
/// Messages hold everything for so many seconds of figure 2.
const UNBOUNDED: u32 = 15;
/// Nothing is stale any more so many seconds after updates end: published are 124 to 130 s, re-run 126 to 132, less 120.
const DONE_WITHIN: f64 = 12.0;
/// When a run is over, in seconds after updates end.
const AFTER: u32 = 40;
/// What differs from the paper, and which of its orders is not the product's.
const NOTES: [&str; 3] = [
    "staleness is the time since a value that is held was overwritten at its owner: the longest of each participant, averaged over \
     all. Bounds are around a re-run of the paper by its rules, for the figure is read by eye and of one participant",
    "nodes run State with Dynamo's round, spread off, and a packet that holds 100 values. A heartbeat a second comes on top of \
     values, and takes none of their room; messages are bounded from the start, for settings do not change while a node runs; each \
     key has a value that all know before the first second",
    "precise reconciliation, newest first, runs a protocol of the lab's own: it sends values out of version order, which no digest \
     of greatest versions can tell from having them all. Oldest first keeps their order, so that State can go by it",
];

/// What an order came to, averaged over participants, and over runs.
#[derive(Clone, Copy, Debug)]
struct Peaks {
    /// The longest staleness, in seconds.
    staleness: f64,
    /// The most stale values.
    stale: f64,
    /// Seconds from the last update until nothing is stale; infinite if that was not seen.
    done: f64,
}

impl Peaks {
    /// Of what was stale second by second, in a run whose updates end at `end`.
    fn of(course: &[Stale], end: u32) -> Peaks {
        let most = |of: fn(&Stale) -> f64| course.iter().map(of).fold(f64::NAN, f64::max);
        let over = course.last().filter(|last| last.count == 0.0);
        let done = over.map_or(f64::INFINITY, |_| course.len() as f64 - f64::from(end));
        Peaks { staleness: most(|stale| stale.longest), stale: most(|stale| stale.count), done }
    }

    /// The mean over runs; nothing is known if one of them shows nothing.
    fn mean(courses: &[Vec<Stale>], end: u32) -> Peaks {
        let peaks: Vec<Peaks> = courses.iter().map(|course| Peaks::of(course, end)).collect();
        let mean = |of: fn(&Peaks) -> f64| peaks.iter().map(of).sum::<f64>() / peaks.len() as f64;
        Peaks { staleness: mean(|peaks| peaks.staleness), stale: mean(|peaks| peaks.stale), done: mean(|peaks| peaks.done) }
    }
}

/// What is stale second by second, until nothing is that will be; nothing is known if nodes never knew each other.
fn run(setup: Setup, how: How, seed: u64) -> Vec<Stale> {
    match how {
        How::Scuttle(order) => course(setup, Cluster::<State>::of_state(setup, order, seed)),
        How::Newest => course(setup, Cluster::<Precise>::precise(setup, seed)),
    }
}

fn course<P: Participant>(setup: Setup, cluster: Option<Cluster<P>>) -> Vec<Stale> {
    let Some(mut cluster) = cluster else { return Vec::new() };
    let mut course: Vec<Stale> = Vec::new();
    for second in 1..=setup.end + AFTER {
        cluster.second();
        course.push(cluster.stale());
        if second >= setup.end && course.last().is_some_and(|last| last.count == 0.0) {
            break;
        }
    }
    course
}

/// What is stale at the end of the seconds in which messages hold everything.
fn steady(seed: u64) -> Vec<Stale> {
    let setup = Setup { values: usize::MAX, ..Setup::PUBLISHED };
    let Some(mut cluster) = Cluster::of_state(setup, Order::Depth, seed) else { return Vec::new() };
    (0..UNBOUNDED).for_each(|_| cluster.second());
    vec![cluster.stale()]
}

/// How many runs these are: so many of each order, and as many of messages that hold everything.
#[must_use]
pub fn runs(each: u64) -> u64 {
    (ROWS.len() as u64 + 1) * each
}

/// So many runs of each order, on `threads` threads, whose figures must lie `within` the re-run's; `done` hears of each run.
pub fn paper(each: u64, within: f64, threads: usize, done: &mut dyn FnMut()) -> Paper {
    // One row after another, and messages that hold everything at the end.
    let one = |i: u64| match ROWS.get((i / each) as usize) {
        Some(row) => run(Setup::PUBLISHED, row.how, 1 + i % each),
        None => steady(1 + i % each),
    };
    let courses = runner::each(0..runs(each), threads, one, |_, _| {
        done();
        true
    });
    let courses: Vec<Vec<Stale>> = courses.into_iter().map(|(_, course)| course).collect();
    let (orders, unbounded) = courses.split_at(ROWS.len() * each as usize);
    let (mut claims, mut curves) = (Vec::new(), Vec::new());
    for (hue, (row, courses)) in ROWS.iter().zip(orders.chunks(each as usize)).enumerate() {
        claims.extend(verdicts(row, Peaks::mean(courses, Setup::PUBLISHED.end), within));
        curves.push(curve(row, hue, &courses[0]));
    }
    let steady = Peaks::mean(unbounded, 0).staleness;
    claims.push(Verdict::near("unbounded: staleness in s at 15 s, published 5", steady, STEADY, within));
    Paper {
        source: "van Renesse et al. 2008, figure 2: 128 participants, 64 keys each, 100 values a message",
        verdicts: claims,
        notes: NOTES.map(Into::into).to_vec(),
        plots: vec![Plot {
            title: "Staleness under overload from 25 to 75 s; updates end at 120 s".into(),
            x: Axis::linear("seconds"),
            y: Axis::linear("longest staleness of a participant in s, mean over all, one run"),
            curves,
        }],
        ..Paper::default()
    }
}

fn curve(row: &Row, hue: usize, course: &[Stale]) -> Curve {
    let points = (1..).zip(course).map(|(second, stale)| (f64::from(second), stale.longest));
    Curve::new(row.name, Look::Line, hue, points)
}

fn verdicts(row: &Row, peaks: Peaks, within: f64) -> [Verdict; 3] {
    let Row { name, staleness, stale, figure, .. } = row;
    [
        Verdict::near(format!("{name}: peak staleness in s, published {}", figure.0), peaks.staleness, *staleness, within),
        Verdict::near(format!("{name}: stale values at most, published {}", figure.1), peaks.stale, *stale, within),
        Verdict::range(
            format!("{name}: s from the last update until nothing is stale, published 4 to 10"),
            peaks.done,
            1.0,
            DONE_WITHIN,
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A small cluster as much overloaded as the paper's; the command runs that.
    const SMALL: Setup = Setup { participants: 24, keys: 16, values: 19, overload: (10, 40), end: 60 };

    #[test]
    fn under_overload_depth_keeps_staleness_low_and_all_orders_catch_up() {
        let [depth, oldest, breadth] =
            [Order::Depth, Order::Oldest, Order::Breadth].map(|order| Peaks::of(&run(SMALL, How::Scuttle(order), 1), SMALL.end));
        let newest = Peaks::of(&run(SMALL, How::Newest, 1), SMALL.end);
        for peaks in [depth, oldest, breadth, newest] {
            assert!((1.0..=DONE_WITHIN).contains(&peaks.done), "{peaks:?}");
        }
        assert!(depth.staleness < oldest.staleness && oldest.staleness < breadth.staleness, "{depth:?} {oldest:?} {breadth:?}");
        assert!(
            newest.staleness > depth.staleness && newest.stale < oldest.stale,
            "few are stale, and for long: {newest:?} {oldest:?}"
        );
        let roomy = Peaks::of(&run(Setup { values: usize::MAX, ..SMALL }, How::Scuttle(Order::Breadth), 1), SMALL.end);
        assert!(roomy.staleness < breadth.staleness / 2.0, "without a bound there is no overload: {roomy:?} {breadth:?}");
    }
}

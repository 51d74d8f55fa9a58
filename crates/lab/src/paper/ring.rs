//! Hash rings side by side: how evenly they spread keys, how many keys move when a node comes or goes, how long a lookup takes.

mod scheme;
mod table;

use super::{Paper, Verdict};
use bruit_proto::{PeerId, mix};
use bruit_ring::Ring;
use bruit_sim::runner::each;
use scheme::{Bounded, Circle, Due, Jump, Maglev, Rendezvous, Scheme};
use std::time::Duration;
use table::{Measured, Table};

pub(crate) use scheme::MOVED;

/// How much to run.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Of how many nodes the clusters are, the largest last.
    pub nodes: &'static [u32],
    /// Keys of each.
    pub keys: u32,
}

impl Size {
    /// So many keys that a node of a thousand has its share to one percent.
    pub const FULL: Size = Size { nodes: &[10, 100, 1000], keys: 10_000_000 };
    /// Seconds of an unoptimized build.
    pub const QUICK: Size = Size { nodes: &[10, 100], keys: 500_000 };

    /// How many runs [`paper`] takes.
    pub fn runs(&self) -> u64 {
        (self.nodes.len() * SCHEMES.len()) as u64 * u64::from(LOTS)
    }
}

/// Reads the processor time that its thread has had. Only the caller has a clock.
pub type Clock<'a> = &'a (dyn Fn() -> Duration + Sync);

/// Keys come in so many lots. Each has a cluster of its own, in which a node comes and another one goes.
const LOTS: u32 = 10;
/// Of so many keys of a lot one is followed there.
const FOLLOWED: u32 = 4;

/// A scheme, and how it is run.
struct Row {
    name: &'static str,
    run: fn(u32, u32, u32, Clock<'_>) -> Lot,
    due: fn(f64, f64, f64) -> Due,
}

const fn row<S: Scheme>() -> Row {
    Row { name: S::NAME, run: run::<S>, due: S::due }
}

const SCHEMES: [Row; 6] = [row::<Circle>(), row::<Jump>(), row::<Maglev>(), row::<Rendezvous>(), row::<Bounded>(), row::<Ring>()];

/// What became of one lot of keys.
struct Lot {
    /// How many each node has, in the cluster that is the same for all lots.
    loads: Vec<u32>,
    /// What it took to look them up.
    took: Duration,
    /// How many of those that are followed are elsewhere with one node more, and with one less.
    moved: [u32; 2],
}

fn run<S: Scheme>(n: u32, keys: u32, lot: u32, clock: Clock<'_>) -> Lot {
    let owners = |nodes: &[PeerId], keys: u32, first: u32| {
        let mut scheme = S::of(nodes, keys);
        (first..first + keys).map(move |key| scheme.owner(mix(key.into())).0 as u16)
    };
    let nodes = |first: u32, n: u32| (first..first + n).map(|id| PeerId(id.into())).collect::<Vec<_>>();
    let asked = owners(&nodes(1, n), keys, lot * keys);
    let start = clock();
    let all: Vec<u16> = asked.collect();
    let took = clock() - start;
    let mut loads = vec![0; n as usize];
    all.into_iter().for_each(|owner| loads[usize::from(owner) - 1] += 1);

    let first = 1 + lot * (n + 1);
    let followed = |nodes: &[PeerId]| owners(nodes, keys / FOLLOWED, lot * keys);
    let before: Vec<u16> = followed(&nodes(first, n)).collect();
    let mut fewer = nodes(first, n);
    // The last one gets its number.
    fewer.swap_remove(n as usize / 2);
    let moved =
        [nodes(first, n + 1), fewer].map(|nodes| before.iter().zip(followed(&nodes)).filter(|(a, b)| *a != b).count() as u32);
    Lot { loads, took, moved }
}

/// Standard deviation of what nodes have of the circle, by their points on it (Lamping, Veach 2014, figure 2).
const SPREAD: [(u64, f64); 3] = [(10, 0.3151810), (100, 0.0996996), (1000, 0.0315723)];

/// Each scheme in clusters of each size; `done` hears of each run.
pub fn paper(size: Size, threads: usize, clock: Clock<'_>, done: &mut dyn FnMut()) -> Paper {
    let source = "Karger 1997, Thaler 1998, Lamping 2014, Eisenbud 2016, Mirrokni 2018: hash rings, beside ours";
    let lot = |i: u64| {
        let (cluster, lot) = ((i / u64::from(LOTS)) as usize, (i % u64::from(LOTS)) as u32);
        let (scheme, n) = (&SCHEMES[cluster / size.nodes.len()], size.nodes[cluster % size.nodes.len()]);
        (scheme.run)(n, size.keys / LOTS, lot, clock)
    };
    let lots = each(0..size.runs(), threads, lot, |_, _| {
        done();
        true
    });
    let lots: Vec<Lot> = lots.into_iter().map(|lot| lot.1).collect();
    let table = Table::of(size, &lots);
    let mut verdicts = Vec::new();
    for (scheme, seen) in table.rows() {
        size.nodes.iter().zip(seen).for_each(|(n, seen)| verdicts.extend(owed(scheme, *n, size.keys, seen)));
    }
    verdicts.extend(SPREAD.map(|(points, published)| spread(size.nodes[size.nodes.len() - 1], points, published)));
    Paper { source, verdicts, drawing: table.lines(), notes: NOTES.map(String::from).into(), plots: table.plots() }
}

const NOTES: [&str; 3] = [
    "but for the times, all is in shares of a node: ideal is 1. Keys have eight bytes, and times are processor time",
    "jump hash numbers its nodes, so only the last can go. For another one the last takes its number, and the keys of both move",
    "bounded loads: whose a key is depends on all keys before it, so the time is that of placing one",
];

/// What was seen, against what follows of the scheme.
fn owed(scheme: &Row, n: u32, keys: u32, seen: &Measured) -> Vec<Verdict> {
    let share = |keys: u32| f64::from(keys) / f64::from(n);
    let due = (scheme.due)(n.into(), share(keys), share(keys / FOLLOWED));
    let row = |what: &str, seen, [low, high]: [f64; 2]| {
        Verdict::range(format!("{}, {n} nodes: {what}, over its share", scheme.name), seen, low, high)
    };
    let fullest = row("keys of the fullest", seen.fullest, [1.0, due.fullest]);
    let came = due.came.map(|bound| row("keys that move when one comes", seen.came, bound));
    let went = due.went.map(|bound| row("keys that move when one goes", seen.went, bound));
    [Some(fullest), came, went].into_iter().flatten().collect()
}

/// The deviation among n nodes is sure to one over the root of 2(n - 1).
fn spread(n: u32, points: u64, published: f64) -> Verdict {
    let nodes: Vec<PeerId> = (1..=u64::from(n)).map(PeerId).collect();
    let mut shares = vec![0.0; nodes.len()];
    Circle::with(points, &nodes).arcs().for_each(|(node, arc)| shares[node.0 as usize - 1] += arc * f64::from(n));
    let variance = shares.iter().map(|share| (share - 1.0) * (share - 1.0)).sum::<f64>() / f64::from(n);
    let claim = format!("ketama, {n} nodes of {points} points: standard deviation of their shares");
    Verdict::near(claim, variance.sqrt(), published, 4.0 / f64::from(2 * (n - 1)).sqrt())
}

//! Compares consistent hashing schemes by load balance, keys moved when a node joins or leaves, and
//! lookup time.

mod scheme;
mod table;

use super::{Paper, Runner, Seeds, Verdict};
use bruit_proto::{PeerId, mix};
use bruit_ring::Ring;
use scheme::{Bounded, Bounds, Circle, Jump, Maglev, Rendezvous, Scheme};
use std::time::Duration;
use table::{Measured, Table};

pub(crate) use scheme::MAX_MOVED;

/// The size of the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The cluster sizes, with the largest last.
    pub nodes: &'static [u32],
    /// The number of keys per cluster.
    pub keys: u32,
}

impl Size {
    /// Enough keys to measure a node's share to one percent in a cluster of a thousand.
    pub const FULL: Size = Size { nodes: &[10, 100, 1000], keys: 10_000_000 };
    /// A size that takes seconds in a debug build.
    pub const QUICK: Size = Size { nodes: &[10, 100], keys: 500_000 };

    /// Returns the number of runs that [`paper`] performs.
    fn runs(&self) -> u64 {
        (self.nodes.len() * SCHEMES.len()) as u64 * u64::from(BATCHES)
    }
}

/// Returns the CPU time of the calling thread. The caller supplies it because the lab has no access
/// to real clocks.
pub type Clock<'a> = &'a (dyn Fn() -> Duration + Sync);

/// The number of batches that the keys are split into. Each batch measures one join and one leave
/// in a cluster with its own ids.
const BATCHES: u32 = 10;
/// One in this many keys of a batch is tracked across the join and the leave.
const TRACK_ONE_IN: u32 = 4;

/// A scheme's name, with the functions that run it and compute its bounds.
struct Row {
    name: &'static str,
    run: fn(u32, u32, u32, Seeds, Clock<'_>) -> Batch,
    bounds: fn(f64, f64, f64) -> Bounds,
}

const fn row<S: Scheme>() -> Row {
    Row { name: S::NAME, run: run::<S>, bounds: S::bounds }
}

const SCHEMES: [Row; 6] = [
    row::<Circle>(),
    row::<Jump>(),
    row::<Maglev>(),
    row::<Rendezvous>(),
    row::<Bounded>(),
    row::<Ring>(),
];

/// The results for one batch of keys.
struct Batch {
    /// The number of keys per node, in the cluster that all batches share.
    loads: Vec<u32>,
    /// The CPU time of the lookups.
    lookup_time: Duration,
    /// The number of tracked keys that change owner when a node joins, and when a node leaves.
    moved: [u32; 2],
}

fn run<S: Scheme>(n: u32, keys: u32, batch: u32, seeds: Seeds, clock: Clock<'_>) -> Batch {
    let owners = |nodes: &[PeerId], keys: u32, first: u32| {
        let mut scheme = S::of(nodes, keys);
        (first..first + keys).map(move |key| scheme.owner(mix(seeds.get(key.into()))).0 as u16)
    };
    let nodes =
        |first: u32, n: u32| (first..first + n).map(|id| PeerId(id.into())).collect::<Vec<_>>();
    let lookups = owners(&nodes(1, n), keys, batch * keys);
    let start = clock();
    let all: Vec<u16> = lookups.collect();
    let lookup_time = clock() - start;
    let mut loads = vec![0; n as usize];
    for owner in all {
        loads[usize::from(owner) - 1] += 1;
    }

    let first = 1 + batch * (n + 1);
    let tracked = |nodes: &[PeerId]| owners(nodes, keys / TRACK_ONE_IN, batch * keys);
    let before: Vec<u16> = tracked(&nodes(first, n)).collect();
    let mut fewer = nodes(first, n);
    // The last node takes the index of the removed one.
    fewer.swap_remove(n as usize / 2);
    let moved = [nodes(first, n + 1), fewer]
        .map(|nodes| before.iter().zip(tracked(&nodes)).filter(|(a, b)| *a != b).count() as u32);
    Batch { loads, lookup_time, moved }
}

/// The standard deviation of the nodes' shares of the circle, by points per node (Lamping, Veach
/// 2014, figure 2).
const PUBLISHED_STD_DEV: [(u64, f64); 3] = [(10, 0.3151810), (100, 0.0996996), (1000, 0.0315723)];

const INTRODUCTION: &[&str] = &[
    "Consistent hashing assigns each key to a node by hashing both, so nodes that have the same \
     member list agree on every owner without a coordinator. Ideally, each of n nodes owns its \
     fair share of 1/n of the keys, and a join or a leave moves only that many.",
];

/// Runs each scheme at each cluster size.
pub fn paper(size: Size, clock: Clock<'_>, runner: &Runner<'_>) -> Paper {
    runner.plan(size.runs());
    let seeds = runner.seeds;
    let source = "Karger 1997, Thaler 1998, Lamping 2014, Eisenbud 2016, Mirrokni 2018: \
                  consistent hashing compared with bruit's ring";
    let batch = |i: u64| {
        let cluster = (i / u64::from(BATCHES)) as usize;
        let batch = (i % u64::from(BATCHES)) as u32;
        let scheme = &SCHEMES[cluster / size.nodes.len()];
        let n = size.nodes[cluster % size.nodes.len()];
        (scheme.run)(n, size.keys / BATCHES, batch, seeds, clock)
    };
    let batches = runner.numbered(size.runs(), batch);
    let table = Table::of(size, &batches);
    let mut verdicts = Vec::new();
    for (scheme, measured) in table.rows() {
        for (n, measured) in size.nodes.iter().zip(measured) {
            verdicts.extend(scheme_verdicts(scheme, *n, size.keys, measured));
        }
    }
    verdicts.extend(PUBLISHED_STD_DEV.map(|(points, published)| {
        std_dev_verdict(size.nodes[size.nodes.len() - 1], points, published)
    }));
    Paper {
        source,
        introduction: INTRODUCTION,
        verdicts,
        drawing: table.lines(),
        notes: NOTES.map(String::from).into(),
        plots: table.plots(),
    }
}

const NOTES: [&str; 3] = [
    "all values except times are multiples of a node's fair share, so 1 is ideal. Keys have eight \
     bytes; times are CPU time",
    "jump hash numbers its nodes, so only the last can leave. If another leaves, the last takes \
     its number and the keys of both move",
    "bounded loads: a key's owner depends on all earlier keys, so the time shown is that of \
     placing a key",
];

/// Checks the measurements against the scheme's analytical bounds.
fn scheme_verdicts(scheme: &Row, n: u32, keys: u32, measured: &Measured) -> Vec<Verdict> {
    let share = |keys: u32| f64::from(keys) / f64::from(n);
    let bounds = (scheme.bounds)(n.into(), share(keys), share(keys / TRACK_ONE_IN));
    let row = |metric: &str, measured, [low, high]: [f64; 2]| {
        Verdict::range(
            format!("{}, {n} nodes: {metric} / fair share", scheme.name),
            measured,
            low,
            high,
        )
    };
    let max_load = row("keys on the most loaded node", measured.max_load, [1.0, bounds.max_load]);
    let moved_on_join = bounds
        .moved_on_join
        .map(|bound| row("keys moved by a join", measured.moved_on_join, bound));
    let moved_on_leave = bounds
        .moved_on_leave
        .map(|bound| row("keys moved by a leave", measured.moved_on_leave, bound));
    [Some(max_load), moved_on_join, moved_on_leave].into_iter().flatten().collect()
}

/// Checks the standard deviation of ketama's shares. Among n nodes, its relative standard error is
/// 1 / sqrt(2(n - 1)).
fn std_dev_verdict(n: u32, points: u64, published: f64) -> Verdict {
    let nodes: Vec<PeerId> = (1..=u64::from(n)).map(PeerId).collect();
    let mut shares = vec![0.0; nodes.len()];
    for (node, arc) in Circle::with(points, &nodes).arcs() {
        shares[node.0 as usize - 1] += arc * f64::from(n);
    }
    let variance =
        shares.iter().map(|share| (share - 1.0) * (share - 1.0)).sum::<f64>() / f64::from(n);
    let claim =
        format!("ketama, {n} nodes with {points} points each: standard deviation of their shares");
    Verdict::near(claim, variance.sqrt(), published, 4.0 / f64::from(2 * (n - 1)).sqrt())
        .published(published)
        .percentage()
}

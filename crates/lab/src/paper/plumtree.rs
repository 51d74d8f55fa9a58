//! Plumtree over HyParView: payloads per broadcast, and hops and latency to the last node.

use super::{Paper, Seeds, Verdict};
use crate::overlay::{Item, Outcome, Protocol, Setup, run};
use bruit_sim::runner::each;
use std::time::Duration;

/// The number of nodes in the first two runs. The other runs have 1,000.
pub const NODES: u32 = 10_000;
/// The number of runs that [`paper`] performs.
pub const RUNS: u64 = 4;

/// The range of link latencies in the runs that measure latency, in microseconds.
const SLOW_LINKS_US: [u32; 2] = [10_000, 50_000];

fn max_hops(outcome: &Outcome) -> f64 {
    outcome.settled().iter().map(|item| f64::from(item.hops)).fold(0.0, f64::max)
}

fn mean_latency_ms(outcome: &Outcome) -> f64 {
    let items: &[Item] = outcome.settled();
    items.iter().map(|item| item.last).sum::<Duration>().as_secs_f64() * 1e3 / items.len() as f64
}

/// Performs all runs on `threads` threads, the first two with `nodes` nodes. Calls `done` after each run.
pub fn paper(nodes: u32, threads: usize, seeds: Seeds, done: &mut dyn FnMut()) -> Paper {
    let setup = |nodes| Setup { seed: seeds.get(1), ..Setup::new(Protocol::Plumtree { passive: 100 }, nodes) };
    let setups = [
        Setup { one_sender: true, ..setup(nodes) },
        setup(nodes),
        Setup { one_sender: true, latency_us: SLOW_LINKS_US, ..setup(1_000) },
        Setup { latency_us: SLOW_LINKS_US, ..setup(1_000) },
    ];
    let outcomes = each(
        0..RUNS,
        threads,
        |i| run(&setups[i as usize]),
        |_, _| {
            done();
            true
        },
    );
    let [one, many, slow_one, slow_many] = [0, 1, 2, 3].map(|i: usize| &outcomes[i].1);
    let expected = f64::from(nodes - 1);
    let verdicts = vec![
        Verdict::range("one sender: payloads per broadcast", one.copies, expected, expected),
        Verdict::range("many senders: payloads per broadcast", many.copies, expected, expected * 1.001),
        Verdict::range("one sender: hops to the last node", max_hops(one), 1.0, 10.0),
        Verdict::range("many senders: hops to the last node", max_hops(many), 1.0, 16.0),
        Verdict::range(
            "1,000 nodes, 10 to 50 ms links, one sender: time to the last node, ms",
            mean_latency_ms(slow_one),
            0.0,
            318.0,
        ),
        Verdict::range(
            "1,000 nodes, 10 to 50 ms links, many senders: time to the last node, ms",
            mean_latency_ms(slow_many),
            0.0,
            574.0,
        ),
    ];
    let notes = vec![
        "published for 10,000 nodes: 9,999 payloads; 9 to 10 hops to the last node with one sender, 50 to 77 with many".into(),
        "318 and 574 ms are the results of iroh-gossip 0.101 in its own simulator".into(),
        "measured over the second half of 100 broadcasts, after the tree has stabilised".into(),
    ];
    Paper {
        source: "Leitão, Pereira, Rodrigues 2007, epidemic broadcast trees: Plumtree over HyParView",
        verdicts,
        notes,
        ..Paper::default()
    }
}

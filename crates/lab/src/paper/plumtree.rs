//! Plumtree over HyParView: how many payloads an item costs, and how far the last node is.

use super::{Paper, Verdict};
use crate::overlay::{Item, Outcome, Protocol, Setup, run};
use bruit_sim::runner::each;
use std::time::Duration;

/// Nodes of the first two runs; the others have 1,000.
pub const NODES: u32 = 10_000;
/// How many runs that is.
pub const RUNS: u64 = 4;

/// Links of the runs that are about time.
const SLOW: [u32; 2] = [10_000, 50_000];

fn hops(outcome: &Outcome) -> f64 {
    outcome.settled().iter().map(|item| f64::from(item.hops)).fold(0.0, f64::max)
}

fn last(outcome: &Outcome) -> f64 {
    let items: &[Item] = outcome.settled();
    items.iter().map(|item| item.last).sum::<Duration>().as_secs_f64() * 1e3 / items.len() as f64
}

/// All of them among `nodes`, on so many threads; `done` hears of each run.
pub fn paper(nodes: u32, threads: usize, done: &mut dyn FnMut()) -> Paper {
    let of = |nodes| Setup::new(Protocol::Plumtree { passive: 100 }, nodes);
    let setups = [
        Setup { one_sender: true, ..of(nodes) },
        of(nodes),
        Setup { one_sender: true, latency_us: SLOW, ..of(1_000) },
        Setup { latency_us: SLOW, ..of(1_000) },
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
    let due = f64::from(nodes - 1);
    let verdicts = vec![
        Verdict::range("one sender: payloads for an item", one.copies, due, due),
        Verdict::range("many senders: payloads for an item", many.copies, due, due * 1.001),
        Verdict::range("one sender: hops to the last node", hops(one), 1.0, 10.0),
        Verdict::range("many senders: hops to the last node", hops(many), 1.0, 16.0),
        Verdict::range("1,000 nodes, links of 10 to 50 ms, one sender: last node, ms", last(slow_one), 0.0, 318.0),
        Verdict::range("1,000 nodes, links of 10 to 50 ms, many senders: last node, ms", last(slow_many), 0.0, 574.0),
    ];
    let notes = vec![
        "published for 10,000 nodes: 9,999 payloads; the last node 9 to 10 hops from one sender, 50 to 77 from many".into(),
        "318 and 574 ms are what iroh-gossip 0.101 takes in its own simulator".into(),
        "the later half of a hundred items, when the tree has settled".into(),
    ];
    Paper {
        source: "Leitão, Pereira, Rodrigues 2007, epidemic broadcast trees: Plumtree over HyParView",
        verdicts,
        notes,
        ..Paper::default()
    }
}

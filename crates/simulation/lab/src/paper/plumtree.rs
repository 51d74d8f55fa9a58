//! Plumtree over HyParView: payloads per broadcast, and hops and latency to the last node.

use super::{Paper, Runner, Verdict};
use crate::overlay::{Item, Outcome, Protocol, Setup, run};
use std::time::Duration;

/// The number of nodes in the first two runs. The other runs have 1,000.
pub const NODES: u32 = 10_000;

/// The range of link latencies in the runs that measure latency, in microseconds.
const SLOW_LINKS_US: [u32; 2] = [10_000, 50_000];

fn max_hops(outcome: &Outcome) -> f64 {
    outcome.settled().iter().map(|item| f64::from(item.hops)).fold(0.0, f64::max)
}

fn mean_latency_ms(outcome: &Outcome) -> f64 {
    let items: &[Item] = outcome.settled();
    items.iter().map(|item| item.last).sum::<Duration>().as_secs_f64() * 1e3 / items.len() as f64
}

/// Performs all runs, the first two with `nodes` nodes.
pub fn paper(nodes: u32, runner: &Runner<'_>) -> Paper {
    let setup = |nodes| Setup {
        seed: runner.seeds.get(1),
        ..Setup::new(Protocol::Plumtree { passive: 100 }, nodes)
    };
    let setups = [
        Setup { one_sender: true, ..setup(nodes) },
        setup(nodes),
        Setup { one_sender: true, latency_us: SLOW_LINKS_US, ..setup(1_000) },
        Setup { latency_us: SLOW_LINKS_US, ..setup(1_000) },
    ];
    runner.plan(setups.len() as u64);
    let outcomes = runner.map(&setups, run);
    let [one, many, slow_one, slow_many] = [0, 1, 2, 3].map(|i: usize| &outcomes[i]);
    let expected = f64::from(nodes - 1);
    let latency = |senders: &str, outcome, max_ms| {
        let claim = format!("1,000 nodes, 10 to 50 ms links, {senders}: time to the last node, ms");
        Verdict::range(claim, mean_latency_ms(outcome), 0.0, max_ms)
    };
    let verdicts = vec![
        Verdict::range("one sender: payloads per broadcast", one.copies, expected, expected)
            .published(expected),
        Verdict::range(
            "many senders: payloads per broadcast",
            many.copies,
            expected,
            expected * 1.001,
        )
        .published(expected),
        Verdict::range("one sender: hops to the last node", max_hops(one), 1.0, 10.0),
        Verdict::range("many senders: hops to the last node", max_hops(many), 1.0, 16.0),
        latency("one sender", slow_one, 318.0),
        latency("many senders", slow_many, 574.0),
    ];
    let notes = vec![
        "published for 10,000 nodes: 9,999 payloads; 9 to 10 hops to the last node with one \
         sender, 50 to 77 with many"
            .into(),
        "318 and 574 ms are the results of iroh-gossip 0.101 in its own simulator".into(),
        "measured over the second half of 100 broadcasts, after the tree has stabilised".into(),
    ];
    Paper {
        source: "Leitão, Pereira, Rodrigues 2007, epidemic broadcast trees: Plumtree over \
                 HyParView",
        verdicts,
        notes,
        ..Paper::default()
    }
}

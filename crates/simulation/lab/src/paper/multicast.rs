//! Compares centralized multicast, tree multicast and gossip on the same workload with 10 to
//! 100,000 nodes, and runs SRM's star.

use super::{Mean, Paper, Runner, Seeds, Verdict};
use crate::multicast::{MailScenario, Outcome, TreeSetup, gossip, mail, overflow, requests, tree};
use bruit_multicast::Repair;

/// The maximum number of children of a tree node.
const FAN_OUT: u32 = 4;
/// The packet loss rate of the scenarios with loss, in parts per million.
const LOSS_PPM: u32 = 50_000;
/// The minimum number of nodes, summed over all seeds, in a scenario with loss.
const MIN_NODES: u32 = 1000;
/// The number of items sent at once in the overflow scenario, and the capacity of the send queue.
const OVERFLOW: (u8, usize) = (40, 16);

/// The size of the experiment.
#[derive(Clone, Debug)]
pub struct Runs {
    sizes: &'static [u32],
    /// The SRM stars, as (members, SRM's C2, runs).
    stars: &'static [(u32, u32, u64)],
}

impl Runs {
    /// Returns the experiment with up to 1,000 nodes.
    pub fn quick() -> Runs {
        Runs { sizes: &[10, 100, 1000], stars: &[(10, 4, 100), (100, 10, 40), (100, 50, 40)] }
    }

    /// Returns the experiment with up to 100,000 nodes.
    pub fn full() -> Runs {
        Runs {
            sizes: &[10, 100, 1000, 10_000, 100_000],
            stars: &[(10, 4, 1000), (100, 10, 200), (100, 50, 200), (1000, 32, 20)],
        }
    }
}

/// The result of a scenario: the outcome, the expected number of misses, and the number of misses
/// before any repair. The overflow scenario uses the two counts for the items dropped and the items
/// that reached no node.
#[derive(Clone, Copy, Debug, Default)]
struct Measured {
    outcome: Outcome,
    expected_misses: u64,
    missed_before_repair: u64,
}

struct Scenario {
    run: fn(u32, Seeds) -> Measured,
    check: fn(u32, &Measured, &mut Rows),
}

/// Collects the verdicts for one cluster size.
struct Rows<'a> {
    n: u32,
    verdicts: &'a mut Vec<Verdict>,
}

impl Rows<'_> {
    fn range(&mut self, claim: &str, measured: f64, low: f64, high: f64) {
        self.verdicts.push(Verdict::range(format!("n={:<6} {claim}", self.n), measured, low, high));
    }

    fn exactly(&mut self, claim: &str, measured: u64, expected: u64) {
        self.range(claim, measured as f64, expected as f64, expected as f64);
    }
}

const SCENARIOS: [Scenario; 14] = [
    Scenario {
        run: |n, seeds| run_mail(n, seeds, MailScenario::NoFailure),
        check: |n, measured, rows| {
            rows.exactly(
                "centralized: messages sent by the root",
                measured.outcome.origin_sent,
                u64::from(n) - 1,
            );
            // The root sends eight items per millisecond, and the link adds one millisecond.
            // Progress is polled 200 times.
            let expected = f64::from((n - 1).div_ceil(8)) / 1e3;
            rows.range(
                "centralized: time to reach all nodes, s",
                measured.outcome.last.as_secs_f64(),
                expected * 0.994 - 1e-3,
                expected,
            );
        },
    },
    Scenario {
        run: |n, seeds| run_mail(n, seeds, MailScenario::Crash),
        check: |_, measured, rows| {
            let expected = measured.expected_misses.max(1);
            rows.exactly(
                "centralized: nodes never reached, root crashes in its send loop",
                measured.outcome.missed,
                expected,
            );
        },
    },
    Scenario {
        run: |n, seeds| run_mail(n, seeds, MailScenario::PartialView(900_000)),
        check: |_, measured, rows| {
            rows.exactly(
                "centralized: nodes never reached, root knows 90 %",
                measured.outcome.missed,
                measured.expected_misses,
            )
        },
    },
    Scenario {
        run: |n, seeds| run_mail(n, seeds, MailScenario::Offline(100_000)),
        check: |_, measured, rows| {
            rows.exactly(
                "centralized: nodes missed while offline",
                measured.outcome.missed,
                measured.expected_misses,
            )
        },
    },
    Scenario {
        run: |n, seeds| {
            let (expected_misses, missed_before_repair) =
                overflow(n, OVERFLOW.0, OVERFLOW.1, seeds.get(1));
            Measured { expected_misses, missed_before_repair, ..Measured::default() }
        },
        check: |_, measured, rows| {
            let expected = u64::from(OVERFLOW.0) - OVERFLOW.1 as u64;
            rows.exactly(
                "centralized: items that reached no node, 40 sent to a queue of 16",
                measured.missed_before_repair,
                expected,
            );
            rows.exactly(
                "centralized: items dropped by the full queue",
                measured.expected_misses,
                expected,
            );
        },
    },
    Scenario {
        run: |n, seeds| run_mail(n, seeds, MailScenario::Acked),
        check: |n, measured, rows| {
            rows.exactly(
                "centralized: acknowledgements received by the root",
                measured.outcome.origin_received,
                u64::from(n) - 1,
            );
        },
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::None, 0, false),
        check: |n, measured, rows| {
            rows.range(
                "tree: maximum items sent by one node",
                measured.outcome.max_items as f64,
                1.0,
                f64::from(FAN_OUT),
            );
            rows.exactly("tree: nodes missed, no failures", measured.outcome.missed, 0);
            let ratio = measured.outcome.last.as_secs_f64() * 1e3 / libm::log2(f64::from(n));
            rows.range("tree: time to reach all nodes / log2 n, ms", ratio, 0.5, 0.8);
        },
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::None, 0, true),
        check: |_, measured, rows| cut_off(measured, measured.expected_misses, "no repair", rows),
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::ACK, 0, true),
        check: |_, measured, rows| cut_off(measured, 0, "ACK", rows),
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::NAK, 0, true),
        check: |_, measured, rows| cut_off(measured, 0, "NAK", rows),
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::None, LOSS_PPM, false),
        check: |_, measured, rows| {
            rows.range(
                "tree: nodes missed, 5 % loss, no repair",
                measured.outcome.missed as f64,
                1.0,
                f64::INFINITY,
            );
        },
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::ACK, LOSS_PPM, false),
        check: |_, measured, rows| {
            rows.exactly("tree: nodes missed, 5 % loss, ACK", measured.outcome.missed, 0);
            rows.range("tree: control messages per node, ACK", measured.outcome.control, 0.9, 1.6);
        },
    },
    Scenario {
        run: |n, seeds| run_tree(n, seeds, Repair::NAK, LOSS_PPM, false),
        check: |n, measured, rows| {
            rows.exactly("tree: nodes missed, 5 % loss, NAK", measured.outcome.missed, 0);
            // Each of the eight session messages travels down the tree until it is lost, for at
            // most 0.8 log2 n hops.
            let min_control = 8.0 * libm::pow(0.95, 0.8 * libm::log2(f64::from(n)));
            rows.range(
                "tree: control messages per node, NAK",
                measured.outcome.control,
                min_control,
                10.0,
            );
        },
    },
    Scenario {
        run: |n, seeds| {
            combine_seeds(n, seeds, |seed| Measured {
                outcome: gossip(n, LOSS_PPM, 100_000, seed),
                ..Measured::default()
            })
        },
        check: |_, measured, rows| {
            rows.exactly(
                "gossip: nodes missed, 5 % loss, root and 10 % of nodes crash",
                measured.outcome.missed,
                0,
            );
            rows.range("gossip: items sent per node", measured.outcome.items, 0.8, 2.0);
            rows.range(
                "gossip: maximum items sent by one node",
                measured.outcome.max_items as f64,
                1.0,
                24.0,
            );
            let ratio = measured.outcome.control / measured.outcome.last.as_secs_f64();
            rows.range("gossip: control messages per node per cycle", ratio, 0.2, 3.0);
        },
    },
];

fn run_mail(n: u32, seeds: Seeds, scenario: MailScenario) -> Measured {
    let (outcome, expected_misses) = mail(n, scenario, seeds.get(1));
    Measured { outcome, expected_misses, missed_before_repair: 0 }
}

/// Runs a tree scenario. With packet loss the result is random, so it is repeated until a thousand
/// nodes have been simulated.
fn run_tree(n: u32, seeds: Seeds, repair: Repair, loss_ppm: u32, fails: bool) -> Measured {
    let run = |seed| {
        let (outcome, expected_misses, missed_before_repair) = tree(
            n,
            TreeSetup { fan_out: FAN_OUT, repair, loss_ppm, fails, declared_down: fails },
            seed,
        );
        Measured { outcome, expected_misses, missed_before_repair }
    };
    if loss_ppm == 0 { run(seeds.get(1)) } else { combine_seeds(n, seeds, run) }
}

/// Combines the runs of several seeds: sums the missed nodes, takes the maximum load, and averages
/// time and messages per node.
fn combine_seeds(n: u32, seeds: Seeds, run: impl Fn(u64) -> Measured) -> Measured {
    let count = u64::from((MIN_NODES / n).max(1));
    let mut all = run(seeds.get(1));
    for i in 2..=count {
        let measured = run(seeds.get(i)).outcome;
        let sum = &mut all.outcome;
        sum.missed += measured.missed;
        sum.items += measured.items;
        sum.control += measured.control;
        sum.max_items = sum.max_items.max(measured.max_items);
        sum.last += measured.last;
    }
    all.outcome.last /= count as u32;
    all.outcome.items /= count as f64;
    all.outcome.control /= count as f64;
    all
}

fn cut_off(measured: &Measured, expected_missed: u64, repair: &str, rows: &mut Rows) {
    rows.exactly(
        &format!("tree: nodes cut off by a failed inner node, {repair}"),
        measured.missed_before_repair,
        measured.expected_misses.max(1),
    );
    rows.exactly(
        &format!("tree: nodes missed after the tree is rebuilt, {repair}"),
        measured.outcome.missed,
        expected_missed,
    );
}

/// Runs every scenario at every size, then the SRM stars.
pub fn paper(runs: &Runs, runner: &Runner<'_>) -> Paper {
    let source = "multicast of one item by direct mail (Demers et al. 1987), along a tree (RMTP \
                  1996, SRM 1997) and by gossip";
    let mut paper = Paper { source, ..Paper::default() };
    let seeds = runner.seeds;
    let cases: Vec<(&Scenario, u32)> = SCENARIOS
        .iter()
        .flat_map(|scenario| runs.sizes.iter().map(move |n| (scenario, *n)))
        .collect();
    // A scenario that uses several seeds counts as one run.
    runner.plan(cases.len() as u64 + runs.stars.iter().map(|star| star.2).sum::<u64>());
    let measured = runner.map(&cases, |(scenario, n)| (scenario.run)(*n, seeds));
    for ((scenario, n), measured) in cases.into_iter().zip(&measured) {
        (scenario.check)(n, measured, &mut Rows { n, verdicts: &mut paper.verdicts });
    }
    for (members, c2, runs) in runs.stars.iter().copied() {
        star(&mut paper, members, c2, runs, runner);
    }
    paper.notes.extend([
        format!(
            "1 ms links, bursts of 8 items per millisecond, fan-out {FAN_OUT}; a node not reached \
             in a minute counts as missed"
        ),
        String::from(
            "NAK sends up to eight session messages per node to detect loss of the last item; ACK \
             sends only while items are unacknowledged",
        ),
        String::from(
            "gossip pulls in every cycle: cycles grow as log n and items per node do not, at the \
             cost of control messages",
        ),
    ]);
    paper
}

/// Checks Floyd et al. 1997: in a star of G members, a loss at the source causes 1 + (G - 2) / C2
/// repair requests.
fn star(paper: &mut Paper, members: u32, c2: u32, runs: u64, runner: &Runner<'_>) {
    let counts = runner.seeded(runs, |seed| requests(members, c2, seed));
    let request_count = Mean::of(&counts, |(requests, _, _)| *requests as f64);
    let repair_count = Mean::of(&counts, |(_, repairs, _)| *repairs as f64);
    let missed = Mean::of(&counts, |(_, _, missed)| *missed as f64);
    // The formula assumes that the first request is sent at the start of the interval. It is
    // actually 1/G of the way into it.
    let expected = 1.0 + f64::from(members - 2) / f64::from(c2);
    let slack = 4.0 * request_count.error() + 1.0 / f64::from(c2);
    let claim = |metric: &str| format!("SRM star of {members}, C2={c2}: {metric}");
    paper.verdicts.extend([
        Verdict::around(claim("requests"), request_count.mean(), expected, slack)
            .published(expected),
        Verdict::range(claim("repairs"), repair_count.mean(), 1.0, 1.0),
        Verdict::range(claim("members missed"), missed.mean(), 0.0, 0.0),
    ]);
}

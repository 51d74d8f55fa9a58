//! Das, Gupta, Motivala 2002, section 4.1 and figure 3b: dissemination of an update that is only
//! piggybacked on pings and acks.

use super::rounds::rounds_to_inform_all;
use super::{Mean, Paper, Runner, Verdict};
use crate::members::{change_tags, published, solo};
use bruit_proto::Protocol;
use bruit_rumor::Exchange;
use bruit_swim::Config;
use std::time::Duration;

/// The number of runs per scenario. At a standard deviation of 0.7, four standard errors are then
/// 0.2.
pub const RUNS: u64 = 200;
const PERIOD: Duration = Duration::from_secs(1);
/// The period limit of a run. Retransmissions are limited, so an update that has not reached a
/// member by then never will.
const MAX_PERIODS: u32 = 60;

/// The periods until an update reached half of the members and the last one, and the number of
/// members that it missed.
#[derive(Clone, Copy, Debug)]
pub struct Metrics {
    half: f64,
    last: f64,
    /// The number of members that the update did not reach.
    pub missed: f64,
}

/// Changes one member's tags and tracks the update. If `synchronised` is set, all members start
/// their periods at the same moment.
pub fn track_update(n: u32, retransmit: u32, synchronised: bool, seed: u64) -> Metrics {
    let mut solo = solo(n, seed, Config { retransmit, ..published() });
    if synchronised {
        // A member restarts its period after a pause.
        for i in 0..n {
            solo.command(i, |swim, cx| swim.on_pause(cx, Duration::ZERO));
        }
    } else {
        solo.run(2 * PERIOD);
    }
    solo.run(PERIOD / 2);
    let has_update = change_tags(&mut solo, (seed % u64::from(n)) as u32);
    let mut half = None;
    let mut last = 0;
    let mut informed = 1;
    let mut step = 0;
    // With synchronised periods nothing happens between period boundaries, so one step per period
    // is enough.
    let (span, steps) = if synchronised { (PERIOD, 1) } else { (PERIOD / 20, 20) };
    while informed < n && step < MAX_PERIODS * steps {
        solo.run(span);
        step += 1;
        let now = solo.protocols().filter(|swim| has_update(swim)).count() as u32;
        if now > informed {
            last = step;
        }
        informed = now;
        if 2 * informed >= n {
            half = half.or(Some(step));
        }
    }
    let periods = |step: u32| f64::from(step) / f64::from(steps);
    Metrics {
        half: half.map_or(f64::INFINITY, periods),
        last: periods(last),
        missed: f64::from(n - informed),
    }
}

/// A group configuration to simulate.
struct Scenario {
    name: &'static str,
    n: u32,
    retransmit: u32,
    synchronised: bool,
}

const SCENARIOS: [Scenario; 4] = [
    Scenario { name: "56 members, unsynchronised", n: 56, retransmit: 4, synchronised: false },
    Scenario { name: "128 members, synchronised", n: 128, retransmit: 4, synchronised: true },
    Scenario {
        name: "128 members, synchronised, 6 transmissions",
        n: 128,
        retransmit: 2,
        synchronised: true,
    },
    Scenario { name: "1,000 members, synchronised", n: 1000, retransmit: 4, synchronised: true },
];

/// For each group size, the periods to inform all members if an update received in one period is
/// forwarded only from the next.
const STRICT_ROUNDS: [(u32, f64); 2] = [(128, 6.9), (1000, 9.2)];

/// Performs `runs` runs of each scenario.
pub fn paper(runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan((SCENARIOS.len() + STRICT_ROUNDS.len()) as u64 * runs);
    let source = "Das, Gupta, Motivala 2002, SWIM: updates piggybacked on pings and acks";
    let mut paper = Paper { source, ..Paper::default() };
    for (n, published) in STRICT_ROUNDS {
        // A ping and its ack carry updates in both directions, which equals push-pull without loss
        // of interest.
        let last = rounds_to_inform_all(Exchange::PushPull, n, runs, runner);
        let claim = format!("push-pull in strict rounds, {n} nodes: rounds to inform all");
        let slack = 0.2 + 4.0 * last.error();
        paper.verdicts.push(Verdict::around(claim, last.mean(), published, slack));
    }
    for Scenario { name, n, retransmit, synchronised } in SCENARIOS {
        let samples = runner.seeded(runs, |seed| track_update(n, retransmit, synchronised, seed));
        let half = Mean::of(&samples, |metrics| metrics.half);
        let last = Mean::of(&samples, |metrics| metrics.last);
        let missed = Mean::of(&samples, |metrics| metrics.missed);
        let mut row = |claim: &str, measured, low, high| {
            paper.verdicts.push(Verdict::range(format!("{name}: {claim}"), measured, low, high));
        };
        let transmissions = bruit_data_structures::transmit_limit(retransmit, n);
        let lambda = f64::from(transmissions) / libm::log(n.into());
        let max_missed = libm::pow(n.into(), 2.0 - 2.0 * lambda) + 4.0 * missed.error();
        row(
            &format!("members missed, n^-(2l-2) for l={lambda:.2}"),
            missed.mean(),
            0.0,
            max_missed,
        );
        if !synchronised {
            row("periods to inform half of the members, figure 3b", half.mean(), 1.0, 3.0);
        }
        if let Some((_, strict)) =
            STRICT_ROUNDS.iter().find(|(size, _)| synchronised && retransmit == 4 && *size == n)
        {
            row(
                "periods to inform all members, bounded by strict rounds",
                last.mean(),
                0.8 * strict,
                strict + 0.2,
            );
        }
    }
    paper.notes.push(NOTE.into());
    paper
}

const NOTE: &str = "with synchronised periods an ack carries updates from pings of the same \
                    period, which is about an eighth faster than strict rounds; unsynchronised, \
                    as in the published measurement, updates are relayed in mid-period";

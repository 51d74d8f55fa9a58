use super::Claim;
use crate::crossover::{load, rules};
use crate::paper::Verdict;
use bruit_rumor::Exchange;

const SITES: u32 = 1000;
/// The number of cycles measured. It is a multiple of every interval between updates.
const CYCLES: u32 = 200;

/// The published traffic per site and update for push with k=5 and for pull with k=2, which have
/// similar residues (tables 1 and 3: .0012 and .00058).
///
/// By section 1.4, push is silent without updates while every site still pulls, and with many
/// updates nearly every pull finds one. Each transmission is answered, and pull adds one request
/// per site per cycle. So r updates per cycle cost 2 x 6.7 r messages with push and 1 + 2 x 4.5 r
/// with pull.
const PUBLISHED_TRAFFIC: [f64; 2] = [6.7, 4.5];
/// The rounding error of the published values: half a unit of the last digit.
const ROUNDING_ERROR: f64 = 0.05;

pub(super) const CROSSOVER: Claim = Claim {
    name: "push-or-pull",
    about: "push and pull",
    claim: "with push, a node sends its updates to a random peer, and is silent without any. With \
            pull, it asks a random peer for updates in every cycle. So push needs fewer messages \
            at low update rates, and pull, which sends fewer needless copies, at high rates \
            (Demers et al. 1987, 1.4)",
    command: "bruit lab article push-or-pull",
    measure: |effort| {
        let cost = |exchange, k, rate| {
            load(&rules(exchange, k), SITES, rate, CYCLES, effort.seed()).messages
        };
        let costs = |interval: u32| {
            let rate = 1.0 / f64::from(interval);
            [cost(Exchange::Push, 5, rate), cost(Exchange::Pull, 2, rate)]
        };
        let [rare, medium, frequent] = [20, 8, 1].map(costs);
        let [push, pull] = PUBLISHED_TRAFFIC;
        let crossover = |error: f64| 1.0 / (2.0 * (push - pull + error));
        // Both costs are linear in the rate, so interpolate between two rates to find where their
        // difference is zero.
        let [low, high] = [1.0 / 20.0, 1.0 / 8.0];
        let [below, above] = [rare, medium].map(|[push, pull]| push - pull);
        let measured = low - below * (high - low) / (above - below);
        let ratio = |[push, pull]: [f64; 2]| push / pull;
        vec![
            Verdict::range(
                "one update per 20 cycles: push messages / pull messages",
                ratio(rare),
                0.0,
                1.0,
            ),
            Verdict::range(
                "one update per cycle: push messages / pull messages",
                ratio(frequent),
                1.0,
                f64::INFINITY,
            ),
            Verdict::range(
                "updates per cycle at which both cost the same",
                measured,
                crossover(2.0 * ROUNDING_ERROR),
                crossover(-2.0 * ROUNDING_ERROR),
            ),
        ]
    },
};

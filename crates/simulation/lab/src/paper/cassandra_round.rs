//! Peer selection in a Cassandra gossip round: compares how often live peers, unreachable peers and
//! seeds are picked with the formulas.

use super::{Paper, Seeds, Verdict};
use bruit_proto::{PeerId, Rng};
use bruit_state::{Candidates, Round};

/// The default number of rounds per scenario.
pub const ROUNDS: u32 = 100_000;

/// One node's view of its cluster: the numbers of live peers, unreachable peers, seeds and live
/// seeds.
///
/// The remaining seeds are not in the node's peer table.
pub struct Scenario {
    name: &'static str,
    live: u32,
    unreachable: u32,
    seeds: u32,
    live_seeds: u32,
}

/// The scenarios that [`paper`] runs.
pub const SCENARIOS: [Scenario; 4] = [
    Scenario { name: "healthy", live: 63, unreachable: 0, seeds: 3, live_seeds: 3 },
    Scenario { name: "a third down", live: 20, unreachable: 10, seeds: 4, live_seeds: 3 },
    Scenario { name: "just started", live: 2, unreachable: 9, seeds: 3, live_seeds: 1 },
    Scenario { name: "alone", live: 0, unreachable: 5, seeds: 3, live_seeds: 0 },
];

/// The number of rounds in which each kind of peer was picked.
pub struct Tally {
    /// Rounds whose first pick was a live peer.
    live: u32,
    /// The pick counts of the most and the least frequently picked live peer.
    extremes: Option<[u32; 2]>,
    unreachable: u32,
    /// Rounds that picked a seed in addition to the live peer.
    pub seed: u32,
}

impl Scenario {
    /// Picks the peers of `rounds` gossip rounds and counts the picks.
    pub fn run(&self, rounds: u32, rng_seed: u64) -> Tally {
        let ids =
            |from: u32, n: u32| (from..from + n).map(|i| PeerId(i.into())).collect::<Vec<_>>();
        let live = ids(0, self.live);
        let unreachable = ids(1_000, self.unreachable);
        let seeds = [ids(0, self.live_seeds), ids(2_000, self.seeds - self.live_seeds)].concat();
        let candidates = Candidates { live: &live, unreachable: &unreachable, seeds: &seeds };
        let mut rng = Rng::seeded(rng_seed);
        let mut out = Vec::new();
        let mut picks = vec![0; live.len()];
        let mut tally = Tally { live: 0, extremes: None, unreachable: 0, seed: 0 };
        for _ in 0..rounds {
            Round::CASSANDRA.pick(&mut rng, candidates, &mut out);
            let first = out.first().filter(|peer| live.contains(peer));
            if let Some(peer) = first {
                picks[peer.0 as usize] += 1;
            }
            tally.live += u32::from(first.is_some());
            tally.unreachable += u32::from(out.iter().any(|peer| unreachable.contains(peer)));
            tally.seed +=
                u32::from(out.iter().skip(first.iter().count()).any(|peer| seeds.contains(peer)));
        }
        tally.extremes = picks
            .iter()
            .max()
            .zip(picks.iter().min())
            .map(|(max_picks, min_picks)| [*max_picks, *min_picks]);
        tally
    }

    /// Returns the probability that a round contacts a seed in addition to its live peer. A seed is
    /// drawn with probability S / (L + U) if the live peer is not a seed, or if L < S. In the
    /// second case it counts only if it is not the live peer.
    pub fn seed(&self) -> f64 {
        let [l, u, s, live_seeds] =
            [self.live, self.unreachable, self.seeds, self.live_seeds].map(f64::from);
        if self.live == 0 {
            return 1.0;
        }
        let another = if l < s { live_seeds / l * (s - 1.0) / s } else { 0.0 };
        (s / (l + u)).min(1.0) * ((l - live_seeds) / l + another)
    }

    fn verdicts(&self, rounds: u32, rng_seed: u64) -> Vec<Verdict> {
        let Scenario { name, live: l, unreachable: u, seeds: s, .. } = self;
        let tally = self.run(rounds, rng_seed);
        let share = |label: &str, measured, p| {
            Verdict::share(format!("{name}, L={l} U={u} S={s}: {label}"), measured, rounds, p)
                .published(p)
        };
        let mut verdicts = vec![share("a live peer", tally.live, f64::from((*l).min(1)))];
        if let Some([max_picks, min_picks]) = tally.extremes {
            let p = 1.0 / f64::from(*l);
            verdicts.push(share("the most picked of L live peers", max_picks, p));
            verdicts.push(share("the least picked of L live peers", min_picks, p));
        }
        verdicts.push(share(
            "an unreachable peer, U/(L+1)",
            tally.unreachable,
            (f64::from(*u) / f64::from(l + 1)).min(1.0),
        ));
        verdicts.push(share("a seed besides the live peer", tally.seed, self.seed()));
        verdicts
    }
}

const INTRODUCTION: &[&str] = &[
    "Once a second, a node gossips with one random live peer. Sometimes it also contacts an \
     unreachable peer, to notice its return, and a seed (a node that all others are configured \
     with), so that separate groups merge.",
    "The table shows the share of rounds with each contact, for a node with L live peers, U \
     unreachable peers and S seeds.",
];

/// Runs `rounds` rounds of each scenario.
pub fn paper(rounds: u32, seeds: Seeds) -> Paper {
    Paper {
        source: "Cassandra, Gossiper: peer selection in a round",
        introduction: INTRODUCTION,
        verdicts: SCENARIOS
            .iter()
            .flat_map(|scenario| scenario.verdicts(rounds, seeds.get(1)))
            .collect(),
        notes: vec![format!(
            "fractions of {rounds} rounds, within four standard errors. A seed is drawn with \
             probability S/(L+U), or 1 if no peer is live, and only if the live peer is not a \
             seed or L < S. A peer that is drawn twice is contacted once"
        )],
        ..Paper::default()
    }
}

use super::{Crash, Experiment, Share};
use bruit_proto::{PeerId, Rng};
use std::collections::VecDeque;
use std::str::FromStr;

/// The number of cycles for which a node that left stays in the peer tables.
const STALE: u32 = 10;

/// Tracks which nodes are present under churn.
///
/// A peer table has a fixed number of slots. A node that leaves keeps its slot in all tables for [`STALE`] more cycles, during
/// which messages to it are lost. A new node without the item then takes the slot. Every table therefore always contains the
/// departures of that many cycles, even in the first cycle. Departures depend only on the seed, so they are the same for all
/// subjects.
pub(super) struct Population {
    experiment: Experiment,
    /// The slots of the nodes that have not left. Some of them may have crashed.
    there: Vec<u32>,
    /// The slots of the nodes that have left, oldest departure first.
    gone: VecDeque<u32>,
    dice: Rng,
}

/// The fraction of nodes that are replaced in each cycle, in parts per million. Written as a percentage of at most 10.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Churn(pub u32);

impl FromStr for Churn {
    type Err = String;

    fn from_str(text: &str) -> Result<Churn, String> {
        match text.parse() {
            Ok(Share(ppm)) if ppm <= 100_000 => Ok(Churn(ppm)),
            _ => Err("expected the percentage of nodes that leave per cycle, between 0 and 10".into()),
        }
    }
}

impl Experiment {
    /// Returns the number of node slots: the nodes that are present, plus departed nodes that are still in the peer tables.
    pub fn places(&self) -> u32 {
        self.nodes + self.turnover(u64::from(STALE)) as u32
    }

    /// Returns the total number of departures after `cycles` cycles.
    fn turnover(&self, cycles: u64) -> u64 {
        (u128::from(cycles) * u128::from(self.nodes) * u128::from(self.churn_ppm)).div_ceil(1_000_000) as u64
    }
}

impl Population {
    pub(super) fn new(experiment: &Experiment) -> Population {
        let (there, gone) = ((0..experiment.nodes).collect(), (experiment.nodes..experiment.places()).collect());
        Population { experiment: *experiment, there, gone, dice: Rng::named(experiment.seed, PeerId::NONE, "churn") }
    }

    /// Returns the slots of the nodes that have left.
    pub(super) fn gone(&self) -> impl Iterator<Item = u32> {
        self.gone.iter().copied()
    }

    /// Applies the churn at the end of `cycle`. Returns pairs of the slot that a node leaves and the slot that a new node takes.
    pub(super) fn turn_over(&mut self, cycle: u64) -> Vec<(u32, u32)> {
        let experiment = self.experiment;
        let leavers = experiment.turnover(cycle) - experiment.turnover(cycle.saturating_sub(1));
        let one = |_| {
            let joins = self.gone.pop_front()?;
            let at = self.dice.below(self.there.len() as u32) as usize;
            let leaves = std::mem::replace(&mut self.there[at], joins);
            self.gone.push_back(leaves);
            Some((leaves, joins))
        };
        (0..leavers).map_while(one).collect()
    }

    /// Returns the nodes that crash at the end of `cycle`.
    pub(super) fn crashed(&self, cycle: u64) -> Vec<u32> {
        let Some(Crash::Nodes { ppm, after }) = self.experiment.crash else { return Vec::new() };
        if after != cycle {
            return Vec::new();
        }
        let (mut places, mut dice) = (self.there.clone(), Rng::named(self.experiment.seed, PeerId::NONE, "crash"));
        let share = places.len() as u64 * u64::from(ppm) / 1_000_000;
        let crash = |_| places.swap_remove(dice.below(places.len() as u32) as usize);
        (0..share.min(u64::from(self.experiment.nodes) - 1)).map(crash).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: Experiment =
        Experiment { nodes: 300, seed: 7, loss_ppm: 0, crash: None, churn_ppm: 0, cut: None, latency: None, horizon: 1000 };
    use std::collections::BTreeMap;

    #[test]
    fn as_many_join_as_leave_and_who_left_is_in_the_tables_for_some_cycles() {
        // 0.5% of 300 nodes is three departures every two cycles.
        let experiment = Experiment { churn_ppm: 5_000, ..QUIET };
        assert_eq!(experiment.places(), 315);
        let (mut population, mut left) = (Population::new(&experiment), BTreeMap::new());
        let mut all = 0;
        for cycle in 1..=200 {
            for (leaves, joins) in population.turn_over(cycle) {
                all += 1;
                let since = left.remove(&joins).unwrap_or(0);
                assert!(cycle - since >= u64::from(STALE) || since == 0, "slot {joins} was vacated in {since} and reused in {cycle}");
                assert_eq!(left.insert(leaves, cycle), None, "a node left twice");
            }
            let there: std::collections::BTreeSet<u32> = population.there.iter().copied().collect();
            assert_eq!((there.len(), population.gone.len()), (300, 15));
            assert!(population.gone().all(|place| !there.contains(&place)));
        }
        assert_eq!(all, 300);
    }

    #[test]
    fn without_churn_nobody_leaves_and_all_are_there() {
        let mut population = Population::new(&QUIET);
        assert!((0..100).all(|cycle| population.turn_over(cycle).is_empty()) && population.gone().next().is_none());
    }
}

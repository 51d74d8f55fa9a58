use super::{Crash, Experiment, Share};
use bruit_proto::{PeerId, Rng};
use std::collections::VecDeque;
use std::str::FromStr;

/// The number of cycles for which a node that left stays in the peer tables.
pub const STALE_CYCLES: u32 = 10;

/// Tracks which nodes are present under churn.
///
/// A peer table has a fixed number of slots. A node that leaves keeps its slot in all tables for
/// [`STALE_CYCLES`] more cycles, during which messages to it are lost. A new node without the item
/// then takes the slot. Every table therefore always contains the departures of that many cycles,
/// even in the first cycle. Departures depend only on the seed, so they are the same for all
/// subjects.
pub struct Population {
    experiment: Experiment,
    /// The slots of the nodes that have not left. Some of them may have crashed.
    pub present: Vec<u32>,
    /// The slots of the nodes that have left, oldest departure first.
    departed: VecDeque<u32>,
    rng: Rng,
}

/// The fraction of nodes that are replaced in each cycle, in parts per million. Written as a
/// percentage of at most 10.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Churn(pub u32);

impl FromStr for Churn {
    type Err = String;

    fn from_str(text: &str) -> Result<Churn, String> {
        match text.parse() {
            Ok(Share(ppm)) if ppm <= 100_000 => Ok(Churn(ppm)),
            _ => {
                Err("expected the percentage of nodes that leave per cycle, between 0 and 10"
                    .into())
            }
        }
    }
}

impl Experiment {
    /// Returns the number of node slots: the nodes that are present, plus departed nodes that are
    /// still in the peer tables.
    pub fn slots(&self) -> u32 {
        self.nodes + self.turnover(u64::from(STALE_CYCLES)) as u32
    }

    /// Returns the total number of departures after `cycles` cycles.
    fn turnover(&self, cycles: u64) -> u64 {
        (u128::from(cycles) * u128::from(self.nodes) * u128::from(self.churn_ppm))
            .div_ceil(1_000_000) as u64
    }
}

impl Population {
    /// Creates the initial population of `experiment`.
    pub fn new(experiment: &Experiment) -> Population {
        let present = (0..experiment.nodes).collect();
        let departed = (experiment.nodes..experiment.slots()).collect();
        Population {
            experiment: *experiment,
            present,
            departed,
            rng: Rng::named(experiment.seed, PeerId::NONE, "churn"),
        }
    }

    /// Returns the slots of the nodes that have left.
    pub fn departed(&self) -> impl Iterator<Item = u32> {
        self.departed.iter().copied()
    }

    /// Applies the churn at the end of `cycle`. Returns pairs of the slot that a node leaves and
    /// the slot that a new node takes.
    pub fn apply_churn(&mut self, cycle: u64) -> Vec<(u32, u32)> {
        let experiment = self.experiment;
        let leavers = experiment.turnover(cycle) - experiment.turnover(cycle.saturating_sub(1));
        let replace_one = |_| {
            let joins = self.departed.pop_front()?;
            let at = self.rng.below(self.present.len() as u32) as usize;
            let leaves = std::mem::replace(&mut self.present[at], joins);
            self.departed.push_back(leaves);
            Some((leaves, joins))
        };
        (0..leavers).map_while(replace_one).collect()
    }

    /// Returns the nodes that crash at the end of `cycle`.
    pub(super) fn crashed(&self, cycle: u64) -> Vec<u32> {
        let Some(Crash::Nodes { ppm, after }) = self.experiment.crash else { return Vec::new() };
        if after != cycle {
            return Vec::new();
        }
        let mut slots = self.present.clone();
        let mut rng = Rng::named(self.experiment.seed, PeerId::NONE, "crash");
        let share = slots.len() as u64 * u64::from(ppm) / 1_000_000;
        let crash = |_| slots.swap_remove(rng.below(slots.len() as u32) as usize);
        (0..share.min(u64::from(self.experiment.nodes) - 1)).map(crash).collect()
    }
}

//! The default horizon, which grows with the run.
//!
//! No fixed number of cycles suits all experiments: direct mail needs one cycle for every eight nodes, while some runs never
//! finish. An adaptive horizon therefore lets a run continue for as long as the item reaches new nodes.

use super::{Experiment, Outcome, Round, Runnable, Setup};

/// The number of cycles without progress after which a run has stalled.
const STALL_CYCLES: u64 = 500;
/// The same, in periods of the protocol's slowest timer. A peer that answers one contact in five is missed in 50 attempts with a
/// probability of 1e-5.
const STALL_PERIODS: u64 = 50;
/// The settings that give the period of a timer, in cycles.
const PERIOD_SETTINGS: [&str; 4] = ["rumor-every", "sync-every", "every", "session"];
/// The latest end of a partition that a run waits for. A longer partition is treated as permanent.
const MAX_PARTITION_END: u64 = 10 * Experiment::HORIZON;
/// The limit on nodes times cycles, which bounds the time that a run takes. It is that of the largest run with a fixed horizon.
const MAX_NODE_CYCLES: u64 = *Experiment::NODES.end() as u64 * Experiment::HORIZON;
/// The limit on cycles.
const MAX_CYCLES: u64 = 1_000_000;

/// How [`Experiment::horizon`] limits a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Horizon {
    /// The run is cut off at the horizon.
    Fixed,
    /// The run continues beyond the horizon while it makes progress. This has no effect with churn, which never ends.
    Adaptive,
}

impl Horizon {
    /// Returns the cycle at which a run is cut off if it last made progress in cycle `progress`.
    fn cutoff(self, setup: &Setup, experiment: &Experiment, progress: u64) -> u64 {
        if self == Horizon::Fixed || experiment.churn_ppm > 0 {
            return experiment.horizon;
        }
        let periods = setup.settings().filter(|(key, _)| PERIOD_SETTINGS.contains(key));
        let period = periods.filter_map(|(_, cycles)| cycles.parse::<u32>().ok()).max().unwrap_or(1);
        let healed = experiment.cut.map(|cut| cut.to).filter(|end| *end <= MAX_PARTITION_END).unwrap_or(0);
        let stalled = progress.max(healed).saturating_add(STALL_CYCLES.max(STALL_PERIODS * u64::from(period)));
        stalled.min(MAX_CYCLES).min(MAX_NODE_CYCLES / u64::from(experiment.nodes)).max(experiment.horizon)
    }

    /// Runs `runnable`, which was created from `setup`. Calls `on_cycle` after each cycle. In a timed simulation, it also
    /// receives the hash of the run so far, and is called for time zero.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn run(
        self,
        runnable: &Runnable,
        setup: &Setup,
        experiment: &Experiment,
        mut on_cycle: impl FnMut(&Round, Option<u64>),
    ) -> Outcome {
        let (mut fewest, mut cutoff) = (u32::MAX, experiment.horizon);
        let longest = Experiment { horizon: self.cutoff(setup, experiment, u64::MAX), ..*experiment };
        runnable.run_while(&longest, &mut |round, hash| {
            on_cycle(round, hash);
            if round.susceptible < fewest {
                (fewest, cutoff) = (round.susceptible, self.cutoff(setup, experiment, round.cycle));
            }
            round.cycle < cutoff
        })
    }

    /// Returns whether a run that a fixed horizon cut off with `outcome` would have continued under this one.
    pub(crate) fn would_continue(self, setup: &Setup, experiment: &Experiment, outcome: &Outcome) -> bool {
        // An estimate can enter and leave its tolerance, so its last arrival is no evidence of progress.
        let progress = if outcome.error.is_some() { 0 } else { outcome.last.ceil() as u64 };
        !outcome.over && outcome.cycles < self.cutoff(setup, experiment, progress)
    }
}

impl Experiment {
    /// Returns this experiment with a fixed horizon that reproduces a run of `cycles` cycles.
    #[must_use]
    pub fn lasting(&self, cycles: u64) -> Experiment {
        Experiment { horizon: self.horizon.max(cycles), ..*self }
    }
}

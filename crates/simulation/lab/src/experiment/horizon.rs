//! The default horizon, which grows with the run.
//!
//! No fixed number of cycles suits all experiments: direct mail needs one cycle for every eight
//! nodes, while some runs never finish. An adaptive horizon therefore lets a run continue for as
//! long as the item reaches new nodes. On a topology, it also lasts at least as long as the item
//! needs to cross the graph, because progress may pause at a hub.

use super::on_graph::AVERAGING;
use super::{Experiment, Outcome, Round, Runnable, Setup};
use crate::topology::LinkTraffic;
use bruit_sim::cycles::CYCLE;

/// The number of cycles without progress after which a run has stalled.
const STALL_CYCLES: u64 = 500;
/// The same, in periods of the protocol's slowest timer. A peer that answers one contact in five is
/// missed in 50 attempts with a probability of 1e-5.
const STALL_PERIODS: u64 = 50;
/// The settings that give the period of a timer, in cycles.
const PERIOD_SETTINGS: [&str; 4] = ["rumor-every", "sync-every", "every", "session"];
/// The latest end of a partition that a run waits for. A longer partition is treated as permanent.
const MAX_PARTITION_END: u64 = 10 * Experiment::HORIZON;
/// The limit on nodes times cycles, which bounds the time that a run takes. It is that of the
/// largest run with a fixed horizon.
const MAX_NODE_CYCLES: u64 = *Experiment::NODES.end() as u64 * Experiment::HORIZON;
/// The limit on cycles.
const MAX_CYCLES: u64 = 1_000_000;
/// The factor by which the horizon exceeds the expected time to cross a graph.
const CROSSING_MARGIN: f64 = 4.0;
/// The number of consecutive messages that an exchange is assumed to need, for the effect of loss
/// and latency on that time.
const EXCHANGE_MESSAGES: f64 = 4.0;
/// The maximum factor by which loss and latency extend that time. Total loss would make it
/// infinite.
const MAX_SLOWDOWN: f64 = 50.0;

/// How [`Experiment::horizon`] limits a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Horizon {
    /// The run is cut off at the horizon.
    Fixed,
    /// The run continues beyond the horizon while it makes progress. This has no effect with churn,
    /// which never ends.
    Adaptive,
}

impl Horizon {
    /// Returns the cycle at which a run is cut off if it last made progress in cycle `progress`.
    fn cutoff(self, setup: &Setup, experiment: &Experiment, progress: u64) -> u64 {
        if self == Horizon::Fixed || experiment.churn_ppm > 0 {
            return experiment.horizon;
        }
        let periods = setup.settings().filter(|(key, _)| PERIOD_SETTINGS.contains(key));
        let period =
            periods.filter_map(|(_, cycles)| cycles.parse::<u32>().ok()).max().unwrap_or(1);
        let healed =
            experiment.cut.map(|cut| cut.to).filter(|end| *end <= MAX_PARTITION_END).unwrap_or(0);
        let stalled = progress
            .max(healed)
            .saturating_add(STALL_CYCLES.max(STALL_PERIODS * u64::from(period)));
        let crossed = healed
            .saturating_add(crossing_periods(setup, experiment).saturating_mul(period.into()));
        stalled
            .max(crossed)
            .min(MAX_CYCLES)
            .min(MAX_NODE_CYCLES / u64::from(experiment.nodes))
            .max(experiment.horizon)
    }

    /// Runs `runnable`, which was created from `setup`. Calls `on_cycle` after each cycle. In a
    /// timed simulation, it also receives the hash of the run so far, and is called for time zero.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn run(
        self,
        runnable: &Runnable,
        setup: &Setup,
        experiment: &Experiment,
        on_cycle: impl FnMut(&Round, Option<u64>),
    ) -> Outcome {
        self.run_links(runnable, setup, experiment, on_cycle).0
    }

    /// Like [`run`](Self::run), and also returns the traffic of each link if the protocol runs on a
    /// topology.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn run_links(
        self,
        runnable: &Runnable,
        setup: &Setup,
        experiment: &Experiment,
        mut on_cycle: impl FnMut(&Round, Option<u64>),
    ) -> (Outcome, Option<LinkTraffic>) {
        let mut fewest = u32::MAX;
        let mut cutoff = experiment.horizon;
        let longest =
            Experiment { horizon: self.cutoff(setup, experiment, u64::MAX), ..*experiment };
        runnable.run_while(&longest, &mut |round, hash| {
            on_cycle(round, hash);
            if round.susceptible < fewest {
                fewest = round.susceptible;
                cutoff = self.cutoff(setup, experiment, round.cycle);
            }
            round.cycle < cutoff
        })
    }

    /// Returns whether a run that a fixed horizon cut off with `outcome` would have continued under
    /// this one.
    pub(crate) fn would_continue(
        self,
        setup: &Setup,
        experiment: &Experiment,
        outcome: &Outcome,
    ) -> bool {
        // An estimate can enter and leave its tolerance, so its last arrival is no evidence of
        // progress.
        let progress = if outcome.error.is_some() { 0 } else { outcome.last.ceil() as u64 };
        !outcome.over && outcome.cycles < self.cutoff(setup, experiment, progress)
    }
}

/// Returns the number of contacts per node that suffice for an item to cross the graph of `setup`,
/// or 0 if it has none.
///
/// A node of degree d contacts a given neighbour once in d times, so the time along a path is about
/// the sum of its degrees, and a hub needs d ln d contacts to reach all its neighbours (Feige,
/// Peleg, Raghavan and Upfal 1990). An average diffuses, which multiplies the time along a path by
/// its length (Boyd, Ghosh, Prabhakar and Shah 2006).
fn crossing_periods(setup: &Setup, experiment: &Experiment) -> u64 {
    let Ok(Some(topology)) = setup.topology() else { return 0 };
    let extent = topology.extent(experiment.nodes);
    let diffusion =
        if AVERAGING.contains(&setup.name.as_str()) { extent.diameter as f64 } else { 1.0 };
    let degree = extent.max_degree as f64;
    let contacts = extent.path_degrees as f64 * diffusion + degree * libm::log(degree + 1.0);
    let delivery = 1.0 - f64::from(experiment.loss_ppm) / 1e6;
    let latency = experiment
        .latency
        .map_or(0.0, |latency| latency.links(0).longest().div_duration_f64(CYCLE));
    let slowdown = (1.0 + EXCHANGE_MESSAGES * latency) / libm::pow(delivery, EXCHANGE_MESSAGES);
    (CROSSING_MARGIN * contacts * slowdown.min(MAX_SLOWDOWN)) as u64
}

impl Experiment {
    /// Returns this experiment with a fixed horizon that reproduces a run of `cycles` cycles.
    #[must_use]
    pub fn lasting(&self, cycles: u64) -> Experiment {
        Experiment { horizon: self.horizon.max(cycles), ..*self }
    }
}

use super::{Cell, Sweep};
use crate::experiment::{Experiment, Outcome, Setup};
use serde::{Deserialize, Serialize};

/// The parameters and results of one run, stored as one line of an output file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The name of the sweep.
    pub sweep: String,
    /// The number of the run within the sweep, counted from 0.
    pub run: u64,
    /// The total number of runs in the sweep.
    pub of: u64,
    /// The protocol and its settings.
    pub setup: String,
    /// The number of nodes.
    pub nodes: u32,
    /// The message loss, in percent.
    pub loss: f64,
    /// The injected crash, such as `20%@5`.
    pub crash: Option<String>,
    /// The percentage of nodes replaced per cycle.
    pub churn: f64,
    /// The cycles in which the halves were partitioned.
    pub cut: Option<String>,
    /// The packet latency.
    pub latency: Option<String>,
    /// The maximum number of cycles.
    pub horizon: u64,
    /// The seed of the run.
    pub seed: u64,
    /// The fraction of live nodes that the item never reached.
    pub residue: f64,
    /// Copies of the item sent per node.
    pub traffic: f64,
    /// Messages received per node.
    pub messages: f64,
    /// Messages sent to nodes that had crashed or left, per node.
    pub wasted: f64,
    /// Deliveries by backup anti-entropy, per node.
    pub found: f64,
    /// The time until half of the live nodes had the item, in cycles.
    pub t50: Option<f64>,
    /// The time until 99% of the live nodes had the item, in cycles.
    pub t99: Option<f64>,
    /// The time of the last arrival, in cycles.
    pub last: f64,
    /// The relative error of the final estimates, if the item is an average.
    pub error: Option<f64>,
    /// The number of cycles that were run.
    pub cycles: u64,
    /// Whether the run finished instead of being cut off by the horizon, as defined by [`Outcome::over`].
    pub over: bool,
    /// The command that reproduces the run.
    pub replay: String,
}

impl Row {
    pub(super) fn new(sweep: &Sweep, run: u64, cell: &Cell, outcome: &Outcome) -> Row {
        let Experiment { nodes, seed, loss_ppm, crash, churn_ppm, cut, latency, horizon } = cell.experiment;
        let Outcome { residue, traffic, messages, wasted, found, t50, t99, last, error, cycles, over } = *outcome;
        Row {
            sweep: sweep.name().to_owned(),
            run,
            of: sweep.len(),
            setup: cell.setup.to_string(),
            nodes,
            loss: f64::from(loss_ppm) / 10_000.0,
            crash: crash.map(|crash| crash.to_string()),
            churn: f64::from(churn_ppm) / 10_000.0,
            cut: cut.map(|cut| cut.to_string()),
            latency: latency.map(|latency| latency.to_string()),
            horizon,
            seed,
            residue,
            traffic,
            messages,
            wasted,
            found,
            t50,
            t99,
            last,
            error,
            cycles,
            over,
            replay: cell.command(),
        }
    }

    /// Reconstructs the cell of this run, including its seed.
    ///
    /// # Errors
    /// Returns an error if a field cannot be parsed.
    pub fn cell(&self) -> Result<Cell, String> {
        let setup: Setup = self.setup.parse()?;
        let (seed, horizon) = (self.seed, self.horizon);
        let world = Experiment { nodes: 0, seed, loss_ppm: 0, crash: None, churn_ppm: 0, cut: None, latency: None, horizon };
        let mut experiment = world;
        let (nodes, loss, churn) = (self.nodes.to_string(), self.loss.to_string(), self.churn.to_string());
        let given = [
            ("nodes", Some(&nodes)),
            ("loss", Some(&loss)),
            ("crash", self.crash.as_ref()),
            ("churn", Some(&churn)),
            ("cut", self.cut.as_ref()),
            ("latency", self.latency.as_ref()),
        ];
        for (key, value) in given.into_iter().filter_map(|(key, value)| Some((key, value?))) {
            experiment.set(key, value)?;
        }
        Ok(Cell { setup, experiment })
    }

    /// Returns the results of the run.
    pub fn outcome(&self) -> Outcome {
        let Row { residue, traffic, messages, wasted, found, t50, t99, last, error, cycles, over, .. } = *self;
        Outcome { residue, traffic, messages, wasted, found, t50, t99, last, error, cycles, over }
    }
}

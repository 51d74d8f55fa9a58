use super::{Cell, Shard, Sweep};
use crate::experiment::{Experiment, Outcome, Setup};
use crate::topology::LinkSummary;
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
    /// The horizon, in cycles. A run can outlast an
    /// [adaptive](crate::experiment::Horizon::Adaptive) one.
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
    /// Whether the run finished instead of being cut off by the horizon, as defined by
    /// [`Outcome::over`].
    pub over: bool,
    /// The command that reproduces the run.
    pub replay: String,
    /// The shard whose file the row was read from, if that is recorded. It is not one of the fixed
    /// columns.
    #[serde(skip)]
    pub shard: Option<Shard>,
    /// On a topology, the traffic per link. It is not one of the fixed columns.
    #[serde(skip)]
    pub links: Option<LinkSummary>,
    /// Bytes sent per node. Files do not store it.
    #[serde(skip)]
    pub bytes: Option<f64>,
}

impl Row {
    pub(super) fn new(sweep: &Sweep, run: u64, cell: &Cell, outcome: &Outcome) -> Row {
        let Experiment { nodes, seed, loss_ppm, crash, churn_ppm, cut, latency, horizon } =
            cell.experiment;
        let Outcome {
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
            links,
            bytes,
            ..
        } = *outcome;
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
            replay: cell.experiment.lasting(cycles).command(&cell.setup),
            shard: None,
            links,
            bytes,
        }
    }

    /// Reconstructs the cell of this run, with its seed and a horizon that reproduces it.
    ///
    /// # Errors
    /// Returns an error if a field cannot be parsed.
    pub fn cell(&self) -> Result<Cell, String> {
        let setup: Setup = self.setup.parse()?;
        let mut experiment =
            Experiment { horizon: self.horizon.max(self.cycles), ..Experiment::new(0, self.seed) };
        let nodes = self.nodes.to_string();
        let loss = self.loss.to_string();
        let churn = self.churn.to_string();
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

    /// Returns the value of a protocol setting if it is set, or the name of the protocol if `key`
    /// is `protocol`.
    pub fn setting(&self, key: &str) -> Option<&str> {
        let (name, settings) = self.setup.split_once(':').unwrap_or((&self.setup, ""));
        let mut all = settings
            .split(',')
            .filter_map(|setting| setting.split_once('='))
            .chain([("protocol", name)]);
        all.find_map(|(other, value)| (other == key).then_some(value))
    }

    /// Returns whether the run had `outcome`, to the nine decimals or ten digits that a spreadsheet
    /// saves.
    pub fn has_outcome(&self, outcome: &Outcome) -> bool {
        let numbers = |outcome: &Outcome| {
            let Outcome {
                residue,
                traffic,
                messages,
                wasted,
                found,
                t50,
                t99,
                last,
                error,
                links,
                ..
            } = *outcome;
            let [link_mean, link_max] =
                [links.map(|links| links.mean), links.map(|links| links.max as f64)];
            [residue, traffic, messages, wasted, found, last]
                .map(Some)
                .into_iter()
                .chain([t50, t99, error, link_mean, link_max])
        };
        let near = |(a, b): (Option<f64>, Option<f64>)| {
            a.zip(b).map_or(a == b, |(a, b)| (a - b).abs() <= 1e-9 * a.abs().max(1.0))
        };
        (self.cycles, self.over) == (outcome.cycles, outcome.over)
            && numbers(&self.outcome()).zip(numbers(outcome)).all(near)
    }

    /// Returns the results of the run.
    pub fn outcome(&self) -> Outcome {
        let Row {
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
            links,
            bytes,
            ..
        } = *self;
        Outcome {
            final_residue: None,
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
            links,
            bytes,
            origin_copies: None,
        }
    }
}

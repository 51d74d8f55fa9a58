//! Summarises the runs of each cell of a sweep as means and standard errors.

use super::{Row, Sweep};
use crate::paper::Mean;
use bruit_sim::sort_by_key;
use serde::Serialize;

/// The maximum number of runs that a message lists.
const MAX_LISTED: usize = 8;

/// The mean of one metric over several runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Figure {
    /// The mean, or `None` if no run has the metric.
    pub mean: Option<f64>,
    /// The standard error of the mean, or `None` with fewer than two runs.
    pub error: Option<f64>,
    /// The number of runs that have the metric. For example, a run that never reached 99% of the
    /// nodes has no t99.
    pub runs: u64,
}

impl Figure {
    fn is_absent(&self) -> bool {
        self.runs == 0
    }

    fn of(values: impl Iterator<Item = f64>) -> Figure {
        let mut mean = Mean::default();
        let mut first = None;
        let mut runs = 0;
        for value in values {
            // Accumulate offsets from the first value, so that rounding in the sum of squares does
            // not swamp a small variance.
            mean.add(value - *first.get_or_insert(value));
            runs += 1;
        }
        Figure {
            mean: first.map(|first| first + mean.mean()),
            error: (runs > 1).then(|| mean.error()),
            runs,
        }
    }
}

/// The summary of all runs of one cell.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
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
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that the horizon cut off.
    pub unfinished: u64,
    /// The number of runs that the sweep still lacks, in this or any other cell.
    #[serde(skip_serializing_if = "is_zero")]
    pub missing_in_sweep: u64,
    /// The fraction of live nodes that the item never reached.
    pub residue: Figure,
    /// Copies of the item sent per node.
    pub traffic: Figure,
    /// Messages received per node.
    pub messages: Figure,
    /// Messages to nodes that had crashed or left, per node.
    pub wasted: Figure,
    /// Deliveries by backup anti-entropy, per node.
    pub found: Figure,
    /// The time until half of the nodes had the item, in cycles.
    pub t50: Figure,
    /// The time until 99% of the nodes had the item, in cycles.
    pub t99: Figure,
    /// The time of the last arrival, in cycles.
    pub last: Figure,
    /// The relative error of the final estimates of an average.
    pub error: Figure,
    /// The number of cycles that were run.
    pub cycles: Figure,
    /// On a topology, the mean number of messages per link.
    #[serde(skip_serializing_if = "Figure::is_absent")]
    pub link_mean: Figure,
    /// On a topology, the number of messages on the busiest link.
    #[serde(skip_serializing_if = "Figure::is_absent")]
    pub link_max: Figure,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Summary {
    /// The experiment options that identify a cell.
    pub(super) const WORLD: [&str; 7] =
        ["nodes", "loss", "churn", "crash", "cut", "latency", "horizon"];

    fn of(rows: &[Row], missing_in_sweep: u64) -> Summary {
        let Row { setup, nodes, loss, crash, churn, cut, latency, horizon, .. } = rows[0].clone();
        let all = |figure: fn(&Row) -> f64| Figure::of(rows.iter().map(figure));
        Summary {
            setup,
            nodes,
            loss,
            crash,
            churn,
            cut,
            latency,
            horizon,
            runs: rows.len() as u64,
            unfinished: rows.iter().filter(|row| !row.over).count() as u64,
            missing_in_sweep,
            residue: all(|row| row.residue),
            traffic: all(|row| row.traffic),
            messages: all(|row| row.messages),
            wasted: all(|row| row.wasted),
            found: all(|row| row.found),
            t50: Figure::of(rows.iter().filter_map(|row| row.t50)),
            t99: Figure::of(rows.iter().filter_map(|row| row.t99)),
            last: all(|row| row.last),
            error: Figure::of(rows.iter().filter_map(|row| row.error)),
            cycles: all(|row| row.cycles as f64),
            link_mean: Figure::of(rows.iter().filter_map(|row| Some(row.links?.mean))),
            link_max: Figure::of(rows.iter().filter_map(|row| Some(row.links?.max as f64))),
        }
    }

    /// Returns all metrics with their names.
    pub fn figures(&self) -> [(&'static str, Figure); 12] {
        let Summary {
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
            link_mean,
            link_max,
            ..
        } = *self;
        [
            ("residue", residue),
            ("traffic", traffic),
            ("messages", messages),
            ("wasted", wasted),
            ("found", found),
            ("t50", t50),
            ("t99", t99),
            ("last", last),
            ("error", error),
            ("cycles", cycles),
            ("link_mean", link_mean),
            ("link_max", link_max),
        ]
    }

    /// Returns the protocol, its settings and the experiment options of the cell, under their
    /// command-line names.
    pub fn settings(&self) -> Vec<(String, String)> {
        let (name, settings) = self.setup.split_once(':').unwrap_or((&self.setup, ""));
        let mut all = vec![("protocol".to_owned(), name.to_owned())];
        let settings = settings.split(',').filter_map(|setting| setting.split_once('='));
        all.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let [nodes, loss, churn] =
            [f64::from(self.nodes), self.loss, self.churn].map(|number| number.to_string());
        let [crash, cut, latency] = self.faults();
        all.extend(Summary::WORLD.map(String::from).into_iter().zip([
            nodes,
            loss,
            churn,
            crash,
            cut,
            latency,
            self.horizon.to_string(),
        ]));
        all
    }

    /// Returns the crash, cut and latency options as text, with `none` for those that are unset.
    pub fn faults(&self) -> [String; 3] {
        [&self.crash, &self.cut, &self.latency]
            .map(|fault| fault.clone().unwrap_or_else(|| "none".to_owned()))
    }

    /// Returns the value of one of the [`settings`](Self::settings).
    pub(super) fn setting(&self, key: &str) -> Option<String> {
        self.settings().into_iter().find(|(other, _)| other == key).map(|(_, value)| value)
    }
}

/// The summary of a sweep.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The cells that have at least one run, in the order of the sweep.
    pub cells: Vec<Summary>,
    /// If the sweep is unfinished, a description of the runs that are missing.
    pub missing: Option<String>,
}

/// Summarises each cell of a sweep from its rows, which may be in any order and incomplete.
///
/// # Errors
/// Returns an error if there are no rows, or if they are duplicated or from different sweeps.
pub fn report(mut rows: Vec<Row>) -> Result<Report, String> {
    // Extending a sweep can assign a run to another shard, which may repeat it. The earlier copy is
    // then redundant.
    let is_reassigned = |row: &Row| row.shard.is_some_and(|shard| !shard.contains(row.run));
    sort_by_key(&mut rows, |row| (row.run, is_reassigned(row)));
    let Some(first) = rows.first() else { return Err("the input contains no runs".into()) };
    if let Some(other) = rows.iter().find(|row| (&row.sweep, row.of) != (&first.sweep, first.of)) {
        let [one, other] =
            [first, other].map(|row| format!("{} runs, including\n  {}", row.of, row.replay));
        return Err(format!(
            "the rows belong to two different sweeps: one has {one}\nand the other {other}\nIf a \
             sweep was extended, run the new command for each of its shards"
        ));
    }
    if let Some(other) = rows.iter().find(|row| row.run >= row.of || row.of > Sweep::MAX_RUNS) {
        return Err(format!("run {} of {} is out of range", other.run, other.of));
    }
    let of = first.of;
    rows.dedup_by(|row, kept| {
        row.run == kept.run && is_reassigned(row) && row.has_outcome(&kept.outcome())
    });
    let duplicates =
        rows.windows(2).filter(|pair| pair[0].run == pair[1].run).map(|pair| pair[0].run);
    if let Some(duplicated) = list_runs(duplicates, of, "duplicated") {
        return Err(duplicated);
    }
    let missing = list_runs(
        (0..of).filter(|run| rows.binary_search_by_key(run, |row| row.run).is_err()),
        of,
        "missing",
    );
    // Within a cell, run numbers and seeds count up together. The next cell starts with the first
    // seed again.
    let cells = rows
        .chunk_by(|one, next| one.run.wrapping_sub(one.seed) == next.run.wrapping_sub(next.seed));
    Ok(Report {
        cells: cells.map(|cell| Summary::of(cell, of - rows.len() as u64)).collect(),
        missing,
    })
}

/// Lists `runs` and their `problem`, unless there are none.
fn list_runs(mut runs: impl Iterator<Item = u64>, of: u64, problem: &str) -> Option<String> {
    let listed: Vec<String> = runs.by_ref().take(MAX_LISTED).map(|run| run.to_string()).collect();
    let more = runs.count();
    let count = listed.len() + more;
    let listed = listed.join(", ") + if more > 0 { ", ..." } else { "" };
    (count > 0).then(|| format!("{count} of {of} runs are {problem}: {listed}"))
}

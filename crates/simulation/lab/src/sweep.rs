//! Parameter sweeps (`bruit lab sweep`): repeated runs over a grid of protocol settings and
//! experiment options.
//!
//! A [`Cell`] is a setup paired with an [`Experiment`]. The cells of a [`Sweep`] are the Cartesian
//! product of its axes. Every cell is run with the same consecutive seeds, so all cells see the
//! same faults. Runs are numbered consecutively, cell by cell, and each of n [`Shard`]s takes every
//! n-th run.
//!
//! Each run produces a [`Row`] that identifies its sweep and cell. Rows are emitted in run order
//! regardless of the number of threads. [`Sweep::find`] identifies the rows of an earlier sweep
//! that a larger one can reuse, and [`report`] merges and summarises rows.

mod axis;
mod cell;
mod picture;
pub mod report;
mod reuse;
mod row;
mod shard;

use crate::experiment::{Experiment, Horizon, Outcome, Runnable, Setup};
use bruit_proto::mix;
use bruit_sim::runner;
use std::collections::{BTreeMap, BTreeSet};

pub use axis::Axis;
pub use cell::Cell;
pub use picture::picture;
pub use reuse::Match;
pub use row::Row;
pub use shard::Shard;

/// A list of cells and the number of runs per cell.
#[derive(Clone, Debug)]
pub struct Sweep {
    name: String,
    cells: Vec<Cell>,
    /// The position of each cell, by its key.
    index: BTreeMap<String, usize>,
    varied_settings: Vec<String>,
    runs: u64,
    horizon: Horizon,
}

impl Sweep {
    /// The maximum number of runs over all cells. Their outcomes take 100 MB.
    pub const MAX_RUNS: u64 = 1_000_000;

    /// Creates a sweep with `runs` runs of each setup for each combination of the values of `axes`,
    /// applied to `world`. The last axis varies fastest.
    ///
    /// # Errors
    /// Returns an error if a cell is invalid or duplicated, or if the total number of runs is out
    /// of range.
    pub fn new(
        setups: &[Setup],
        world: &Experiment,
        axes: &[Axis],
        runs: u64,
    ) -> Result<Sweep, String> {
        Sweep::with_edge_lists(setups, world, axes, runs, &|_| {})
    }

    /// Like [`new`](Sweep::new), but passes each cell to `attach`, which supplies the edge list
    /// that its topology names.
    ///
    /// # Errors
    /// Returns an error if a cell is invalid or duplicated, or if the total number of runs is out
    /// of range.
    pub fn with_edge_lists(
        setups: &[Setup],
        world: &Experiment,
        axes: &[Axis],
        runs: u64,
        attach: &dyn Fn(&mut Cell),
    ) -> Result<Sweep, String> {
        let mut cells: Vec<Cell> =
            setups.iter().map(|setup| Cell { setup: setup.clone(), experiment: *world }).collect();
        let lists = axes.iter().map(|axis| axis.values.len() as u64);
        let all = lists.chain([runs]).try_fold(cells.len() as u64, u64::checked_mul);
        if !all.is_some_and(|all| (1..=Sweep::MAX_RUNS).contains(&all)) {
            return Err(format!(
                "the total number of runs must be between 1 and {}",
                Sweep::MAX_RUNS
            ));
        }
        for Axis { key, values } in axes {
            let product =
                cells.iter().flat_map(|cell| values.iter().map(|value| cell.with(key, value)));
            cells = product.collect::<Result<_, String>>()?;
        }
        for cell in &mut cells {
            attach(cell);
        }
        let mut index = BTreeMap::new();
        for (position, cell) in cells.iter().enumerate() {
            Runnable::new(&cell.setup, &cell.experiment)
                .map_err(|error| format!("{}: {error}", cell.setup))?;
            if index.insert(cell.key(), position).is_some() {
                return Err(format!("duplicate cell: {}", cell.command()));
            }
        }
        let commands = cells.iter().flat_map(|cell| cell.command().into_bytes());
        let hash = commands.fold(mix(runs), |hash, byte| mix(hash ^ u64::from(byte)));
        let varied_settings = varied_settings(&cells, axes);
        Ok(Sweep {
            name: format!("{hash:016x}"),
            cells,
            index,
            varied_settings,
            runs,
            horizon: Horizon::Fixed,
        })
    }

    /// Sets how the horizon limits the runs. By default it is fixed.
    #[must_use]
    pub fn with_horizon(self, horizon: Horizon) -> Sweep {
        Sweep { horizon, ..self }
    }

    /// Returns the protocol settings that are varied, preceded by `protocol` if there are several
    /// protocols. Unlike the experiment options, they are not fields of a [`Row`], but available
    /// through [`Row::setting`].
    pub fn varied_settings(&self) -> &[String] {
        &self.varied_settings
    }

    /// Returns whether any cell runs on a topology, in which case its rows have [traffic per
    /// link](Row::links).
    pub fn has_topology(&self) -> bool {
        self.cells.iter().any(|cell| matches!(cell.setup.topology(), Ok(Some(_))))
    }

    /// Returns the name of the sweep, a hash of its cells and run count. Sweeps with the same name
    /// are identical.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the cells in order.
    pub fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// Returns the total number of runs.
    pub fn len(&self) -> u64 {
        self.cells.len() as u64 * self.runs
    }

    /// Returns whether there are no runs, which is never the case.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the numbers of the runs that belong to `shard`.
    pub fn runs_in(&self, shard: Shard) -> Vec<u64> {
        (shard.index..self.len()).step_by(shard.count as usize).collect()
    }

    /// Returns the cell of `run`, with the seed of that run.
    fn cell(&self, run: u64) -> Cell {
        let cell = &self.cells[(run / self.runs) as usize];
        cell.seeded(cell.experiment.seed.wrapping_add(run % self.runs))
    }

    fn outcome(&self, run: u64) -> Outcome {
        let Cell { setup, experiment } = self.cell(run);
        let runnable = Runnable::new(&setup, &experiment).expect("validated by Sweep::new");
        self.horizon.run(&runnable, &setup, &experiment, |_, _| {})
    }

    /// Returns the row for a run that had `outcome`.
    ///
    /// # Panics
    /// Panics if the run number is out of range.
    pub fn row(&self, run: u64, outcome: &Outcome) -> Row {
        Row::new(self, run, &self.cell(run), outcome)
    }

    /// Executes `runs` on `threads` threads. Calls `on_row` with each row in the order of `runs`,
    /// and stops if it returns `false`.
    ///
    /// # Panics
    /// Panics if a run number is out of range.
    pub fn run(&self, runs: &[u64], threads: usize, mut on_row: impl FnMut(Row) -> bool) {
        let mut next = 0;
        let mut out_of_order = BTreeMap::new();
        let outcome = |k: u64| self.outcome(runs[k as usize]);
        runner::each(0..runs.len() as u64, threads, outcome, |k, outcome| {
            out_of_order.insert(k, *outcome);
            while let Some(outcome) = out_of_order.remove(&next) {
                let run = runs[next as usize];
                next += 1;
                if !on_row(self.row(run, &outcome)) {
                    // Discard the results of runs that are still in progress.
                    next = u64::MAX;
                    return false;
                }
            }
            true
        });
    }
}

/// Returns `protocol` if it differs between the cells, then the protocol settings that differ or
/// are axes, sorted by name.
fn varied_settings(cells: &[Cell], axes: &[Axis]) -> Vec<String> {
    let first: BTreeMap<&str, &str> = cells[0].setup.settings().collect();
    let mut keys: BTreeSet<&str> =
        axes.iter().map(|axis| axis.key.as_str()).filter(|key| first.contains_key(key)).collect();
    for cell in cells {
        let settings: BTreeMap<&str, &str> = cell.setup.settings().collect();
        keys.extend(
            first.keys().chain(settings.keys()).filter(|key| first.get(*key) != settings.get(*key)),
        );
    }
    let protocol =
        cells.iter().any(|cell| cell.setup.name != cells[0].setup.name).then_some("protocol");
    protocol.into_iter().chain(keys).map(str::to_owned).collect()
}

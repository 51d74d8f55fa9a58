//! Parameter sweeps (`bruit lab sweep`): repeated runs over a grid of protocol settings and experiment options.
//!
//! A [`Cell`] is a setup paired with an [`Experiment`]. The cells of a [`Sweep`] are the Cartesian product of its axes. Every
//! cell is run with the same consecutive seeds, so all cells see the same faults. Runs are numbered consecutively, cell by cell,
//! and each of n [`Shard`]s takes every n-th run.
//!
//! Each run produces a [`Row`] that identifies its sweep and cell. Rows are emitted in run order regardless of the number of
//! threads, so an interrupted output file is a prefix of the complete one. [`report`] merges and summarises rows.

mod axis;
mod picture;
pub mod report;
mod row;
mod shard;

use crate::experiment::{Experiment, Outcome, Runnable, Setup};
use bruit_proto::mix;
use bruit_sim::runner;
use std::collections::{BTreeMap, BTreeSet};

pub use axis::Axis;
pub use picture::picture;
pub use row::Row;
pub use shard::Shard;

/// One point of the grid. The seed of its experiment is the seed of its first run.
#[derive(Clone, Debug)]
pub struct Cell {
    /// The protocol and its settings.
    pub setup: Setup,
    /// The cluster size, seed and faults.
    pub experiment: Experiment,
}

impl Cell {
    fn with(&self, key: &str, value: &str) -> Result<Cell, String> {
        let mut cell = self.clone();
        if !cell.experiment.set(key, value)? {
            cell.setup.set(key, value)?;
        }
        Ok(cell)
    }

    fn seeded(&self, seed: u64) -> Cell {
        Cell { setup: self.setup.clone(), experiment: Experiment { seed, ..self.experiment } }
    }

    /// Returns the command that runs this cell, which also identifies it uniquely.
    pub fn command(&self) -> String {
        self.experiment.command(&self.setup)
    }
}

/// A list of cells and the number of runs per cell.
#[derive(Clone, Debug)]
pub struct Sweep {
    name: String,
    cells: Vec<Cell>,
    runs: u64,
}

impl Sweep {
    /// The maximum number of runs over all cells. Their outcomes take 100 MB.
    pub const MAX_RUNS: u64 = 1_000_000;

    /// Creates a sweep with `runs` runs of each setup for each combination of the values of `axes`, applied to `world`. The last
    /// axis varies fastest.
    ///
    /// # Errors
    /// Returns an error if a cell is invalid or duplicated, or if the total number of runs is out of range.
    pub fn new(setups: &[Setup], world: &Experiment, axes: &[Axis], runs: u64) -> Result<Sweep, String> {
        let mut cells: Vec<Cell> = setups.iter().map(|setup| Cell { setup: setup.clone(), experiment: *world }).collect();
        let lists = axes.iter().map(|axis| axis.values.len() as u64);
        let all = lists.chain([runs]).try_fold(cells.len() as u64, u64::checked_mul);
        if !all.is_some_and(|all| (1..=Sweep::MAX_RUNS).contains(&all)) {
            return Err(format!("the total number of runs must be between 1 and {}", Sweep::MAX_RUNS));
        }
        for Axis { key, values } in axes {
            let product = cells.iter().flat_map(|cell| values.iter().map(|value| cell.with(key, value)));
            cells = product.collect::<Result<_, String>>()?;
        }
        let mut seen = BTreeSet::new();
        for cell in &cells {
            Runnable::new(&cell.setup, &cell.experiment).map_err(|error| format!("{}: {error}", cell.setup))?;
            if !seen.insert(cell.command()) {
                return Err(format!("duplicate cell: {}", cell.command()));
            }
        }
        let commands = cells.iter().flat_map(|cell| cell.command().into_bytes());
        let hash = commands.fold(mix(runs), |hash, byte| mix(hash ^ u64::from(byte)));
        Ok(Sweep { name: format!("{hash:016x}"), cells, runs })
    }

    /// Returns the name of the sweep, a hash of its cells and run count. Sweeps with the same name are identical.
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
        Runnable::new(&setup, &experiment).expect("validated by Sweep::new").watch(&experiment, |_| {})
    }

    /// Executes `runs` on `threads` threads. Calls `on_row` with each row in the order of `runs`, and stops if it returns
    /// `false`.
    ///
    /// # Panics
    /// Panics if a run number is out of range.
    pub fn run(&self, runs: &[u64], threads: usize, mut on_row: impl FnMut(Row) -> bool) {
        let (mut next, mut out_of_order) = (0, BTreeMap::new());
        let outcome = |k: u64| self.outcome(runs[k as usize]);
        runner::each(0..runs.len() as u64, threads, outcome, |k, outcome| {
            out_of_order.insert(k, *outcome);
            while let Some(outcome) = out_of_order.remove(&next) {
                let run = runs[next as usize];
                next += 1;
                if !on_row(Row::new(self, run, &self.cell(run), &outcome)) {
                    // Discard the results of runs that are still in progress.
                    next = u64::MAX;
                    return false;
                }
            }
            true
        });
    }
}

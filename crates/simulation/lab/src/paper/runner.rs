use super::Seeds;
use bruit_sim::runner::each;
use std::cell::Cell;

/// Executes the runs of a study in parallel, and reports its progress. The number of threads does
/// not affect the results.
pub struct Runner<'a> {
    /// The seeds of the runs.
    pub seeds: Seeds,
    threads: usize,
    progress: &'a dyn Fn(u64, u64),
    completed: Cell<u64>,
    total: Cell<u64>,
}

impl<'a> Runner<'a> {
    /// Creates a runner that reports no progress.
    pub fn new(threads: usize, seeds: Seeds) -> Self {
        Runner {
            seeds,
            threads,
            progress: &|_, _| {},
            completed: Cell::new(0),
            total: Cell::new(0),
        }
    }

    /// Makes the runner call `progress` with the number of completed runs and the total number of
    /// runs.
    pub fn with_progress(self, progress: &'a dyn Fn(u64, u64)) -> Self {
        Runner { progress, ..self }
    }

    /// Announces the total number of runs.
    pub(crate) fn plan(&self, total: u64) {
        self.total.set(total);
        (self.progress)(0, total);
    }

    /// Reports that one more run has completed.
    pub(crate) fn count_run(&self) {
        self.completed.set(self.completed.get() + 1);
        (self.progress)(self.completed.get(), self.total.get());
    }

    /// Calls `run` with each number below `runs`, and returns the results in that order.
    pub(crate) fn numbered<T: Send + 'static>(
        &self,
        runs: u64,
        run: impl Fn(u64) -> T + Sync,
    ) -> Vec<T> {
        let results = each(0..runs, self.threads, run, |_, _| {
            self.count_run();
            true
        });
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Calls `run` with each of the first `runs` seeds, and returns the results in that order.
    pub(crate) fn seeded<T: Send + 'static>(
        &self,
        runs: u64,
        run: impl Fn(u64) -> T + Sync,
    ) -> Vec<T> {
        let seeds = self.seeds;
        self.numbered(runs, |number| run(seeds.get(number)))
    }

    /// Calls `run` with each of `cases`, and returns the results in that order.
    pub(crate) fn map<C: Sync, T: Send + 'static>(
        &self,
        cases: &[C],
        run: impl Fn(&C) -> T + Sync,
    ) -> Vec<T> {
        self.numbered(cases.len() as u64, |number| run(&cases[number as usize]))
    }
}

//! Checks that large simulations fit in memory, by running a scaled-down copy of each and
//! extrapolating. One that does not fit is refused immediately, instead of aborting or being killed
//! by the kernel hours later.

use crate::output;
use bruit_daemon::process;
use bruit_lab::experiment::{Experiment, Runnable, Setup};

/// An upper bound on the memory per node. Anti-entropy needs 5 kB, and churn can double the number
/// of slots.
const MAX_BYTES_PER_NODE: u64 = 16_000;
/// An upper bound on the memory per pair of complete nodes. Endpoint state needs 1.7 kB.
const MAX_BYTES_PER_PAIR: u64 = 2_000;
/// The size of the run that loads the code, which must not be counted as memory per node.
const WARM_UP_NODES: u32 = 8;
/// The size at which fixed costs are a small part of a trial run. A larger trial has a hundredth of
/// the nodes.
const TRIAL_NODES: u32 = 10_000;
/// The memory that a trial must use. The kernel counts pages in batches for each CPU, so its peak
/// can be short by several hundred kilobytes.
const MEASURABLE_BYTES: f64 = 2e6;
/// How often a trial runs at most, if the kernel disturbs its measurement.
const TRIAL_ATTEMPTS: u32 = 3;
/// The factor for memory that is allocated but not yet resident. Runs reserve up to 12 % more than
/// they touch.
const MARGIN: f64 = 1.125;

/// How the memory of a simulation grows with its number of nodes.
#[derive(Clone, Copy)]
pub(crate) enum Growth {
    Linear,
    /// Each node stores the member list.
    Quadratic,
}

/// Exits with a usage error if `parallel` copies of one of the experiments would not fit in free
/// memory.
pub(crate) fn ensure_fits<'a>(
    runs: impl IntoIterator<Item = (&'a Setup, &'a Experiment)>,
    parallel: usize,
) {
    let Some(budget) = Budget::new(parallel) else { return };
    for (setup, experiment) in runs {
        let is_full_stack = matches!(Runnable::new(setup, experiment), Ok(Runnable::FullStack(_)));
        // An edge list cannot be scaled down, and an item would take long to cross a generated
        // graph. The trial uses neither.
        let graph = setup
            .topology()
            .ok()
            .flatten()
            .map_or(0, |topology| topology.bytes_per_run(experiment.nodes));
        budget.check(
            experiment.nodes,
            if is_full_stack { Growth::Quadratic } else { Growth::Linear },
            graph,
            &|nodes| {
                _ = bruit_lab::experiment::run(
                    &setup.without_topology(),
                    &Experiment { nodes, ..*experiment },
                    |_| {},
                );
            },
        );
    }
}

/// Exits with a usage error if `simulate(nodes)` would not fit in free memory. It is only called
/// with fewer nodes.
pub(crate) fn ensure_simulation_fits(nodes: u32, growth: Growth, simulate: &dyn Fn(u32)) {
    if let Some(budget) = Budget::new(1) {
        budget.check(nodes, growth, 0, simulate);
    }
}

/// The memory that is free for a number of parallel runs.
struct Budget {
    free: u64,
    parallel: u64,
}

impl Budget {
    /// Returns `None` if the operating system does not report memory, in which case nothing is
    /// refused.
    fn new(parallel: usize) -> Option<Budget> {
        Some(Budget { free: process::free().ok()?, parallel: parallel.max(1) as u64 })
    }

    /// Exits with a usage error if the runs do not fit. Each needs `extra` bytes in addition to
    /// those of `simulate(nodes)`.
    fn check(&self, nodes: u32, growth: Growth, extra: u64, simulate: &dyn Fn(u32)) {
        // The number of nodes that certainly fits in this many bytes.
        let certain = |bytes: u64| match growth {
            Growth::Linear => bytes / MAX_BYTES_PER_NODE,
            Growth::Quadratic => (bytes / MAX_BYTES_PER_PAIR).isqrt(),
        };
        if u64::from(nodes) <= certain((self.free / self.parallel).saturating_sub(extra)) {
            return;
        }
        let trial = match growth {
            Growth::Linear => TRIAL_NODES.clamp(nodes / 100, nodes / 10),
            Growth::Quadratic => nodes / 4,
        };
        let trial = (u64::from(trial).min(certain(self.free / 2)) as u32).max(2 * WARM_UP_NODES);
        if let Some(refusal) = estimate(nodes, trial, growth, simulate)
            .and_then(|need| self.refusal(need + extra, nodes))
        {
            output::usage_error(&refusal);
        }
    }

    /// Returns an error message if the runs do not fit with `need` bytes each.
    fn refusal(&self, need: u64, nodes: u32) -> Option<String> {
        let Budget { free, parallel } = *self;
        let (subject, need, remedy) = match need > free {
            true => ("a run".to_owned(), need, "use fewer nodes".to_owned()),
            false => (
                format!("{parallel} parallel runs"),
                need * parallel,
                format!("use --threads {}", free / need.max(1)),
            ),
        };
        let [needed, left] = [need, free].map(|bytes| bytes as f64 / 1e9);
        (need > free).then(|| {
            format!(
                "{subject} of {nodes} nodes would need about {needed:.2} GB of memory, but \
                 {left:.2} GB are free: {remedy}"
            )
        })
    }
}

/// Estimates the bytes that `simulate(nodes)` needs, from runs of `trial` nodes, or of more if that
/// is too few to measure.
fn estimate(nodes: u32, mut trial: u32, growth: Growth, simulate: &dyn Fn(u32)) -> Option<u64> {
    simulate(WARM_UP_NODES);
    let before = Resident::now()?.data;
    let per_node = |nodes: u32| {
        let peak = peak_data(|| simulate(nodes))?;
        Some((peak - before).max(0.0) / f64::from(nodes))
    };
    let bytes = match growth {
        Growth::Linear => loop {
            let bytes = per_node(trial)?;
            if bytes * f64::from(trial) >= MEASURABLE_BYTES || trial > nodes / 4 {
                break bytes;
            }
            trial *= 2;
        },
        Growth::Quadratic => {
            let half = per_node(trial / 2)?;
            let full = per_node(trial)?;
            full + (full - half).max(0.0) * f64::from(nodes.saturating_sub(trial))
                / f64::from(trial - trial / 2)
        }
    };
    Some((bytes * f64::from(nodes) * MARGIN) as u64)
}

/// The resident memory of this process, in bytes.
struct Resident {
    code: f64,
    data: f64,
}

impl Resident {
    fn now() -> Option<Resident> {
        let (total, anonymous) = process::memory_mib(std::process::id()).ok()?;
        let mib = f64::from(1 << 20);
        Some(Resident { code: (total - anonymous) * mib, data: anonymous * mib })
    }
}

/// Returns the peak size of the resident data during `run`, in bytes.
///
/// The kernel only records the peak of code and data together, and it evicts code when memory is
/// scarce. That can hide all the data of a small run, so a run that lost code is repeated.
fn peak_data(run: impl Fn()) -> Option<f64> {
    let mut peak = 0.0;
    for _ in 0..TRIAL_ATTEMPTS {
        let before = Resident::now()?;
        process::reset_peak().ok()?;
        run();
        let after = Resident::now()?;
        peak = process::peak().ok()? as f64 - after.code;
        if after.code >= before.code {
            break;
        }
    }
    Some(peak)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_states_needed_and_free_memory() {
        let refused = |parallel, free| Budget { free, parallel }.refusal(300_000_000, 1_000_000);
        let why = refused(2, 100_000_000).expect("not enough free memory");
        assert_eq!(
            why,
            "a run of 1000000 nodes would need about 0.30 GB of memory, but 0.10 GB are free: use \
             fewer nodes"
        );
        let why = refused(2, 500_000_000).expect("not enough free memory");
        assert!(
            why.starts_with("2 parallel runs of 1000000 nodes would need about 0.60 GB")
                && why.ends_with("use --threads 1")
        );
        assert_eq!(refused(1, 300_000_000), None);
    }
}

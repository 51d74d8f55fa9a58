//! Checks that large experiments fit in memory, by running a scaled-down copy of each and extrapolating. An experiment that does
//! not fit is refused immediately, instead of being killed by the kernel hours later.

use crate::output;
use bruit_daemon::process;
use bruit_lab::experiment::{Experiment, Runnable, Setup};

/// Experiments with fewer nodes need at most about 2 GB, and are not checked.
const MIN_CHECKED_NODES: u32 = 1_000_000;
/// The factor by which the trial run is scaled down.
const SCALE_DOWN: u32 = 100;

/// Exits with a usage error if `parallel` copies of the largest experiment would not fit in free memory.
pub(crate) fn ensure_fits<'a>(runs: impl IntoIterator<Item = (&'a Setup, &'a Experiment)>, parallel: usize) {
    let large: Vec<_> = runs.into_iter().filter(|(_, experiment)| experiment.nodes >= MIN_CHECKED_NODES).collect();
    // If the operating system does not report memory, nothing is refused.
    if let Some(free) = (!large.is_empty()).then(process::free).and_then(Result::ok)
        && let Some((need, nodes)) = need(&large)
        && let Some(refusal) = refusal(need, nodes, parallel as u64, free)
    {
        output::usage_error(&refusal);
    }
}

/// Returns the estimated bytes and the number of nodes of the experiment that needs the most memory.
fn need(large: &[(&Setup, &Experiment)]) -> Option<(u64, u32)> {
    let before = process::resident().ok()?;
    let needs = large.iter().filter_map(|(setup, experiment)| {
        let small = Experiment { nodes: experiment.nodes / SCALE_DOWN, ..**experiment };
        process::reset_peak().ok()?;
        Runnable::new(setup, &small).ok()?.watch(&small, |_| {});
        Some((process::peak().ok()?.saturating_sub(before) * u64::from(SCALE_DOWN), experiment.nodes))
    });
    needs.max()
}

/// Returns an error message if `parallel` runs of `need` bytes each exceed `free` bytes.
fn refusal(need: u64, nodes: u32, parallel: u64, free: u64) -> Option<String> {
    let (subject, need) =
        if parallel > 1 { (format!("{parallel} parallel runs"), need * parallel) } else { ("a run".into(), need) };
    let gb = |bytes: u64| bytes as f64 / 1e9;
    (need > free).then(|| {
        format!("{subject} of {nodes} nodes would need about {:.1} GB of memory, but {:.1} GB are free", gb(need), gb(free))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_states_needed_and_free_memory() {
        let refused = |parallel, free| refusal(300_000_000, MIN_CHECKED_NODES, parallel, free);
        let why = refused(1, 100_000_000).expect("not enough free memory");
        assert_eq!(why, "a run of 1000000 nodes would need about 0.3 GB of memory, but 0.1 GB are free");
        assert!(
            refused(2, 500_000_000)
                .is_some_and(|why| why.starts_with("2 parallel runs of 1000000 nodes would need about 0.6 GB"))
        );
        assert_eq!(refused(1, 300_000_000), None);
    }
}

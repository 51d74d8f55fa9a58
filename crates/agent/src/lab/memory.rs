//! Whether large experiments have room in this machine's memory: a small one of each kind is run first, and what it takes is
//! reckoned up. What has no room is refused at once, before hours go into what the kernel ends.

use crate::output;
use bruit_daemon::process;
use bruit_lab::experiment::{Experiment, Known, Setup};

/// Experiments of fewer nodes take some 2 GB at most, and begin without a look.
const LARGE: u32 = 1_000_000;
/// The small one has one node for so many.
const SHARE: u32 = 100;

/// Refuses experiments of which the largest do not fit, so many at once.
pub(crate) fn demand<'a>(runs: impl IntoIterator<Item = (&'a Setup, &'a Experiment)>, at_once: usize) {
    let large: Vec<_> = runs.into_iter().filter(|(_, experiment)| experiment.nodes >= LARGE).collect();
    // Where memory is not told of, nothing is refused.
    if let Some(free) = (!large.is_empty()).then(process::free).and_then(Result::ok)
        && let Some((need, nodes)) = need(&large)
        && let Some(refusal) = refusal(need, nodes, at_once as u64, free)
    {
        output::misused(&refusal);
    }
}

/// How many bytes the largest of them takes, and how many nodes it has.
fn need(large: &[(&Setup, &Experiment)]) -> Option<(u64, u32)> {
    let before = process::resident().ok()?;
    let needs = large.iter().filter_map(|(setup, experiment)| {
        let small = Experiment { nodes: experiment.nodes / SHARE, ..**experiment };
        process::forget_peak().ok()?;
        Known::new(setup, &small).ok()?.watch(&small, |_| {});
        Some((process::peak().ok()?.saturating_sub(before) * u64::from(SHARE), experiment.nodes))
    });
    needs.max()
}

/// Why runs that take so many bytes each are refused with so many free, if they are.
fn refusal(need: u64, nodes: u32, at_once: u64, free: u64) -> Option<String> {
    let (what, need) = if at_once > 1 { (format!("{at_once} runs at once"), need * at_once) } else { ("a run".into(), need) };
    let gb = |bytes: u64| bytes as f64 / 1e9;
    (need > free)
        .then(|| format!("{what} of {nodes} nodes would take some {:.1} GB of memory, and {:.1} GB are free", gb(need), gb(free)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_no_room_is_refused_with_both_figures() {
        let refused = |at_once, free| refusal(300_000_000, LARGE, at_once, free);
        let why = refused(1, 100_000_000).expect("too few are free");
        assert_eq!(why, "a run of 1000000 nodes would take some 0.3 GB of memory, and 0.1 GB are free");
        assert!(
            refused(2, 500_000_000).is_some_and(|why| why.starts_with("2 runs at once of 1000000 nodes would take some 0.6 GB"))
        );
        assert_eq!(refused(1, 300_000_000), None);
    }
}

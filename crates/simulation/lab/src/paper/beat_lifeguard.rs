//! Improves on Lifeguard: with the same slow members and the same crashes, bruit's failure detector
//! is faster and has no more false positives.

use super::lifeguard::{Detector, Size, crashes, lifeguard, sweep};
use super::{Paper, Runner, Verdict};
use bruit_swim::{Config, Profile};

/// Runs Lifeguard and bruit's detector on the grid of slow members, then times bruit's crash
/// detection.
pub fn paper(size: &Size, runner: &Runner<'_>) -> Paper {
    runner.plan(size.cells(3) + size.crashes);
    let config = Config::of(Profile::Lan);
    let detector = |detects_pauses| Detector { config: config.clone(), detects_pauses };
    let tallies = sweep(&[lifeguard(), detector(true), detector(false)], size, runner);
    let [lifeguard, notified, unnotified] = [0, 1, 2].map(|i| tallies[i]);
    let [first, all] = crashes(&config, size.crashes, runner);
    let at_most =
        |claim: &str, count: u64, max: u64| Verdict::range(claim, count as f64, 0.0, max as f64);
    Paper {
        source: "compared with Dadgar, Phillips, Currey 2017, Lifeguard with alpha 5, beta 6: 128 \
                 members, some slow for 120 s",
        verdicts: vec![
            Verdict::range(
                "median time from crash to first detection, s (Lifeguard: 12.25)",
                first,
                0.0,
                4.0,
            ),
            Verdict::range("further time until all members detect it, s", all - first, 0.0, 0.6),
            at_most(
                "healthy members declared dead, bounded by Lifeguard's count",
                notified.false_positives,
                lifeguard.false_positives,
            ),
            at_most(
                "of these, declared by healthy members, bounded by Lifeguard's count",
                notified.by_healthy,
                lifeguard.by_healthy,
            ),
        ],
        notes: vec![
            lifeguard.note("Lifeguard"),
            notified.note("bruit, notified of its own pauses as real nodes are"),
            unnotified.note("bruit, not notified of its own pauses"),
        ],
        ..Paper::default()
    }
}

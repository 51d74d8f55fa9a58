//! The probability that a rumor misses a node.

use crate::effort;
use crate::runner;
use bruit_lab::miss::*;

#[test]
fn computed_counter_meets_the_target_miss_probability() {
    for (nodes, loss_ppm, miss) in
        effort::sample([(20, 300_000, 0.01), (300, 0, 0.01), (300, 200_000, 0.02)])
    {
        let runs = 400_000 / u64::from(nodes);
        let proof =
            prove(nodes, loss_ppm, miss, runs, &runner(2)).expect("a counter meets the target");
        assert!(proof.holds() && proof.missed > 0, "{proof:?}");
    }
}

/// A target of half the measured miss rate must be rejected.
#[test]
fn unmet_target_is_not_confirmed() {
    let proof = prove(300, 0, 0.01, 500, &runner(2)).expect("a counter meets the target");
    let stricter = Proof { miss: proof.seen / 2.0, ..proof };
    assert!(!stricter.holds(), "{stricter:?}");
}

/// The reference values are the one-sided 99 % limits of Garwood 1936. At 100 the limit is close to
/// the normal approximation.
#[test]
fn upper_limit_matches_published_tables() {
    for (seen, limit) in [(0, 4.605), (1, 6.638), (10, 20.14), (100, 125.84)] {
        assert!(
            (poisson_upper_limit(seen) / limit - 1.0).abs() < 2e-3,
            "{seen}: {}",
            poisson_upper_limit(seen)
        );
    }
}

//! The probability that a rumor misses a node.

use bruit_lab::miss::*;

#[test]
fn a_counter_that_was_computed_misses_no_more_than_asked() {
    for (nodes, loss_ppm, miss) in [(300, 0, 0.01), (300, 200_000, 0.02), (20, 300_000, 0.01)] {
        let runs = 400_000 / u64::from(nodes);
        let proof = prove(nodes, loss_ppm, miss, runs, 2, &mut || ()).expect("there is a counter");
        assert!(proof.holds() && proof.missed > 0, "{proof:?}");
    }
}

/// Half of what was seen is not claimed.
#[test]
fn a_claim_that_is_false_is_not_shown() {
    let proof = prove(300, 0, 0.01, 500, 2, &mut || ()).expect("there is a counter");
    let bolder = Proof { miss: proof.seen / 2.0, ..proof };
    assert!(!bolder.holds(), "{bolder:?}");
}

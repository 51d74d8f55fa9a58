//! Failure detectors compared on the same crash.

use bruit_lab::compare::*;

/// Lifeguard's suspicion timeout is a few seconds in a cluster this small. Reaching phi 8 takes 18.42 mean heartbeat gaps of about
/// a second, minus the gap in which the crash occurred.
#[test]
fn both_detectors_see_the_crash_and_nobody_else_dies() {
    let compared = run(Options { nodes: 8, crash: 2, loss_ppm: 20_000, seed: 5 }).expect("they know each other");
    let Compared { swim, phi } = compared;
    for Row { first_s, all_s, false_positives, bytes_per_node_s } in [swim, phi] {
        let (first, all) = first_s.zip(all_s).expect("both are found by all");
        assert!(0.0 < first && first <= all && all < 60.0, "{compared:?}");
        assert!(false_positives == 0 && bytes_per_node_s > 10.0, "{compared:?}");
    }
    assert!(swim.all_s < phi.first_s && phi.first_s > Some(12.0), "{compared:?}");
}

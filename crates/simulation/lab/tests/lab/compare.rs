//! Failure detectors compared on the same crash.

use bruit_lab::compare::*;

/// Lifeguard's suspicion timeout is a few seconds in a cluster this small. Reaching phi 8 takes
/// 18.42 mean heartbeat gaps of about a second, minus the gap in which the crash occurred.
#[test]
fn both_detectors_find_the_crash_without_false_positives() {
    let compared =
        run(Options { nodes: 8, crash: 2, loss_ppm: 20_000, seed: 5 }).expect("the cluster forms");
    let Compared { swim, phi } = compared;
    for Row { first_s, all_s, false_positives, bytes_per_node_s } in [swim, phi] {
        let (first, all) = first_s.zip(all_s).expect("all survivors detect both crashes");
        assert!(0.0 < first && first <= all && all < 60.0, "{compared:?}");
        assert!(false_positives == 0 && bytes_per_node_s > 10.0, "{compared:?}");
    }
    assert!(swim.all_s < phi.first_s && phi.first_s > Some(12.0), "{compared:?}");
}

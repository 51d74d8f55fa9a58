//! The update rate at which pull becomes cheaper than push.

use bruit_lab::crossover::*;

#[test]
fn push_is_cheaper_at_low_update_rates_and_pull_at_high_rates() {
    let [quiet_push, quiet_pull] = [&PUSH, &PULL].map(|rules| load(rules, 100, 0.0, SPAN, 1));
    assert_eq!(quiet_push.messages, 0.0);
    assert_eq!(quiet_pull.messages, 1.0, "idle pull should cost one request per node per cycle");
    let [busy_push, busy_pull] = [&PUSH, &PULL].map(|rules| load(rules, 100, 4.0, SPAN, 1));
    assert!(busy_push.messages > 1.1 * busy_pull.messages, "{busy_push:?} {busy_pull:?}");
    assert!(
        busy_push.residue < 2e-3 && busy_pull.residue < 2e-3,
        "both residues should be low: {busy_push:?} {busy_pull:?}"
    );
    let rate = rate(100, 1).expect("a crossover rate exists");
    assert!((0.05..2.0).contains(&rate), "{rate}");
}

//! The update rate at which pull becomes cheaper than push.

use bruit_lab::crossover::*;

#[test]
fn push_is_cheaper_when_little_happens_and_pull_when_much_does() {
    let [quiet_push, quiet_pull] = [&PUSH, &PULL].map(|rules| load(rules, 100, 0.0, SPAN, 1));
    assert_eq!(quiet_push.messages, 0.0);
    assert_eq!(quiet_pull.messages, 1.0, "a question each");
    let [busy_push, busy_pull] = [&PUSH, &PULL].map(|rules| load(rules, 100, 4.0, SPAN, 1));
    assert!(busy_push.messages > 1.1 * busy_pull.messages, "{busy_push:?} {busy_pull:?}");
    assert!(busy_push.residue < 2e-3 && busy_pull.residue < 2e-3, "as few are left out: {busy_push:?} {busy_pull:?}");
    let rate = rate(100, 1).expect("they cross");
    assert!((0.05..2.0).contains(&rate), "{rate}");
}

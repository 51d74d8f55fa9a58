//! Checks the invariants of endpoint state in random fault scenarios.

use crate::common::swarm::{by_heartbeats, by_membership};
use crate::effort;

fn check(scenario: fn(u64) -> Result<(), String>, count: u64) {
    let count = effort::sample_or(count / 5, count);
    let broken: Vec<String> = (0..count).filter_map(|seed| scenario(seed).err()).collect();
    assert!(
        broken.is_empty(),
        "{} of {count} scenarios failed:\n{}",
        broken.len(),
        broken.join("\n")
    );
}

#[test]
fn invariants_hold_in_random_scenarios_with_heartbeats() {
    check(by_heartbeats, 100);
}

#[test]
fn invariants_hold_in_random_scenarios_with_membership() {
    check(by_membership, 100);
}

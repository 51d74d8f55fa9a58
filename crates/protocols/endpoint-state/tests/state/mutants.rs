//! Mutation tests: each injected bug must fail a check that the correct protocol passes.
//!
//! They run only with `--features mutants`.
#![cfg(feature = "mutants")]

use crate::common::stack::Members;
use crate::common::{World, swarm};
use crate::effort;
use bruit_proto::plant;
use bruit_state::{Config, Detector};

/// Injects a bug, and asserts that some random scenario violates an invariant.
fn assert_breaks_invariants(fault: &'static str) {
    plant(fault);
    let broken = (0..400).find_map(|seed| swarm::by_heartbeats(seed).err());
    plant("");
    assert!(broken.is_some(), "{fault}: not detected in 400 scenarios");
}

/// Injects a bug, and asserts that it prevents a state of several packets from reaching all nodes.
fn assert_blocks_replication(fault: &'static str, detector: Detector) {
    let known = |fault| {
        plant(fault);
        let known = replicates(Config { spread: false, detector, ..Config::default() });
        plant("");
        known
    };
    assert!(known(""), "{detector:?}: the state must replicate without the bug");
    assert!(!known(fault), "{fault}: the state replicated despite the bug");
}

fn replicates(config: Config) -> bool {
    let mut members = Members::with(6, 1, 0, config);
    (0..20).for_each(|k| members.set(2, &format!("key-{k}"), &"x".repeat(200)));
    members.run(60);
    (1..=6).all(|i| (0..20).all(|k| members.value(i, 2, &format!("key-{k}")).is_some()))
}

#[test]
fn every_mutant_is_detected() {
    for fault in effort::sample([
        "the earliest stamp is shown",
        "gaps are not seen",
        "a removal is a drop",
        "a life that was forgotten is not renewed",
    ]) {
        assert_breaks_invariants(fault);
    }
    assert_blocks_replication("no sum is said", Detector::Swim);
    assert_blocks_replication("a delta that was cut keeps its heartbeat", Detector::Both);
}

//! A failing case shrinks to a small one that fails in the same way.
#![cfg(feature = "mutants")]

use bruit_checker::case::Case;
use bruit_checker::check::Invariant;
use bruit_checker::check::verify;
use bruit_checker::shrink::*;
use bruit_checker::swarm;

/// A script of several hundred actions shrinks to little more than two node starts and one event.
#[test]
fn shrunk_case_is_small_and_fails_the_same_way() {
    let generated = Case { mutant: "event delivered twice".into(), ..swarm::generate(1) };
    let found = verify(&generated).violation.expect("the mutant is caught");
    let (small, violation) = smallest(generated, found, 300);
    assert_eq!(violation.invariant, Invariant::D2);
    assert!(small.script.len() <= 6 && small.nodes <= 36, "{}", small.text());
    let replayed = Case::parse(&small.text()).expect("the shrunk case is valid");
    assert_eq!(verify(&replayed).violation, Some(violation));
}

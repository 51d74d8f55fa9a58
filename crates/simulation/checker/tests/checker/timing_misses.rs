//! A run measures a timing miss and continues, and only a safety failure ends it.
//!
//! These runs miss their bounds because they have faults where the checker expects none.

use bruit_checker::case::{Act, Case, Entry};
use bruit_checker::check::Invariant::{self, D3, M3, M9, N2, N3, N6};
use bruit_checker::check::{Violation, verify};
use bruit_checker::lifecycle::fleet::Plan;
use bruit_checker::{replay, shrink};
use serde_json::{Value, json};
use std::ops::Range;

/// Returns a case of three nodes whose fault-free phase lasts from 10 s to 110 s.
fn case(acts: &[(u64, Act)]) -> Case {
    let text = r#"{"seed":1,"nodes":3,"seeds":[0],"links":{},"calm_ms":10000,"end_ms":110000,
        "script":[]}"#;
    let starts = (0..3).map(|node| (0, Act::Start { node, wipe: false, moved: false }));
    let script = starts.chain(acts.to_vec()).map(|(at_ms, act)| Entry { at_ms, act }).collect();
    Case { script, ..Case::parse(text).unwrap() }
}

fn pause(ms: u64) -> Act {
    Act::Pause { node: 2, ms }
}

fn fleet(size: u32, actions: &[Value]) -> Plan {
    let fleet = json!({
        "size": size,
        "seeds": "all",
        "bootstrap_expect": 0,
        "seed": 1,
        "founding": { "writers": [0, 0], "offset_ms": 0 },
        "image_seed": 1,
    });
    Plan::parse(&json!({ "fleet": fleet, "actions": actions }).to_string()).unwrap()
}

#[track_caller]
fn assert_miss(violation: Option<&Violation>, invariant: Invariant, ratios: Range<f64>) {
    let miss = violation.expect("a violation");
    let has_size = miss.overrun.is_some_and(|overrun| ratios.contains(&overrun.ratio()));
    assert!(miss.invariant == invariant && has_size, "{miss}");
}

#[track_caller]
fn assert_safety_failure(violation: Option<&Violation>, invariant: Invariant) {
    let failure = violation.expect("a violation");
    assert!(failure.invariant == invariant && !failure.is_timing_miss(), "{failure}");
}

#[test]
fn a_case_measures_each_miss_and_reports_the_largest() {
    let case = case(&[
        (20_000, pause(8_000)),
        (20_000, Act::Event { node: 0, bytes: 9 }),
        (40_000, pause(6_000)),
        (40_000, Act::Tag { node: 0, value: 1 }),
    ]);
    let verdict = verify(&case);
    assert_miss(verdict.other_misses.first(), D3, 1.5..2.5);
    assert_miss(verdict.violation.as_ref(), M3, 2.8..4.0);
    assert_eq!(verdict.passed, case.end());
    let replayed = replay::run(&case, replay::Options::default(), &mut std::io::sink()).unwrap();
    assert_eq!(replayed, verdict.violation);
}

#[test]
fn a_case_runs_past_its_end_to_measure_a_miss() {
    let verdict = verify(&case(&[(80_000, pause(120_000))]));
    assert!(verdict.violations().all(Violation::is_timing_miss), "{verdict:?}");
    assert_miss(verdict.violations().find(|it| it.invariant == M9), M9, 2.1..2.8);
}

#[test]
#[cfg(feature = "mutants")]
fn a_miss_hides_no_safety_failure_of_a_case() {
    let case = case(&[
        (20_000, pause(3_000)),
        (20_000, Act::Tag { node: 0, value: 1 }),
        (40_000, Act::Event { node: 0, bytes: 9 }),
    ]);
    let verdict = verify(&Case { mutant: "event delivered twice".into(), ..case });
    assert_miss(verdict.other_misses.first(), M3, 1.3..2.5);
    assert_safety_failure(verdict.violation.as_ref(), Invariant::D2);
}

/// Half of this pause would only be a timing miss.
#[test]
fn an_endless_wait_is_a_safety_failure_even_after_shrinking() {
    let case = case(&[(20_000, pause(200_000)), (20_000, Act::Event { node: 0, bytes: 0 })]);
    let failure = verify(&case).violation;
    assert_safety_failure(failure.as_ref(), D3);
    let (small, _) = shrink::smallest(case, failure.unwrap(), 30);
    assert_safety_failure(verify(&small).violation.as_ref(), D3);
}

/// A sole survivor checks only one member every 8 s.
#[test]
fn a_fleet_continues_after_a_miss() {
    let actions = [
        json!({ "destroy": { "nodes": [1, 2, 3, 4, 5, 6, 7], "stop": "power" } }),
        json!("expect_detection"),
        json!({ "expect_left": [0] }),
    ];
    assert_miss(fleet(8, &actions[..2]).verify().violation.as_ref(), N2, 1.1..5.0);
    let verdict = fleet(8, &actions).verify();
    assert_miss(verdict.other_misses.first(), N2, 1.1..5.0);
    assert_safety_failure(verdict.violation.as_ref(), N6);
}

#[test]
fn a_fleet_that_never_converges_is_a_safety_failure() {
    let verdict = fleet(3, &[json!({ "partition": [0] }), json!("expect_answers")]).verify();
    assert_safety_failure(verdict.violation.as_ref(), N3);
    assert_eq!(verdict.other_misses, []);
}

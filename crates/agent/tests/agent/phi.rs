//! The phi accrual failure detector, alone and together with SWIM.

use crate::machine::{
    Agent, Machine, assert_contains, assert_contains_all, assert_exit, assert_stderr, start_one,
    start_three_on, user_values,
};
use serde_json::Value;

/// Settings with rounds of 50 ms, so that eighteen rounds take about a second.
const FAST_ROUNDS: &str = "[state]\nround = \"50ms\"\npeers = 3\n";

/// Starts three agents that exchange heartbeats.
fn start_with_detector(machine: &Machine, detector: &str) -> [Agent; 3] {
    let config = machine.write("bruit.toml", FAST_ROUNDS);
    start_three_on(machine, &["-c", &config, "--state-detector", detector])
}

/// Returns whether the output of `state ls --phi` has these verdicts for `c`.
fn has_verdicts(listing: &Value, by_phi: &str, by_swim: &str) -> bool {
    let nodes = listing["nodes"].as_array().expect("nodes");
    nodes.iter().any(|n| n["node"] == "c" && n["by_phi"] == by_phi && n["by_swim"] == by_swim)
}

const LS: [&str; 5] = ["state", "ls", "--phi", "--agent", "a"];

#[test]
fn exchanges_are_dated_and_recur_without_writes() {
    const TRACE: [&str; 4] = ["state", "trace", "--agent", "a"];
    let machine = Machine::new();
    let _agents = start_with_detector(&machine, "phi");
    crate::wait::until("an exchange", || machine.bruit(&TRACE).status.success());
    let first = machine.until(&TRACE, |trace| trace["at_ms"].as_u64() > Some(0));
    machine.until(&TRACE, |trace| trace["at_ms"].as_u64() > first["at_ms"].as_u64());
    let out = machine.bruit(&TRACE);
    assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
}

#[test]
fn both_detectors_run_and_disagreements_are_recorded() {
    let machine = Machine::new();
    let [_a, _b, c] = start_with_detector(&machine, "both");
    let has_samples = |all: &Value| {
        all["nodes"]
            .as_array()
            .is_some_and(|n| n.len() == 2 && n.iter().all(|n| n["samples"].as_u64() > Some(20)))
    };
    // To phi, an agent that stalls for a second is unreachable until its next heartbeat.
    let steady = machine.until(&LS, |all| has_samples(all) && has_verdicts(all, "alive", "alive"));
    assert!(steady["detector"] == "both" && steady["threshold"] == 8.0, "{steady}");
    // A crash may be noticed by both detectors within one round. A paused process is not refused,
    // so membership takes at least two probe periods to declare it dead, which is twice the silence
    // that phi needs.
    c.signal("-STOP");
    let gone = machine.until(&LS, |all| has_verdicts(all, "unreachable", "dead"));
    assert!(
        gone["nodes"].as_array().expect("nodes").iter().any(|n| n["phi"].as_f64() > Some(8.0)),
        "{gone}"
    );
    let disagreements = gone["disagreements"].as_array().expect("a list");
    assert!(
        disagreements.iter().all(|d| d["by_swim"] != d["by_phi"])
            && disagreements.iter().any(|d| d["node"] == "c"),
        "{gone}"
    );
    let output = machine.stdout(&LS);
    assert_contains_all(
        &output,
        &["detector both: swim decides", "detectors disagreed on c: swim"],
    );
    assert_exit(&machine.bruit(&["state", "ls", "nobody", "--phi", "--agent", "a"]), 6);
}

/// With the detector `phi`, phi decides which nodes the endpoint state lists as unreachable.
/// Membership still supplies addresses.
#[test]
fn phi_alone_marks_node_unreachable() {
    let machine = Machine::new();
    let [_a, _b, mut c] = start_with_detector(&machine, "phi");
    let alive = |is: bool| {
        move |all: &Value| all.as_array().is_some_and(|all| all.len() == 3 && all[2]["alive"] == is)
    };
    machine.until(&["state", "ls", "--agent", "a"], alive(true));
    assert_exit(&machine.bruit(&["state", "set", "load", "1", "--agent", "c"]), 0);
    machine.until(&["state", "ls", "c", "--agent", "a"], |all| {
        user_values(&all[0]).iter().any(|entry| entry["value"] == "1")
    });
    c.child.kill().expect("the process is killed");
    machine.until(&["state", "ls", "--agent", "a"], alive(false));
    let gone = machine.json(&LS);
    assert!(
        gone["detector"] == "phi" && gone["disagreements"].as_array().is_some_and(Vec::is_empty),
        "{gone}"
    );
    assert_contains(&machine.stdout(&["state", "ls", "c", "--agent", "a"]), " unreachable\n");
}

#[test]
fn why_explains_a_dead_node() {
    let machine = Machine::new();
    let [_a, _b, mut c] = start_with_detector(&machine, "both");
    for name in ["a", "b"] {
        machine.until(&["state", "ls", "--phi", "--agent", name], |all| {
            has_verdicts(all, "alive", "alive")
        });
    }
    let before_crash = machine.json(&["why", "c", "--agent", "a"]);
    assert!(before_crash["case"].is_null() && before_crash["status"] == "alive", "{before_crash}");
    c.child.kill().expect("the process is killed");
    for name in ["a", "b"] {
        machine.wait_for_status(name, "c", "dead");
    }
    let cases = ["a", "b"].map(|name| machine.json(&["why", "c", "--agent", name]));
    for (name, why) in ["a", "b"].iter().zip(&cases) {
        let case = &why["case"];
        assert!(
            why["status"] == "dead" && case["end"]["how"] == "dead" && case["phi"].is_number(),
            "{why}"
        );
        let (first, probed) =
            (&case["accusers"][0]["node"], case["own_probe"].as_array().expect("steps"));
        // The first accuser has a record of its own probe. Any other node records which peer it
        // received the suspicion from.
        assert_eq!(case["heard_from"].is_null(), first == name, "{why}");
        assert!(case["heard_from"].is_string() || !probed.is_empty(), "{why}");
    }
    assert!(
        cases.iter().any(|why| why["case"]["heard_from"].is_null()),
        "one agent must have detected the failure itself: {cases:?}"
    );
    let output = machine.stdout(&["why", "c", "--agent", "a"]);
    assert!(
        output.starts_with("c is dead (for ")
            && output.contains("\n  +0 ms ")
            && output.lines().any(|line| line.starts_with("  +") && line.contains(" dead")),
        "{output}"
    );
    assert_contains_all(&output, &["local health score at the time: ", "; phi then "]);
    assert_exit(&machine.bruit(&["why", "nobody", "--agent", "a"]), 6);
}

#[test]
fn phi_is_unavailable_without_heartbeats() {
    let (machine, _a) = start_one(&[]);
    assert_stderr(&machine.bruit(&LS), 7, &["--state-detector both"]);
}

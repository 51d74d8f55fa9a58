//! Swarm testing: full nodes in the simulator under faults drawn from a seed, and mutants that
//! verify the checkers.
//!
//! The seeds are fixed, so a failure is caused by the change under test. To explore further, run
//! `bruit lab check --seeds 500 --seed random`. A failing run prints the command that replays it.
//!
//! `cargo test` runs a short campaign. The full one is ignored by default, and `.ci/full` runs it
//! with `--ignored`.

use crate::effort;
use crate::share::low_priority;
use serde_json::{Value, json};

fn bruit(args: &[&str]) {
    let (program, folder) = (env!("CARGO_BIN_EXE_bruit"), env!("CARGO_TARGET_TMPDIR"));
    let out =
        low_priority(program).args(args).current_dir(folder).output().expect("the binary runs");
    let text = [out.stdout, out.stderr]
        .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
        .join("\n");
    println!("bruit {}\n{text}", args.join(" "));
    assert!(out.status.success(), "bruit {}: {}", args.join(" "), out.status);
}

#[test]
fn short_campaign_passes() {
    bruit(&["lab", "check", "--seeds", "1", "--seed", "8"]);
    bruit(&["lab", "check", "--seeds", "1", "--seed", effort::sample_or("5", "1"), "--partial"]);
    bruit(&[
        "lab",
        "check",
        "--seeds",
        effort::sample_or("1", "2"),
        "--seed",
        effort::sample_or("5", "1"),
        "--ring",
    ]);
}

#[test]
fn fleets_are_counted_and_one_is_replayed() {
    let check = |campaign, seeds| {
        let args = [
            "lab",
            "check",
            "--lifecycle",
            campaign,
            "--seed",
            "2",
            "--seeds",
            seeds,
            "-o",
            "json",
        ];
        low_priority(env!("CARGO_BIN_EXE_bruit")).args(args).output().expect("the binary runs")
    };
    let report: Value = serde_json::from_slice(&check("fleet", "2").stdout).unwrap();
    assert_eq!(
        [&report["fleets"], &report["first_seed"], &report["failures"]],
        [&json!(2), &json!(2), &json!([])]
    );
    let replay: Value = serde_json::from_slice(&check("fleet", "1").stdout).unwrap();
    assert!(replay["timeline"][0]["text"].as_str().unwrap().starts_with("a fleet of"), "{replay}");
    assert!(replay["excused"].is_object(), "{replay}");
    assert_eq!(check("pairs", "3").status.code(), Some(2), "scenarios have one seed");
}

#[test]
#[ignore = "a long campaign"]
fn full_campaign_passes() {
    let out = low_priority(env!("CARGO_BIN_EXE_bruit"))
        .args(["lab", "check", "--seeds", "460", "--seed", "1", "-o", "json"])
        .current_dir(env!("CARGO_TARGET_TMPDIR"))
        .output()
        .expect("the binary runs");
    let report: Value = serde_json::from_slice(&out.stdout).expect("a report");
    assert_eq!(report["cases"], 460);
    let failures = report["failures"].as_array().unwrap();
    assert!(failures.iter().all(is_recorded_miss), "{failures:#?}");
    assert!(report["marks"].as_object().unwrap().values().all(|cases| cases != 0), "{report}");
}

/// In seed 237, the four peers that a replica watches die just before its report of stalled repair
/// is due. The report then takes 67 s instead of 60.
fn is_recorded_miss(failure: &Value) -> bool {
    failure["seed"] == 237
        && failure["violation"].as_str().is_some_and(|text| text.contains("T1"))
        && failure["overrun"]["measured"].as_u64().is_some_and(|ms| ms <= 70_000)
}

#[test]
#[ignore = "a long campaign"]
fn partial_membership_and_ring_campaigns_pass() {
    bruit(&["lab", "check", "--seeds", "8", "--partial"]);
    bruit(&["lab", "check", "--seeds", "12", "--ring"]);
}

/// Asserts that all invariants hold under `script`, for encrypted nodes with a key-value store that
/// join through node 1.
fn replay(name: &str, nodes: u32, calm_ms: u32, script: &[Value]) {
    let case = json!({
        "seed": 1,
        "nodes": nodes,
        "seeds": [1],
        "links": {},
        "tombstone_s": 60,
        "sealed": true,
        "kv": true,
        "calm_ms": calm_ms,
        "end_ms": calm_ms + 150_000,
        "script": script,
    });
    let file = format!("{}/{name}.json", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&file, case.to_string()).expect("a file");
    bruit(&["lab", "replay", &file]);
}

/// A value that fits a packet only before encryption must still be replicated (seed 13012063).
#[test]
fn values_around_encrypted_packet_size_are_replicated() {
    let starts = (0..2).map(|node| json!({ "at_ms": node, "do": "start", "node": node }));
    let write = |i| {
        json!({
            "at_ms": 10_000 + 100 * i,
            "do": "write",
            "node": 1,
            "key": i,
            "keys": 1,
            "bytes": 1_090 + i,
        })
    };
    replay("sizes", 2, 20_000, &starts.chain((0..80).map(write)).collect::<Vec<_>>());
}

/// Invariant K1 requires no more than docs/reference/guarantees.md promises, at whichever
/// millisecond of the bootstrap the donor fails.
#[test]
fn a_donor_that_is_lost_or_behind_breaks_no_invariant() {
    let act = |at: u32, what: &str, node: u32| json!({ "at_ms": at, "do": what, "node": node });
    let write = |at: u32, key: u32| {
        json!({
            "at_ms": at,
            "do": "write",
            "node": 0,
            "key": key,
            "keys": 1,
            "bytes": 3_000,
        })
    };
    let first = [act(0, "start", 0), act(0, "start", 1), write(5_000, 0)];
    for ms in 0..20 {
        let lost =
            [act(6_000, "start", 2), json!({ "at_ms": 6_000 + ms, "do": "cut", "side": [2] })];
        replay("donor-lost", 3, 80_000, &[&first[..], &lost].concat());
        let away =
            [act(6_000, "kill", 1), write(7_000, 1), act(8_000, "start", 2), act(8_000, "kill", 0)];
        let back = [act(8_000, "start", 1), act(8_000, "start", 0), write(8_000 + ms, 2)];
        replay("donor-behind", 3, 80_000, &[&first[..], &away, &back].concat());
    }
}

#[test]
#[ignore = "a long campaign"]
#[cfg(feature = "mutants")]
fn every_mutant_is_caught() {
    bruit(&["lab", "check", "--mutants"]);
}

//! Simulations that do not fit in memory are refused.

use crate::effort;
use crate::share::low_priority;
use std::process::Output;

/// Runs `bruit lab` with a resource limit of 150 MB. `limit` is an option of `ulimit`.
fn limited(limit: &str, words: &str) -> Output {
    let script = format!("ulimit -c 0 && ulimit {limit} 150000 && exec \"$0\" lab {words}");
    low_priority("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_bruit")])
        .output()
        .expect("the command runs")
}

#[test]
fn simulation_beyond_a_resource_limit_is_refused() {
    for (limit, words) in effort::sample([
        ("-v", "run rumor --nodes 10000000"),
        ("-d", "run rumor --nodes 10000000"),
        ("-v", "run anti-entropy --nodes 100000"),
        ("-v", "run events --nodes 2000"),
        ("-v", "run state --nodes 1000"),
        ("-v", "run cyclon --nodes 1000000 --items 1 --cycles 1"),
        ("-v", "compare push flood --nodes 200000"),
        ("-v", "sweep flood --nodes 30000 --threads 8"),
    ]) {
        let out = limited(limit, words);
        let error = String::from_utf8_lossy(&out.stderr);
        assert!(
            out.status.code() == Some(2) && error.contains("GB of memory, but 0."),
            "{words}: {}: {error}",
            out.status
        );
    }
}

#[test]
fn simulation_within_a_resource_limit_runs() {
    let out = limited("-v", "run flood --nodes 20000");
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

//! The benchmarks that measure agents, at their smallest sizes. No test asserts a time that depends
//! on the machine.

use crate::debian::{require, run};
use crate::share::low_priority;
use serde_json::Value;
use std::process::Command;

const BRUIT: &str = env!("CARGO_BIN_EXE_bruit");

/// Runs a benchmark, which must succeed, and returns its report.
fn report(mut command: Command, arguments: &str) -> Value {
    let output = run(command.arg("bench").args(arguments.split(' ')).args(["-o", "json"]))
        .unwrap_or_else(|why| panic!("{why}"));
    serde_json::from_str(&output).expect("one JSON object")
}

#[track_caller]
fn assert_positive(figures: &Value, names: &[&str]) {
    for name in names {
        assert!(
            figures[name]["median"].as_f64().is_some_and(|median| median > 0.0),
            "{name}: {figures}"
        );
    }
}

#[test]
#[ignore = "a benchmark"]
fn stack_bench_completes_every_step() {
    let figures =
        &report(low_priority(BRUIT), "stack --nodes 6 --values 100,5000 --events 20")["figures"];
    assert_positive(
        figures,
        &["start_members_ms", "start_state_ms", "start_kv_ms", "start_history_ms", "start_bytes"],
    );
    assert_positive(
        figures,
        &["start_udp_membership_bytes", "start_tcp_bytes", "idle_bytes_per_node_s", "joiner_bytes"],
    );
    assert_positive(
        figures,
        &[
            "event_ms",
            "load_bytes_per_event",
            "value_100_ms",
            "killed_process_ms",
            "silent_host_ms",
        ],
    );
    assert!(
        figures["value_5000_bytes"]["median"].as_f64() >= Some(5.0 * 5000.0),
        "every other node receives it: {figures}"
    );
    assert_eq!(
        (&figures["load_missed"]["max"], &figures["false_deaths"]["max"]),
        (&0.0.into(), &0.0.into())
    );
}

#[test]
#[ignore = "a benchmark"]
fn simulated_query_bench_keeps_its_bounds() {
    let report = report(low_priority(BRUIT), "query --virtual --nodes 9");
    assert_eq!(report["bounds"].as_array().map(Vec::len), Some(3), "{report}");
}

#[test]
#[ignore = "a benchmark"]
fn scale_bench_converges_after_every_phase() {
    let report = report(low_priority(BRUIT), "scale --nodes 9 --batches 3");
    let phases = report["phases"].as_array().expect("a list");
    assert_eq!(phases.iter().map(|phase| &phase["running"]).collect::<Vec<_>>(), [9, 9, 6, 2]);
    assert!(
        phases.iter().all(|phase| phase["converged_s"].is_f64() && phase["false_deaths"] == 0),
        "{report}"
    );
}

/// Without a network namespace, the traffic of the other tests would keep the counters from ever
/// being idle.
fn require_serf_and_isolation() {
    require(&[("serf", "serf"), ("iproute2", "ip")]);
    run(Command::new("unshare").args(["--map-root-user", "--net", "true"]))
        .expect("a network namespace");
}

#[test]
#[ignore = "a benchmark"]
fn serf_bench_measures_both_systems() {
    require_serf_and_isolation();
    let report = report(Command::new(BRUIT), "serf --nodes 4 --idle 2s --events 1 --survivors 2");
    assert_eq!(
        (&report["isolated"], &report["peer"]["name"]),
        (&true.into(), &"serf".into()),
        "{report}"
    );
    for figures in [&report["bruit"], &report["peer"]["figures"]] {
        assert_positive(
            figures,
            &["start_members_ms", "idle_bytes_per_node_s", "idle_pss_mib_per_node"],
        );
        assert_positive(
            figures,
            &["event_ms", "joiner_members_ms", "killed_process_ms", "mass_failure_ms"],
        );
    }
}

#[test]
#[ignore = "a benchmark"]
fn serf_bench_grows_both_clusters() {
    require_serf_and_isolation();
    let report = report(Command::new(BRUIT), "serf --nodes 7 --grow 3");
    for figures in [&report["bruit"], &report["peer"]["figures"]] {
        assert_positive(figures, &["at_7_ready_ms", "at_7_bytes_per_node", "pss_mib_per_node"]);
        assert_eq!(figures["agents_without_false_death"]["median"], 7.0, "{report}");
    }
}

#[test]
#[ignore = "a benchmark"]
fn query_bench_measures_both_systems() {
    require_serf_and_isolation();
    let report = report(Command::new(BRUIT), "query --nodes 3 --queries 1");
    for figures in [&report["bruit"], &report["peer"]["figures"]] {
        assert_positive(figures, &["last_answer_p50_ms", "handler_run_cpu_us"]);
    }
}

/// Consul is not a Debian package, so it is measured only where it is already installed.
#[test]
#[ignore = "a benchmark"]
fn services_bench_completes_every_step() {
    let report =
        report(Command::new(BRUIT), "services --nodes 5 --instances 70 --waiting 20 --for 20ms");
    for figures in [&report["bruit"], &report["peer"]["figures"]]
        .into_iter()
        .filter(|figures| !figures.is_null())
    {
        assert_positive(
            figures,
            &["queries_per_s", "queried_agent_rss_mib", "failed_check_p50_ms"],
        );
        assert_positive(
            figures,
            &["killed_process_ms", "silent_host_ms", "lookup_1_other_us", "lookup_69_others_us"],
        );
        assert_positive(
            figures,
            &["tag_lookup_69_others_us", "health_reads_per_s", "waiting_return_ms"],
        );
    }
}

#[test]
#[ignore = "a benchmark"]
fn requests_bench_measures_all_systems() {
    require(&[("etcd-server", "etcd"), ("nginx-light", "nginx"), ("redis-server", "redis-server")]);
    let report = report(Command::new(BRUIT), "requests --trials 1 --for 10ms");
    for (part, figures) in [
        ("put", ["put_p50_us", "put_64_clients_p50_us"]),
        ("put", ["list_key_us", "delete_prefix_key_us"]),
        ("forward", ["small_p50_us", "large_p50_us"]),
    ] {
        assert_positive(&report[part]["bruit"], &figures);
        assert_positive(&report[part]["peer"]["figures"], &figures);
    }
    for figures in [&report["rate_limit"]["bruit"], &report["rate_limit"]["peer"]["figures"]] {
        assert_positive(figures, &["library_call_ns"]);
    }
    let figures = ["admitted_of_100", "admitted_of_100_restarting", "join_100000_counts_ms"];
    assert_positive(&report["rate_limit_accuracy"]["bruit"], &figures);
}

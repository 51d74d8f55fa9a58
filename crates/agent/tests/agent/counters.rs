//! `bruit counter`, and its routes, metrics and health check.

use crate::http::post;
use crate::machine::{
    Machine, assert_contains, assert_exit, assert_stderr, run_with_input, start_one, text,
};
use crate::metrics::wait_for_metrics;
use serde_json::{Value, json};

const ON: [&str; 2] = ["--counters", "true"];
const SECRET: &str = "s3cret-key";

fn ready(extra_args: &[&str]) -> (Machine, crate::machine::Agent) {
    let (machine, agent) = start_one(&[&ON, extra_args].concat());
    assert_exit(&machine.run("wait"), 0);
    (machine, agent)
}

#[test]
fn limit_is_shared_and_survives_a_restart() {
    let machine = Machine::new();
    let (a, address) = machine.start("a", &ON);
    let (_b, b_address) = machine.start("b", &[ON[0], ON[1], "--join", &address]);
    machine.wait_until_ready(&["a", "b"]);
    // At midnight, a sliding count falls by 1. The assertions allow for that.
    let run = |line: &str| machine.run(&format!("counter {line} --limit 100 --per 1d"));
    let taken = run("take api alice -n 90 --agent a");
    assert_eq!(text(&taken.stdout), "allowed: 90 of 100 used\n");

    a.terminate();
    let (_a, _) = machine.start("a", &[ON[0], ON[1], "--join", &b_address]);
    machine.wait_until_ready(&["a"]);
    for agent in ["a", "b"] {
        let refused = run(&format!("take api alice -n 20 --agent {agent}"));
        assert_exit(&refused, 7);
        assert_contains(&text(&refused.stdout), "of 100 used; retry in ");
        assert_exit(&run(&format!("take api bob -n 20 --agent {agent}")), 0);
    }
    assert_exit(&run("add api alice -n 500 --agent a"), 0);
    let usage = run("get api alice --agent a -o json");
    assert_exit(&usage, 0);
    let usage: Value = serde_json::from_slice(&usage.stdout).unwrap();
    assert_eq!((&usage["allowed"], &usage["remaining"]), (&json!(false), &json!(0)));
}

#[test]
fn mistakes_are_named_and_no_key_is_logged() {
    let (machine, agent) = ready(&["--log", "trace"]);
    for (flags, cause) in [
        ("--limit 0 --per 1s", "invalid limit 0"),
        ("--limit 5 --per 500ms", "whole number of seconds"),
        ("--limit 5 --per 2d", "from 1 second to 1 day"),
        ("--limit 5 --per 10", "time unit needed"),
        ("--limit 5 --per 1s -n 6", "the amount 6 exceeds the limit of 5"),
    ] {
        assert_stderr(&machine.run(&format!("counter take api {SECRET} {flags}")), 2, &[cause]);
    }
    let misplaced = json!({ "name": "api", "key": "k", "limit": SECRET, "window": "1s" });
    assert_eq!(post(&machine, "POST", "/v1/counters/take", &misplaced.to_string()).0, 400);

    let piped = ["counter", "add", "api", "-", "-n", "9", "--limit", "5", "--per", "1d"];
    assert_exit(&run_with_input(&mut machine.command(&piped), b"s3cret-key\r\n"), 0);
    assert_exit(&machine.run(&format!("counter take api {SECRET} --limit 5 --per 1d")), 7);
    assert!(!agent.terminate().contains(SECRET));
}

#[test]
fn calls_are_not_logged_by_default() {
    let (machine, agent) = ready(&["--log", "info"]);
    assert_exit(&machine.run("counter take api alice --limit 5 --per 1s"), 0);
    assert!(!agent.terminate().contains("/v1/counters"));
}

#[test]
fn full_memory_refuses_new_keys_and_fails_the_health_check() {
    let (machine, _agent) = ready(&["--counters-max", "1MiB"]);
    assert_eq!(machine.health(&[])["checks"]["counters"], true);
    // Each length of window takes a few kilobytes.
    let take = |seconds: u32| {
        let call = json!({ "name": "n", "key": "k", "limit": 9, "window": format!("{seconds}s") });
        post(&machine, "POST", "/v1/counters/take", &call.to_string())
    };
    let refusal = (1000..1200).map(take).find(|(status, _)| *status != 200).expect("a refusal");
    assert_eq!(refusal.0, 507);
    assert_contains(&refusal.1, "counters.max");
    assert_eq!(take(1000).0, 200);

    let health = machine.health(&[]);
    assert_eq!((&health["checks"]["counters"], &health["ready"]), (&json!(false), &json!(true)));
    assert_contains(health["problems"]["counters"].as_str().unwrap(), "raise `counters.max`");
    wait_for_metrics(&machine, &["bruit_counters_full_total 1"]);
}

#[test]
fn agent_without_counters_names_the_setting() {
    let (machine, _agent) = start_one(&[]);
    let out = machine.run("counter take api alice --limit 1 --per 1s");
    assert_stderr(&out, 1, &["--counters true"]);
    assert_eq!(machine.health(&[])["checks"]["counters"], Value::Null);
    let partial = machine.run("config validate --counters true --membership partial");
    assert_stderr(&partial, 78, &["counters require full membership"]);
}

//! Handlers of queries.

use super::{Process, has_exited, read, send};
use crate::http::get;
use crate::machine::{Machine, start_one, text};
use crate::wait;
use serde_json::{Value, json};

/// Logs the query's name, and runs its payload, which the test itself supplies.
const EVALUATE: [&str; 4] =
    ["--", "sh", "-c", "echo $SERF_QUERY_NAME$SERF_USER_EVENT >> runs; . /dev/stdin"];

/// Runs a query on the agent `a` and returns its result.
fn ask(machine: &Machine, name: &str, payload: &str, timeout: &str) -> Value {
    let out = machine.bruit(&[
        "query",
        name,
        payload,
        "--timeout",
        timeout,
        "--agent",
        "a",
        "-o",
        "json",
    ]);
    let events = serde_json::Deserializer::from_slice(&out.stdout).into_iter::<Value>();
    events
        .flatten()
        .find(|event| event["type"] == "result")
        .unwrap_or_else(|| panic!("{}", text(&out.stderr)))
}

#[test]
fn answer_has_the_output_and_the_exit_code_or_the_reason() {
    let (machine, _a) = start_one(&[]);
    let _handler = Process::handle(&machine, &["query:q", "--timeout", "10s"], &EVALUATE);
    for (script, expected) in [
        (
            "echo out; echo err >&2",
            json!({ "outcome": "ok", "exit_code": 0, "output": "out\nerr\n", "truncated": false }),
        ),
        (
            r"printf '\377'; exit 3",
            json!({ "outcome": "failed", "exit_code": 3, "output_base64": "/w==" }),
        ),
        (
            "kill -9 $$",
            json!({
                "outcome": "failed",
                "exit_code": null,
                "error": "the command was killed by signal 9",
            }),
        ),
        (
            "echo begun; sleep 600",
            json!({
                "outcome": "failed",
                "output": "begun\n",
                "error": "the command timed out after 10s",
            }),
        ),
        (
            "head -c 99999 /dev/zero",
            json!({ "outcome": "ok", "output": "\0".repeat(32_000), "truncated": true }),
        ),
    ] {
        let result = ask(&machine, "q", script, "2m");
        for (field, value) in expected.as_object().unwrap() {
            assert!(result[field] == *value, "{script}: {field}: {:.300}", result.to_string());
        }
    }
    assert_eq!(ask(&machine, "other", "", "2m")["outcome"], "no_handler");
}

#[test]
fn command_is_ended_at_the_deadline() {
    let (machine, _a) = start_one(&[]);
    let handler = Process::handle(&machine, &["query", "--timeout", "10m"], &EVALUATE);
    assert_ne!(ask(&machine, "q", "sleep 600 & echo $! > hung; wait", "10s")["outcome"], "ok");
    handler.wait_for_log("query:q: the command timed out");
    assert!(has_exited(&read(&machine.path("hung"))));
}

#[test]
fn query_does_not_start_after_its_deadline_and_a_full_queue_refuses_it() {
    let (machine, _a) = start_one(&[]);
    let handler = Process::handle(&machine, &["query,user", "--queue", "1"], &EVALUATE);
    machine.bruit(&["event", "block", "until [ -e go ]; do sleep 0.1; done"]);
    handler.wait_for_file(&machine.path("runs"), "block");
    assert_ne!(ask(&machine, "queued", "", "10s")["outcome"], "ok");
    assert_eq!(ask(&machine, "refused", "", "2m")["outcome"], "busy");
    machine.write("go", "");
    handler.wait_for_log("query:queued: not run");

    handler.signal("-STOP");
    assert_ne!(ask(&machine, "paused", "", "10s")["outcome"], "ok");
    handler.signal("-CONT");
    handler.wait_for_log("query:paused: not run");
    send(&machine, "a", "end");
    handler.wait_for_file(&machine.path("runs"), "end");
    assert_eq!(read(&machine.path("runs")), "block\nend\n");
}

#[test]
fn handler_registers_with_a_restarted_agent_and_answers_when_it_is_stopped() {
    let machine = Machine::new();
    let a = machine.start("a", &[]);
    let mut handler = Process::handle(&machine, &["query"], &EVALUATE);
    drop(a);
    let _a = machine.start("a", &[]);
    wait::until("the handler answers", || ask(&machine, "q", "", "2m")["outcome"] == "ok");
    let result = ask(&machine, "q", "echo begun; kill $PPID; sleep 600", "2m");
    assert_eq!(
        (&result["error"], &result["output"]),
        (&json!("the command was cancelled"), &json!("begun\n"))
    );
    assert_eq!(handler.exit_code(), Some(0));
}

#[test]
fn interrupting_a_query_cancels_it_in_the_queue_of_its_handler() {
    let (machine, _a) = start_one(&[]);
    let handler = Process::handle(&machine, &["query,user"], &EVALUATE);
    machine.bruit(&["event", "block", "until [ -e go ]; do sleep 0.1; done"]);
    handler.wait_for_file(&machine.path("runs"), "block");
    let has_metric = |line: &str| get(&machine, "/metrics").1.contains(line);
    let mut query = Process::spawn(
        &machine,
        "query",
        &mut machine.command(&["query", "queued", "--timeout", "1h"]),
    );
    wait::until("the query is queued", || has_metric("bruit_queries_pending 1"));
    query.signal("-INT");
    assert_eq!(query.exit_code(), Some(130));
    wait::until("the query is cancelled", || {
        has_metric("bruit_queries_received_total{result=\"cancelled\"} 1")
    });
    machine.write("go", "");
    handler.wait_for_log("query:queued: not run");
    assert_eq!(read(&machine.path("runs")), "block\n");
}

//! Endpoint state: replication, removal, schemas and namespace resets.

use crate::http::get_from;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_three, text, user_values};
use crate::metrics::wait_for_metrics;
use crate::wait;
use serde_json::Value;
use std::process::Output;

/// Waits until each of these agents has the state of `count` nodes. `state ls NODE` fails until
/// that node's state has arrived.
#[track_caller]
fn wait_for_states(machine: &Machine, names: &[&str], count: usize) {
    for name in names {
        machine.until(&["state", "ls", "--agent", name], |all| {
            all.as_array().is_some_and(|all| all.len() == count)
        });
    }
}

#[test]
fn value_set_on_one_agent_is_visible_on_all() {
    let (machine, _agents) = start_three(&[]);
    wait_for_states(&machine, &["a", "b", "c"], 3);
    let mut watch = machine.follow(&["state", "watch", "--agent", "a"]);
    wait_for_metrics(&machine, &["bruit_control_streams 1"]);
    assert_exit(&machine.bruit(&["state", "set", "load", "0.7", "--agent", "a"]), 0);
    watch.wait_for_line("state a load=0.7");
    assert_exit(&machine.bruit(&["state", "set", "bucket/n_val", "3", "--agent", "b"]), 0);
    watch.wait_for_line("state bucket/n_val=3 by b");
    for name in ["a", "b", "c"] {
        let of_a = |all: &Value| has_only_value(all, "0.7");
        machine.until(&["state", "ls", "a", "--agent", name], of_a);
        let shared = |all: &Value| {
            all[1]["node"] == "b"
                && user_values(&all[1]).iter().any(|entry| entry["namespace"] == "bucket")
        };
        machine.until(&["state", "ls", "--agent", name], shared);
        assert_eq!(
            machine.stdout(&["state", "get", "load", "--node", "a", "--agent", name]),
            "0.7\n"
        );
        assert_eq!(machine.stdout(&["state", "get", "bucket/n_val", "--agent", name]), "3\n");
    }
    assert_exit(&machine.bruit(&["state", "get", "load", "--agent", "b"]), 6);
}

/// Removals reach all agents. Any agent can remove a shared key, and no writer's older value
/// reappears.
#[test]
fn removed_key_disappears_on_all_agents() {
    let (machine, _agents) = start_three(&[]);
    wait_for_states(&machine, &["a", "b", "c"], 3);
    let mut watch = machine.follow(&["state", "watch", "--agent", "c"]);
    wait::until("the watch subscribes", || {
        get_from(&machine, "c", "/metrics").1.contains("bruit_control_streams 1\n")
    });
    assert_exit(&machine.bruit(&["state", "set", "load", "-5", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["state", "set", "zone", "x", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["state", "set", "bucket/w", "1", "--agent", "a"]), 0);
    for name in ["b", "c"] {
        machine
            .until(&["state", "ls", "a", "--agent", name], |all| user_values(&all[0]).len() == 3);
    }
    assert_exit(&machine.bruit(&["state", "set", "bucket/w", "2", "--agent", "b"]), 0);
    machine.until(&["state", "get", "bucket/w", "--agent", "a"], |entry| entry["value"] == "2");
    machine.until(&["state", "get", "bucket/w", "--agent", "c"], |entry| entry["value"] == "2");
    assert_exit(&machine.bruit(&["state", "rm", "bucket/w", "--agent", "c"]), 0);
    wait::until("the key is removed", || {
        machine.bruit(&["state", "get", "bucket/w", "--agent", "a"]).status.code() == Some(6)
    });
    assert_exit(&machine.bruit(&["kv", "get", "state/bucket/w", "--agent", "c"]), 6);
    // A missing key does not prevent the removal of the other keys.
    assert_exit(&machine.bruit(&["state", "rm", "nothing", "load", "--agent", "a"]), 6);
    machine.until(&["state", "ls", "a", "--agent", "c"], |all| user_values(&all[0]).len() == 1);
    watch.wait_for_line("state a load removed");
}

/// A node that joins after dissemination has ended receives the state through an exchange.
#[test]
fn late_joiner_catches_up_through_exchange() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let value = "x".repeat(400);
    let key = |i: u32| format!("key-{i:02}");
    // More state than can be piggybacked on the packets of a join.
    (0..40).for_each(|i| assert_exit(&machine.bruit(&["state", "set", &key(i), &value]), 0));
    let (_b, _) = machine.start("b", &["--join", &at]);
    let of_a = |all: &Value| all[0]["node"] == "a" && user_values(&all[0]).len() == 40;
    machine.until(&["state", "ls", "--agent", "b"], of_a);
    let traces: Vec<Output> =
        ["a", "b"].map(|name| machine.bruit(&["state", "trace", "--agent", name])).into();
    let trace = traces.iter().find(|out| out.status.success()).expect("a trace");
    assert!(text(&trace.stderr).contains("--state-detector phi"), "{trace:?}");
    let output = text(&trace.stdout);
    assert!(output.lines().next().is_some_and(|line| line.ends_with("s ago")), "{output}");
    assert!(
        output.starts_with("with ") && output.contains("\nsyn ") && output.contains("\nack2 "),
        "{output}"
    );
}

const LOAD: &str = "[state.schema.load]\ntype = \"f64\"\nmin = 0\nmax = 100\n";
const MODE: &str = "[state.schema.\"bucket/mode\"]\ntype = \"enum\"\nvalues = [\"on\", \"off\"]\n";

/// Starts the agent `a` with `schemas` and the agent `b` without any.
fn start_with_schemas(machine: &Machine, schemas: &str) -> (Agent, Agent) {
    let config = machine.write("bruit.toml", schemas);
    let (a, at) = machine.start("a", &["-c", &config]);
    let (b, _) = machine.start("b", &["--join", &at]);
    machine.wait_for_members(&["a", "b"], 2);
    wait_for_states(machine, &["a", "b"], 2);
    (a, b)
}

/// Returns whether `value` is the only value of the first node in the output of `state ls`.
fn has_only_value(all: &Value, value: &str) -> bool {
    matches!(user_values(&all[0])[..], [entry] if entry["value"] == value)
}

/// A value that violates a schema never reaches the state of a node that has the schema.
#[test]
fn invalid_value_is_rejected_locally_and_dropped_on_receipt() {
    let machine = Machine::new();
    let _agents = start_with_schemas(&machine, LOAD);
    assert_stderr(
        &machine.bruit(&["state", "set", "load", "9e99", "--agent", "a"]),
        7,
        &["load", "9e99", "0 to 100"],
    );
    assert_exit(&machine.bruit(&["state", "get", "load", "--agent", "a"]), 6);
    // A node without the schema accepts the value, but a node with the schema drops it.
    assert_exit(&machine.bruit(&["state", "set", "load", "50", "--agent", "b"]), 0);
    machine.until(&["state", "ls", "b", "--agent", "a"], |all| has_only_value(all, "50"));
    assert_exit(&machine.bruit(&["state", "set", "load", "9e99", "--agent", "b"]), 0);
    wait_for_metrics(&machine, &["bruit_state_refused_total{node=\"b\",key=\"load\"} 1"]);
    let held = machine.json(&["state", "ls", "b", "--agent", "a"]);
    assert!(has_only_value(&held, "50"), "{held}");
    assert_exit(&machine.bruit(&["state", "set", "load", "60", "--agent", "b"]), 0);
    machine.until(&["state", "ls", "b", "--agent", "a"], |all| has_only_value(all, "60"));
}

/// Repairs a namespace: a reload adds a schema, the reset discards the local copy, and peers
/// resupply the valid values.
#[test]
fn a_namespace_is_rebuilt_from_peers() {
    let machine = Machine::new();
    let _agents = start_with_schemas(&machine, "");
    assert_exit(&machine.bruit(&["state", "reset", "bucket", "--from-peers", "--agent", "a"]), 6);
    assert_exit(&machine.bruit(&["state", "reset", "bucket", "--agent", "a"]), 2);
    for (key, value) in [("bucket/mode", "poison"), ("bucket/n_val", "3"), ("bucket/w", "2")] {
        assert_exit(&machine.bruit(&["state", "set", key, value, "--agent", "b"]), 0);
    }
    machine.until(&["state", "ls", "b", "--agent", "a"], |all| user_values(&all[0]).len() == 3);
    machine.write("bruit.toml", MODE);
    let reloaded = machine.json(&["reload", "--agent", "a"]);
    assert_eq!(reloaded["changed"][0], "state.schema", "{reloaded}");
    let done = machine.json(&["state", "reset", "bucket", "--from-peers", "--agent", "a"]);
    assert_eq!(
        (&done["writers"], &done["keys_before"], &done["keys"]),
        (&1.into(), &3.into(), &2.into()),
        "{done}"
    );
    assert_exit(&machine.bruit(&["state", "get", "bucket/mode", "--agent", "a"]), 6);
    assert_eq!(machine.stdout(&["state", "get", "bucket/n_val", "--agent", "a"]), "3\n");
    wait_for_metrics(&machine, &["bruit_state_refused_total{node=\"b\",key=\"bucket/mode\"} 1"]);
    let output = machine.stdout(&["state", "reset", "bucket", "--from-peers", "--agent", "a"]);
    assert!(output.starts_with("rebuilt bucket: 2 keys from 1 writers in "), "{output}");
}

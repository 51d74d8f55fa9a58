//! Restarts with a data directory: persisted peers and history, locking, copies and corruption.

use crate::machine::{Machine, assert_exit, assert_stderr, copy_dir};
use serde_json::{Value, json};
use std::fs;

fn history(machine: &Machine, name: &str) -> Value {
    machine.json(&["history", "--agent", name])
}

#[test]
fn agent_rejoins_without_seeds_and_keeps_history() {
    let machine = Machine::new();
    let dirs = ["a", "b", "c"].map(|name| machine.path(&format!("{name}.data")));
    let (_a, at) = machine.start("a", &["--data-dir", &dirs[0]]);
    let (_b, _) = machine.start("b", &["--data-dir", &dirs[1], "--join", &at]);
    let (c, address_of_c) = machine.start("c", &["--data-dir", &dirs[2]]);
    machine.json(&["join", &at, "--agent", "c"]);
    for name in ["a", "b", "c"] {
        machine.wait_for_members(&[name], 3);
        let joins = machine.until(&["history", "--agent", name], |all| {
            all.as_array().is_some_and(|all| all.len() == 2)
        });
        let mut joins: Vec<_> = joins
            .as_array()
            .expect("a list")
            .iter()
            .map(|e| [&e["what"], &e["node"], &e["by"]])
            .collect();
        joins.sort_by_key(|e| e[1].to_string());
        let user = joins[1][2].clone();
        assert!(user.as_str().expect("a user").starts_with("user "));
        assert_eq!(
            joins,
            [[&json!("join"), &json!("b"), &json!("b")], [&json!("join"), &json!("c"), &user]]
        );
    }
    let before =
        machine.json(&["members", "c", "--agent", "c"])["incarnation"].as_u64().expect("a number");
    // After each of three crashes, `c` rejoins without seeds, has a higher incarnation, and adds no
    // join to the history.
    let mut running = c;
    for restarts in 1..=3 {
        drop(running);
        running = machine.start_at("c", &address_of_c, &["--data-dir", &dirs[2]]).0;
        machine.wait_for_members(&["c"], 3);
        machine.wait_for_status("a", "c", "alive");
        let now = machine.json(&["members", "c", "--agent", "c"])["incarnation"]
            .as_u64()
            .expect("a number");
        assert!(now >= before + restarts, "restart {restarts}: {now} after {before}");
    }
    assert_eq!(history(&machine, "c"), history(&machine, "a"));

    assert_exit(&machine.bruit(&["leave", "--agent", "c"]), 0);
    machine.wait_for_status("a", "c", "left");
    let left =
        |all: &Value| all.as_array().is_some_and(|all| all.len() == 3 && all[2]["what"] == "leave");
    assert_eq!(
        machine.until(&["history", "--agent", "a"], left),
        machine.until(&["history", "--agent", "b"], left)
    );
}

#[test]
fn data_directory_is_exclusive_to_one_agent() {
    let machine = Machine::new();
    let dir = machine.path("data");
    let (_a, _) = machine.start("a", &["--data-dir", &dir]);
    let out = machine.bruit(&["agent", "--node", "b", "--bind", "127.0.0.1:0", "--data-dir", &dir]);
    assert_stderr(&out, 1, &["data", "in use", "another"]);
}

/// A cloned machine or a restored backup has the same node name. The node that was running first
/// keeps it.
#[test]
fn agent_with_copied_data_directory_exits() {
    let machine = Machine::new();
    let (dir, copy) = (machine.path("data"), machine.path("copy"));
    let (_a, _) = machine.start("a", &["--data-dir", &dir]);
    let (_b, at) = machine.start("b", &[]);
    machine.json(&["join", &at, "--agent", "a"]);
    machine.wait_for_status("b", "a", "alive");
    copy_dir(&dir, &copy);
    // Use a separate runtime directory, so that the conflict is over the name and not the control
    // socket.
    let elsewhere = Machine::new();
    let args = [
        "agent",
        "--node",
        "a",
        "--bind",
        "127.0.0.1:0",
        "--profile",
        "local",
        "--data-dir",
        &copy,
        "--join",
        &at,
    ];
    assert_stderr(
        &elsewhere.bruit(&args),
        1,
        &["the name \"a\" is in use by another running node", "give this agent another name"],
    );
    machine.wait_for_status("b", "a", "alive");
    assert_exit(&machine.bruit(&["ping", "a", "--agent", "b"]), 0);
}

#[test]
fn corrupt_files_are_moved_aside_and_reported() {
    let machine = Machine::new();
    let dir = machine.path("data");
    let (a, at) = machine.start("a", &["--data-dir", &dir]);
    let (_b, _) = machine.start("b", &["--join", &at]);
    machine.wait_for_members(&["a"], 2);
    machine.until(&["history", "--agent", "a"], |all| all != &Value::Array(vec![]));
    drop(a);
    for entry in fs::read_dir(&dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        let bytes = fs::read(&path).expect("a file");
        fs::write(&path, [&bytes[..bytes.len() / 2], b"damage"].concat())
            .expect("the file is overwritten");
    }
    let (a, _) = machine.start_at("a", &at, &["--data-dir", &dir]);
    machine.wait_for_status("b", "a", "alive");
    machine.until(&["history", "--agent", "a"], |all| all == &history(&machine, "b"));
    let log = a.terminate();
    assert!(
        log.contains("damaged") && log.contains("aside") || log.contains("bytes are lost"),
        "{log}"
    );
}

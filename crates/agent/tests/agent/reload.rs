//! `bruit reload` and SIGHUP, which apply new settings atomically.

use crate::machine::{Agent, Machine, assert_contains_all, assert_exit, assert_stderr};
use crate::wait;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const VALID_SETTINGS: &str =
    "label = \"blue\"\nlog = \"info\"\n[tags]\nrole = \"web\"\nzone = \"a\"\n";

#[test]
fn reload_applies_dynamic_settings_and_lists_those_needing_restart() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", VALID_SETTINGS);
    let (a, _) = machine.start("a", &["-c", &file, "--tag", "flag=stays"]);
    assert_exit(&machine.bruit(&["tags", "--set", "manual=stays"]), 0);
    assert_eq!(machine.json(&["reload"]), json!({ "changed": [], "restart": [] }));

    std::fs::write(
        &file,
        "label = \"green\"\nlog = \"debug\"\nleave_within = \"1s\"\n[tags]\nrole = \"db\"\n",
    )
    .expect("a file");
    let expected = json!({ "changed": ["log", "leave_within", "tags"], "restart": ["label"] });
    assert_eq!(machine.json(&["reload"]), expected);
    assert_eq!(
        machine.json(&["tags"]),
        json!({ "flag": "stays", "manual": "stays", "role": "db" })
    );
    assert_eq!(machine.json(&["log"]), json!({ "filter": "debug" }));
    // A setting that needs a restart is reported again, and has not been applied.
    assert_eq!(machine.json(&["reload"]), json!({ "changed": [], "restart": ["label"] }));
    assert_eq!(machine.json(&["info"])["label"], "blue");

    std::fs::write(&file, VALID_SETTINGS).expect("a file");
    a.signal("-HUP");
    machine.until(&["tags"], |tags| tags["role"] == "web" && tags["zone"] == "a");
    machine.until(&["log"], |log| *log == json!({ "filter": "info" }));
    let log = a.terminate();
    assert!(log.contains("SIGHUP") && log.contains("changed=\"log, leave_within, tags\""), "{log}");
}

#[test]
fn invalid_setting_aborts_the_whole_reload() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", VALID_SETTINGS);
    let (a, _) = machine.start("a", &["-c", &file]);
    std::fs::write(&file, "log = \"debug\"\nprofile = \"lann\"\n[tags]\nrole = \"db\"\n")
        .expect("a file");
    assert_stderr(&machine.bruit(&["reload"]), 78, &["bruit.toml:2:11", "did you mean `lan`?"]);
    a.signal("-HUP");
    std::fs::remove_file(&file).expect("the path exists");
    assert_exit(&machine.bruit(&["reload"]), 78);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "web", "zone": "a" }));
    assert_eq!(machine.json(&["log"]), json!({ "filter": "info" }));
    let log = a.terminate();
    assert!(log.contains("settings are unchanged") && log.contains("did you mean `lan`?"), "{log}");
}

#[test]
fn log_filter_changes_at_run_time() {
    let machine = Machine::new();
    let mut command =
        machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0", "--log", "off"]);
    let mut agent = Agent::spawn_silent(&mut command);
    wait::until("the agent starts", || machine.bruit(&["info"]).status.success());
    assert_eq!(machine.json(&["log", "info"]), json!({ "filter": "info" }));
    assert_exit(&machine.bruit(&["log", "loud"]), 2);
    assert_exit(&machine.bruit(&["tags", "--set", "k=v"]), 0);
    let first = BufReader::new(agent.child.stderr.take().expect("piped"))
        .lines()
        .next()
        .expect("a line")
        .expect("UTF-8 text");
    assert!(first.contains("log filter changed") && first.contains("filter=\"info\""), "{first}");
}

/// A full disk or a failed template can leave an empty or truncated file, which must not turn
/// encryption off.
#[test]
fn reload_disables_encryption_only_explicitly() {
    let machine = Machine::new();
    let file = machine.path("bruit.toml");
    let encrypted = format!("key_file = \"{}\"\n[tags]\nrole = \"db\"\n", machine.key("key"));
    std::fs::write(&file, &encrypted).expect("a file");
    let (_a, _) = machine.start_at(
        "a",
        "0.0.0.0:0",
        &["-c", &file, "--advertise", "127.0.0.1:0", "--data-dir", "none"],
    );
    for (contents, message) in [
        ("", "the file is empty"),
        ("\0\0", "not valid text"),
        ("[tags]\nrole = \"db\"\n", "set key_file again"),
    ] {
        std::fs::write(&file, contents).expect("a file");
        assert_stderr(&machine.bruit(&["reload"]), 78, &[message]);
        assert_eq!(machine.json(&["keys", "ls"])["encrypt"], "require", "{contents:?}");
        assert_eq!(machine.json(&["tags"]), json!({ "role": "db" }), "{contents:?}");
    }
    std::fs::write(&file, "encrypt = \"off\"\n").expect("a file");
    assert_eq!(machine.json(&["reload"])["changed"], json!(["key_file", "encrypt", "tags"]));
    // The agent is still bound beyond loopback, whatever the file sets, so plaintext still requires
    // `encrypt = "off"`.
    std::fs::write(&file, "# encrypt = \"off\"\n").expect("a file");
    assert_stderr(&machine.bruit(&["reload"]), 78, &["is not a loopback address"]);
}

/// A FIFO without a writer simulates a hung mount, because opening it blocks.
#[test]
fn blocked_reload_does_not_block_the_agent() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", VALID_SETTINGS);
    let (a, _) = machine.start("a", &["-c", &file]);
    std::fs::remove_file(&file).expect("the path exists");
    assert!(Command::new("mkfifo").arg(&file).status().expect("mkfifo(1)").success());
    let mut reload =
        machine.command(&["reload"]).stderr(Stdio::piped()).spawn().expect("the process starts");
    assert_eq!(machine.json(&["info"])["label"], "blue");
    assert!(
        reload.try_wait().expect("a child").is_none(),
        "the agent answers while it waits for the file"
    );
    let out = reload.wait_with_output().expect("the process exits");
    assert_stderr(&out, 78, &["reading the settings timed out", &file, "is hanging"]);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "web", "zone": "a" }));
    let log = a.terminate();
    assert_contains_all(&log, &["reading the settings timed out", "settings are unchanged"]);
}

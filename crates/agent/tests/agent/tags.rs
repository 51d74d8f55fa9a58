//! Tags changed by commands: how they survive restarts and reloads, and when the settings take
//! precedence.

use crate::machine::{Agent, Machine, assert_stderr};
use serde_json::json;
use std::fs;

fn configure(machine: &Machine, tags: &str) {
    machine.write("bruit.toml", format!("tags = {{ {tags} }}\n"));
}

fn start(machine: &Machine, tags: &str) -> Agent {
    configure(machine, tags);
    machine.start("a", &["-c", &machine.path("bruit.toml"), "--data-dir", &machine.path("data")]).0
}

#[test]
fn a_changed_tag_lasts_until_its_setting_changes() {
    const ORIGINAL: &str = r#"role = "web", zone = "a", rack = "1""#;
    let machine = Machine::new();
    let agent = start(&machine, ORIGINAL);
    let changed =
        machine.json(&["tags", "--set", "role=drained", "--set", "note=x", "--delete", "zone"]);
    drop(agent);
    let agent = start(&machine, ORIGINAL);
    assert_eq!(machine.json(&["tags"]), changed);

    configure(&machine, r#"role = "web", zone = "b", rack = "2""#);
    machine.json(&["reload"]);
    assert_eq!(
        machine.json(&["tags"]),
        json!({ "role": "drained", "note": "x", "zone": "b", "rack": "2" })
    );
    drop(agent);
    let agent = start(&machine, r#"role = "db", zone = "a""#);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "db", "note": "x", "zone": "a" }));

    // A superseded change does not return with the old setting, and a reverted change leaves
    // nothing behind.
    machine.json(&["tags", "--delete", "note"]);
    drop(agent);
    let _agent = start(&machine, ORIGINAL);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "web", "zone": "a", "rack": "1" }));
}

#[test]
fn saved_tags_that_are_too_long_or_damaged_are_reported() {
    let (machine, long) = (Machine::new(), "x".repeat(300));
    let agent = start(&machine, "");
    machine.json(&["tags", "--set", &format!("note={long}")]);
    drop(agent);
    let refused = machine.bruit(&[
        "agent",
        "--tag",
        &format!("role={long}"),
        "--data-dir",
        &machine.path("data"),
    ]);
    assert_stderr(&refused, 78, &["tags.json"]);

    machine.write("data/tags.json", "{");
    let agent = start(&machine, r#"role = "web""#);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "web" }));
    assert!(agent.stop("-TERM").1.contains("cannot read the tags"));
}

#[test]
fn without_its_data_directory_an_agent_is_unhealthy_and_changes_tags_with_an_error() {
    let machine = Machine::new();
    let agent = start(&machine, "");
    fs::rename(machine.path("data"), machine.path("old")).expect("the directory is moved");
    crate::wait::until("health names the cause", || {
        machine.stdout(&["health"]).contains("deleted or moved")
    });
    fs::remove_dir_all(machine.path("old")).expect("the directory is removed");
    assert!(!machine.bruit(&["kv", "put", "k", "v"]).status.success());
    assert_stderr(&machine.bruit(&["tags", "--set", "role=drained"]), 1, &["restart"]);
    assert_eq!(machine.json(&["tags"]), json!({ "role": "drained" }));
    assert!(agent.stop("-TERM").1.contains("a disk operation failed"));
}

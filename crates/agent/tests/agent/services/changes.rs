//! The list of recent changes.

use super::{run, wait_for};
use crate::http::get;
use crate::machine::{Machine, start_one};
use crate::wait::poll;
use serde_json::Value;

/// Waits until the agent `a` lists these changes, newest first.
#[track_caller]
fn wait_for_changes(machine: &Machine, query: &str, expected: &str) {
    let describe = |change: &Value| {
        let fields = ["node", "id", "previous", "status", "reason"];
        fields.into_iter().filter_map(|name| change[name].as_str()).collect::<Vec<_>>().join(" ")
    };
    let read = || {
        let (_, body) = get(machine, &format!("/v1/changes?{query}"));
        let list: Value = serde_json::from_str(&body).expect("JSON");
        list["changes"].as_array().expect(&body).iter().map(describe).collect::<Vec<_>>().join(", ")
    };
    poll(format_args!("the changes are {expected:?}"), read, |found| found == expected);
}

#[test]
fn changes_of_another_agent_are_remembered() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    wait_for(&machine, "web", "");
    let (_b, _) = machine.start("b", &["--join", &at]);
    for (command, change) in [
        ("add web --port 80", "b web passing"),
        ("drain web", "b web passing draining"),
        ("rm web", "b web draining removed"),
    ] {
        run(&machine, &format!("service {command} --agent b"), 0);
        wait_for_changes(&machine, "service=web&limit=1", change);
    }
    run(&machine, "leave --agent b", 0);
    wait_for_changes(&machine, "node=b&limit=1", "b left");
    let all = "b web draining removed, b web passing draining, b web passing";
    wait_for_changes(&machine, "service=WEB", all);
}

#[test]
fn a_conditional_read_lists_a_service_only_if_it_has_changed() {
    let (machine, _agent) = start_one(&[]);
    run(&machine, "wait", 0);
    run(&machine, "service add web --port 80", 0);
    let read = |since: &Value| -> Value {
        let path = format!("/v1/services/web?since={}", since.as_str().unwrap());
        serde_json::from_str(&get(&machine, &path).1).unwrap()
    };
    let mut version = read(&"none".into())["version"].clone();
    for (change, is_relevant) in [
        ("service add db --port 1", false),
        ("service drain web", true),
        ("service drain db", false),
        ("tags --set zone=b", true),
    ] {
        run(&machine, change, 0);
        let listing = read(&version);
        assert_eq!(listing["unchanged"] == true, !is_relevant, "{change}");
        assert_eq!(listing["instances"].as_array().unwrap().len(), usize::from(is_relevant));
        version = listing["version"].clone();
    }
}

//! `bruit ring`: ownership, draining, held slots and mismatched settings.

use crate::machine::{
    Machine, assert_contains_all, assert_exit, assert_stderr, start_one, start_three, text,
};
use serde_json::{Value, json};

fn statuses(ring: &Value) -> Vec<&str> {
    ring["members"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|member| member["standing"].as_str())
        .collect()
}

#[test]
fn agents_agree_on_owners_and_one_drains() {
    let (machine, _agents) = start_three(&["--ring", "ready"]);
    let ready = |ring: &Value| statuses(ring) == ["ready"; 3];
    ["a", "b", "c"]
        .iter()
        .for_each(|agent| drop(machine.until(&["ring", "ls", "--agent", agent], ready)));
    let rings =
        ["a", "b", "c"].map(|agent| machine.until(&["ring", "ls", "--agent", agent], ready));
    assert!(rings.iter().all(
        |ring| ring["version"] == rings[0]["version"] && ring["members"] == rings[0]["members"]
    ));
    let slots: u64 = rings[0]["members"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|member| member["slots"].as_u64())
        .sum();
    assert_eq!(rings[0]["slots"], slots);
    let owner = |key: &str, agent: &str| {
        let out = machine.bruit(&["ring", "lookup", key, "--agent", agent]);
        assert_exit(&out, 0);
        text(&out.stdout)
    };
    for key in ["user-17", "a/b c", "ключ", "%2F", "?n=2"] {
        assert!(owner(key, "a") == owner(key, "b") && owner(key, "b") == owner(key, "c"), "{key}");
    }
    let owners = machine.json(&["ring", "owners", "user-17", "-n", "9", "--agent", "a"]);
    assert_eq!(owners["owners"].as_array().map(Vec::len), Some(3));

    assert_eq!(
        machine.stdout(&["ring", "drain", "b", "--within", "1h", "--agent", "a"]),
        "b is leaving\n"
    );
    let moves = |plan: &Value| plan["moves"].as_array().is_some_and(|moves| !moves.is_empty());
    let plan = machine.until(&["ring", "plan", "--agent", "c"], moves);
    assert!(
        plan["moves"]
            .as_array()
            .unwrap()
            .iter()
            .all(|m| m["from"] == "b" && m["slots"].as_u64() > Some(1000)),
        "{plan}"
    );
    assert_eq!(
        statuses(&machine.json(&["ring", "ls", "--agent", "b"])),
        ["ready", "leaving", "ready"]
    );
    assert_eq!(machine.stdout(&["ring", "drain", "--agent", "b"]), "b has left\n");
    let gone =
        |ring: &Value| ring["members"][1]["standing"] == "left" && ring["members"][1]["slots"] == 0;
    ["a", "b", "c"]
        .iter()
        .for_each(|agent| drop(machine.until(&["ring", "ls", "--agent", agent], gone)));
    assert_exit(&machine.bruit(&["ring", "ready", "--agent", "b"]), 0);
    machine.until(&["ring", "ls", "--agent", "a"], ready);
}

#[test]
fn ring_errors_name_cause_and_remedy() {
    let (machine, _a) = start_one(&[]);
    let (_b, _) = machine.start("b", &["--ring", "joining"]);
    assert_stderr(&machine.bruit(&["ring", "lookup", "x", "--agent", "a"]), 7, &["--ring ready"]);
    let joins = |ring: &Value| statuses(ring) == ["joining"];
    machine.until(&["ring", "ls", "--agent", "b"], joins);
    assert_stderr(&machine.bruit(&["ring", "lookup", "x", "--agent", "b"]), 6, &["1 joining"]);
    assert_exit(&machine.bruit(&["ring", "drain", "nobody", "--agent", "b"]), 6);
    let out =
        machine.bruit(&["agent", "--ring", "ready", "--tag", &format!("zone={}", "z".repeat(129))]);
    assert_stderr(&out, 78, &["at most 128"]);
    assert_exit(&machine.bruit(&["ring", "owners", "x", "-n", "0", "--agent", "b"]), 2);
    assert_eq!(
        machine.json(&["ring", "plan", "--agent", "b"]),
        json!({ "moves": [{ "from": null, "to": "b", "slots": 16384 }], "moved": [] })
    );
}

#[test]
fn held_slots_outlive_all_processes_until_an_operator_releases_them() {
    let machine = Machine::new();
    let start = |name: &str, extra_args: &[&str]| {
        let (dir, zone) = (machine.path(name), format!("zone={name}"));
        machine.start(
            name,
            &[&["--ring-crash", "hold", "--data-dir", &dir, "--tag", &zone], extra_args].concat(),
        )
    };
    let sees = |agent: &str, predicate: &dyn Fn(&Value) -> bool| {
        machine.until(&["ring", "ls", "--agent", agent], predicate)
    };
    let (a, at) = start("a", &["--ring", "ready"]);
    let others = ["b", "c"].map(|name| start(name, &["--ring", "ready", "--join", &at]));
    let version = sees("a", &|ring| statuses(ring) == ["ready"; 3])["version"].clone();
    machine.until(&["kv", "ls", "--agent", "a"], |claims| {
        claims.as_array().is_some_and(|claims| claims.len() == 3)
    });
    drop(others);
    let held = |ring: &Value| {
        ring["version"] == version && (1..3).all(|i| ring["members"][i]["held"] == true)
    };
    sees("a", &held);
    a.stop("-TERM");
    let (_a, at) = start("a", &["--ring", "ready"]);
    let _new = start("d", &["--ring", "joining", "--join", &at]);
    sees("d", &held);
    assert_eq!(machine.stdout(&["ring", "drain", "b", "--agent", "d"]), "b has left\n");
    assert_exit(&machine.bruit(&["force-leave", "c", "--agent", "a"]), 0);
    ["a", "d"]
        .iter()
        .for_each(|agent| drop(sees(agent, &|ring| ring["members"][0]["slots"] == 16384)));
}

#[test]
fn member_with_different_ring_settings_is_reported() {
    let machine = Machine::new();
    let (a, at) = machine.start("a", &["--ring", "ready"]);
    let _b = machine.start("b", &["--ring", "ready", "--ring-crash", "hold", "--join", &at]);
    let ls = ["ring", "ls", "--agent", "a"];
    machine.until(&ls, |ring| ring["members"][1]["differs"]["since_ms"].as_u64() > Some(8_000));
    let listed = machine.stdout(&ls);
    assert_contains_all(
        &listed,
        &["b has had a different ring for", "use the same setting on both"],
    );
    let (_, log) = a.stop("-TERM");
    assert_eq!(log.matches("a member's ring differs from the local ring").count(), 1, "{log}");
}

//! Requests to all members while one is dead: whom they name, and that they finish their work.

use crate::machine::{
    Agent, Machine, assert_contains, assert_exit, assert_stderr, start_one, start_three, text,
};
use crate::wait::poll;
use bruit_api::left_out::LeftOut;
use serde_json::{Value, json};
use std::process::Output;

const SUFFIX: &str = "; 1 dead and not asked: b";

/// Starts three agents, and kills `b`, which has the tag `role=web` and the only gauge `sales`.
fn start_with_dead_member() -> (Machine, [Agent; 2]) {
    let (machine, [a, b, c]) = start_three(&[]);
    assert_exit(&machine.run("agg set sales 1 --agent b"), 0);
    drop(b);
    machine.wait_for_status("a", "b", "dead");
    (machine, [a, c])
}

/// Repeats a command on `a` until it exits with `code`, because a live member may answer late.
#[track_caller]
fn until_exit(machine: &Machine, line: &str, code: i32) -> Output {
    let run = || machine.run(&format!("{line} --agent a"));
    poll(line, run, |out| out.status.code() == Some(code))
}

fn json_of(out: &Output) -> Value {
    serde_json::from_slice(&out.stdout).expect("one JSON value")
}

#[test]
fn aggregates_and_events_name_the_dead_members_of_their_group() {
    let (machine, _agents) = start_with_dead_member();
    for command in ["agg get load1", "agg get load1 --fn sum", "agg ls", "event go --wait all"] {
        for (filter, code) in [("", 0), (" --tag role=web", 6)] {
            let line = format!("{command}{filter}");
            assert_contains(&text(&until_exit(&machine, &line, code).stdout), SUFFIX);
            let result = json_of(&until_exit(&machine, &format!("{line} -o json"), code));
            assert_eq!(result["down"], json!(["b"]), "{line}");
            assert_eq!(result["down_count"], 1, "{line}");
        }
        let others = text(&until_exit(&machine, &format!("{command} --node c"), 0).stdout);
        assert!(!others.contains("dead"), "{others}");
    }
    assert_stderr(&until_exit(&machine, "agg get sales", 6), 6, &["no queried member has", SUFFIX]);

    assert_exit(&machine.run("force-leave b --agent a"), 0);
    machine.wait_for_status("a", "b", "left");
    assert_eq!(json_of(&until_exit(&machine, "agg ls -o json", 0)).get("down"), None);
}

#[test]
fn a_write_with_too_few_acknowledgements_names_the_dead_members() {
    let (machine, _agents) = start_with_dead_member();
    let import = format!("import {}", machine.write("file", r#"{"key":"key","value":"1"}"#));
    for command in ["put key 1", "del key", "del --prefix k", &import] {
        let run = |format: &str| {
            assert_exit(&machine.run("kv put key 0 --agent a"), 0);
            machine.run(&format!("kv {command} --ack 3 --wait 10ms -o {format} --agent a"))
        };
        assert_stderr(&run("text"), 5, &[SUFFIX]);
        let out = run("json");
        assert_exit(&out, 5);
        assert_eq!(json_of(&out), json!({ "confirmed": false, "down": ["b"], "down_count": 1 }));
    }
}

#[test]
fn too_few_acknowledgements_stop_neither_an_import_nor_a_delete_halfway() {
    let (machine, _agent) = start_one(&[]);
    let lines: Vec<String> =
        (0..2500).map(|i| json!({ "key": format!("k{i}"), "value": "" }).to_string()).collect();
    let import = |input: String| {
        machine.run(&format!("kv import {} --ack 2 --wait 10ms", machine.write("file", input)))
    };
    let keys = || machine.json(&["kv", "status"])["keys"].clone();
    assert_stderr(&import(lines.join("\n")), 5, &["the whole input, 2500 changes", "of 2 nodes"]);
    assert_eq!(keys(), 2500);

    let out = machine.run("kv del --prefix k --ack 2 --wait 10ms");
    assert_stderr(&out, 5, &["deleted 2500 keys without confirmation"]);
    assert_eq!(keys(), 0);

    let out = import(lines.join("\n") + r#"{"key":"k0","value":"","if":"none"}"#);
    assert_stderr(&out, 7, &["the 2500 changes before it are written but unconfirmed"]);
}

#[test]
fn many_dead_members_are_counted_and_their_names_are_escaped() {
    let many = LeftOut::new((100..1100).rev().map(|i| format!("n{i:04}")).collect());
    assert_eq!(many.down.len(), 64);
    assert_eq!(many.down_count, Some(1000));
    assert!(many.suffix().starts_with("; 1000 dead and not asked: n0100, n0101, "));
    assert!(many.suffix().ends_with(", n0109 and 990 more"));
    assert!(LeftOut::new(vec!["a\u{1b}\n".into()]).suffix().ends_with(": a\\u{1b}\\n"));
}

//! The first steps of a new user: guessed words, and agents that have no cluster.

use crate::cluster::Cluster;
use crate::http::{get, post};
use crate::machine::{
    Follower, Machine, assert_contains, assert_contains_all, assert_exit, assert_stderr, start_one,
    text,
};
use crate::wait;
use std::fs::File;

#[test]
fn synonyms_suggest_the_right_word() {
    let machine = Machine::new();
    for (line, word) in [
        ("stop", "leave"),
        ("put k v", "kv put"),
        ("service register web", "add"),
        ("--agent kv state -o json del k", "rm"),
        ("kv remove k", "del"),
        ("agent --name a", "--node"),
        ("agent --node a --seed=b", "--join"),
        ("info --node a", "--agent"),
        ("kv ls --json", "--output json"),
        ("membres", "members"),
    ] {
        let out = machine.run(line);
        assert_stderr(&out, 2, &[&format!("'{word}'")]);
        assert_eq!(text(&out.stderr).matches("tip:").count(), 1, "{out:?}");
    }
}

#[test]
fn the_help_of_the_agent_begins_with_the_options_of_a_first_cluster() {
    let help = Machine::new().stdout(&["agent", "-h"]);
    let first = help.split("\n\n").find(|section| section.contains("  --")).expect("options");
    assert_contains_all(first, &["First cluster:", "--node", "--bind", "--join", "--data-dir"]);
    assert!(!help.contains("\nOptions:"), "an option has no heading: {help}");
}

#[test]
fn event_ls_lists_wherever_the_global_options_stand() {
    let (machine, _a) = start_one(&[]);
    assert_exit(&machine.run("wait"), 0);
    assert_exit(&machine.run("event deploy ls"), 0);
    for options in ["-o json", "-ojson", "--agent a", "--agent=a --output jsonl"] {
        assert_contains(&text(&machine.run(&format!("event {options} ls")).stdout), "deploy");
    }
    let count = || machine.json(&["event", "ls"]).as_array().expect("a list").len();
    assert_eq!(count(), 1);
    assert_eq!(text(&machine.run("event --agent a -- ls").stderr), "");
    assert_stderr(&machine.run("event list"), 0, &["bruit event ls"]);
    assert_stderr(&machine.run("event send deploy"), 0, &["bruit event NAME"]);
    assert_eq!(count(), 4);
}

#[test]
fn a_gossip_address_does_not_select_an_agent() {
    let machine = Machine::new();
    let (_a, address) = machine.start("a", &[]);
    let out = machine.bruit(&["members", "--agent", &address]);
    assert_stderr(&out, 3, &["gossip address", "name", "--http"]);
}

#[test]
fn the_last_agent_warns_only_about_keys_that_exist() {
    for has_key in [false, true] {
        let (machine, a) = start_one(&["--ring", "ready"]);
        assert_exit(&machine.run("wait"), 0);
        if has_key {
            assert_exit(&machine.run("kv put colour blue"), 0);
        }
        let out = machine.run("leave");
        assert_exit(&out, 0);
        assert_eq!(text(&out.stderr).contains("warning"), has_key, "{out:?}");
        assert_eq!(a.wait().1.contains("keys is gone"), has_key);
    }
}

#[test]
fn commands_name_a_forgotten_init() {
    assert_commands_name("bruit init", &Cluster::new("bootstrap = \"manual\""), &[]);
}

#[test]
fn commands_name_a_silent_seed() {
    let cluster = Cluster::new("");
    assert_commands_name(cluster.address("b"), &cluster, &["b"]);
}

fn assert_commands_name(cause: &str, cluster: &Cluster, seeds: &[&str]) {
    let machine = &cluster.machine;
    let a = cluster.start("a", seeds);
    cluster.until_problem("a", "joined", cause);
    let errors = File::create(machine.path("errors")).expect("a file");
    let _monitor = Follower::spawn(machine.command(&["monitor"]).stderr(errors));
    std::thread::scope(|scope| {
        for (line, code) in [
            ("kv put k v", 8),
            ("kv get k -o json", 8),
            ("kv status", 0),
            ("members", 0),
            ("event ls", 0),
            ("state set load 1", 0),
            ("service ls", 1),
            ("wait --members 2 --timeout 10s", 8),
        ] {
            scope.spawn(move || assert_stderr(&machine.run(line), code, &[cause]));
        }
    });
    wait::until("the monitor warns", || machine.read("errors").contains(cause));
    assert_eq!(text(&machine.run("members -o json").stderr), "");
    assert_contains(&machine.stdout(&["health"]), "unhealthy: this agent has no cluster");
    assert_contains_all(&get(machine, "/v1/kv/k").1, &[r#""code":"not-whole""#, cause]);
    let (_, problem) = post(machine, "DELETE", "/v1/kv?prefix=k", "");
    assert_contains_all(&problem, &[r#""deleted":0"#, cause]);
    let (_, log) = a.stop("-KILL");
    assert!((1..=2).contains(&log.matches("method=POST").count()), "{log}");
}

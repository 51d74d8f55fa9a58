//! Sync state and handover of the key-value store, as operators see them: status, probes, exit
//! codes and logs.

use crate::effort;
use crate::http::get_from;
use crate::kv::wait_for_value;
use crate::machine::{
    Agent, Machine, assert_contains, assert_contains_all, assert_exit, assert_stderr, start_one,
    text,
};
use serde_json::{Value, json};

#[track_caller]
fn until_status(machine: &Machine, agent: &str, check: impl Fn(&Value) -> bool) -> Value {
    machine.until(&["kv", "status", "--agent", agent], check)
}

fn import(machine: &Machine, agent: &str, keys: usize, bytes: usize) {
    let lines: Vec<String> = (0..keys)
        .map(|i| json!({ "key": format!("k/{i}"), "value": "x".repeat(bytes) }).to_string())
        .collect();
    assert_exit(
        &machine.bruit(&[
            "kv",
            "import",
            &machine.write("import", lines.join("\n")),
            "--agent",
            agent,
        ]),
        0,
    );
}

#[test]
fn a_new_node_with_an_unreachable_seed_serves_nothing_until_it_has_the_data() {
    let machine = Machine::new();
    let dir = machine.path("a");
    let (a, at) = machine.start("a", &["--data-dir", &dir]);
    assert_exit(&machine.bruit(&["kv", "put", "db/host", "production", "--agent", "a"]), 0);
    drop(a);
    let (_b, _) = machine.start("b", &["--join", &at]);
    // The command waits ten seconds, five times as long as a node searches before it creates a
    // database.
    assert_exit(
        &machine.bruit(&["kv", "put", "db/host", "localhost", "--if", "none", "--agent", "b"]),
        8,
    );
    let paths = ["/v1/kv/db/host", "/v1/kv", "/v1/kv?delimiter=/", "/readyz"];
    assert_eq!(paths.map(|path| get_from(&machine, "b", path).0), [503; 4]);
    let health = machine.stdout(&["health", "--agent", "b"]);
    assert_contains_all(&health, &["cluster: no seed", "[check: joined]", "bruit init --force"]);
    assert_contains(
        &get_from(&machine, "b", "/metrics").1,
        "bruit_kv_sync_state{state=\"discovering\"} 1",
    );
    let _a = machine.start_at("a", &at, &["--data-dir", &dir]);
    wait_for_value(&machine, "b", "db/host", b"production");
}

#[test]
fn writes_that_an_automatic_merge_discards_are_saved_and_reported() {
    for has_data_dir in [true, false] {
        let machine = Machine::new();
        let dir = machine.path("b");
        let (_a, at) = machine.start("a", &[]);
        assert_exit(&machine.bruit(&["kv", "put", "config", "production", "--agent", "a"]), 0);
        let (_b, _) = machine.start("b", &["--data-dir", &dir][..if has_data_dir { 2 } else { 0 }]);
        assert_exit(
            &machine.bruit(&["kv", "put", "config", "default", "--if", "none", "--agent", "b"]),
            0,
        );
        assert_exit(&machine.bruit(&["kv", "put", "extra", "1", "--agent", "b"]), 0);
        assert_exit(&machine.bruit(&["join", &at, "--agent", "b"]), 0);
        wait_for_value(&machine, "a", "extra", b"1");
        for agent in ["a", "b"] {
            assert_eq!(
                machine.stdout(&["kv", "get", "config", "--agent", agent]).trim(),
                "production"
            );
        }

        let health = || machine.stdout(&["health", "--agent", "b"]);
        until_status(&machine, "b", |_| health().contains("1 conflicting write, saved in "));
        assert_exit(&machine.bruit(&["health", "--agent", "b"]), 1);
        let report = health();
        let file = report
            .split_once("saved in ")
            .and_then(|(_, rest)| rest.split(';').next())
            .expect("a path");
        assert_eq!(
            file.starts_with(&dir) && file.ends_with("/kv-lost.jsonl"),
            has_data_dir,
            "{file}"
        );
        assert_eq!(
            std::fs::read_to_string(file).expect("the file"),
            "{\"key\":\"config\",\"value\":\"default\"}\n"
        );
        assert_eq!(get_from(&machine, "b", "/readyz").0, 200);

        assert_exit(&machine.bruit(&["kv", "import", file, "--agent", "b"]), 0);
        wait_for_value(&machine, "a", "config", b"default");
        std::fs::remove_file(file).expect("the file");
        until_status(&machine, "b", |_| !health().contains("conflicting"));
    }
}

#[test]
fn new_nodes_that_name_each_other_as_seeds_need_no_operator() {
    let machine = Machine::new();
    let addresses = ["a", "b", "c"].map(|name| machine.start(name, &[]).1);
    let seeds: Vec<&str> = addresses.iter().flat_map(|at| ["--join", at]).collect();
    let _agents: Vec<_> = ["a", "b", "c"]
        .iter()
        .zip(&addresses)
        .map(|(name, at)| machine.start_at(name, at, &seeds))
        .collect();
    for name in ["a", "b", "c"] {
        machine.wait_until_ready(&[name]);
    }
    assert_exit(
        &machine.bruit(&["kv", "put", "k", "v", "--ack", "3", "--wait", "50s", "--agent", "c"]),
        0,
    );
}

#[test]
fn a_rolling_restart_without_disks_keeps_every_key() {
    let machine = Machine::new();
    // A leave waits until another replica has up to 8 MB, which can take a slow machine longer than
    // the default allows.
    let (a, first) = machine.start("a", &["--leave-within", "1m"]);
    let (b, second) = machine.start("b", &["--leave-within", "1m", "--join", &first]);
    let (c, third) = machine.start("c", &["--leave-within", "1m", "--join", &first]);
    import(&machine, "a", 400, effort::sample_or(2_000, 20_000));
    let seeds = ["--join", &first, "--join", &second, "--join", &third];
    let mut restarted: Vec<Agent> = Vec::new();
    for (name, at, agent) in [("a", &first, a), ("b", &second, b), ("c", &third, c)] {
        assert_exit(&machine.bruit(&["leave", "--agent", name]), 0);
        assert!(agent.wait().0.success());
        restarted.push(machine.start_at(name, at, &seeds).0);
        machine.wait_until_ready(&[name]);
        assert_eq!(machine.json(&["kv", "status", "--agent", name])["keys"], 400, "at {name}");
    }
}

#[test]
fn a_node_that_is_too_small_for_the_data_reports_it() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    import(&machine, "a", 400, 8000);
    let (_b, _) = machine.start("b", &["--join", &at, "--kv-max", "1MiB"]);
    let status = until_status(&machine, "b", |status| status["state"] == "degraded");
    assert!(
        status["reason"].as_str().is_some_and(|reason| reason.contains("raise kv.max")),
        "{status}"
    );
    assert_eq!(["/v1/kv", "/readyz"].map(|path| get_from(&machine, "b", path).0), [503; 2]);
    assert_exit(&machine.bruit(&["health", "--agent", "b"]), 1);
    assert_exit(&machine.bruit(&["kv", "merge", "--yes", "--agent", "b"]), 7);
}

#[test]
fn a_store_that_is_nearly_full_fails_health_but_stays_ready() {
    let (machine, _a) = start_one(&["--kv-max", "1MiB"]);
    import(&machine, "a", 120, 8000);
    let health = machine.bruit(&["health"]);
    assert_exit(&health, 1);
    assert!(text(&health.stdout).contains("uses 93 % of its limit"), "{}", text(&health.stdout));
    assert_eq!(get_from(&machine, "a", "/readyz").0, 200);
}

#[test]
fn the_last_replica_names_a_dead_member_and_leaves_once_it_is_removed() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let (b, _) = machine.start("b", &["--join", &at]);
    machine.wait_until_ready(&["b"]);
    drop(b);
    assert_exit(&machine.bruit(&["kv", "put", "k", "1", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["wait", "--member", "b", "--status", "dead", "--agent", "a"]), 0);
    assert_stderr(&machine.bruit(&["leave", "--agent", "a"]), 5, &["start b", "bruit force-leave"]);
    assert_exit(&machine.bruit(&["force-leave", "b", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["leave", "--agent", "a"]), 0);
}

#[test]
fn a_leave_that_cannot_hand_its_writes_over_fails() {
    let machine = Machine::new();
    let (a, at) = machine.start("a", &["--leave-within", "1s"]);
    let (b, _) = machine.start("b", &["--join", &at]);
    let (c, _) = machine.start("c", &["--join", &at, "--leave-within", "1s"]);
    until_status(&machine, "c", |status| status["members"] == json!(["a", "b"]));
    drop(b);
    c.signal("-STOP");
    assert_exit(&machine.bruit(&["kv", "put", "only/a", "1", "--agent", "a"]), 0);
    assert_stderr(&machine.bruit(&["leave", "--agent", "a"]), 5, &["--force"]);
    assert_exit(&machine.bruit(&["kv", "put", "only/a", "2", "--agent", "a"]), 0);
    let (status, log) = a.stop("-TERM");
    assert!(
        status.code() == Some(1) && log.contains("writes that only this agent had are lost"),
        "{status}: {log}"
    );

    c.signal("-CONT");
    assert_exit(&machine.bruit(&["kv", "put", "only/c", "1", "--agent", "c"]), 0);
    assert_exit(&machine.bruit(&["leave", "--force", "--agent", "c"]), 0);
    assert!(c.wait().0.success());
}

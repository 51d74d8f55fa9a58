//! The key-value store: replication, commands and HTTP routes.

use crate::http::{http, request};
use crate::machine::{
    Machine, assert_contains, assert_exit, assert_stderr, run_with_input, start_one, start_three,
    text,
};
use crate::wait::poll;
use serde_json::{Value, json};
use std::process::{Command, Output, Stdio};

#[track_caller]
pub(crate) fn wait_for_value(machine: &Machine, agent: &str, key: &str, value: &[u8]) {
    poll(
        key,
        || machine.bruit(&["kv", "get", key, "--agent", agent]),
        |out| out.status.success() && out.stdout == value,
    );
}

#[track_caller]
pub(crate) fn wait_for_absence(machine: &Machine, agent: &str, key: &str) {
    poll(
        key,
        || machine.bruit(&["kv", "get", key, "--agent", agent]),
        |out| out.status.code() == Some(6),
    );
}

/// Asserts that the output of `kv put` names the key, a version and where the write is stored.
#[track_caller]
fn assert_written(out: &Output, key: &str, location: &str) {
    let line = text(&out.stdout);
    assert!(
        line.starts_with(&format!("wrote {key} at version "))
            && line.ends_with(&format!(", stored {location}\n")),
        "{line}"
    );
}

#[test]
fn write_is_replicated_and_survives_its_writer() {
    let (machine, [a, b, c]) = start_three(&[]);
    let out = machine.bruit(&["kv", "put", "bucket/photos", "n_val=3", "--agent", "a"]);
    assert_exit(&out, 0);
    assert_written(&out, "bucket/photos", "in this node's memory");
    for name in ["a", "b", "c"] {
        wait_for_value(&machine, name, "bucket/photos", b"n_val=3");
    }
    let traced = |name: &str| machine.json(&["kv", "get", "bucket/photos", "--agent", name]);
    let (at_writer, at_replica) = (traced("a"), traced("c"));
    assert_eq!(
        (&at_writer["by"], &at_writer["via"], &at_writer["value"]),
        (&json!("a"), &Value::Null, &json!("n_val=3"))
    );
    assert_eq!(
        (&at_replica["by"], &at_replica["version"]),
        (&at_writer["by"], &at_writer["version"])
    );
    assert!(at_replica["via"] == "a" || at_replica["via"] == "b", "{at_replica}");
    let output = machine.stdout(&["kv", "get", "bucket/photos", "--trace", "--agent", "b"]);
    assert!(
        output.starts_with("n_val=3\nwritten    ") && output.contains(" by a\nversion    "),
        "{output}"
    );
    drop(a);
    machine.wait_for_status("b", "a", "dead");
    wait_for_value(&machine, "b", "bucket/photos", b"n_val=3");
    assert_eq!(traced("b")["by"], "a");
    assert_exit(&machine.bruit(&["kv", "del", "bucket/photos", "--agent", "b"]), 0);
    wait_for_absence(&machine, "c", "bucket/photos");
    assert_exit(&machine.bruit(&["kv", "del", "bucket/photos", "--agent", "b"]), 6);
    drop((b, c));
}

/// A node that was down during a delete still has the key on disk, and must not resurrect it.
#[test]
fn restarted_node_does_not_resurrect_deleted_key() {
    let machine = Machine::new();
    let (one, two) = (machine.path("1"), machine.path("2"));
    let (_a, at) = machine.start("a", &["--data-dir", &one]);
    let start_b = |machine: &Machine| machine.start("b", &["--data-dir", &two, "--join", &at]).0;
    let b = start_b(&machine);
    machine.wait_for_status("a", "b", "alive");
    machine.until(&["kv", "status", "--agent", "a"], |status| status["members"] == json!(["b"]));
    let out =
        machine.bruit(&["kv", "put", "k", "v", "--ack", "2", "--wait", "20s", "--agent", "a"]);
    assert_exit(&out, 0);
    assert_written(&out, "k", "on 2 disks");
    drop(b);
    let out = machine
        .bruit(&["kv", "put", "other", "v", "--ack", "2", "--wait", "300ms", "--agent", "a"]);
    assert_stderr(&out, 5, &["1 of 2 nodes"]);
    assert_eq!(
        machine.stdout(&["kv", "del", "k", "--agent", "a"]),
        "deleted k, tombstone stored on this node's disk\n"
    );
    let _b = start_b(&machine);
    wait_for_value(&machine, "b", "other", b"v");
    wait_for_absence(&machine, "b", "k");
    wait_for_absence(&machine, "a", "k");
}

#[test]
fn values_are_arbitrary_bytes_from_argument_file_or_stdin() {
    let (machine, _a) = start_one(&[]);
    let large: Vec<u8> = (0..1 << 20).map(|i: u32| (i.wrapping_mul(i) >> 7) as u8).collect();
    machine.write("value", &large);
    assert_exit(&machine.bruit(&["kv", "put", "file", &format!("@{}", machine.path("value"))]), 0);
    assert_exit(&run_with_input(&mut machine.command(&["kv", "put", "input", "-"]), &large), 0);
    for key in ["file", "input"] {
        assert!(machine.bruit(&["kv", "get", key]).stdout == large, "{key}");
    }
    assert_exit(
        &run_with_input(&mut machine.command(&["kv", "put", "more", "-"]), &[0; (1 << 20) + 1]),
        7,
    );
    assert_stderr(
        &machine.bruit(&["kv", "put", "at", "@daily"]),
        78,
        &["cannot read daily", "standard input"],
    );
    for (key, value) in [("number", "-5"), ("empty", ""), ("a b/%2F?#é", "x=y z\n")] {
        assert_exit(&machine.bruit(&["kv", "put", key, value]), 0);
        assert_eq!(machine.stdout(&["kv", "get", key]), value);
    }
    assert_exit(&machine.bruit(&["kv", "put", "bad\u{1b}key", "1"]), 7);
    assert_exit(&machine.bruit(&["kv", "put", &"k".repeat(1025), "1"]), 7);
    assert_exit(&machine.bruit(&["kv", "put", "escape", "\u{1b}[2J\n1"]), 0);
    let listed = machine.stdout(&["kv", "ls"]);
    assert_eq!(
        listed,
        "a b/%2F?#é  x=y z\\n\nempty  \nescape  \\u{1b}[2J\\n1\nfile  (binary, 1048576 \
         bytes)\ninput  (binary, 1048576 bytes)\nnumber  -5\n"
    );
    assert_eq!(machine.json(&["kv", "ls", "e"]).as_array().map(Vec::len), Some(2));
    assert_eq!(machine.json(&["kv", "ls", "nothing"]), json!([]));
}

#[test]
fn conditional_write_and_ttl() {
    let (machine, _a) = start_one(&[]);
    let put = |args: &[&str]| machine.bruit(&[&["kv", "put", "k"], args].concat());
    assert_exit(&put(&["1", "--if", "none"]), 0);
    assert_exit(&put(&["2", "--if", "none"]), 7);
    let version =
        machine.json(&["kv", "get", "k"])["version"].as_str().expect("a version").to_owned();
    assert_exit(&put(&["2", "--if", &version]), 0);
    assert_stderr(&put(&["3", "--if", &version]), 7, &["the current version of \"k\" is"]);
    assert_exit(&put(&["3", "--if", "yesterday"]), 2);
    assert_exit(&put(&["3", "--ttl", "30"]), 2);
    assert_exit(&put(&["3", "--ttl", "300ms"]), 0);
    wait_for_absence(&machine, "a", "k");
}

#[test]
fn import_round_trips_and_names_an_invalid_line() {
    let (machine, _a) = start_one(&[]);
    let lines: String =
        (0..2500).map(|i| format!("{{\"key\":\"k{i:04}\",\"value\":\"{i}\"}}\n")).collect();
    let done = run_with_input(&mut machine.command(&["kv", "import", "-"]), lines.as_bytes());
    assert_exit(&done, 0);
    assert_eq!(text(&done.stdout), "imported 2500 changes\n");
    assert_eq!(machine.stdout(&["kv", "export"]), lines);
    let mistaken = machine.bruit(&["kv", "export", "backup.jsonl"]);
    assert!(
        mistaken.status.success() && text(&mistaken.stderr).contains("no key has the prefix"),
        "{mistaken:?}"
    );
    assert_eq!(machine.json(&["kv", "status"])["keys"], 2500);
    let bad = "{\"key\":\"x1\",\"value\":\"\"}\n\n{\"key\":\"x1\",\"value\":\"2\"}\nnonsense\n{\"\
               key\":\"x3\",\"value\":\"\"}\n";
    let out = machine.bruit(&["kv", "import", &machine.write("bad", bad)]);
    assert_stderr(&out, 78, &["bad, line 4: ", "nothing is written"]);
    let refused = "{\"key\":\"y1\",\"value\":\"\"}\n{\"key\":\"\",\"value\":\"\"}\n{\"key\":\"y3\"\
                   ,\"value\":\"\"}\n";
    let out = run_with_input(&mut machine.command(&["kv", "import", "-"]), refused.as_bytes());
    assert_stderr(&out, 7, &["standard input, line 2: "]);
    assert_eq!(machine.json(&["kv", "status"])["keys"], 2500);
}

/// A watch prints a line for each put, delete and expiry. It resumes from a valid cursor, and
/// otherwise starts with a snapshot.
#[test]
fn watch_prints_each_change() {
    let (machine, _a) = start_one(&[]);
    assert_exit(&machine.bruit(&["kv", "put", "app/old", "1"]), 0);
    let watch = |args: &[&str]| machine.follow(&[&["kv", "watch", "app/"], args].concat());
    let mut lines = watch(&["--from", "0-0"]);
    assert!(lines.next().is_some_and(|line| line.starts_with("gap")));
    assert_eq!(lines.next().as_deref(), Some("put app/old  1"));
    assert!(lines.next().is_some_and(|line| line.starts_with("caught up")));
    assert_exit(&machine.bruit(&["kv", "put", "other", "1"]), 0);
    assert_exit(&machine.bruit(&["kv", "put", "app/new", "2", "--ttl", "3s"]), 0);
    assert_eq!(
        (lines.next().as_deref(), lines.next().as_deref()),
        (Some("put app/new  2"), Some("gone app/new"))
    );
    let mut json_lines = watch(&["--from", "0-0", "-o", "jsonl"]);
    let last = json_lines.until_json(|line| line["kind"] == "caught");
    assert_exit(&machine.bruit(&["kv", "del", "app/old"]), 0);
    let mut resumed = watch(&["--from", last["place"].as_str().expect("a cursor")]);
    assert_eq!(
        (lines.next().as_deref(), resumed.next().as_deref()),
        (Some("gone app/old"), Some("gone app/old"))
    );
    assert_exit(&machine.bruit(&["kv", "watch", "--from", "here"]), 2);
}

/// A command waits for a node that is not synced yet, here until the operator accepts its empty
/// copy.
#[test]
fn command_waits_until_node_is_synced() {
    let (machine, _a) = start_one(&["--join", "127.0.0.1:1"]);
    assert_eq!(http(&machine, "a", &request("GET", "/v1/kv/k", "", "")).0, 503);
    assert_contains(&machine.health(&[]).to_string(), "the key-value store is discovering");
    let mut put = machine
        .command(&["kv", "put", "k", "v"])
        .stdout(Stdio::null())
        .spawn()
        .expect("the command runs");
    assert_eq!(
        machine.stdout(&["kv", "merge", "--yes"]),
        "this agent's copy is accepted as complete\n"
    );
    assert!(put.wait().is_ok_and(|status| status.success()));
}

/// When two clusters that both have data are joined, their data stays separate until an operator
/// merges it.
#[test]
#[ignore = "waits for a minute"]
fn independently_created_databases_are_merged_on_request() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let (_b, _) = machine.start("b", &[]);
    assert_exit(&machine.bruit(&["kv", "merge", "--agent", "a"]), 2);
    assert_exit(&machine.bruit(&["kv", "merge", "--yes", "--agent", "a"]), 7);
    assert_exit(&machine.bruit(&["kv", "put", "of/a", "1", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["kv", "put", "of/b", "1", "--agent", "b"]), 0);
    for name in ["a", "b"] {
        assert_exit(&machine.bruit(&["kv", "put", "both", name, "--agent", name]), 0);
    }
    // Databases younger than a minute are assumed to belong to a cluster that is still forming, and
    // merge automatically.
    assert!(Command::new("sleep").arg("61").status().is_ok_and(|slept| slept.success()));
    assert_exit(&machine.bruit(&["join", &at, "--agent", "b"]), 0);
    machine.until(&["kv", "status", "--agent", "a"], |status| status["apart"] == json!(["b"]));
    let health = machine.bruit(&["health", "--agent", "a"]);
    assert_exit(&health, 1);
    assert_contains(&text(&health.stdout), "b: independently created database");
    let status =
        machine.until(&["kv", "status", "--agent", "b"], |status| status["apart"] == json!(["a"]));
    assert!(
        status["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("the cluster has another (on a)")),
        "{status}"
    );
    assert_eq!(
        ["a", "b"].map(|name| http(&machine, name, &request("GET", "/readyz", "", "")).0),
        [200, 503]
    );
    let preview = machine.run("kv merge --agent a");
    assert_exit(&preview, 2);
    assert_contains(&text(&preview.stderr), "would merge its database with that of b");
    assert_exit(&machine.bruit(&["kv", "get", "of/b", "--agent", "a"]), 6);
    assert_eq!(
        machine.stdout(&["kv", "merge", "--yes", "--agent", "a"]),
        "merging with the database of b\n"
    );
    wait_for_value(&machine, "a", "of/b", b"1");
    wait_for_value(&machine, "b", "of/a", b"1");
    machine.until(&["kv", "status", "--agent", "b"], |status| status["apart"] == json!([]));
    wait_for_value(&machine, "a", "both", b"b");
    let saved = machine.path("bruit/a.kv-overwritten.jsonl");
    crate::wait::until("the value is saved", || {
        std::fs::read_to_string(&saved).is_ok_and(|lines| lines.ends_with('\n'))
    });
    assert_exit(&machine.run("wait --healthy --timeout 2m --agent a"), 0);
    assert_exit(&machine.bruit(&["kv", "import", &saved, "--agent", "a"]), 0);
    wait_for_value(&machine, "b", "both", b"a");
}

#[test]
fn http_maps_value_to_body_and_version_to_etag() {
    let (machine, _a) = start_one(&[]);
    let ask = |method: &str, path: &str, headers: &str, body: &str| {
        http(&machine, "a", &request(method, path, headers, body))
    };
    let (status, response) = ask("PUT", "/v1/kv/a/b?ttl=1h", "", "one");
    assert_eq!(status, 200, "{response}");
    let version = serde_json::from_str::<Value>(&response).expect("JSON")["version"]
        .as_str()
        .expect("a version")
        .to_owned();
    assert_eq!(
        (ask("GET", "/v1/kv/a/b", "", ""), ask("GET", "/v1/kv/a%2Fb", "", "")),
        ((200, "one".into()), (200, "one".into()))
    );
    assert_eq!(ask("GET", "/v1/kv/a/b", &format!("If-None-Match: \"{version}\"\r\n"), "").0, 304);
    for (method, path, headers, body, status, code) in [
        ("PUT", "/v1/kv/a/b", "If-None-Match: *\r\n", "2", 412, "changed"),
        ("PUT", "/v1/kv/a/b", "If-Match: \"1-1\"\r\n", "2", 412, "changed"),
        ("PUT", "/v1/kv/c", "If-Match: *\r\n", "2", 412, "changed"),
        ("PUT", "/v1/kv/a/b", "If-Match: yesterday\r\n", "2", 400, "bad-request"),
        ("PUT", "/v1/kv/a/b?ttl=30", "", "2", 400, "bad-request"),
        ("PUT", "/v1/kv/a/b?wait=1s", "", "2", 400, "bad-request"),
        ("PUT", "/v1/kv/a/b?ack=2&wait=10ms", "", "2", 504, "not-safe"),
        ("PUT", "/v1/kv/%07", "", "2", 422, "out-of-bounds"),
        ("PUT", "/v1/kv/large", "", &"x".repeat((1 << 20) + 1), 413, "too-large"),
        ("PUT", "/v1/kv/large", "", &"x".repeat((8 << 20) + 1), 413, "too-large"),
        ("DELETE", "/v1/kv/c", "", "", 404, "unknown-key"),
        ("GET", "/v1/kv/c", "", "", 404, "unknown-key"),
        ("GET", "/v1/kv?limit=0", "", "", 400, "bad-request"),
        ("POST", "/v1/kv", "", r#"{"changes":[{"key":"a"}]}"#, 400, "bad-request"),
        ("POST", "/v1/kv", "", r#"{"changes":[]}"#, 422, "out-of-bounds"),
        ("GET", "/v1/database/stream?from=here", "", "", 400, "bad-request"),
    ] {
        let (found, response) = ask(method, path, headers, body);
        let problem: Value =
            serde_json::from_str(&response).unwrap_or_else(|e| panic!("{e}: {response}"));
        assert_eq!(
            (found, &problem["code"]),
            (status, &code.into()),
            "{method} {path} {headers}{response}"
        );
    }
    assert_exit(&machine.bruit(&["kv", "put", "a/b", "3"]), 0);
    let page = |query: &str| {
        serde_json::from_str::<Value>(&ask("GET", &format!("/v1/kv{query}"), "", "").1)
            .expect("JSON")
    };
    let both = r#"{"changes":[{"key":"a/c","value":"4"},{"key":"a/b","delete":true}]}"#;
    assert_eq!(ask("POST", "/v1/kv", "", both).0, 200);
    assert_eq!(page("?prefix=a/&limit=1")["keys"][0]["key"], "a/c");
    assert_eq!(page("?prefix=a/&after=a/c"), json!({ "keys": [], "next": null }));
}

#[test]
fn full_store_rejects_writes() {
    let (machine, agents) = start_three(&["--kv-max", "1 MiB"]);
    let value = "x".repeat(100_000);
    let refused = (0..20)
        .map(|i| machine.bruit(&["kv", "put", &format!("k{i}"), &value, "--agent", "a"]))
        .find(|out| !out.status.success());
    assert_stderr(&refused.expect("a write is rejected"), 7, &["the key-value store is full"]);
    assert_contains(&machine.stdout(&["kv", "status", "--agent", "a"]), " of 1.00 MiB");
    drop(agents);
}

#[test]
fn an_agent_without_a_disk_names_the_dead_one_that_has_it() {
    let machine = Machine::new();
    let (server, seed) = machine.start("server", &["--data-dir", &machine.path("data")]);
    let _worker = machine.start("worker", &["--join", &seed]);
    machine.stdout(&["wait", "--ready", "--replicas", "2", "--agent", "worker"]);
    assert_exit(&machine.run("kv put key 1 --ack 2 --agent worker"), 0);
    drop(server);
    machine.wait_for_status("worker", "server", "dead");

    let acknowledged = machine.run("kv put key 2 --ack 1 --wait 200ms --agent worker");
    assert_stderr(&acknowledged, 5, &["0 of the 1 disks", "server", "force-leave NAME --prune"]);
    for command in ["kv put key 3 --agent worker", "kv export --agent worker"] {
        assert_stderr(&machine.run(command), 0, &["warning: the agent is"]);
    }
}

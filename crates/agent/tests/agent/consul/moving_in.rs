//! What a host that moves from Consul brings along: files of definitions, node checks and watches.

use super::Api;
use crate::machine::{Machine, assert_contains_all, assert_exit, text};
use crate::wait::poll;
use serde_json::{Value, json};

#[track_caller]
fn wait_for_column(api: &Api, path: &str, pointer: &str, expected: Value) {
    poll(path, || api.column(path, pointer), |column| *column == expected);
}

#[test]
fn a_directory_takes_both_formats_and_a_refused_file_changes_nothing() {
    let machine = Machine::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    let web = json!({"service": {"name": "web", "port": 80, "tags": ["z=", "a"]}});
    let check = json!({"check": {"name": "cache", "ttl": "1h", "service_id": "web"}});
    machine.write("d/web.json", format!("\u{feff}{web}\r\n"));
    machine.write("d/cache.json", check.to_string());
    machine.write("d/db.toml", "[services.db]\nport = 5432\n");
    machine.write("d/web.json~", "not JSON");
    machine.write("d/.#web.json", "not JSON");
    let api = Api::new();
    let _a = api.start(&machine, "a", &["--services-dir", &machine.path("d")]);
    wait_for_column(&api, "catalog/service/web", "/ServiceTags", json!([["z=", "a"]]));
    wait_for_column(&api, "agent/checks", "/Status", json!(["critical"]));

    std::fs::remove_file(machine.path("d/db.toml")).unwrap();
    let script = json!({"check": {"name": "disk", "args": ["true"], "interval": "1s"}});
    for (name, contents, remedy) in [
        ("d/x.hcl", "service {}".into(), "hcl2json"),
        ("d/x.json", script.to_string(), "bruit service check"),
        ("d/x.json", json!({"datacenter": "dc1"}).to_string(), "Consul's own settings"),
        ("d/x.toml", String::new(), "is empty"),
        ("d/x.json", r#"{"service": {"name": "web"}, "service": {"name": "x"}}"#.into(), "twice"),
        ("d/x.json", web.to_string(), "defined twice"),
    ] {
        let file = machine.write(name, contents);
        let refused = machine.run("reload");
        assert!(!refused.status.success());
        assert_contains_all(&text(&refused.stderr), &[name, remedy]);
        assert_eq!(api.column("agent/services", "/ID"), json!(["db", "web"]));
        std::fs::remove_file(file).unwrap();
    }
    let pipe = machine.path("d/pipe.json");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    assert_contains_all(&text(&machine.run("reload").stderr), &["pipe.json", "not a regular file"]);
    std::fs::remove_file(pipe).unwrap();
    assert_exit(&machine.run("reload"), 0);
    wait_for_column(&api, "agent/services", "/ID", json!(["web"]));
}

#[test]
fn the_initial_status_of_a_file_does_not_return_at_a_restart() {
    let machine = Machine::new();
    let directory = machine.path("d");
    std::fs::create_dir(&directory).unwrap();
    let web = json!({"service": {"name": "web", "check": {"ttl": "1h", "status": "passing"}}});
    machine.write("d/web.json", web.to_string());
    for status in ["passing", "critical"] {
        let api = Api::new();
        let args = ["--services-dir", &directory, "--data-dir", &machine.path("data")];
        let (agent, _) = api.start(&machine, "a", &args);
        wait_for_column(&api, "agent/checks", "/Status", json!([status]));
        api.ok("PUT /v1/agent/check/fail/service:web");
        agent.terminate();
    }
}

#[test]
fn validation_says_that_a_removed_instance_of_a_file_stays_away() {
    let machine = Machine::new();
    let directory = machine.path("d");
    std::fs::create_dir(&directory).unwrap();
    let check = json!({"ttl": "1h", "deregister_critical_service_after": "1m"});
    machine.write("d/web.json", json!({"service": {"name": "web", "check": check}}).to_string());
    let validated = machine.bruit(&["config", "validate", "--services-dir", &directory]);
    assert_exit(&validated, 0);
    assert_contains_all(&text(&validated.stderr), &["`web`", "stays away until a reload"]);
}

#[test]
#[ignore = "takes a minute, which is the shortest time until a removal"]
fn a_removed_instance_of_a_file_returns_at_a_reload() {
    let machine = Machine::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    let check = json!({"ttl": "1h", "deregister_critical_service_after": "1m"});
    machine.write("d/web.json", json!({"service": {"name": "web", "check": check}}).to_string());
    let api = Api::new();
    let _agent = api.start(&machine, "a", &["--services-dir", &machine.path("d")]);
    wait_for_column(&api, "agent/services", "/ID", json!([]));
    assert_exit(&machine.run("reload"), 0);
    assert_eq!(api.column("agent/services", "/ID"), json!(["web"]));
}

#[test]
fn validation_names_every_faulty_file() {
    let machine = Machine::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    machine.write("d/a.json", "{");
    machine.write("d/b.json", r#"{"services": [{"name": "db", "port": "x"}]}"#);
    machine.write("d/c\n\x1b.hcl", "service {}");
    let refused = machine.bruit(&["config", "validate", "--services-dir", &machine.path("d")]);
    assert_exit(&refused, 78);
    let expected = ["a.json", "b.json", "\"db\": port", r"c\n\u{1b}.hcl", "hcl2json"];
    assert_contains_all(&text(&refused.stderr), &expected);
}

#[test]
fn the_output_of_hcl2json_loads() {
    let machine = Machine::new();
    let api = Api::new();
    std::fs::create_dir(machine.path("d")).unwrap();
    let service = json!({
        "name": "web",
        "check": [{ "id": "one", "ttl": "1m" }, { "id": "two", "ttl": "1m" }],
        "meta": [{ "team": "a" }],
        "weights": [{ "passing": 5 }],
    });
    let file = json!({ "check": [{ "id": "disk", "ttl": "1m" }], "service": [service] });
    machine.write("d/web.json", file.to_string());
    let _agent = api.start(&machine, "a", &["--services-dir", &machine.path("d")]);
    wait_for_column(&api, "agent/checks", "/CheckID", json!(["disk", "one", "two"]));
    assert_eq!(api.column("agent/services", "/Meta/team"), json!(["a"]));
    assert_eq!(api.column("agent/services", "/Weights/Passing"), json!([5]));
}

#[test]
fn a_tag_that_would_change_gets_a_warning_and_the_listing_loads() {
    let machine = Machine::new();
    let file = machine.write(
        "bruit.toml",
        "[services.vault]\nport = 1\ntags = ['user=']\n\
         check_http = 'http://127.0.0.1:1/health?standbyok=true'\n",
    );
    let validated = machine.bruit(&["config", "validate", "--config", &file]);
    assert_contains_all(&text(&validated.stderr), &["user=", "verbatim"]);
    let listing = machine.stdout(&["config", "show", "--config", &file]);
    assert_contains_all(&listing, &["standbyok=true"]);
    let file = machine.write("listing.toml", listing);
    assert_exit(&machine.bruit(&["config", "validate", "--config", &file]), 0);
}

#[test]
fn another_agent_lists_the_check_of_a_node_as_that_of_the_node() {
    let machine = Machine::new();
    let owner = Api::new();
    let reader = Api::new();
    let (_a, seed) = owner.start(&machine, "a", &[]);
    let _b = reader.start(&machine, "b", &["--join", &seed]);
    owner.ok(r#"PUT /v1/agent/check/register {"Name": "disk", "TTL": "1h"}"#);
    wait_for_column(&reader, "health/state/critical", "/CheckID", json!(["disk"]));
    let filtered = reader.column("health/state/any?filter=CheckID==disk", "/Node");
    assert_eq!(filtered, json!(["a"]));
    assert_eq!(reader.send("GET /v1/health/state/any?filter=CheckID==other").status, 400);
    let health = text(&machine.run("health --agent b").stdout);
    assert_contains_all(&health, &["node checks: failing: disk (on a)"]);
    owner
        .register(&json!({"Name": "web", "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}));
    for (report, state) in [("warn", "warning"), ("fail", "critical")] {
        owner.ok("PUT /v1/agent/check/pass/disk");
        wait_for_column(&reader, "health/service/web?passing", "/Node/Node", json!(["a"]));
        owner.ok(&format!("PUT /v1/agent/check/{report}/disk"));
        wait_for_column(&reader, "health/service/web?passing", "/Node/Node", json!([]));
        wait_for_column(&reader, &format!("health/state/{state}"), "/ServiceID", json!([""]));
    }
}

#[test]
fn hashed_indexes_of_a_key_are_equal_on_all_agents() {
    let machine = Machine::new();
    let file = machine.write("bruit.toml", "consul.key_indexes = 'hash'");
    let first = Api::new();
    let second = Api::new();
    let (_a, seed) = first.start(&machine, "a", &["--config", &file]);
    first.ok("PUT /v1/kv/other 1");
    first.ok("PUT /v1/kv/key 1");
    let _b = second.start(&machine, "b", &["--config", &file, "--join", &seed]);
    let before = first.column("kv/key", "/ModifyIndex");
    wait_for_column(&second, "kv/key", "/ModifyIndex", before.clone());
    let index = first.ok("GET /v1/kv/key").index();
    let watch = second.open(&format!("GET /v1/kv/key?index={index}")).unwrap();
    first.ok("PUT /v1/kv/other 2");
    first.ok("PUT /v1/kv/key 2");
    let changed = super::Response::read(watch).unwrap().json();
    assert_eq!(changed[0]["Value"], "Mg==");
    assert_ne!(changed[0]["ModifyIndex"], before[0]);
}

//! Checks that are registered by themselves, for an instance or for the whole node.

use super::{configure, local_checks, run, start, statuses, wait_for};
use crate::http::post;
use crate::machine::Machine;
use serde_json::json;

const TTL: &str = r#"{"ttl_ms":3600000}"#;

#[track_caller]
fn report(machine: &Machine, id: &str, status: &str) {
    let body = json!({ "status": status, "reason": "full" }).to_string();
    assert_eq!(post(machine, "POST", &format!("/v1/checks/{id}/report"), &body).0, 200);
}

#[test]
fn separate_checks_survive_a_replacement_and_a_crash_and_go_with_their_instance() {
    let machine = Machine::new();
    let agent = start(&machine, "");
    run(&machine, "service add web --port 80", 0);
    for path in ["/v1/checks/queue?instance=web", "/v1/checks/disk"] {
        assert_eq!(post(&machine, "PUT", path, TTL).0, 200);
    }
    run(&machine, "service add web --port 80 --check-ttl 1h", 0);
    report(&machine, "service:web", "warning");
    assert_eq!(statuses(&machine, "web"), "failing: not checked yet, in check queue");
    run(&machine, "service pass web --check queue", 0);
    assert_eq!(statuses(&machine, "web"), "failing: not checked yet, in node check disk");
    report(&machine, "disk", "warning");
    drop(agent);

    let agent = start(&machine, "");
    wait_for(&machine, "web", "warning: reported with a warning, in check 1");
    assert_eq!(post(&machine, "DELETE", "/v1/checks/service:web", "").0, 200);
    drop(agent);

    let _agent = start(&machine, "");
    wait_for(&machine, "web", "warning: reported with a warning, in node check disk");
    assert_eq!(local_checks(&machine)[1]["id"], "queue");
    run(&machine, "service rm web", 0);
    assert!(local_checks(&machine)[1].is_null());
}

#[test]
fn a_check_of_the_node_in_the_settings_follows_reloads() {
    const SETTINGS: &str = "services.web.port = 80\nchecks.disk = { ttl = '1h', notes = 'df' }";
    let machine = Machine::new();
    let agent = start(&machine, SETTINGS);
    assert_eq!(run(&machine, "service pass --check disk", 0), "the check disk is passing\n");
    drop(agent);
    let _agent = start(&machine, SETTINGS);
    wait_for(&machine, "web", "passing");
    run(&machine, "service fail --check disk --reason full", 0);
    for (settings, expected) in [
        (SETTINGS.replace("1h", "2h").as_str(), "failing: full, in node check disk"),
        ("services.web.port = 80", "passing"),
    ] {
        configure(&machine, settings);
        run(&machine, "reload", 0);
        assert_eq!(statuses(&machine, "web"), expected);
    }
}

#[test]
fn a_refused_request_changes_no_check() {
    let machine = Machine::new();
    let _agent = start(&machine, "services.web.port = 80\nchecks.disk.ttl = '1h'");
    assert_eq!(post(&machine, "PUT", "/v1/checks/queue?instance=web", TTL).0, 200);
    let before = local_checks(&machine);
    for (method, path, body, expected) in [
        ("PUT", "new?instance=db", TTL, "unknown-service"),
        ("PUT", "new", r#"{"ttl_ms":1000,"remove_after_ms":1000}"#, "a registered instance"),
        ("PUT", "new", r#"{"ttl_ms":1000,"id":"other"}"#, "another `id`"),
        ("PUT", "new", r#"{"grpc":"127.0.0.1:1/a?token=x"}"#, "cannot have a `?`"),
        ("PUT", "queue", TTL, "check-id-taken"),
        ("PUT", "disk", TTL, "settings"),
        ("DELETE", "disk", "", "settings"),
        ("DELETE", "new", "", "unknown-check"),
        ("POST", "new/report", r#"{"status":"passing"}"#, "unknown-check"),
        ("POST", "disk/report", r#"{"status":"ok"}"#, "must be passing"),
    ] {
        let (status, answer) = post(&machine, method, &format!("/v1/checks/{path}"), body);
        assert!(status >= 400 && answer.contains(expected), "{method} {path}: {answer}");
    }
    assert_eq!(local_checks(&machine), before);
}

//! The lifecycle of an agent: start, join, crash, leave and the control socket.

use crate::http::get_from;
use crate::machine::{
    Machine, assert_exit, assert_stderr, count_alive, start_one, start_three, text,
};
use crate::wait;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;

#[test]
fn agents_join_crash_rejoin_and_leave() {
    let (machine, [_a, b, c]) = start_three(&[]);
    let table = machine.stdout(&["members", "--agent", "a"]);
    assert!(table.starts_with("NAME") && table.lines().count() == 4, "{table}");
    assert!(
        table
            .lines()
            .any(|l| l.starts_with("b ") && l.contains("alive") && l.ends_with("role=web")),
        "{table}"
    );
    assert_eq!(machine.stdout(&["members", "-o", "jsonl", "--agent", "a"]).lines().count(), 3);
    assert_eq!(machine.json(&["members", "b", "--agent", "c"])["tags"]["role"], "web");

    drop(c);
    machine.wait_for_status("a", "c", "dead");
    machine.wait_for_status("b", "c", "dead");
    let at = machine.address_of("a");
    let (c, _) = machine.start("c", &["--join", &at]);
    machine.wait_for_status("a", "c", "alive");
    machine.wait_for_status("b", "c", "alive");

    assert_exit(&machine.bruit(&["leave", "--agent", "b"]), 0);
    assert!(
        !std::fs::exists(machine.path("bruit/b.sock")).expect("a directory"),
        "another agent could not start yet"
    );
    let (status, log) = b.wait();
    assert_eq!(status.code(), Some(0), "{log}");
    machine.wait_for_status("a", "b", "left");

    c.terminate();
    machine.wait_for_status("a", "c", "left");
    assert_exit(&machine.bruit(&["force-leave", "c", "--prune", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["members", "c", "--agent", "a"]), 6);
    assert_exit(&machine.bruit(&["force-leave", "nobody", "--agent", "a"]), 6);
    assert_stderr(&machine.run("force-leave a --agent a"), 6, &["is this agent", "`bruit leave`"]);
}

/// A typo such as web-1 for web-11 must not remove a live member. A member that has just been
/// killed is removed immediately.
#[test]
fn force_leave_rejects_responsive_member() {
    let (machine, [_a, b, _c]) = start_three(&[]);
    for args in [
        &["force-leave", "b", "--agent", "a"][..],
        &["force-leave", "b", "--prune", "--agent", "a"],
    ] {
        assert_stderr(&machine.bruit(args), 7, &["b is alive", "--force"]);
    }
    machine.wait_for_status("a", "b", "alive");
    assert_exit(&machine.bruit(&["force-leave", "b", "--force", "--agent", "a"]), 0);
    machine.wait_for_status("a", "b", "alive");
    b.stop("-KILL");
    assert_exit(&machine.bruit(&["force-leave", "b", "--agent", "a"]), 0);
    machine.wait_for_status("c", "b", "left");
}

#[test]
fn the_agent_that_stopped_last_waits_for_its_seed_until_the_advised_command() {
    let machine = Machine::new();
    let (a, seed) = machine.start("a", &[]);
    let args = ["--join", &seed, "--bootstrap-expect", "2", "--data-dir", &machine.path("b")];
    let (b, _) = machine.start("b", &args);
    assert_exit(&machine.bruit(&["wait", "--agent", "b"]), 0);
    a.terminate();
    machine.wait_for_status("b", "a", "left");
    b.terminate();

    let _b = machine.start("b", &args);
    wait::until("the agent names its wait and the remedy", || {
        let health = machine.stdout(&["health", "--agent", "b"]);
        health.contains("keeps it from resuming alone")
            && health.contains("`bruit force-leave --dead`")
    });
    assert_eq!(get_from(&machine, "b", "/readyz").0, 503);
    assert_exit(&machine.bruit(&["force-leave", "--dead", "--agent", "b"]), 0);
    assert_exit(&machine.bruit(&["wait", "--agent", "b"]), 0);
}

#[test]
fn leave_fails_while_an_event_has_reached_nobody() {
    let machine = Machine::new();
    let (_a, _) = machine.start("a", &["--bootstrap-expect", "2"]);
    assert_stderr(
        &machine.run("event deploy --agent a"),
        0,
        &["until it reaches its cluster", "1 of the 2 nodes"],
    );
    assert_stderr(
        &machine.run("leave --agent a"),
        5,
        &["confirmed an event", "1 of the 2 nodes", "--force"],
    );
    let (_b, _) = machine.start("b", &["--join", &machine.address_of("a")]);
    machine.until(&["event", "ls", "--agent", "b"], |all| all[0]["name"] == "deploy");
    assert_exit(&machine.run("leave --agent a"), 0);
}

#[test]
fn signal_reports_an_event_that_has_reached_nobody() {
    let machine = Machine::new();
    let (a, _) = machine.start("a", &["--bootstrap-expect", "2"]);
    assert_exit(&machine.run("event deploy --agent a"), 0);
    let (status, log) = a.stop("-TERM");
    assert!(status.code() == Some(1) && log.contains("send it again"), "{log}");
}

#[test]
fn an_event_and_tags_reach_a_monitor() {
    let (machine, _agents) = start_three(&[]);
    let mut monitor = machine.follow(&["monitor", "-o", "jsonl", "--agent", "c"]);
    // The agent's stream count shows when the monitor has subscribed.
    wait::until("the monitor subscribes", || {
        get_from(&machine, "c", "/metrics").1.contains("bruit_control_streams 1\n")
    });
    let mut next = |kind: &str| monitor.until_json(|event| event["kind"] == kind);

    assert_exit(&machine.bruit(&["event", "deploy", "v2", "--agent", "a"]), 0);
    let event = next("event");
    assert_eq!(
        (&event["name"], &event["payload"], &event["from"]),
        (&"deploy".into(), &"v2".into(), &"a".into())
    );
    assert_exit(&machine.bruit(&["event", "none", "--tag", "role=db", "--agent", "a"]), 0);
    let tags = machine.json(&["tags", "--set", "zone=eu", "--delete", "role", "--agent", "b"]);
    assert_eq!(tags, serde_json::json!({ "zone": "eu" }));
    assert_eq!(next("changed")["member"]["tags"]["zone"], "eu");
}

#[test]
fn two_agents_need_no_configuration() {
    let machine = Machine::new();
    let (one, two) = (machine.agent(&[]), machine.agent(&[]));
    let out = machine.bruit(&["info"]);
    assert_exit(&out, 2);
    let stderr = text(&out.stderr);
    let names: Vec<&str> =
        stderr.rsplit("running agents: ").next().expect("names").trim().split(", ").collect();
    assert_eq!(names.len(), 2, "{stderr}");
    let bound: Vec<Value> = names
        .iter()
        .map(|name| machine.json(&["info", "--agent", name])["bound"].clone())
        .collect();
    assert_ne!(bound[0], bound[1]);
    assert_exit(
        &machine.bruit(&["join", bound[1].as_str().expect("an address"), "--agent", names[0]]),
        0,
    );
    machine.until(&["members", "--agent", names[1]], |all| count_alive(all) == 2);
    drop(two);
    // The killed agent's socket file remains, but is ignored.
    assert_exit(&machine.bruit(&["info"]), 0);
    drop(one);
    assert_exit(&machine.bruit(&["info"]), 3);
}

#[test]
fn missing_agent_exits_3() {
    let machine = Machine::new();
    for args in [
        &["members"][..],
        &["info", "--agent", "x"],
        &["event", "x", "--agent", "/nowhere/x.sock"],
        &["monitor"],
    ] {
        assert_stderr(&machine.bruit(args), 3, &["agent"]);
    }
}

#[test]
fn control_socket_is_restricted_exclusive_and_removed_on_exit() {
    let (machine, a) = start_one(&[]);
    let socket = machine.0.join("bruit/a.sock");
    let mode = std::fs::metadata(&socket).expect("the path exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
    assert_stderr(
        &machine.bruit(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]),
        1,
        &["is already running"],
    );
    drop(a);
    assert!(socket.exists(), "kill -9 leaves it behind");
    let (a, _) = machine.start("a", &[]);
    assert_eq!(a.stop("-INT").0.code(), Some(0));
    assert!(!socket.exists());
}

#[test]
fn log_format_json() {
    let (_machine, a) = start_one(&["--log-format", "json"]);
    let log = a.terminate();
    for line in log.lines() {
        let line: Value = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        assert!(line["level"].is_string() && line["message"].is_string(), "{line}");
    }
}

#[test]
fn manual_pages_name_the_commands() {
    let machine = Machine::new();
    let page = machine.bruit(&["man"]);
    assert_exit(&page, 0);
    assert!(text(&page.stdout).contains("force\\-leave"), "{}", text(&page.stdout));
    let folder = machine.0.join("man");
    assert_exit(&machine.bruit(&["man", "--dir", folder.to_str().expect("UTF-8")]), 0);
    assert!(folder.join("bruit-agent.1").exists());
}

#[test]
#[ignore = "needs IPv6"]
fn agents_work_with_ipv6_only() {
    let machine = Machine::new();
    let (_a, at) = machine.start_at("a", "[::1]:0", &[]);
    assert!(at.starts_with("[::1]:"), "{at}");
    let (_b, _) = machine.start_at("b", "[::1]:0", &["--join", &at]);
    let all = machine.until(&["members", "--agent", "a"], |all| count_alive(all) == 2);
    let addresses = all
        .as_array()
        .expect("members")
        .iter()
        .flat_map(|m| m["addresses"].as_array().expect("addresses"));
    assert!(
        addresses.clone().count() >= 2
            && addresses.clone().all(|at| at.as_str().is_some_and(|at| at.starts_with("[::1]:")))
    );
    assert_exit(&machine.bruit(&["ping", "b", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["event", "e", "--agent", "b"]), 0);
}

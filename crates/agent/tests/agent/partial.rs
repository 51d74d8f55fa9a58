//! Agents with partial membership.

use crate::http::get;
use crate::machine::{Agent, Machine, assert_exit, assert_stderr, start_one};

/// Starts eight agents. The last uses the membership mode `last`, and the others use `partial`.
fn start_eight(machine: &Machine, last: &str) -> Vec<Agent> {
    let (first, at) = machine.start("a0", &["--membership", "partial"]);
    let others = (1..8).map(|i| {
        let membership = if i == 7 { last } else { "partial" };
        machine.start(&format!("a{i}"), &["--membership", membership, "--join", &at]).0
    });
    [first].into_iter().chain(others).collect()
}

#[test]
fn active_views_are_bounded_and_event_reaches_all() {
    let machine = Machine::new();
    let _agents = start_eight(&machine, "partial");
    for i in 0..8 {
        machine.until(&["peers", "--agent", &format!("a{i}")], |peers| {
            peers["size"] == 8 && peers["full"].is_null()
        });
    }
    let peers = machine.json(&["peers", "--agent", "a3"]);
    assert!(
        peers["neighbours"].as_array().is_some_and(|all| (2..=5).contains(&all.len())),
        "{peers}"
    );
    let members = machine.stdout(&["members", "--agent", "a3"]);
    assert!(members.contains("Only neighbours are listed"), "{members}");
    assert_exit(&machine.bruit(&["event", "deploy", "v2", "--wait", "8", "--agent", "a5"]), 0);
    for i in 0..8 {
        assert_exit(
            &machine.bruit(&["agg", "set", "queue", &i.to_string(), "--agent", &format!("a{i}")]),
            0,
        );
    }
    let queue = machine.json(&["agg", "get", "queue", "--wait", "25s", "--agent", "a2"]);
    assert_eq!(
        (&queue["sum"], &queue["answered"], &queue["of"], &queue["max"]["node"]),
        (&28.0.into(), &8.into(), &8.into(), &"a7".into())
    );
    let all = machine.bruit(&["event", "deploy", "v2", "--wait", "all", "--agent", "a5"]);
    assert_stderr(&all, 7, &["this node uses partial membership"]);
}

#[test]
fn only_commands_that_need_full_membership_are_rejected() {
    let (machine, _agent) = start_one(&["--membership", "partial"]);
    let refused = [
        "state ls",
        "state set a b",
        "kv ls",
        "kv put a b",
        "history",
        "force-leave a",
        "force-leave b",
        "event ls --tree",
        "kv status",
    ];
    for command in refused {
        assert_stderr(&machine.run(command), 7, &["this node uses partial membership"]);
    }
    assert_exit(&machine.bruit(&["wait"]), 0);
    for path in [
        "/v1/info",
        "/v1/members",
        "/v1/peers",
        "/v1/health",
        "/v1/events",
        "/readyz",
        "/v1/picture",
    ] {
        assert_eq!(get(&machine, path).0, 200, "{path}");
    }
    let (status, page) = get(&machine, "/metrics");
    assert!(status == 200 && page.contains("\nbruit_cluster_size 1\n"), "{page}");
}

#[test]
fn full_membership_agent_has_no_neighbours_and_is_reported_by_partial_peer() {
    let machine = Machine::new();
    let (_full, at) = machine.start("full", &[]);
    let none = machine.bruit(&["peers", "--agent", "full"]);
    assert_exit(&none, 7);
    let (_lost, _) = machine.start("lost", &["--membership", "partial", "--join", &at]);
    machine.until(&["peers", "--agent", "lost"], |peers| peers["full"] == "full");
    let stdout = machine.stdout(&["peers", "--agent", "lost"]);
    assert!(stdout.contains("full uses full membership"), "{stdout}");
    let (_both, _) = machine.start("both", &["--membership", "both", "--join", &at]);
    machine.wait_for_status("both", "full", "alive");
}

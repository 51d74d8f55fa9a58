//! What an agent reports during and after an outage of its peers.

use crate::machine::{Machine, assert_exit};
use crate::{share, streams, wait};
use serde_json::Value;

/// An id of another process, after which a stream starts with its oldest record.
const FROM_START: &str = "Last-Event-ID: 0.0\r\n";

#[test]
fn connected_fails_when_all_peers_are_dead_even_if_the_seeds_lead_to_no_other_node() {
    let (machine, address) = (Machine::new(), share::address());
    let _a = machine.start_at("a", &address, &["--join", &address]);
    let (b, _) = machine.start("b", &["--join", &address]);
    machine.wait_for_status("a", "b", "alive");
    wait::until("the store is created", || {
        machine.bruit(&["health", "--agent", "a"]).status.success()
    });
    b.signal("-KILL");
    machine.wait_for_status("a", "b", "dead");
    wait::until("the agent is ready but not connected", || {
        let out = machine.bruit(&["health", "--agent", "a", "-o", "json"]);
        assert_exit(&out, 1);
        let health: Value = serde_json::from_slice(&out.stdout).expect("JSON");
        assert_eq!(health["checks"]["connected"], false, "{health}");
        health["ready"] == true
    });
}

#[test]
fn missed_events_are_logged_and_streamed() {
    let (machine, at_a, at_b) = (Machine::new(), share::address(), share::address());
    let start_a =
        || machine.start_at("a", &at_a, &["--data-dir", &machine.path("a"), "--join", &at_b]).0;
    let start_b = || machine.start_at("b", &at_b, &["--data-dir", &machine.path("b")]).0;
    let (b, a) = (start_b(), start_a());
    machine.wait_for_status("b", "a", "alive");
    let (c, _) = machine.start("c", &["--join", &at_b]);
    machine.wait_until_ready(&["a", "b", "c"]);
    a.stop("-KILL");
    for _ in 0..5 {
        assert_exit(&machine.bruit(&["event", "lost", "--wait", "2", "--agent", "c"]), 0);
    }
    // The sender has no disk, and the restarted receiver only knows that the events exist.
    c.stop("-TERM");
    b.stop("-TERM");
    let (_b, a) = (start_b(), start_a());
    machine.wait_for_status("b", "a", "alive");
    let record = streams::event(&mut streams::open(&machine, FROM_START), "missed").join("\n");
    assert!(record.contains("\"missed\":5"), "{record}");
    let log = a.stop("-TERM").1;
    let is_warning = |line: &&str| line.contains("WARN") && line.contains("events were missed");
    assert_eq!(log.lines().filter(is_warning).count(), 1, "{log}");
}

//! What an agent reports during and after an outage of its peers.

use crate::machine::{Machine, assert_exit};
use crate::{share, wait};
use serde_json::Value;

#[test]
fn connected_fails_when_all_peers_are_dead_even_if_the_seeds_lead_to_no_other_node() {
    let (machine, address) = (Machine::new(), share::address());
    let _a = machine.start_at("a", &address, &["--join", &address]);
    let (b, _) = machine.start("b", &["--join", &address]);
    machine.wait_for_status("a", "b", "alive");
    wait::until("the store is created", || machine.bruit(&["health", "--agent", "a"]).status.success());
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

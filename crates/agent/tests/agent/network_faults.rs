//! An agent that cannot exchange data with its cluster reports the cause and the remedy.

use crate::incidents::until_shown;
use crate::machine::{Machine, assert_exit, assert_has_line, start_three, text};
use crate::namespaces::two_hosts;
use crate::wait::poll;
use serde_json::Value;

fn health(machine: &Machine, agent: &str) -> Value {
    machine.health(&["--agent", agent])
}

#[track_caller]
fn until_health(machine: &Machine, agent: &str, predicate: impl Fn(&Value) -> bool) -> Value {
    poll(agent, || health(machine, agent), predicate)
}

fn fails_with(health: &Value, check: &str, word: &str) -> bool {
    health["checks"][check] == false
        && health["problems"][check].as_str().is_some_and(|problem| problem.contains(word))
}

#[test]
#[ignore = "needs root"]
fn blocked_udp_fails_the_blocked_agent_and_not_its_peers() {
    let hosts = two_hosts(40);
    let machine = Machine::new();
    let _a = hosts.agent_at(&machine, 2, "a", "10.77.0.2:7946", &[]);
    let _c = hosts.agent_at(&machine, 2, "c", "10.77.0.2:7947", &[]);
    let b = hosts.agent_at(&machine, 1, "b", "10.77.0.1:7946", &[]);
    machine.wait_for_members(&["b"], 3);
    until_health(&machine, "b", |health| health["ready"] == true);

    hosts.exec(1, "iptables -A INPUT -p udp -j DROP");
    until_health(&machine, "b", |health| {
        fails_with(health, "reachable", "UDP") && health["ready"] == false
    });
    assert!(machine.stdout(&["health", "--agent", "b"]).contains("allow UDP"));
    until_health(&machine, "a", |health| {
        fails_with(health, "reachable", "probes of b ") && health["ready"] == true
    });

    hosts.exec(1, "iptables -F");
    until_health(&machine, "b", |health| health["ok"] == true && health["ready"] == true);
    let log = b.stop("-KILL").1;
    assert_has_line(&log, &["probe over UDP failed", "peer="]);
}

#[test]
#[ignore = "needs root"]
fn a_one_way_firewall_is_reported_on_both_sides() {
    let hosts = two_hosts(47);
    let machine = Machine::new();
    let _a = hosts.agent_at(&machine, 2, "a", "10.77.0.2:7946", &[]);
    let _c = hosts.agent_at(&machine, 2, "c", "10.77.0.2:7947", &[]);
    let _b = hosts.agent_at(&machine, 1, "b", "10.77.0.1:7946", &[]);
    machine.wait_for_members(&["a", "b", "c"], 3);
    for protocol in ["udp", "tcp"] {
        hosts.exec(1, &format!("iptables -A INPUT -p {protocol} --dport 7946 -j DROP"));
    }
    until_shown(&machine, "health --agent b", "drops its incoming traffic");
    until_shown(&machine, "why b --agent a", "drops its incoming traffic");
}

#[test]
#[ignore = "needs root"]
fn unreachable_advertised_address_is_reported() {
    let hosts = two_hosts(41);
    let machine = Machine::new();
    let _a = hosts.agent_at(&machine, 2, "a", "10.77.0.2:7946", &[]);
    let _b =
        hosts.agent_at(&machine, 1, "b", "10.77.0.1:7946", &["--advertise", "10.77.0.99:7946"]);
    until_health(&machine, "b", |health| {
        fails_with(health, "reachable", "10.77.0.99") && health["ready"] == false
    });
}

#[test]
#[ignore = "needs root"]
fn a_loopback_bind_is_blamed_and_not_the_seed() {
    let hosts = two_hosts(42);
    let machine = Machine::new();
    let _a = hosts.agent_at(&machine, 2, "a", "10.77.0.2:7946", &[]);
    let b = hosts.agent_at(&machine, 1, "b", "127.0.0.1:7946", &[]);
    until_health(&machine, "b", |health| fails_with(health, "joined", "`bind`"));
    let error = text(&machine.bruit(&["join", "10.77.0.2", "--agent", "b"]).stderr);
    assert!(error.contains("loopback") && !error.contains("refused"), "{error}");
    let log = b.stop("-KILL").1;
    assert!(log.contains("loopback") && !log.contains("refused"), "{log}");
}

#[test]
#[ignore = "needs root"]
fn a_seed_without_a_route_is_not_blamed_on_keys() {
    let hosts = two_hosts(48);
    let machine = Machine::new();
    hosts.exec(1, "ip route del 10.77.0.0/24");
    let b = hosts.agent_at(&machine, 1, "b", "10.77.0.1:7946", &[]);
    let error = text(&machine.bruit(&["join", "10.77.0.2", "--agent", "b"]).stderr);
    assert!(error.contains("(no route)"), "{error}");
    let log = b.terminate();
    assert!(log.contains("no route to the seed") && !log.contains("keys or labels"), "{log}");
}

#[test]
#[ignore = "needs root"]
fn an_agent_that_is_cut_off_from_several_members_is_not_ready() {
    let hosts = two_hosts(43);
    let machine = Machine::new();
    let _a = hosts.agent_at(&machine, 2, "a", "10.77.0.2:7946", &[]);
    let _c = hosts.agent_at(&machine, 2, "c", "10.77.0.2:7947", &[]);
    let _b = hosts.agent_at(&machine, 1, "b", "10.77.0.1:7946", &[]);
    machine.wait_for_members(&["b"], 3);
    until_health(&machine, "b", |health| health["ready"] == true);
    hosts.set_link("down");
    until_health(&machine, "b", |health| {
        fails_with(health, "connected", "no other member") && health["ready"] == false
    });
}

#[test]
fn a_survivor_stays_ready_when_its_peers_crash() {
    let (machine, [a, b, _c]) = start_three(&[]);
    until_health(&machine, "c", |health| health["ready"] == true);
    drop((a, b));
    ["a", "b"].iter().for_each(|peer| machine.wait_for_status("c", peer, "dead"));
    let health = health(&machine, "c");
    assert!(health["ready"] == true && fails_with(&health, "connected", "force-leave"), "{health}");
}

#[test]
fn a_survivor_stays_healthy_when_its_seed_leaves() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &[]);
    let (_b, _) = machine.start("b", &["--join", &seed]);
    until_health(&machine, "b", |health| health["ready"] == true);
    assert_exit(&machine.bruit(&["leave", "--agent", "a"]), 0);
    machine.wait_for_status("b", "a", "left");
    until_health(&machine, "b", |health| health["ok"] == true && health["ready"] == true);
}

#[test]
fn a_duplicate_name_is_reported_under_partial_membership() {
    let (machine, other) = (Machine::new(), Machine::new());
    let (_a, seed) = machine.start("a", &["--membership", "partial"]);
    let flags = ["--membership", "partial", "--join", &seed];
    let (_b, _) = machine.start("b", &flags);
    machine.wait_for_status("a", "b", "alive");
    let (_twin, _) = other.start("b", &flags);
    let is_reported = |machine| fails_with(&health(machine, "b"), "reachable", "same name");
    crate::wait::until("one of the two reports the conflict", || {
        is_reported(&machine) || is_reported(&other)
    });
}

#[test]
fn seed_with_same_name_is_reported_as_cause() {
    let (machine, other) = (Machine::new(), Machine::new());
    let (_a, seed) = machine.start("a", &[]);
    let (_twin, _) = other.start("a", &["--join", &seed]);
    until_health(&other, "a", |health| fails_with(health, "joined", "name"));
}

#[test]
fn rejected_packets_are_logged_once_with_their_sender() {
    let machine = Machine::new();
    let (a, address) = machine.start("a", &[]);
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    (0..50).for_each(|_| _ = socket.send_to(&[0xFF; 40], &address).expect("the packet is sent"));
    // Every call passes through the node's task, which reads its sources in turn.
    (0..3).for_each(|_| drop(machine.json(&["info", "--agent", "a"])));
    let log = a.stop("-KILL").1;
    let sender = socket.local_addr().expect("an address").to_string();
    assert_eq!(
        log.lines()
            .filter(|line| line.contains("receive failed") && line.contains(&sender))
            .count(),
        1,
        "{log}"
    );
}

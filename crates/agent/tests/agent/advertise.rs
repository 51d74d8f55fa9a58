//! An agent whose `advertise` is a network uses its host's address in it, and no other.

use crate::debian::{require, run};
use crate::machine::{Agent, Machine, assert_contains, assert_contains_all, text};
use crate::namespaces::{Network, two_hosts};
use crate::wait::poll;

const WAITING: &str = "waiting for its host to have an address in 10.77.0.0/24";

/// Starts agent `a` on host 1, which has no address in the advertised network.
fn start_waiting(hosts: &Network, machine: &Machine, flags: &str) -> Agent {
    let common = "agent --node a --bind 0.0.0.0:7946 --advertise 10.77.0.0/24 --join 10.77.0.2 \
                  --profile local --encrypt off --bootstrap auto";
    let mut command = hosts.command(1, env!("CARGO_BIN_EXE_bruit"));
    command.args(common.split_whitespace()).args(flags.split_whitespace());
    command.args(["--data-dir", &machine.path("a")]).env("XDG_RUNTIME_DIR", &machine.0);
    Agent::spawn_until(&mut command, WAITING)
}

fn until_health_names_the_network(machine: &Machine) {
    let health = || machine.bruit(&["health", "--agent", "a"]);
    let has_reason = |out: &std::process::Output| {
        !out.status.success() && (text(&out.stdout) + &text(&out.stderr)).contains(WAITING)
    };
    poll(WAITING, health, has_reason);
}

#[test]
#[ignore = "needs root, dig and curl"]
fn an_agent_waits_for_its_network_and_follows_its_address_there() {
    require(&[("bind9-dnsutils", "dig"), ("curl", "curl")]);
    let hosts = two_hosts(60);
    let machine = Machine::new();
    let on_host = |line: &str| run(hosts.command(1, "sh").args(["-c", line])).unwrap_or_default();
    let curl = |url: &str| on_host(&format!("curl -s -m 10 --noproxy '*' {url}"));
    // The hosts stay in contact throughout, at an address that host 1 must not advertise.
    hosts.exec(1, "ip addr flush dev eth0");
    hosts.exec(1, "ip addr add 10.78.0.1/24 dev eth0");
    hosts.exec(1, "ip route add default dev eth0");
    hosts.exec(2, "ip addr add 10.78.0.2/24 dev eth0");
    let args = ["--data-dir", &machine.path("b"), "--bootstrap", "auto"];
    let _b = hosts.agent_at(&machine, 2, "b", "10.77.0.2:7946", &args);
    let flags = "--dns 0.0.0.0:8600 --consul 127.0.0.1:8500 --metrics 127.0.0.1:9946";
    let _a = start_waiting(&hosts, &machine, flags);
    until_health_names_the_network(&machine);
    assert_contains(&curl("http://127.0.0.1:9946/readyz"), WAITING);
    assert_eq!(curl("http://127.0.0.1:9946/livez").trim(), "ok");
    machine.wait_until_ready(&["b"]);
    assert!(!machine.bruit(&["members", "a", "--agent", "b"]).status.success());

    for ip in ["10.77.0.1", "10.77.0.8"] {
        let address = format!("{ip}:7946");
        hosts.exec(1, &format!("ip addr add {ip}/24 dev eth0"));
        machine.wait_for_members(&["b"], 2);
        machine.until(&["members", "a", "--agent", "b"], |a| a["addresses"][0] == address);
        machine.wait_until_ready(&["a"]);
        let name_server = || on_host("dig -r +short @127.0.0.1 -p 8600 ns.bruit");
        poll("ns.bruit", name_server, |found| found.trim() == ip);
        let leader = || curl("http://127.0.0.1:8500/v1/status/leader");
        poll("the leader", leader, |found| found.contains(&address));

        hosts.exec(1, &format!("ip addr del {ip}/24 dev eth0"));
        until_health_names_the_network(&machine);
        assert_eq!(machine.health(&["--agent", "a"])["ready"], false);
        assert_eq!(machine.json(&["info", "--agent", "a"])["advertised"][0], address);
    }
}

#[test]
#[ignore = "needs root"]
fn sigterm_ends_the_wait_for_a_network() {
    let hosts = two_hosts(61);
    let machine = Machine::new();
    hosts.exec(1, "ip addr flush dev eth0");
    start_waiting(&hosts, &machine, "").terminate();
    assert!(!machine.0.join("bruit/a.sock").exists());
}

#[test]
fn a_network_outside_the_bound_address_is_refused() {
    let machine = Machine::new();
    let args = ["agent", "--node", "a", "--bind", "127.0.0.1:0", "--advertise", "10.8.0.0/24"];
    let out = machine.bruit(&[&args[..], &["--encrypt", "off", "--data-dir", "none"]].concat());
    assert_eq!(out.status.code(), Some(78));
    assert_contains_all(&text(&out.stderr), &["receives nothing in", "10.8.0.0/24", "0.0.0.0"]);
}

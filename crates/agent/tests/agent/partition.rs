//! Network partitions and address changes between two hosts, which are network namespaces joined by
//! a veth pair.

use crate::debian::{require, require_root, run};
use crate::machine::{Agent, Machine, count_alive, user_values};
use crate::state::wait_for_states;
use std::process::Command;

fn ip(line: &str) -> Result<(), String> {
    run(Command::new("ip").args(line.split(' '))).map(drop)
}

/// Two connected namespaces. The process id and a per-test number make their names unique.
pub(crate) struct Hosts(u32, u32);

impl Hosts {
    fn up(id: u32) -> Result<Hosts, String> {
        require(&[("iproute2", "ip")]);
        let hosts = Hosts(std::process::id(), id);
        let (one, two) = (hosts.name(1), hosts.name(2));
        ip(&format!("netns add {one}"))?;
        ip(&format!("netns add {two}"))?;
        ip(&format!("-n {one} link add eth0 type veth peer name eth0 netns {two}"))?;
        for (i, host) in [(1, &one), (2, &two)] {
            ip(&format!("-n {host} addr add 10.79.0.{i}/24 dev eth0"))?;
            ip(&format!("-n {host} link set eth0 up"))?;
            ip(&format!("-n {host} link set lo up"))?;
        }
        Ok(hosts)
    }

    /// Sets the link of host 1 `up` or `down`.
    pub(crate) fn set_link(&self, state: &str) {
        ip(&format!("-n {} link set eth0 {state}", self.name(1))).expect("the link state is set");
    }

    /// Runs a command line on a host.
    pub(crate) fn exec(&self, i: u32, line: &str) {
        ip(&format!("netns exec {} {line}", self.name(i))).expect(line);
    }

    fn name(&self, i: u32) -> String {
        format!("bruit{}a{}{i}", self.0, self.1)
    }

    fn agent(&self, machine: &Machine, i: u32, name: &str, port: u16) -> Agent {
        self.agent_at(machine, i, name, &format!("10.79.0.{i}:{port}"), &[])
    }

    pub(crate) fn agent_at(
        &self,
        machine: &Machine,
        i: u32,
        name: &str,
        bind: &str,
        extra_args: &[&str],
    ) -> Agent {
        let args = [
            "agent",
            "--node",
            name,
            "--bind",
            bind,
            "--join",
            "10.79.0.2:7946",
            "--profile",
            "local",
            "--encrypt",
            "off",
        ];
        let inner = machine.command(&[&args[..], extra_args].concat());
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &self.name(i)])
            .arg(inner.get_program())
            .args(inner.get_args());
        command.env("XDG_RUNTIME_DIR", &machine.0);
        Agent::spawn(&mut command)
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for i in 1..=2 {
            let _ = ip(&format!("netns del {}", self.name(i)));
        }
    }
}

pub(crate) fn hosts(id: u32) -> Hosts {
    require_root();
    Hosts::up(id).expect("network namespaces")
}

#[test]
#[ignore = "needs root"]
fn sigterm_during_partition_exits_successfully_in_time() {
    let hosts = hosts(1);
    let machine = Machine::new();
    // Control sockets are files, so the partition does not affect them.
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _c = hosts.agent(&machine, 2, "c", 7947);
    let a = hosts.agent(&machine, 1, "a", 7946);
    machine.wait_for_members(&["a", "b", "c"], 3);
    hosts.set_link("down");
    let log = a.terminate();
    // The protocol stopped waiting for acknowledgements before the agent's leave timeout of ten
    // seconds.
    assert!(log.contains("left") && !log.contains("not acknowledged in time"), "{log}");
    // The leave reached no peer, so their failure detectors declare the agent dead.
    for name in ["b", "c"] {
        machine.wait_for_status(name, "a", "dead");
    }
}

/// Nodes gossip about third parties as well as about themselves. The link between `a` and `c` is
/// cut, and the heartbeats and state of `c` reach `a` through `b`.
#[test]
#[ignore = "needs root"]
fn heartbeats_are_relayed_around_a_cut_link() {
    let hosts = hosts(2);
    let machine = Machine::new();
    ip(&format!("-n {} addr add 10.79.0.3/24 dev eth0", hosts.name(2))).expect("another address");
    let both = ["--state-detector", "both"];
    let _b = hosts.agent_at(&machine, 2, "b", "10.79.0.2:7946", &both);
    let _c = hosts.agent_at(&machine, 2, "c", "10.79.0.3:7946", &both);
    let _a = hosts.agent_at(&machine, 1, "a", "10.79.0.1:7946", &both);
    machine.wait_for_members(&["a", "b", "c"], 3);
    wait_for_states(&machine, &["a"], 3);
    ip(&format!("-n {} route add blackhole 10.79.0.3/32", hosts.name(1)))
        .expect("a sends nothing to c");
    ip(&format!("-n {} rule add from 10.79.0.3 to 10.79.0.1 blackhole", hosts.name(2)))
        .expect("c sends nothing to a");
    let version = |all: &serde_json::Value| all[0]["version"].as_u64().unwrap_or_default();
    let of_c = ["state", "ls", "c", "--agent", "a"];
    let cut_at = version(&machine.json(&of_c));
    let pinged = machine.bruit(&["ping", "c", "--agent", "a"]);
    assert_eq!(pinged.status.code(), Some(8), "a must not reach c directly");
    machine.until(&of_c, |all| version(all) >= cut_at + 4);
    machine.bruit(&["state", "set", "load", "0.7", "--agent", "c"]);
    machine.until(&of_c, |all| user_values(&all[0]).iter().any(|entry| entry["value"] == "0.7"));
    let alive = |all: &serde_json::Value| count_alive(all) == 3;
    assert!(alive(&machine.json(&["members", "--agent", "a"])), "b reaches both");
}

/// When a host's address changes (DHCP, another Wi-Fi network), a node bound to all interfaces
/// advertises the new address. A node with `--advertise` keeps the configured one.
#[test]
#[ignore = "needs root"]
fn node_bound_to_all_interfaces_follows_address_change() {
    let hosts = hosts(3);
    let machine = Machine::new();
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _a = hosts.agent_at(&machine, 1, "a", "0.0.0.0:7946", &[]);
    let _advertising =
        hosts.agent_at(&machine, 1, "fixed", "0.0.0.0:7947", &["--advertise", "10.79.0.1:7947"]);
    machine.wait_for_members(&["b"], 3);
    let host = hosts.name(1);
    ip(&format!("-n {host} addr add 10.79.0.7/32 dev eth0")).expect("a second address is added");
    ip(&format!("-n {host} addr del 10.79.0.1/24 dev eth0")).expect("the old address is removed");
    ip(&format!("-n {host} addr add 10.79.0.8/24 dev eth0")).expect("the new address is added");
    let is_at = |m: &serde_json::Value, at: &str| m["addresses"][0] == at;
    machine.until(&["members", "a", "--agent", "b"], |a| {
        a["status"] == "alive" && is_at(a, "10.79.0.8:7946")
    });
    assert_eq!(machine.json(&["info", "--agent", "a"])["advertised"][0], "10.79.0.8:7946");
    assert!(is_at(&machine.json(&["members", "fixed", "--agent", "fixed"]), "10.79.0.1:7947"));
}

/// Both sides of a partition accept writes. After it heals, both have all of them, including the
/// delete.
#[test]
#[ignore = "needs root"]
fn a_key_that_is_deleted_during_a_partition_stays_deleted() {
    let hosts = hosts(4);
    let machine = Machine::new();
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _a = hosts.agent(&machine, 1, "a", 7946);
    let keys = |name: &str, expected: &[&str]| {
        let named = |all: &serde_json::Value| {
            all.as_array().is_some_and(|all| all.iter().map(|one| &one["key"]).eq(expected))
        };
        machine.until(&["kv", "ls", "--agent", name], named);
    };
    let kv = |args: &[&str]| {
        assert!(machine.bruit(&[&["kv"], args].concat()).status.success(), "{args:?}")
    };
    kv(&["put", "old", "1", "--agent", "a"]);
    keys("b", &["old"]);
    hosts.set_link("down");
    machine.wait_for_status("a", "b", "dead");
    machine.wait_for_status("b", "a", "dead");
    kv(&["del", "old", "--agent", "b"]);
    kv(&["put", "of-b", "1", "--agent", "b"]);
    kv(&["put", "of-a", "1", "--agent", "a"]);
    keys("a", &["of-a", "old"]);
    hosts.set_link("up");
    keys("a", &["of-a", "of-b"]);
    keys("b", &["of-a", "of-b"]);
}

#[test]
#[ignore = "needs root"]
fn each_side_of_a_partition_owns_all_keys_until_it_heals() {
    let hosts = hosts(20);
    let machine = Machine::new();
    let _b = hosts.agent_at(&machine, 2, "b", "10.79.0.2:7946", &["--ring", "ready"]);
    let _a = hosts.agent_at(&machine, 1, "a", "10.79.0.1:7946", &["--ring", "ready"]);
    let versions = |owners: usize| {
        let count =
            |all: &Vec<serde_json::Value>| all.iter().filter(|member| member["slots"] != 0).count();
        let is_shared =
            |ring: &serde_json::Value| ring["members"].as_array().map(count) == Some(owners);
        ["a", "b"].map(|name| {
            machine.until(&["ring", "ls", "--agent", name], is_shared)["version"].clone()
        })
    };
    let healed_versions = versions(2);
    assert_eq!(healed_versions[0], healed_versions[1]);
    hosts.set_link("down");
    let split_versions = versions(1);
    assert_ne!(split_versions[0], split_versions[1]);
    hosts.set_link("up");
    assert_eq!(versions(2), healed_versions);
}

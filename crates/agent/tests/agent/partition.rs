//! What the network does not carry: two hosts, as namespaces, and the cable between them.
#![cfg(target_os = "linux")]

use crate::debian::{have, run};
use crate::machine::{Agent, Machine, live, said, skipped};
use std::process::Command;

fn ip(line: &str) -> Result<(), String> {
    run(Command::new("ip").args(line.split(' '))).map(drop)
}

/// Two hosts and a cable: of which process, for which test.
pub(crate) struct Hosts(u32, u32);

impl Hosts {
    pub(crate) fn up(which: u32) -> Result<Hosts, String> {
        have(&[("iproute2", "ip")])?;
        let hosts = Hosts(std::process::id(), which);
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

    /// The cable of the first is `up` or `down`.
    pub(crate) fn cable(&self, way: &str) {
        ip(&format!("-n {} link set eth0 {way}", self.name(1))).expect("a cable");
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

    pub(crate) fn agent_at(&self, machine: &Machine, i: u32, name: &str, bind: &str, more: &[&str]) -> Agent {
        let args =
            ["agent", "--node", name, "--bind", bind, "--join", "10.79.0.2:7946", "--profile", "local", "--encrypt", "off"];
        let inner = machine.command(&[&args[..], more].concat());
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name(i)]).arg(inner.get_program()).args(inner.get_args());
        command.env("XDG_RUNTIME_DIR", &machine.0);
        Agent::of(&mut command)
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for i in 1..=2 {
            let _ = ip(&format!("netns del {}", self.name(i)));
        }
    }
}

#[test]
fn sigterm_while_partitioned_ends_in_time_and_is_no_failure() {
    let hosts = match Hosts::up(1) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    // The sockets of control are files: the partition is none to them.
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _c = hosts.agent(&machine, 2, "c", 7947);
    let a = hosts.agent(&machine, 1, "a", 7946);
    for name in ["a", "b", "c"] {
        machine.until(&["members", "--agent", name], |all| live(all) == 3);
    }
    hosts.cable("down");
    a.signal("-TERM");
    let (status, log) = a.end();
    assert_eq!(status.code(), Some(0), "{log}");
    // The protocol gave up by itself, before the agent's own limit of ten seconds.
    assert!(log.contains("left") && !log.contains("not acknowledged in time"), "{log}");
    // It said so to nobody, so the others find out.
    for name in ["b", "c"] {
        machine.sees(name, "a", "dead");
    }
}

/// Mission row S2: nodes gossip about themselves and about others they have gossiped about. A and C do not hear each other,
/// and C's heartbeats reach A through B.
#[test]
fn a_cut_from_c_still_hears_its_heart_through_b() {
    let hosts = match Hosts::up(2) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    ip(&format!("-n {} addr add 10.79.0.3/24 dev eth0", hosts.name(2))).expect("another address");
    let both = ["--state-detector", "both"];
    let _b = hosts.agent_at(&machine, 2, "b", "10.79.0.2:7946", &both);
    let _c = hosts.agent_at(&machine, 2, "c", "10.79.0.3:7946", &both);
    let _a = hosts.agent_at(&machine, 1, "a", "10.79.0.1:7946", &both);
    for name in ["a", "b", "c"] {
        machine.until(&["members", "--agent", name], |all| live(all) == 3);
    }
    ip(&format!("-n {} route add blackhole 10.79.0.3/32", hosts.name(1))).expect("a sends nothing to c");
    ip(&format!("-n {} rule add from 10.79.0.3 to 10.79.0.1 blackhole", hosts.name(2))).expect("c sends nothing to a");
    let version = |all: &serde_json::Value| all[0]["version"].as_u64().unwrap_or_default();
    let of_c = ["state", "ls", "c", "--agent", "a"];
    let cut_at = version(&machine.json(&of_c));
    let pinged = machine.bruit(&["ping", "c", "--agent", "a"]);
    assert_eq!(pinged.status.code(), Some(8), "the cut is one");
    machine.until(&of_c, |all| version(all) >= cut_at + 4);
    machine.bruit(&["state", "set", "load", "0.7", "--agent", "c"]);
    machine.until(&of_c, |all| said(&all[0]).iter().any(|said| said["value"] == "0.7"));
    let alive = |all: &serde_json::Value| live(all) == 3;
    assert!(alive(&machine.json(&["members", "--agent", "a"])), "b reaches both");
}

/// DHCP, or another Wi-Fi: a node bound to all interfaces is seen alive where its machine is now, and one that was told what to
/// advertise says what it was told.
#[test]
fn a_node_bound_to_all_interfaces_goes_with_its_machine() {
    let hosts = match Hosts::up(3) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _a = hosts.agent_at(&machine, 1, "a", "0.0.0.0:7946", &[]);
    let _told = hosts.agent_at(&machine, 1, "told", "0.0.0.0:7947", &["--advertise", "10.79.0.1:7947"]);
    machine.until(&["members", "--agent", "b"], |all| live(all) == 3);
    let host = hosts.name(1);
    ip(&format!("-n {host} addr add 10.79.0.7/32 dev eth0")).expect("one more address moves nobody");
    ip(&format!("-n {host} addr del 10.79.0.1/24 dev eth0")).expect("the old address goes");
    ip(&format!("-n {host} addr add 10.79.0.8/24 dev eth0")).expect("another one comes");
    let is_at = |m: &serde_json::Value, at: &str| m["addresses"][0] == at;
    machine.until(&["members", "a", "--agent", "b"], |a| a["status"] == "alive" && is_at(a, "10.79.0.8:7946"));
    assert_eq!(machine.json(&["info", "--agent", "a"])["advertised"][0], "10.79.0.8:7946");
    assert!(is_at(&machine.json(&["members", "told", "--agent", "told"]), "10.79.0.1:7947"));
}

/// Both sides of a cut are written. Later each has the latest of both, and what was deleted stays so.
#[test]
fn a_key_that_is_deleted_during_a_partition_stays_deleted() {
    let hosts = match Hosts::up(4) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    let _b = hosts.agent(&machine, 2, "b", 7946);
    let _a = hosts.agent(&machine, 1, "a", 7946);
    let keys = |name: &str, expected: &[&str]| {
        let named = |all: &serde_json::Value| all.as_array().is_some_and(|all| all.iter().map(|one| &one["key"]).eq(expected));
        machine.until(&["kv", "ls", "--agent", name], named);
    };
    let kv = |args: &[&str]| assert!(machine.bruit(&[&["kv"], args].concat()).status.success(), "{args:?}");
    kv(&["put", "old", "1", "--agent", "a"]);
    keys("b", &["old"]);
    hosts.cable("down");
    machine.sees("a", "b", "dead");
    machine.sees("b", "a", "dead");
    kv(&["del", "old", "--agent", "b"]);
    kv(&["put", "of-b", "1", "--agent", "b"]);
    kv(&["put", "of-a", "1", "--agent", "a"]);
    keys("a", &["of-a", "old"]);
    hosts.cable("up");
    keys("a", &["of-a", "of-b"]);
    keys("b", &["of-a", "of-b"]);
}

#[test]
fn each_side_of_a_partition_owns_all_keys_until_it_heals() {
    let hosts = match Hosts::up(20) {
        Ok(hosts) => hosts,
        Err(why) => return skipped("network namespaces", &why),
    };
    let machine = Machine::new();
    let _b = hosts.agent_at(&machine, 2, "b", "10.79.0.2:7946", &["--ring", "ready"]);
    let _a = hosts.agent_at(&machine, 1, "a", "10.79.0.1:7946", &["--ring", "ready"]);
    let versions = |owners: usize| {
        let count = |all: &Vec<serde_json::Value>| all.iter().filter(|member| member["slots"] != 0).count();
        let is_shared = |ring: &serde_json::Value| ring["members"].as_array().map(count) == Some(owners);
        ["a", "b"].map(|name| machine.until(&["ring", "ls", "--agent", name], is_shared)["version"].clone())
    };
    let whole = versions(2);
    assert_eq!(whole[0], whole[1]);
    hosts.cable("down");
    let apart = versions(1);
    assert_ne!(apart[0], apart[1]);
    hosts.cable("up");
    assert_eq!(versions(2), whole);
}

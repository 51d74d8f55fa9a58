//! Network partitions and address changes between two hosts, which are network namespaces.

use crate::machine::Machine;
use crate::namespaces::two_hosts;

#[test]
#[ignore = "needs root"]
fn sigterm_during_partition_exits_successfully_in_time() {
    let hosts = two_hosts(1);
    let machine = Machine::new();
    // Control sockets are files, so the partition does not affect them.
    let _b = hosts.agent_at(&machine, 2, "b", "10.77.0.2:7946", &[]);
    let _c = hosts.agent_at(&machine, 2, "c", "10.77.0.2:7947", &[]);
    let a = hosts.agent_at(&machine, 1, "a", "10.77.0.1:7946", &[]);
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

/// When a host's address changes (DHCP, another Wi-Fi network), a node bound to all interfaces
/// advertises the new address. A node with `--advertise` keeps the configured one.
#[test]
#[ignore = "needs root"]
fn node_bound_to_all_interfaces_follows_address_change() {
    let hosts = two_hosts(3);
    let machine = Machine::new();
    let _b = hosts.agent_at(&machine, 2, "b", "10.77.0.2:7946", &[]);
    let _a = hosts.agent_at(&machine, 1, "a", "0.0.0.0:7946", &[]);
    let _advertising =
        hosts.agent_at(&machine, 1, "fixed", "0.0.0.0:7947", &["--advertise", "10.77.0.1:7947"]);
    machine.wait_for_members(&["b"], 3);
    hosts.exec(1, "ip addr add 10.77.0.7/32 dev eth0");
    hosts.exec(1, "ip addr del 10.77.0.1/24 dev eth0");
    hosts.exec(1, "ip addr add 10.77.0.8/24 dev eth0");
    let is_at = |m: &serde_json::Value, at: &str| m["addresses"][0] == at;
    machine.until(&["members", "a", "--agent", "b"], |a| {
        a["status"] == "alive" && is_at(a, "10.77.0.8:7946")
    });
    assert_eq!(machine.json(&["info", "--agent", "a"])["advertised"][0], "10.77.0.8:7946");
    assert!(is_at(&machine.json(&["members", "fixed", "--agent", "fixed"]), "10.77.0.1:7947"));
}

#[test]
#[ignore = "needs root"]
fn each_side_of_a_partition_owns_all_keys_until_it_heals() {
    let hosts = two_hosts(20);
    let machine = Machine::new();
    let _b = hosts.agent_at(&machine, 2, "b", "10.77.0.2:7946", &["--ring", "ready"]);
    let _a = hosts.agent_at(&machine, 1, "a", "10.77.0.1:7946", &["--ring", "ready"]);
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

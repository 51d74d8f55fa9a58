//! During an incident, `bruit why`, `bruit health` and the logs name the cause.

use crate::encryption::distinct_key;
use crate::kv_faults::start_with_clock_offset;
use crate::machine::{Machine, assert_exit, assert_stderr, start_one, start_three, text};
use crate::metrics::wait_for_metrics;
use crate::namespaces::network;
use crate::wait::poll;

/// Repeats a command until its output contains `words`.
#[track_caller]
pub(crate) fn until_shown(machine: &Machine, command: &str, words: &str) {
    poll(words, || text(&machine.run(command).stdout), |output| output.contains(words));
}

#[test]
fn every_survivor_says_that_a_killed_process_is_gone() {
    let (machine, [_a, _b, c]) = start_three(&[]);
    drop(c);
    for survivor in ["a", "b"] {
        until_shown(&machine, &format!("why c --agent {survivor}"), "the process is gone");
        poll(
            "the dead member comes first",
            || machine.run(&format!("status --agent {survivor}")),
            |out| out.status.success() && text(&out.stdout).starts_with("dead: c;"),
        );
    }
}

#[test]
#[ignore = "needs root"]
fn loss_a_silent_host_and_a_partition_are_told_apart() {
    let network = network("why", 3, None);
    let machine = Machine::new();
    let _agents = [(2, "a"), (1, "b"), (3, "c")].map(|(host, name)| {
        network.agent_at(&machine, host, name, &format!("10.77.0.{host}:7946"), &[])
    });
    for (filter, cause) in [
        (
            "-p udp -s 10.77.0.3 -m statistic --mode random --probability 0.3",
            "packets are being lost",
        ),
        ("-s 10.77.0.3", "the host is silent"),
        ("-d 10.77.0.2", "may be partitioned"),
    ] {
        machine.wait_for_members(&["a", "b", "c"], 3);
        network.drop_packets(filter);
        until_shown(&machine, "why c --agent a", cause);
        network.heal();
    }
}

#[test]
fn a_failed_reload_and_a_vanished_service_are_shown_until_they_end() {
    let machine = Machine::new();
    let valid = "[services.web]\nport = 80\n";
    let file = machine.write("bruit.toml", valid);
    let _a = machine.start("a", &["--config", &file]);
    until_shown(&machine, "service ls", "web");
    for (settings, metrics, words) in [
        ("[services.web", ["bruit_reload_failed 1", "bruit_services_vanished 0"], "reload: "),
        (
            "# none",
            ["bruit_services_lost 0", "bruit_services_vanished 1"],
            "services: the last instance of web (on a) was deregistered",
        ),
        (valid, ["bruit_reload_failed 0", "bruit_services_vanished 0"], "passes all"),
    ] {
        machine.write("bruit.toml", settings);
        machine.run("reload");
        wait_for_metrics(&machine, &metrics);
        until_shown(&machine, "health", words);
    }
}

#[test]
fn a_service_is_lost_if_it_goes_with_its_agent_but_not_if_it_is_deregistered() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &[]);
    let bind = crate::share::address();
    let file = machine.write("b.toml", "[services.db]\nport = 1\n");
    let start = || machine.start_at("b", &bind, &["--join", &seed, "--config", &file]).0;
    let b = start();
    let add = |name: &str| {
        assert_exit(&machine.run(&format!("service add {name} --port 1 --agent b")), 0);
        until_shown(&machine, "service ls --agent a", name);
    };
    add("memory");
    drop(b);
    let _b = start();
    until_shown(&machine, "health --agent a", "memory (on b) went with its agent");
    machine.write("b.toml", "# none");
    assert_exit(&machine.run("reload --agent b"), 0);
    until_shown(&machine, "health --agent a", "of db (on b) was deregistered");
    add("web");
    assert_exit(&machine.run("leave --agent b"), 0);
    until_shown(&machine, "health --agent a", "web (on b) went with its agent");
    wait_for_metrics(&machine, &["bruit_services_lost 2", "bruit_services_vanished 3"]);
}

#[test]
fn a_trace_names_the_node_that_deleted_a_key() {
    let (machine, _a) = start_one(&[]);
    for command in ["wait", "kv put colour blue", "kv del colour"] {
        assert_exit(&machine.run(command), 0);
    }
    let trace = |key: &str| text(&machine.run(&format!("kv get {key} --trace")).stderr);
    assert!(trace("colour").contains("a deleted it at 20"), "{}", trace("colour"));
    assert!(!trace("other").contains("deleted it"));
}

#[test]
fn a_shared_key_ignores_the_node() {
    let (machine, _a) = start_one(&[]);
    for command in ["wait", "state set a/b 3", "wait --state a/b --node a"] {
        assert_exit(&machine.run(command), 0);
    }
    assert_eq!(machine.json(&["state", "get", "a/b", "--node", "a"])["value"], "3");
    assert_stderr(&machine.run("state get a/c --node a"), 6, &["a/c"]);
}

#[test]
fn a_frozen_agent_is_explained_by_itself_and_by_its_peer() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &["--pause-tolerance", "3s"]);
    let (b, _) = machine.start("b", &["--pause-tolerance", "3s", "--join", &seed]);
    machine.wait_for_members(&["a", "b"], 2);
    b.signal("-STOP");
    machine.wait_for_status("a", "b", "dead");
    b.signal("-CONT");
    until_shown(&machine, "why b --agent a", "it was probably stalled");
    until_shown(&machine, "why b --agent a", "diagnosis at that time: the host of b accepts");
    until_shown(&machine, "why b --agent b", "this agent was stalled");
    let log = b.terminate();
    assert!(log.contains("WARN bruit::driver: this node was stalled"), "{log}");
}

#[test]
fn a_member_that_returns_with_another_key_is_explained() {
    let machine = Machine::new();
    let key = machine.key("current.key");
    let (_a, seed) = machine.start("a", &["--key-file", &key]);
    let (b, address) = machine.start("b", &["--key-file", &key, "--join", &seed]);
    machine.wait_for_members(&["a"], 2);
    drop(b);
    let retired = distinct_key(&machine, &key);
    let _b = machine.start_at("b", &address, &["--key-file", &retired, "--join", &seed]);
    until_shown(&machine, "why b --agent a", "key file on both nodes");
    until_shown(&machine, "why b --agent b", "the keys or cluster labels differ");
    for (command, subject) in
        [("health --agent b", "no seed"), ("kv status --agent b", "cluster's data")]
    {
        let is_explained = |line: &str| line.contains(subject) && line.contains("labels differ");
        poll(
            command,
            || text(&machine.run(command).stdout),
            |output| {
                output.lines().any(is_explained)
                    && !output.contains("kv merge")
                    && !output.contains("bruit init")
            },
        );
    }
    let health = text(&machine.run("health --agent b").stdout);
    assert_eq!(health.matches("TCP proxy").count(), 1, "{health}");
    assert!(!health.contains("gone for good") && !health.contains("force-leave"), "{health}");
}

#[test]
fn health_leads_to_a_check_with_the_wrong_port() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    let closed = crate::share::address();
    let (_, port) = closed.rsplit_once(':').expect("a port");
    let add =
        |options: &str| assert!(machine.run(&format!("service add {options}")).status.success());
    add("sound --port 80");
    until_shown(&machine, "health", "this agent passes all");
    assert!(!text(&machine.run("health").stdout).contains("service ls"));

    add(&format!("web --port 80 --check-http http://{closed}/health"));
    add(&format!("db --port 80 --check-tcp {closed}"));
    add(&format!("down --port {port} --check-tcp {closed}"));
    let hint = format!("port {port} is not the instance's port");
    until_shown(&machine, "service ls web", &hint);
    until_shown(&machine, "service ls db", &hint);
    until_shown(&machine, "service ls down", "reason  connection refused");
    assert!(!text(&machine.run("service ls down").stdout).contains(&hint));
    poll(
        "a healthy agent points to its failing service",
        || machine.run("health"),
        |out| out.status.success() && text(&out.stdout).contains("`bruit service ls` shows why"),
    );
}

#[test]
fn a_seed_reports_the_address_of_a_joiner_with_a_duplicate_name() {
    let (machine, [a, _b, _c]) = start_three(&[]);
    let other = Machine::new();
    let address = crate::share::address();
    let seed = machine.address_of("a");
    // The refusal may arrive before the agent has logged its start.
    let twin = other.run(&format!("agent --node b --bind {address} --join {seed}"));
    assert!(text(&twin.stderr).contains("is in use by another running node"), "{twin:?}");
    until_shown(&machine, "why b --agent a", &format!("another node, at {address}, tried"));
    let log = a.terminate();
    assert!(log.contains(&format!("rename it name=\"b\" address={address}")), "{log}");
}

#[test]
#[ignore = "needs faketime"]
fn a_wrong_clock_fails_its_own_agent_and_is_shown_by_others() {
    let (machine, _agents) = start_three(&[]);
    let seed = machine.address_of("a");
    let d = start_with_clock_offset(&machine, "d", "-7m", &["--join", &seed]);
    until_shown(&machine, "health --agent d", "this agent's clock is 7m behind");
    until_shown(&machine, "why d --agent a", "the clock of d is 7m behind that of a");
    assert_eq!(machine.health(&["--agent", "a"])["checks"]["clock"], true);
    assert!(d.terminate().contains("this agent's clock is"));
}

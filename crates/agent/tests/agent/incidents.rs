//! During an incident, `bruit why`, `bruit health` and the logs name the cause.

use crate::kv_faults::start_with_clock_offset;
use crate::machine::{Machine, start_three, text};
use crate::wait::poll;

/// Repeats a command until its output contains `words`.
#[track_caller]
pub(crate) fn until_shown(machine: &Machine, command: &str, words: &str) {
    poll(words, || text(&machine.run(command).stdout), |output| output.contains(words));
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
    let retired = machine.key("retired.key");
    let _b = machine.start_at("b", &address, &["--key-file", &retired, "--join", &seed]);
    until_shown(&machine, "why b --agent a", "key file on both nodes");
    until_shown(&machine, "why b --agent b", "the keys or cluster labels differ");
    for command in ["health --agent b", "kv status --agent b"] {
        let is_explained =
            |line: &str| line.contains("cluster's data") && line.contains("labels differ");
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
    until_shown(&machine, "health", "whether they pass or fail");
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
    let _twin =
        other.agent(&["--node", "b", "--bind", &address, "--join", &machine.address_of("a")]);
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

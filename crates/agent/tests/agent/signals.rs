//! Signals during a graceful leave, the leave timeout, and reporting of unresponsive members.

use crate::debian::require_root;
use crate::machine::{
    Agent, Machine, assert_exit, assert_has_line, kill, start_one, start_three, text,
};
use crate::wait;
use std::process::Command;

/// In this profile a leave that no peer acknowledges takes six seconds, which leaves time for more
/// signals.
const SLOW_LEAVE: [&str; 2] = ["--profile", "wan"];

#[test]
fn second_signal_does_not_abort_leave() {
    let (machine, [a, b, c]) = start_three(&SLOW_LEAVE);
    // Pause the peers, so that the leave is not acknowledged and takes long.
    b.signal("-STOP");
    c.signal("-STOP");
    a.signal("-TERM");
    machine.until(&["info", "--agent", "a"], |info| info["phase"] == "leaving");
    let set_tag = || machine.bruit(&["tags", "--set", "late=yes", "--agent", "a"]).status.code();
    wait::until("a leaving agent refuses changes", || set_tag() == Some(7));
    let (status, log) = a.stop("-INT");
    assert_eq!(status.code(), Some(0), "{log}");
    assert!(log.contains("already leaving") && log.contains("left"), "{log}");
}

#[test]
fn third_signal_forces_exit() {
    let (machine, [a, b, c]) = start_three(&SLOW_LEAVE);
    b.signal("-STOP");
    c.signal("-STOP");
    // Wait after the first signal, because pending signals of the same kind are merged into one.
    a.signal("-TERM");
    machine.until(&["info", "--agent", "a"], |info| info["phase"] == "leaving");
    a.signal("-INT");
    let (status, log) = a.stop("-TERM");
    // The kernel may deliver the last two in either order; both are counted.
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(
        log.contains("forcing an immediate exit")
            && !log.lines().any(|line| line.ends_with(" left")),
        "{log}"
    );
}

#[test]
fn unacknowledged_leave_times_out() {
    let machine = Machine::new();
    let (a, at) = machine.start("a", &["--leave-within", "300ms", "--profile", "wan"]);
    let (b, _) = machine.start("b", &["--join", &at]);
    machine.wait_for_members(&["a"], 2);
    b.signal("-STOP");
    let log = a.terminate();
    assert_has_line(&log, &["not acknowledged in time", "300ms"]);
}

#[test]
fn reachability_lists_unresponsive_members() {
    // In this profile a ping waits five seconds, and a paused member stays live for long enough to
    // be pinged.
    let (machine, [_a, b, _c]) = start_three(&["--profile", "wan"]);
    for name in ["a", "b", "c"] {
        wait::until("the agent is ready", || machine.health(&["--agent", name])["ready"] == true);
    }
    assert_exit(&machine.bruit(&["ping", "b", "--agent", "a"]), 0);
    assert_exit(&machine.bruit(&["reachability", "--agent", "a"]), 0);
    b.signal("-STOP");
    let out = machine.bruit(&["reachability", "--agent", "a"]);
    assert_exit(&out, 5);
    let stdout = text(&out.stdout);
    assert!(
        stdout.starts_with("1 of 2 members responded\n") && stdout.contains("\nno response: b\n"),
        "{stdout}"
    );
    // `ping` also probes a dead member, whereas `reachability` skips it.
    machine.wait_for_status("a", "b", "dead");
    assert_exit(&machine.bruit(&["ping", "b", "--agent", "a"]), 8);
    assert_exit(&machine.bruit(&["reachability", "--agent", "a"]), 0);
    b.signal("-CONT");
}

#[test]
fn user_signals_do_not_stop_the_agent() {
    let (machine, agent) = start_one(&[]);
    agent.signal("-USR1");
    agent.signal("-USR2");
    machine.wait_until_ready(&["a"]);
    agent.terminate();
}

#[test]
#[ignore = "needs root"]
fn commands_stop_on_sigterm_as_process_1() {
    require_root();
    let (machine, _agent) = start_one(&[]);
    // The bits of SIGTERM and SIGHUP. A command with handlers of its own installs the second last.
    let [term, hup] = [1 << 14, 1];
    for (line, signals, code) in [
        ("wait --members 2 --timeout 1h", term, 143),
        ("monitor", term, 143),
        ("kv watch", term, 143),
        ("watch members -- true", term | hup, 0),
    ] {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child", "env", "--default-signal=HUP"]);
        command.arg(env!("CARGO_BIN_EXE_bruit")).args(line.split(' '));
        let parent = Agent::spawn_silent(command.env("XDG_RUNTIME_DIR", &machine.0));
        let read = |path: String| std::fs::read_to_string(path).unwrap_or_default();
        let child = || read(format!("/proc/{0}/task/{0}/children", parent.child.id()));
        wait::until("the command catches SIGTERM", || {
            let status = read(format!("/proc/{}/status", child().trim()));
            let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
            caught.is_some_and(|mask| {
                u64::from_str_radix(mask.trim(), 16).unwrap() & signals == signals
            })
        });
        assert!(kill("-TERM", child().trim()));
        assert_eq!(parent.wait().0.code(), Some(code), "{line}");
    }
}

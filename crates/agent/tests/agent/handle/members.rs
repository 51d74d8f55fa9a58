//! Member events.

use super::{ECHO, Process, send};
use crate::machine::{Machine, assert_exit};
use crate::share;

const MEMBERS: &str = "member-join,member-leave,member-failed,member-update,member-reap,user";

#[test]
fn each_change_of_a_member_runs_once() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let handler = Process::handle(&machine, &[MEMBERS], &ECHO);
    let mut expected = String::new();
    let mut expect = |line: &str| {
        expected += &format!("member-{line}\n");
        handler.wait_for_output(&expected);
    };
    let run = |arguments: &[&str]| assert_exit(&machine.bruit(arguments), 0);
    expect("join a");
    let b = machine.start("b", &["--join", &at]);
    expect("join b");
    for agent in ["b", "a"] {
        run(&["tags", "--set", "k=v", "--agent", agent]);
        expect(&format!("update {agent}"));
    }
    drop(b);
    expect("failed b");
    run(&["force-leave", "b", "--agent", "a"]);
    expect("leave b");
    run(&["force-leave", "b", "--prune", "--agent", "a"]);
    expect("reap b");
}

/// Restarts the agent `a`. Meanwhile `c` fails, `d` joins and `b` stays. Returns the sorted events.
fn events_after_a_restart(has_data_dir: bool) -> Vec<String> {
    let machine = Machine::new();
    let (_b, seed) = machine.start("b", &[]);
    let c = machine.start("c", &["--join", &seed]);
    let (address, data) = (share::address(), machine.path("data"));
    let options = ["--join", &seed, "--data-dir", &data];
    let start = || machine.start_at("a", &address, &options[..if has_data_dir { 4 } else { 2 }]).0;
    let a = start();
    machine.wait_for_members(&["a"], 3);
    let handler =
        Process::handle(&machine, &["member-join,member-failed,member-update,user"], &ECHO);
    handler.wait_for_output("member-join a b c\n");
    a.stop("-TERM");
    drop(c);
    machine.wait_for_status("b", "c", "dead");
    let _d = machine.start("d", &["--join", &seed]);
    let _a = start();
    handler.wait_for_output("member-failed c");
    handler.wait_for_output("member-join d");
    send(&machine, "a", "end");
    handler.wait_for_output("user end");
    let mut lines: Vec<String> = handler.output().lines().skip(1).map(Into::into).collect();
    lines.sort();
    lines
}

#[test]
fn restarted_agent_causes_only_the_net_changes() {
    assert_eq!(events_after_a_restart(true), ["member-failed c", "member-join d", "user end"]);
}

#[test]
fn restarted_agent_without_a_data_directory_causes_only_the_net_changes() {
    assert_eq!(events_after_a_restart(false), ["member-failed c", "member-join d", "user end"]);
}

#[test]
fn restarted_handler_does_not_repeat_joins() {
    let machine = Machine::new();
    let (_a, at) = machine.start("a", &[]);
    let start = || Process::handle(&machine, &[MEMBERS, "--cursor", "cursor"], &ECHO);
    let mut handler = start();
    handler.wait_for_output("member-join a\n");
    handler.stop();
    let _b = machine.start("b", &["--join", &at]);
    machine.wait_for_status("a", "b", "alive");
    let handler = start();
    // The agent's own tags come from a snapshot, so this shows that one was compared.
    assert_exit(&machine.bruit(&["tags", "--set", "k=v", "--agent", "a"]), 0);
    handler.wait_for_output("member-update a\n");
    assert_eq!(handler.output(), "member-join a\nmember-join b\nmember-update a\n");
}

/// Without seeds or a data directory, the agent is alone until a member contacts it.
#[test]
fn restarted_agent_that_has_not_met_its_cluster_reports_no_failures() {
    let machine = Machine::new();
    let (a, at) = machine.start("a", &[]);
    let (b, seed) = machine.start("b", &["--join", &at]);
    // Unless `b` is a member by the time that its seed is gone, it keeps searching, and so does any
    // agent that joins it.
    assert_exit(&machine.bruit(&["wait", "--agent", "b"]), 0);
    let handler = Process::handle(&machine, &[MEMBERS], &ECHO);
    handler.wait_for_output("member-join a b\n");
    b.signal("-STOP");
    drop(a);
    let _a = machine.start("a", &[]);
    machine.until(&["info", "--agent", "a"], |info| info["uptime_ms"].as_u64() > Some(6000));
    assert_exit(&machine.bruit(&["tags", "--set", "k=v", "--agent", "a"]), 0);
    handler.wait_for_output("member-update a\n");
    b.signal("-CONT");
    assert_exit(&machine.bruit(&["join", &seed, "--agent", "a"]), 0);
    send(&machine, "a", "end");
    handler.wait_for_output("user end");
    assert_eq!(handler.output(), "member-join a b\nmember-update a\nuser end\n");
}

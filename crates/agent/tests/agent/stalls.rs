//! Stalled counterparts must not block the agent or a command: a log reader, the service manager,
//! or a hung agent.

use crate::http::post;
use crate::machine::{Agent, Machine, assert_exit, text};
use crate::metrics::metric;
use crate::wait::{self, poll};
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::Output;

/// Starts an agent whose standard error is a pipe that is not read.
fn start_with_blocked_stderr(machine: &Machine) -> Agent {
    let agent = Agent::spawn_silent(&mut machine.command(&[
        "agent",
        "--node",
        "a",
        "--bind",
        "127.0.0.1:0",
    ]));
    wait::until("the agent starts", || machine.bruit(&["wait"]).status.success());
    agent
}

/// Makes the agent log this many lines of 3 kB each.
fn log_lines(machine: &Machine, lines: usize) {
    let changes = ["€", "₹", "₩"].map(|sign| json!({ "key": sign.repeat(330), "value": "" }));
    let batch = json!({ "changes": changes }).to_string();
    (0..lines).for_each(|_| assert_eq!(post(machine, "POST", "/v1/kv", &batch).0, 200));
}

#[test]
fn blocked_stderr_drops_log_lines_and_reports_the_gap() {
    let machine = Machine::new();
    let mut agent = start_with_blocked_stderr(&machine);
    log_lines(&machine, 20);
    assert_eq!(
        metric(&machine, "bruit_log_dropped_total"),
        0,
        "60 KiB fit into the 320 KiB of buffers"
    );
    log_lines(&machine, 100);
    let missing = metric(&machine, "bruit_log_dropped_total");
    assert!((1..100).contains(&missing), "{missing}");
    let mut log =
        BufReader::new(agent.child.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let read: Vec<String> =
        log.by_ref().take_while(|line| !line.contains("log lines dropped")).collect();
    // The lines from before the gap are intact, and logging resumes after it.
    assert!(
        read.iter().any(|line| line.contains("agent started"))
            && read.len() + missing as usize > 120,
        "{}",
        read.len()
    );
    agent.signal("-TERM");
    assert!(log.last().is_some_and(|last| last.ends_with("left")));
    assert_eq!(agent.wait().0.code(), Some(0));
}

#[test]
fn agent_with_blocked_stderr_exits_on_sigterm() {
    let machine = Machine::new();
    let mut agent = start_with_blocked_stderr(&machine);
    log_lines(&machine, 120);
    agent.signal("-TERM");
    let status =
        poll("the agent exits", || agent.child.try_wait().expect("a child"), Option::is_some);
    assert_eq!(status.and_then(|status| status.code()), Some(0));
}

#[test]
fn stalled_service_manager_does_not_block_agent() {
    let machine = Machine::new();
    let socket = machine.0.join("notify");
    let _manager = UnixDatagram::bind(&socket).expect("a socket");
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    // The agent notifies the watchdog a thousand times a second, and the kernel queues at most a
    // few hundred datagrams.
    let _agent = Agent::spawn(command.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "3000"));
    let alive = |info: &serde_json::Value| info["uptime_ms"].as_u64().is_some_and(|ms| ms > 2_500);
    machine.until(&["info"], alive);
}

#[test]
fn hung_agent_is_reported_within_three_seconds() {
    let machine = Machine::new();
    let (agent, at) = machine.start("a", &["--http", "127.0.0.1:0"]);
    let http = machine.json(&["info"])["http"].as_str().expect("an address").to_owned();
    agent.signal("-STOP");
    let commands: [&[&str]; 8] = [
        &["health"],
        &["health", "--agent", &http],
        &["members"],
        &["event", "e"],
        &["join", &at],
        &["leave"],
        &["monitor"],
        &["state", "set", "k", "v"],
    ];
    let results: Vec<(&[&str], Output)> = std::thread::scope(|scope| {
        let run = |args| (args, machine.bruit(args));
        let results = commands.map(|args| scope.spawn(move || run(args)));
        results.into_iter().map(|results| results.join().expect("no panic")).collect()
    });
    agent.signal("-CONT");
    for (args, out) in results {
        assert_exit(&out, 8);
        let stderr = text(&out.stderr);
        // Only the liveness check of 2.5 s reports this. The 65 s timeout of a request reports an
        // unknown outcome. For `health` both timeouts are 2.5 s.
        let expected = if args[0] == "health" {
            "is not responding"
        } else {
            "is not responding; the request was not sent"
        };
        assert!(stderr.contains(expected), "{args:?}: {stderr}");
    }
    // None of the commands takes effect after the agent resumes.
    assert_eq!(machine.json(&["info"])["phase"], "running");
    assert_eq!(machine.json(&["event", "ls"]), serde_json::json!([]));
}

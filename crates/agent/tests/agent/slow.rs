//! What is slow outside stops nobody: readers of the log, the service manager, an agent that hangs.

use crate::http::{get, post};
use crate::machine::{Agent, Machine, ends, text};
use crate::wait::{self, Deadline};
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::Output;

/// An agent whose standard error is a pipe that nobody reads.
fn unread(machine: &Machine) -> Agent {
    let agent = Agent::silent(&mut machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]));
    wait::until("the agent starts", || machine.bruit(&["info"]).status.success());
    agent
}

/// Has the agent log so many lines of 4 kB.
fn fill(machine: &Machine, lines: usize) {
    let path = format!("/v1/{}", "x".repeat(4_000));
    (0..lines).for_each(|_| assert_eq!(post(machine, "POST", &path, "{}").0, 404));
}

fn dropped(machine: &Machine) -> u64 {
    let (_, page) = get(machine, "/metrics");
    let line = page.lines().find_map(|line| line.strip_prefix("bruit_log_dropped_total "));
    line.and_then(|n| n.parse().ok()).unwrap_or_else(|| panic!("{page}"))
}

#[test]
fn a_log_that_nobody_reads_stops_nobody_and_its_gap_is_told() {
    let machine = Machine::new();
    let mut agent = unread(&machine);
    fill(&machine, 20);
    assert_eq!(dropped(&machine), 0, "80 of 320 KiB");
    fill(&machine, 100);
    let missing = dropped(&machine);
    assert!((1..100).contains(&missing), "{missing}");
    let mut log = BufReader::new(agent.child.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let read: Vec<String> = log.by_ref().take_while(|line| !line.contains("lines of the log are missing here")).collect();
    // What was logged before the gap is there, and what comes after it is logged again.
    assert!(read.iter().any(|line| line.contains("agent runs")) && read.len() + missing as usize > 120, "{}", read.len());
    agent.signal("-TERM");
    assert!(log.last().is_some_and(|last| last.ends_with("left")));
    assert_eq!(agent.end().0.code(), Some(0));
}

#[test]
fn an_agent_whose_log_nobody_reads_ends_when_it_is_told_to() {
    let machine = Machine::new();
    let mut agent = unread(&machine);
    fill(&machine, 120);
    agent.signal("-TERM");
    let deadline = Deadline::new();
    let status = loop {
        if let Some(status) = agent.child.try_wait().expect("ours") {
            break status;
        }
        deadline.pause("the agent does not exit");
    };
    assert_eq!(status.code(), Some(0));
}

#[test]
fn a_service_manager_that_does_not_read_stops_nobody() {
    let machine = Machine::new();
    let socket = machine.0.join("notify");
    let _manager = UnixDatagram::bind(&socket).expect("a socket");
    let mut command = machine.command(&["agent", "--node", "a", "--bind", "127.0.0.1:0"]);
    // It is fed a thousand times a second, and the kernel keeps at most some hundreds for whoever reads.
    let _agent = Agent::of(command.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "3000"));
    let alive = |info: &serde_json::Value| info["uptime_ms"].as_u64().is_some_and(|ms| ms > 2_500);
    machine.until(&["info"], alive);
}

#[test]
fn an_agent_that_hangs_is_named_within_three_seconds() {
    let machine = Machine::new();
    let (agent, at) = machine.named("a", &["--http", "127.0.0.1:0"]);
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
    let asked: Vec<(&[&str], Output)> = std::thread::scope(|scope| {
        let ask = |args| (args, machine.bruit(args));
        let asked = commands.map(|args| scope.spawn(move || ask(args)));
        asked.into_iter().map(|asked| asked.join().expect("it ends")).collect()
    });
    agent.signal("-CONT");
    for (args, out) in asked {
        ends(&out, 8);
        let told = text(&out.stderr);
        // Only the liveness check of 2.5 s reports this. The 65 s timeout of a request reports an unknown outcome.
        // For `health` both timeouts are 2.5 s.
        let expected = if args[0] == "health" { "does not answer" } else { "does not answer; nothing was asked of it" };
        assert!(told.contains(expected), "{args:?}: {told}");
    }
    // Nothing of it is done later.
    assert_eq!(machine.json(&["info"])["phase"], "running");
    assert_eq!(machine.json(&["event", "ls"]), serde_json::json!([]));
}

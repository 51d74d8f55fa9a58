//! `bruit wait`: its conditions, its timeout, and which errors end it.

use crate::machine::{Machine, assert_exit, start_one, text};
use crate::{share, wait};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Output, Stdio};

/// Runs a command line against the agent `a`, unless it names another.
fn run(machine: &Machine, line: &str) -> Output {
    command(machine, line).output().unwrap()
}

fn command(machine: &Machine, line: &str) -> Command {
    let mut command = machine.command(&line.split_whitespace().collect::<Vec<_>>());
    command.env("BRUIT_AGENT", "a").stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Starts `bruit wait` with a timeout that only a hang reaches.
fn start(machine: &Machine, conditions: &str) -> Child {
    command(machine, &format!("wait {conditions} --timeout {}s", wait::TIMEOUT.as_secs()))
        .spawn()
        .unwrap()
}

/// Asserts that the command exits with `code`, and returns its standard output and standard error.
#[track_caller]
fn finish(child: Child, code: i32) -> String {
    let out = child.wait_with_output().unwrap();
    assert_exit(&out, code);
    text(&out.stdout) + &text(&out.stderr)
}

#[track_caller]
fn succeeds(machine: &Machine, conditions: &str) -> String {
    finish(start(machine, conditions), 0)
}

/// Asserts that a short wait times out, and that its message contains `expected`. On a slow machine
/// the first response can take longer than the timeout, so this polls for the message.
#[track_caller]
fn times_out(machine: &Machine, conditions: &str, expected: &str) {
    let deadline = wait::Deadline::new();
    loop {
        let out = run(machine, &format!("wait {conditions} --timeout 300ms"));
        assert_exit(&out, 8);
        assert!(out.stdout.is_empty());
        if text(&out.stderr).contains(expected) {
            return;
        }
        deadline.pause(text(&out.stderr));
    }
}

/// Serves a mock agent that passes its liveness check and gives the next of `responses` to each
/// request. After the last one it hangs. Returns its address.
fn mock(responses: Vec<(u16, Value)>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let mut responses = responses.into_iter();
        for mut stream in listener.incoming().flatten() {
            let mut lines =
                BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
            while let Some(request) = lines.next() {
                lines.find(String::is_empty);
                let response = if request.contains("/livez") {
                    Some((200, Value::Null))
                } else {
                    responses.next()
                };
                if let Some((status, body)) = response {
                    _ = write!(
                        stream,
                        "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
                        body.to_string().len()
                    );
                }
            }
        }
    });
    address
}

#[test]
fn waits_across_the_start_and_a_restart_of_the_agent() {
    let machine = Machine::new();
    times_out(
        &machine,
        "",
        "waiting for the agent to be ready (last observed: no agent named \"a\" is running",
    );
    let (ready, key) = (start(&machine, ""), start(&machine, "--key k"));
    let (first, _) = machine.start("a", &[]);
    assert_eq!(finish(ready, 0), "the agent is ready\n");
    drop(first);
    let _second = machine.start("a", &[]);
    assert_eq!(
        succeeds(&machine, "--ready --healthy"),
        "the agent is ready\nthe agent is healthy\n"
    );
    assert_exit(&run(&machine, "kv put k v"), 0);
    assert_eq!(finish(key, 0), "key \"k\" exists\n");
}

#[test]
fn an_agent_that_cannot_reach_its_seed_is_not_ready() {
    let (machine, _agent) = start_one(&["--join", &share::address()]);
    times_out(&machine, "", "(last observed: the agent is not ready; ");
    times_out(&machine, "--healthy", "(last observed: the agent is not healthy; ");
    // The store has no data yet, so it cannot confirm that a key is absent.
    times_out(&machine, "--key k --absent", "waiting for key \"k\" to be absent");
    times_out(&machine, "--replicas 1", "does not have a complete copy");
    let output = succeeds(&machine, "--members 1");
    assert!(output.starts_with("1 alive member\nbruit: warning: no seed"), "{output}");
}

#[test]
fn waits_for_members_replicas_and_the_ring() {
    let machine = Machine::new();
    let (_a, seed) = machine.start("a", &["--ring", "ready"]);
    times_out(
        &machine,
        "--members 2",
        "timed out after 300ms waiting for at least 2 alive members (last observed: 1 alive \
         member)",
    );
    times_out(
        &machine,
        "--member b",
        "member \"b\" to have status alive (last observed: member \"b\" is unknown)",
    );
    times_out(&machine, "--replicas 2", "at least 2 replicas (last observed: 1 replica)");
    times_out(
        &machine,
        "--ring-members 2",
        "at least 2 ready ring members (last observed: 1 ready ring member)",
    );
    let all = start(&machine, "--members 2 --member b --replicas 2 --ring-members 2");
    let (b, _) = machine.start("b", &["--join", &seed, "--ring", "ready"]);
    assert_eq!(
        finish(all, 0),
        "2 alive members\nmember \"b\" has status alive\n2 replicas\n2 ready ring members\n"
    );
    drop(b);
    succeeds(&machine, "--member b --status dead");
    times_out(&machine, "--members 2", "(last observed: 1 alive member)");
    times_out(
        &machine,
        "--member a --member b",
        "waiting for member \"b\" to have status alive (last observed: member \"b\" has",
    );
}

#[test]
fn waits_for_keys_and_their_values() {
    let (machine, _agent) = start_one(&[]);
    for (flag, command, key) in
        [("--key", "kv", "dir/k?"), ("--state", "state", "load"), ("--state", "state", "space/k")]
    {
        let condition = format!("{flag} {key}");
        succeeds(&machine, &format!("{condition} --absent"));
        times_out(&machine, &condition, &format!("key {key:?} does not exist)"));
        let updated = start(&machine, &format!("{condition} --value -1"));
        assert_exit(&run(&machine, &format!("{command} set {key} -10")), 0);
        succeeds(&machine, &condition);
        times_out(&machine, &format!("{condition} --value -1"), "has the value \"-10\")");
        times_out(&machine, &format!("{condition} --absent"), &format!("key {key:?} exists)"));
        assert_exit(&run(&machine, &format!("{command} set {key} -1")), 0);
        finish(updated, 0);
    }
    succeeds(&machine, "--state load --node a");
    times_out(&machine, "--state load --node b --absent", "no state received from node \"b\"");
}

#[test]
fn json_reports_each_condition_on_success_and_on_timeout() {
    let (machine, _agent) = start_one(&[]);
    let report: Value = serde_json::from_str(&succeeds(&machine, "--members 1 -o json")).unwrap();
    let members = json!({
        "kind": "members",
        "expected": "at least 1 alive member",
        "met": true,
        "observed": "1 alive member",
    });
    assert!(
        report["met"] == true
            && report["waited_ms"].is_u64()
            && report["conditions"] == json!([members]),
        "{report}"
    );
    wait::until("a report with one of two conditions met", || {
        let out = run(&machine, "wait --members 1 --key k --timeout 300ms -o json");
        assert_exit(&out, 8);
        let report: Value = serde_json::from_slice(&out.stdout).unwrap();
        assert!(report["met"] == false && report["conditions"][1]["met"] == false, "{report}");
        report["conditions"][0] == members
    });
}

#[test]
fn a_condition_that_stops_holding_is_not_met() {
    let (machine, ready) = (Machine::new(), |ready: bool| (200, json!({ "ready": ready })));
    let alive = |count: u64| (200, json!({ "members": { "alive": count } }));
    let agent = mock(vec![ready(true), alive(1), ready(false), alive(2)]);
    finish(
        command(&machine, &format!("wait --ready --members 2 --timeout 1s --agent {agent}"))
            .spawn()
            .unwrap(),
        8,
    );
}

#[test]
fn temporary_errors_are_retried() {
    let problem = |status, code| (status, json!({ "code": code, "detail": code }));
    let agent = mock(vec![
        problem(503, "starting"),
        problem(429, "busy"),
        problem(504, "timeout"),
        (200, json!({ "ready": true })),
    ]);
    succeeds(&Machine::new(), &format!("--agent {agent}"));
}

#[test]
fn a_hung_agent_does_not_extend_the_timeout() {
    let (machine, agent) = start_one(&[]);
    agent.signal("-STOP");
    // The client's own timeouts have a different message, so this one shows that the wait ended
    // before any of them.
    times_out(&machine, "", "(last observed: no response from the agent)");
    times_out(
        &machine,
        &format!("--agent {}", mock(Vec::new())),
        "(last observed: no response from the agent)",
    );
    let waiting = start(&machine, "");
    agent.signal("-CONT");
    finish(waiting, 0);
}

#[test]
fn permanent_errors_fail_with_their_usual_exit_code() {
    let machine = Machine::new();
    for arguments in [
        "--status dead",
        "--value v",
        "--absent",
        "--node b",
        "--key k --value v --absent",
        "--members 0",
        "--key=",
    ] {
        finish(start(&machine, arguments), 2);
    }
    assert_exit(&run(&machine, "wait --timeout 0s"), 2);
    finish(start(&machine, &format!("--key {}", "k".repeat(1025))), 2);
    finish(start(&machine, "--agent ftp://127.0.0.1:1"), 2);
    let denying =
        mock(vec![(403, json!({ "type": "urn:bruit:problem:denied", "code": "denied" }))]);
    finish(start(&machine, &format!("--agent {denying}")), 4);
    // With partial membership there is no key-value store. An earlier unmet condition does not
    // delay the error.
    let _agent = machine.start("a", &["--membership", "partial"]);
    for (conditions, equivalent) in
        [("--key k", "kv get k"), ("--replicas 1", "kv status"), ("--ring-members 1", "ring ls")]
    {
        let usual = run(&machine, equivalent);
        assert_exit(&usual, 7);
        assert_eq!(
            finish(start(&machine, &format!("--members 9 {conditions}")), 7),
            text(&usual.stderr)
        );
    }
    assert_eq!(succeeds(&machine, "--members 1"), "about 1 node in the cluster\n");
}

#[test]
fn progress_is_shown_on_a_terminal() {
    let machine = Machine::new();
    let line = format!(
        "stty cols 200; {} wait --agent a --timeout {}s",
        env!("CARGO_BIN_EXE_bruit"),
        wait::TIMEOUT.as_secs()
    );
    let mut command = Command::new("script");
    command
        .args(["-qec", &line, "/dev/null"])
        .env("XDG_RUNTIME_DIR", &machine.0)
        .env("TERM", "xterm");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut terminal, mut screen) = (child.stdout.take().unwrap(), Vec::new());
    while !text(&screen)
        .contains("waiting for the agent to be ready (last observed: no agent named")
    {
        assert_ne!(
            Read::by_ref(&mut terminal).take(16).read_to_end(&mut screen).unwrap(),
            0,
            "{}",
            text(&screen)
        );
    }
    let _agent = machine.start("a", &[]);
    terminal.read_to_end(&mut screen).unwrap();
    assert!(
        child.wait().unwrap().success() && text(&screen).trim_end().ends_with("the agent is ready"),
        "{}",
        text(&screen)
    );
}

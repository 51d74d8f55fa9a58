//! Cursors, restarts and gaps.

use super::{ECHO, Process, read, send};
use crate::http::connect;
use crate::machine::{Agent, Machine, assert_exit, text};
use crate::{share, wait};
use std::fs;
use std::io::{BufRead, BufReader, Write};

const CURSOR: [&str; 3] = ["user", "--cursor", "cursor"];

#[test]
fn restarted_handler_resumes_with_the_first_event_that_it_had_not_started() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    send(&machine, "a", "before");
    // The command blocks in `hang` until its parent has gone.
    let script = "echo $SERF_USER_EVENT >> runs; while [ $SERF_USER_EVENT = hang ] && kill -0 $PPID; do sleep 0.1; done";
    let start = || Process::handle(&machine, &CURSOR, &["--", "sh", "-c", script]);
    let runs = machine.path("runs");
    let mut handler = start();
    ["first", "hang", "queued"].iter().for_each(|event| send(&machine, "a", event));
    handler.wait_for_file(&runs, "hang");
    handler.signal("-KILL");
    handler.exit_code();
    send(&machine, "a", "while-killed");
    let mut handler = start();
    handler.wait_for_file(&runs, "while-killed");
    handler.wait_for_log("user:hang (from a, ltime ");
    handler.wait_for_log("): the previous process ended during this run");
    handler.stop();
    send(&machine, "a", "while-stopped");
    let handler = start();
    handler.wait_for_file(&runs, "while-stopped");
    assert_eq!(read(&runs), "first\nhang\nqueued\nwhile-killed\nwhile-stopped\n");
    assert_eq!(handler.log(), "bruit: ready on agent a\n");
}

/// The agent `a`, which has a data directory, and its peer `b`.
struct Pair {
    machine: Machine,
    address: String,
    seed: String,
    _b: Agent,
}

impl Pair {
    fn new() -> Pair {
        let machine = Machine::new();
        let (_b, seed) = machine.start("b", &[]);
        Pair { machine, address: share::address(), seed, _b }
    }

    fn start_a(&self) -> Agent {
        let (a, _) = self.machine.start_at("a", &self.address, &["--join", &self.seed, "--data-dir", &self.machine.path("data")]);
        self.machine.wait_for_status("a", "b", "alive");
        self.machine.wait_for_status("b", "a", "alive");
        a
    }

    /// Sends events until `a` has one. A new member may skip those of its first second.
    fn warm_up(&self, process: &Process) {
        wait::until("an event arrives", || {
            send(&self.machine, "b", "hello");
            process.output().contains("hello")
        });
    }

    /// Stops `a`, sends an event, and starts `a` again. Returns once it has caught up.
    fn restart_around(&self, a: Agent, event: &str, while_down: impl FnOnce()) -> Agent {
        a.signal("-TERM");
        a.wait();
        send(&self.machine, "b", event);
        while_down();
        let a = self.start_a();
        self.machine.until(&["event", "ls", "--agent", "a"], |all| all.to_string().contains(event));
        a
    }
}

#[test]
fn events_sent_during_a_restart_of_the_agent_run_once() {
    let pair = Pair::new();
    let a = pair.start_a();
    let mut handler = Process::handle(&pair.machine, &CURSOR, &ECHO);
    pair.warm_up(&handler);
    let a = pair.restart_around(a, "deploy-1", || {});
    handler.wait_for_output("deploy-1");
    handler.wait_for_log("gap: the agent has restarted");
    handler.stop();
    // This time the agent catches up before any client has connected.
    let _a = pair.restart_around(a, "deploy-2", || {});
    let handler = Process::handle(&pair.machine, &CURSOR, &ECHO);
    send(&pair.machine, "a", "end");
    handler.wait_for_output("end");
    assert_eq!(handler.output().replace("user hello\n", ""), "user deploy-1\nuser deploy-2\nuser end\n");
}

#[test]
fn max_age_counts_from_when_an_event_was_sent() {
    let pair = Pair::new();
    let a = pair.start_a();
    let handler = Process::handle(&pair.machine, &["user", "--max-age", "3s"], &ECHO);
    pair.warm_up(&handler);
    let is_old = |event: &serde_json::Value| event["name"] == "stale" && event["age_ms"].as_u64() > Some(4000);
    let age = || _ = pair.machine.until(&["event", "ls", "--agent", "b"], |all| all.as_array().unwrap().iter().any(is_old));
    let _a = pair.restart_around(a, "stale", age);
    handler.wait_for_log("user:stale (from b, ltime ");
    handler.wait_for_log("): skipped");
    assert!(!handler.output().contains("stale"));
}

#[test]
fn monitor_with_a_cursor_prints_what_a_restarted_agent_caught_up_on() {
    let pair = Pair::new();
    let a = pair.start_a();
    let start = || {
        Process::spawn(&pair.machine, "monitor", &mut pair.machine.command(&["monitor", "--agent", "a", "--cursor", "cursor"]))
    };
    let mut monitor = start();
    pair.warm_up(&monitor);
    let _a = pair.restart_around(a, "deploy", || assert_eq!(monitor.exit_code(), Some(3)));
    let monitor = start();
    monitor.wait_for_output("event deploy from b");
    assert!(monitor.output().contains("lagged: the agent was restarted"), "{}", monitor.output());
}

#[test]
fn records_that_left_the_buffer_are_reported_as_a_gap() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    let start = || Process::handle(&machine, &["user:last", "--cursor", "cursor"], &ECHO);
    start().stop();
    // The buffer holds 8,192 records.
    let request = "POST /v1/events HTTP/1.1\r\nHost: x\r\nContent-Length: 12\r\n\r\n{\"name\":\"e\"}";
    let mut connection = BufReader::new(connect(&machine, "a"));
    for _ in 0..82 {
        connection.get_mut().write_all(request.repeat(100).as_bytes()).unwrap();
        (0..100).for_each(|_| assert_ne!(connection.skip_until(b'}').unwrap(), 0));
    }
    send(&machine, "a", "last");
    let handler = start();
    handler.wait_for_output("user last");
    assert!(handler.log().contains("records are no longer in the agent's buffer"), "{}", handler.log());
}

#[test]
fn cursor_is_refused_if_it_is_in_use_damaged_or_of_another_agent() {
    let machine = Machine::new();
    let _agents = (machine.start("a", &[]), machine.start("b", &[]));
    let path = machine.path("cursor");
    let assert_refused = |agent: &str, code: i32, cause: &str| {
        let out = machine.bruit(&["handle", "user", "--agent", agent, "--cursor", &path, "--", "true"]);
        assert_exit(&out, code);
        assert!(text(&out.stderr).contains(cause), "{}", text(&out.stderr));
    };
    let mut handler = Process::handle(&machine, &CURSOR, &ECHO);
    assert_refused("a", 7, "in use by another process");
    handler.stop();
    assert_refused("b", 78, "belongs to the agent \"a\"");
    assert_exit(&machine.bruit(&["monitor", "--agent", "a", "--cursor", &path]), 78);
    let saved = read(&path);
    for damaged in [saved.replace('.', ".1"), saved[..20].into(), "\0".repeat(100)] {
        fs::write(&path, &damaged).unwrap();
        assert_refused("a", 78, "damaged");
        assert_eq!(read(&path), damaged);
    }
}

#[test]
fn events_that_are_queued_at_a_stop_run_after_the_next_start() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    let options = [&CURSOR[..], &["--queue", "1", "--timeout", "10m"]].concat();
    let mut handler = Process::handle(&machine, &options, &["--", "sh", "-c", "echo started > runs; sleep 600"]);
    send(&machine, "a", "running");
    handler.wait_for_file(&machine.path("runs"), "started");
    ["queued", "dropped"].iter().for_each(|event| send(&machine, "a", event));
    handler.wait_for_log("user:dropped (from a, ltime ");
    handler.wait_for_log("): dropped, because");
    handler.stop();
    assert!(handler.log().contains("stopping with 1 queued; events among them resume"), "{}", handler.log());
    let handler = Process::handle(&machine, &CURSOR, &ECHO);
    handler.wait_for_output("dropped");
    assert_eq!(handler.output(), "user queued\nuser dropped\n");
}

#[test]
fn event_does_not_run_unless_it_is_recorded() {
    let machine = Machine::new();
    let _a = machine.start("a", &[]);
    let mut handler = Process::handle(&machine, &CURSOR, &ECHO);
    fs::create_dir(machine.path("cursor.tmp")).unwrap();
    send(&machine, "a", "deploy");
    assert_eq!((handler.exit_code(), handler.output()), (Some(1), String::new()));
    assert!(handler.log().contains("cannot save the cursor"), "{}", handler.log());
    fs::remove_dir(machine.path("cursor.tmp")).unwrap();
    Process::handle(&machine, &CURSOR, &ECHO).wait_for_output("user deploy");
}

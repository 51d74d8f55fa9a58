//! Cursors, restarts and gaps.

use super::{ECHO, Process, read, send};
use crate::http::connect;
use crate::machine::{Agent, Machine, assert_contains, assert_exit, assert_stderr, start_one};
use crate::{share, wait};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::Command;

const CURSOR: [&str; 3] = ["user", "--cursor", "cursor"];

#[test]
fn restarted_handler_resumes_with_the_first_event_that_it_had_not_started() {
    let (machine, _a) = start_one(&[]);
    send(&machine, "a", "before");
    let script = "echo $SERF_USER_EVENT >> runs; [ $SERF_USER_EVENT != hang ] || sleep 600";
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
        let (a, _) = self.machine.start_at(
            "a",
            &self.address,
            &["--join", &self.seed, "--data-dir", &self.machine.path("data")],
        );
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
        a.stop("-TERM");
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
    assert_eq!(
        handler.output().replace("user hello\n", ""),
        "user deploy-1\nuser deploy-2\nuser end\n"
    );
}

#[test]
fn max_age_counts_from_when_an_event_was_sent() {
    let pair = Pair::new();
    let a = pair.start_a();
    let handler = Process::handle(&pair.machine, &["user", "--max-age", "3s"], &ECHO);
    pair.warm_up(&handler);
    let is_old = |event: &serde_json::Value| {
        event["name"] == "stale" && event["age_ms"].as_u64() > Some(4000)
    };
    let age = || {
        _ = pair.machine.until(&["event", "ls", "--agent", "b"], |all| {
            all.as_array().unwrap().iter().any(is_old)
        })
    };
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
        Process::spawn(
            &pair.machine,
            "monitor",
            &mut pair.machine.command(&["monitor", "--agent", "a", "--cursor", "cursor"]),
        )
    };
    let mut monitor = start();
    pair.warm_up(&monitor);
    let _a = pair.restart_around(a, "deploy", || assert_eq!(monitor.exit_code(), Some(3)));
    let monitor = start();
    monitor.wait_for_output("event deploy from b");
    assert!(monitor.output().contains("lagged: the agent was restarted"), "{}", monitor.output());
}

#[test]
#[ignore = "needs thousands of requests to fill a buffer"]
fn records_that_left_the_buffer_are_reported_as_a_gap() {
    let (machine, _a) = start_one(&[]);
    let start = || Process::handle(&machine, &["user:last", "--cursor", "cursor"], &ECHO);
    start().stop();
    // The buffer holds 8,192 records.
    let request =
        "POST /v1/events HTTP/1.1\r\nHost: x\r\nContent-Length: 12\r\n\r\n{\"name\":\"e\"}";
    let mut connection = BufReader::new(connect(&machine, "a"));
    for _ in 0..82 {
        connection.get_mut().write_all(request.repeat(100).as_bytes()).unwrap();
        (0..100).for_each(|_| assert_ne!(connection.skip_until(b'}').unwrap(), 0));
    }
    send(&machine, "a", "last");
    let handler = start();
    handler.wait_for_output("user last");
    assert_contains(&handler.log(), "records are no longer in the agent's buffer");
}

#[test]
#[ignore = "needs thousands of requests to fill a buffer"]
fn event_in_the_window_runs_although_other_records_have_displaced_it() {
    let (machine, _a) = start_one(&[]);
    Process::handle(&machine, &CURSOR, &ECHO).stop();
    send(&machine, "a", "deploy");
    let mut connection = BufReader::new(connect(&machine, "a"));
    for batch in 0..83 {
        for n in 0..100 {
            let body = format!("{{\"value\":\"{batch:02}{n:02}\"}}");
            write!(
                connection.get_mut(),
                "PUT /v1/state/keys/k HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
        for _ in 0..100 {
            assert_ne!(connection.skip_until(b'}').unwrap(), 0);
        }
    }
    let handler = Process::handle(&machine, &CURSOR, &ECHO);
    handler.wait_for_output("user deploy");
    assert_contains(&handler.log(), "records are no longer in the agent's buffer");
}

#[test]
fn cursor_is_refused_if_it_is_in_use_damaged_or_of_another_agent() {
    let machine = Machine::new();
    let _agents = (machine.start("a", &[]), machine.start("b", &[]));
    let path = machine.path("cursor");
    let assert_refused = |agent: &str, code: i32, cause: &str| {
        assert_stderr(
            &machine.bruit(&["handle", "user", "--agent", agent, "--cursor", &path, "--", "true"]),
            code,
            &[cause],
        );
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
    let (machine, _a) = start_one(&[]);
    let options = [&CURSOR[..], &["--queue", "1", "--timeout", "10m"]].concat();
    let mut handler =
        Process::handle(&machine, &options, &["--", "sh", "-c", "echo started > runs; sleep 600"]);
    send(&machine, "a", "running");
    handler.wait_for_file(&machine.path("runs"), "started");
    for event in ["queued", "unread"] {
        send(&machine, "a", event);
    }
    handler.stop();
    let handler = Process::handle(&machine, &CURSOR, &ECHO);
    handler.wait_for_output("unread");
    assert_eq!(handler.output(), "user queued\nuser unread\n");
}

#[test]
fn backlog_that_exceeds_the_queue_is_not_dropped() {
    let (machine, _a) = start_one(&[]);
    let options = [&CURSOR[..], &["--queue", "1"]].concat();
    Process::handle(&machine, &options, &ECHO).stop();
    let events: Vec<String> = (0..20).map(|n| format!("e{n:02}")).collect();
    for event in &events {
        send(&machine, "a", event);
    }
    let handler = Process::handle(&machine, &options, &ECHO);
    handler.wait_for_output("e19");
    assert_eq!(
        handler.output(),
        events.iter().map(|event| format!("user {event}\n")).collect::<String>()
    );
}

/// What happens to the agent's data directory while the machine is off.
#[derive(Clone, Copy)]
enum Disk {
    Kept,
    Restored,
    Wiped,
}

/// The handler is stopped during `v1`, with `v2` and `v3` in its queue, and `v4` is sent while its
/// machine is off.
fn reboot(disk: Disk) {
    let pair = Pair::new();
    let machine = &pair.machine;
    let copy = |from: &str, to: &str| {
        assert!(
            Command::new("cp")
                .args(["-a", &machine.path(from), &machine.path(to)])
                .status()
                .unwrap()
                .success()
        );
    };
    let a = pair.start_a();
    assert_exit(&machine.bruit(&["event", "before", "--wait", "all", "--agent", "a"]), 0);
    let a = pair.restart_around(a, "early", || copy("data", "backup"));
    assert_exit(&machine.bruit(&["event", "last-before", "--wait", "all", "--agent", "a"]), 0);
    let script = "echo $SERF_USER_EVENT >> runs; [ $SERF_USER_EVENT != v1 ] || sleep 600";
    let start = || Process::handle(machine, &CURSOR, &["--", "sh", "-c", script]);
    let runs = machine.path("runs");
    let mut handler = start();
    for event in ["v0", "v1", "v2", "v3"] {
        assert_exit(&machine.bruit(&["event", event, "--wait", "all", "--agent", "b"]), 0);
    }
    handler.wait_for_file(&runs, "v1");
    handler.stop();
    let _a = pair.restart_around(a, "v4", || {
        if !matches!(disk, Disk::Kept) {
            fs::remove_dir_all(machine.path("data")).unwrap();
        }
        if matches!(disk, Disk::Restored) {
            copy("backup", "data");
        }
    });
    let handler = start();
    send(machine, "b", "v5");
    handler.wait_for_file(&runs, "v5");
    assert_eq!(read(&runs), "v0\nv1\nv2\nv3\nv4\nv5\n", "{}", handler.log());
}

#[test]
fn reboot_loses_repeats_and_reorders_no_event() {
    reboot(Disk::Kept);
}

#[test]
fn restored_data_directory_loses_repeats_and_reorders_no_event() {
    reboot(Disk::Restored);
}

#[test]
fn wiped_data_directory_loses_repeats_and_reorders_no_event() {
    reboot(Disk::Wiped);
}

#[test]
fn monitor_with_a_cursor_prints_each_event_once_after_the_data_directory_is_lost() {
    let pair = Pair::new();
    let a = pair.start_a();
    let arguments = ["monitor", "--agent", "a", "--cursor", "cursor"];
    let start = || Process::spawn(&pair.machine, "monitor", &mut pair.machine.command(&arguments));
    let mut monitor = start();
    pair.warm_up(&monitor);
    send(&pair.machine, "b", "printed");
    monitor.wait_for_output("event printed");
    let _a = pair.restart_around(a, "missed", || {
        assert_eq!(monitor.exit_code(), Some(3));
        fs::remove_dir_all(pair.machine.path("data")).unwrap();
    });
    let monitor = start();
    monitor.wait_for_output("event missed");
    assert_eq!(monitor.output().matches("event printed").count(), 1, "{}", monitor.output());
}

#[test]
fn cursor_of_an_earlier_release_resumes_at_its_position() {
    let (machine, _a) = start_one(&[]);
    Process::handle(&machine, &CURSOR, &ECHO).stop();
    let path = machine.path("cursor");
    let mut cursor: serde_json::Value =
        serde_json::from_str(read(&path).lines().next().unwrap()).unwrap();
    cursor.as_object_mut().unwrap().remove("seen").expect("the record of events");
    fs::write(&path, format!("{cursor}\n{:08x}\n", crc32c::crc32c(cursor.to_string().as_bytes())))
        .unwrap();
    send(&machine, "a", "unread");
    Process::handle(&machine, &CURSOR, &ECHO).wait_for_output("user unread");
}

#[test]
fn event_does_not_run_unless_it_is_recorded() {
    let (machine, _a) = start_one(&[]);
    let mut handler = Process::handle(&machine, &CURSOR, &ECHO);
    fs::create_dir(machine.path("cursor.tmp")).unwrap();
    send(&machine, "a", "deploy");
    assert_eq!((handler.exit_code(), handler.output()), (Some(1), String::new()));
    assert!(handler.log().contains("cannot save the cursor"), "{}", handler.log());
    fs::remove_dir(machine.path("cursor.tmp")).unwrap();
    Process::handle(&machine, &CURSOR, &ECHO).wait_for_output("user deploy");
}

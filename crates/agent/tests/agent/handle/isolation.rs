//! Timeouts, queues, signals, and commands that misbehave.

use super::{Process, has_exited, read, send};
use crate::machine::{assert_contains, assert_exit, start_one};
use crate::wait;
use serde_json::{Value, json};
use std::fs;

#[test]
fn handlers_that_hang_flood_or_leave_children_delay_no_other() {
    let (machine, _a) = start_one(&[]);
    let file = r#"
        [handlers.a-hangs]
        filter = "user"
        command = ["sh", "-c", "sleep 600 & echo $! > hung; wait"]
        timeout = "10m"
        queue = 1
        [handlers.b-floods]
        filter = "user"
        command = ["nice", "yes"]
        timeout = "10m"
        [handlers.c-leaves-a-child]
        filter = "user"
        command = ["sh", "-c", "while echo; do sleep 1; done & echo child $SERF_USER_EVENT"]
        [handlers.d-works]
        filter = "user"
        command = ["sh", "-c", "echo works $SERF_USER_EVENT"]
    "#;
    // As an editor on Windows would save it.
    machine.write("handlers.toml", format!("\u{feff}{}", file.replace('\n', "\r\n")));
    let mut handler =
        Process::handle(&machine, &["--file", "handlers.toml", "--cursor-dir", "cursors"], &[]);
    send(&machine, "a", "e1");
    handler.wait_for_file(&machine.path("hung"), "\n");
    ["e2", "e3"].iter().for_each(|event| send(&machine, "a", event));
    handler.wait_for_output("works e3");
    handler.wait_for_output("child e3");
    handler.stop();
    assert!(has_exited(&read(&machine.path("hung"))));
    assert_contains(&handler.log(), "[a-hangs] user:e1: the command was cancelled");
    assert!(handler.output().len() < 33 << 10);
}

#[test]
fn timeout_ends_the_process_group_and_the_next_event_runs() {
    let (machine, _a) = start_one(&[]);
    let script =
        "[ $SERF_USER_EVENT = next ] && exit 3; trap '' TERM; sleep 600 & echo $! > hung; wait";
    let handler =
        Process::handle(&machine, &["user", "--timeout", "10s"], &["--", "sh", "-c", script]);
    ["hang", "next"].iter().for_each(|event| send(&machine, "a", event));
    handler.wait_for_log(
        "user:hang: the command timed out after 10s\nbruit: [user] user:next: the command exited \
         with code 3",
    );
    wait::until("the grandchild exits", || has_exited(&read(&machine.path("hung"))));
}

#[test]
fn input_stays_data_and_the_key_is_not_passed_on() {
    let (machine, _a) = start_one(&[]);
    let script =
        r#"echo "$SERF_USER_EVENT|$BRUIT_KEY_FILE$BRUIT_CONFIG|$BRUIT_AGENT"; cat; exit 1"#;
    let mut command = machine.command(&["handle", "user", "-o", "json", "--", "sh", "-c", script]);
    let handler = Process::spawn(
        &machine,
        "handle",
        command.env("BRUIT_KEY_FILE", "key").env("BRUIT_CONFIG", "config"),
    );
    handler.wait_for_log("ready");
    // Another agent on the machine does not make the choice ambiguous.
    let _b = machine.start("b", &[]);
    let name = "$(touch made)\x1b[2J";
    assert_exit(&machine.bruit(&["event", name, "`touch made`", "--agent", "a"]), 0);
    handler.wait_for_output("\n");
    let run: Value = serde_json::from_str(&handler.output()).unwrap();
    let output = format!("{name}||{}\n`touch made`\n", machine.path("bruit/a.sock"));
    assert_eq!(
        (&run["name"], &run["exit_code"], &run["output"]),
        (&json!(name), &json!(1), &json!(output))
    );
    assert!(!machine.0.join("made").exists() && !handler.log().contains('\x1b'));
}

#[test]
fn signal_stops_a_handler_whose_output_is_not_read() {
    let (machine, _a) = start_one(&[]);
    let script = "echo $SERF_USER_EVENT >> runs; head -c 30000 /dev/zero";
    let (_unread, stdout) = std::io::pipe().unwrap();
    let stderr = machine.path("log");
    let mut command = machine.command(&["handle", "user", "--", "sh", "-c", script]);
    let child = command
        .current_dir(&machine.0)
        .stdout(stdout)
        .stderr(fs::File::create(&stderr).unwrap())
        .spawn()
        .unwrap();
    let mut handler = Process { child, stdout: String::new(), stderr };
    handler.wait_for_log("ready");
    // A pipe holds 64 KiB.
    ["e1", "e2", "e3"].iter().for_each(|event| send(&machine, "a", event));
    handler.wait_for_file(&machine.path("runs"), "e3");
    handler.stop();
}

//! Scripts without `#!`, scripts that cannot run, and the end of a command whose `bruit` is killed.

use super::{Process, has_exited, read, send};
use crate::machine::{Machine, assert_stderr, start_one};
use crate::wait;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn script(machine: &Machine, name: &str, contents: &str) -> String {
    let path = machine.path(name);
    // A child of this process could inherit an open file, which would then be busy when it is
    // executed.
    assert!(
        std::process::Command::new("cp")
            .args([&machine.write("source", contents), &path])
            .status()
            .unwrap()
            .success()
    );
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
fn script_without_an_interpreter_line_runs_through_the_shell() {
    let (machine, _a) = start_one(&[]);
    let path = script(&machine, "bare", "echo \"$SERF_USER_EVENT [$1]\"\n");
    let handler = Process::handle(&machine, &["user"], &["--", &path, "$(a b)"]);
    send(&machine, "a", "deploy");
    handler.wait_for_output("deploy [$(a b)]");
}

#[test]
fn script_that_cannot_run_is_refused_at_the_start() {
    let machine = Machine::new();
    for (contents, cause) in
        [("#!/bin/sh\r\ntrue\r\n", "CR LF"), ("#!/no/such/shell\n", "/no/such/shell")]
    {
        let path = script(&machine, "script", contents);
        for command in [["handle", "user"], ["watch", "members"]] {
            assert_stderr(&machine.bruit(&[&command[..], &["--", &path]].concat()), 78, &[cause]);
        }
    }
}

#[test]
fn command_ends_when_its_handler_or_watch_is_killed() {
    let (machine, _a) = start_one(&[]);
    for command in [["handle", "member-join"], ["watch", "members"]] {
        let script = format!("trap '' TERM; sleep 600 & echo $! > {}.pid; wait", command[0]);
        let arguments = [&command[..], &["--", "sh", "-c", &script]].concat();
        let process = Process::spawn(&machine, command[0], &mut machine.command(&arguments));
        let file = machine.path(&format!("{}.pid", command[0]));
        process.wait_for_file(&file, "\n");
        process.signal("-KILL");
        wait::until("the command's child has ended", || has_exited(&read(&file)));
    }
}

#[test]
fn process_that_a_finished_command_has_left_behind_outlives_a_killed_handler() {
    let (machine, _a) = start_one(&[]);
    let script = "sleep 600 >/dev/null 2>&1 & echo $! > $SERF_USER_EVENT; [ $SERF_USER_EVENT = \
                  ends ] || wait";
    let handler = Process::handle(&machine, &["user"], &["--", "sh", "-c", script]);
    for event in ["ends", "runs"] {
        send(&machine, "a", event);
        handler.wait_for_file(&machine.path(event), "\n");
    }
    handler.signal("-KILL");
    wait::until("the running command has ended", || has_exited(&read(&machine.path("runs"))));
    let service = read(&machine.path("ends"));
    assert!(crate::machine::kill("-TERM", service.trim()) && !service.is_empty());
}

//! Scripts without `#!`, scripts that cannot run, and the end of a command whose `bruit` is killed.

use super::{Process, has_exited, read, send};
use crate::machine::{Machine, assert_exit, assert_stderr, start_one};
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

#[test]
fn both_outputs_are_captured_in_order_and_a_flood_is_cut() {
    let (machine, _a) = start_one(&[]);
    let script = "echo one >&2; echo two; echo three >&2; head -c 1000000 /dev/zero; exit 3";
    let handler = Process::handle(&machine, &["member-join"], &["--", "sh", "-c", script]);
    handler.wait_for_output("one\ntwo\nthree\n");
    handler.wait_for_log("exited with code 3");
    handler.wait_for_log("the output was cut");
}

#[test]
fn command_may_read_or_ignore_input_that_exceeds_a_pipe() {
    let (machine, _a) = start_one(&[]);
    let value = "~".repeat(50_000);
    for i in 0..8 {
        assert_exit(&machine.bruit(&["kv", "put", &format!("app/{i}"), &value]), 0);
    }
    for script in ["exit 3", "[ $(wc -c) -gt 400000 ] && exit 3"] {
        let mut command = machine.command(&["watch", "kv", "app/", "--", "sh", "-c", script]);
        Process::spawn(&machine, "watch", &mut command).wait_for_log("exited with code 3");
    }
}

#[test]
fn commands_still_run_after_the_binary_is_removed() {
    let (machine, _a) = start_one(&[]);
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let binary = folder.path().join("bruit");
    fs::hard_link(env!("CARGO_BIN_EXE_bruit"), &binary).unwrap();
    let mut command = std::process::Command::new(&binary);
    command.args(["handle", "user"]).args(super::ECHO).env("XDG_RUNTIME_DIR", &machine.0);
    let handler = Process::spawn(&machine, "handle", &mut command);
    handler.wait_for_log("ready");
    fs::remove_file(binary).unwrap();
    send(&machine, "a", "deploy");
    handler.wait_for_output("user deploy");
}

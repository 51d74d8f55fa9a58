//! `bruit handle`, and the cursor of `bruit monitor`.

mod commands;
mod descendants;
mod file;
mod isolation;
mod members;
mod queries;
mod refusals;
mod resuming;
mod serf;
mod service;

use crate::machine::{Machine, assert_exit};
use crate::wait::Deadline;
use std::fs::{self, File};
use std::process::{Child, Command};

/// Prints a line for each run: the type, the name of an event, and the first column of the input.
pub(crate) const ECHO: [&str; 4] =
    ["--", "sh", "-c", "echo $SERF_EVENT $SERF_USER_EVENT $(cut -f1)"];

/// A running command whose output goes to files. It is stopped on drop.
pub(crate) struct Process {
    child: Child,
    stdout: String,
    stderr: String,
}

impl Process {
    /// Starts a command in the machine's directory. Its output is appended to the files `NAME.out`
    /// and `NAME.err`.
    pub(crate) fn spawn(machine: &Machine, name: &str, command: &mut Command) -> Process {
        let [stdout, stderr] =
            ["out", "err"].map(|suffix| machine.path(&format!("{name}.{suffix}")));
        let append =
            |path: &str| File::options().create(true).append(true).open(path).expect("a file");
        let child = command
            .current_dir(&machine.0)
            .stdout(append(&stdout))
            .stderr(File::create(&stderr).expect("a file"))
            .spawn();
        Process { child: child.expect("the process starts"), stdout, stderr }
    }

    /// Starts `bruit handle` on the agent `a`, and waits until it is ready.
    pub(crate) fn handle(machine: &Machine, arguments: &[&str], command: &[&str]) -> Process {
        let arguments = [&["handle", "--agent", "a"], arguments, command].concat();
        let process = Process::spawn(machine, "handle", &mut machine.command(&arguments));
        process.wait_for_log("ready on agent a");
        process
    }

    pub(crate) fn output(&self) -> String {
        read(&self.stdout)
    }

    pub(crate) fn log(&self) -> String {
        read(&self.stderr)
    }

    #[track_caller]
    pub(crate) fn wait_for_output(&self, text: &str) {
        self.wait_for_file(&self.stdout, text);
    }

    #[track_caller]
    pub(crate) fn wait_for_log(&self, text: &str) {
        self.wait_for_file(&self.stderr, text);
    }

    #[track_caller]
    fn wait_for_file(&self, path: &str, text: &str) {
        let deadline = Deadline::new();
        while !read(path).contains(text) {
            deadline.pause(format_args!(
                "{text:?} in {path}: {:.2000}\n{}",
                read(path),
                self.log()
            ));
        }
    }

    fn signal(&self, signal: &str) {
        crate::machine::kill(signal, self.child.id());
    }

    #[track_caller]
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        let deadline = Deadline::new();
        loop {
            if let Some(status) = self.child.try_wait().expect("a child") {
                return status.code();
            }
            deadline.pause(self.log());
        }
    }

    /// Sends SIGTERM and asserts a clean exit.
    #[track_caller]
    fn stop(&mut self) {
        self.signal("-TERM");
        assert_eq!(self.exit_code(), Some(0), "{}", self.log());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            self.signal("-TERM");
            self.signal("-CONT");
            _ = self.child.wait();
        }
    }
}

fn read(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

#[track_caller]
fn send(machine: &Machine, agent: &str, event: &str) {
    assert_exit(&machine.bruit(&["event", event, "--agent", agent]), 0);
}

/// Returns whether a process has exited. An orphan may remain a zombie in a container.
fn has_exited(pid: &str) -> bool {
    let is_zombie = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim()))
        .is_ok_and(|stat| stat.contains(") Z "));
    is_zombie || !crate::machine::kill("-0", pid.trim())
}

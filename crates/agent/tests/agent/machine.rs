//! Test harness that runs agents and commands in an isolated runtime directory.

pub(crate) use crate::debian::skipped;
use crate::share;
use crate::wait::Deadline;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;

/// A temporary runtime directory, removed on drop. Commands find only the agents that were started in it.
pub(crate) struct Machine(pub(crate) PathBuf);

/// An agent process, killed with SIGKILL on drop.
pub(crate) struct Agent {
    pub(crate) child: Child,
    /// The thread that collects standard error and returns it when the process exits.
    log: Option<JoinHandle<String>>,
}

impl Machine {
    /// Creates the directory. Its name is short because a socket path is limited to 107 bytes.
    pub(crate) fn new() -> Machine {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let folder = format!("bruit-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(folder);
        std::fs::create_dir_all(&folder).expect("a directory");
        Machine(folder)
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bruit"));
        command.args(args).env("XDG_RUNTIME_DIR", &self.0).env_remove("BRUIT_AGENT").stdin(Stdio::null());
        command
    }

    pub(crate) fn bruit(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("the command runs")
    }

    /// Runs a command with `-o json`, asserts that it succeeds, and returns its parsed output.
    #[track_caller]
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let out = self.bruit(&[args, &["-o", "json"]].concat());
        assert_exit(&out, 0);
        serde_json::from_slice(&out.stdout).unwrap_or_else(|e| panic!("{e}: {}", text(&out.stdout)))
    }

    /// Generates a key file with this name and returns its path.
    pub(crate) fn key(&self, name: &str) -> String {
        let path = self.path(name);
        assert_exit(&self.bruit(&["keys", "generate", "--out", &path]), 0);
        path
    }

    /// Returns an agent's health report and ignores the exit code, because the check `punctual` can fail on a busy machine.
    pub(crate) fn health(&self, extra_args: &[&str]) -> Value {
        serde_json::from_slice(&self.bruit(&[&["health", "-o", "json"], extra_args].concat()).stdout).unwrap_or_default()
    }

    /// Returns the path of `name` in the runtime directory.
    pub(crate) fn path(&self, name: &str) -> String {
        self.0.join(name).to_str().expect("UTF-8").to_owned()
    }

    /// Starts an agent and waits until it is running.
    pub(crate) fn agent(&self, args: &[&str]) -> Agent {
        Agent::spawn(&mut self.command(&[&["agent"], args].concat()))
    }

    /// Starts an agent on a free port and returns it with its address. The profile is `local` unless `extra_args` sets one.
    pub(crate) fn start(&self, name: &str, extra_args: &[&str]) -> (Agent, String) {
        self.start_at(name, &share::address(), extra_args)
    }

    pub(crate) fn start_at(&self, name: &str, bind: &str, extra_args: &[&str]) -> (Agent, String) {
        let profile: &[&str] = if extra_args.contains(&"--profile") { &[] } else { &["--profile", "local"] };
        let agent = self.agent(&[&["--node", name, "--bind", bind], profile, extra_args].concat());
        let at = self.json(&["info", "--agent", name])["bound"].as_str().expect("an address").to_owned();
        (agent, at)
    }

    /// Runs a command until its JSON output satisfies `predicate`, and returns that output.
    #[track_caller]
    pub(crate) fn until(&self, args: &[&str], predicate: impl Fn(&Value) -> bool) -> Value {
        let deadline = Deadline::new();
        loop {
            let output = self.json(args);
            if predicate(&output) {
                return output;
            }
            deadline.pause(format_args!("{args:?}: {output}"));
        }
    }

    /// Waits until the agent `name` reports `status` for the member `other`.
    #[track_caller]
    pub(crate) fn wait_for_status(&self, name: &str, other: &str, status: &str) {
        let matches = |m: &Value| m["name"] == other && m["status"] == status;
        self.until(&["members", "--agent", name], |all| all.as_array().is_some_and(|all| all.iter().any(matches)));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Agent {
    /// Spawns the command and waits for the log line that the agent is running.
    pub(crate) fn spawn(command: &mut Command) -> Agent {
        let mut child = command.stderr(Stdio::piped()).spawn().expect("the process starts");
        let mut log = BufReader::new(child.stderr.take().expect("piped"));
        let mut logged = String::new();
        while !logged.contains("agent started") {
            assert_ne!(log.read_line(&mut logged).expect("UTF-8 text"), 0, "the agent exited: {logged}");
        }
        let log = std::thread::spawn(move || {
            let _ = log.read_to_string(&mut logged);
            logged
        });
        Agent { child, log: Some(log) }
    }

    /// Spawns the command without waiting for a log line or reading standard error.
    pub(crate) fn spawn_silent(command: &mut Command) -> Agent {
        Agent::of(command.stderr(Stdio::piped()).spawn().expect("the process starts"))
    }

    /// Takes over a running process.
    pub(crate) fn of(child: Child) -> Agent {
        Agent { child, log: None }
    }

    pub(crate) fn signal(&self, signal: &str) {
        let sent = Command::new("kill").args([signal, &self.child.id().to_string()]).status().expect("kill(1)");
        assert!(sent.success());
    }

    /// Waits for the process to exit and returns its status and its log.
    pub(crate) fn wait(mut self) -> (ExitStatus, String) {
        let status = self.child.wait().expect("the process exits");
        let log = self.log.take().map(|log| log.join().expect("no panic")).unwrap_or_default();
        (status, log)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[track_caller]
pub(crate) fn assert_exit(out: &Output, code: i32) {
    assert_eq!(out.status.code(), Some(code), "{}{}", text(&out.stdout), text(&out.stderr));
}

/// Returns the values of a node in `state ls`, without the keys by which it advertises its protocols.
pub(crate) fn user_values(node: &Value) -> Vec<&Value> {
    let values = node["values"].as_array().into_iter().flatten();
    values.filter(|value| ["aggregate", "bruit.keys", "bruit.wire", "kv"].iter().all(|key| value["key"] != *key)).collect()
}

/// Returns the number of alive members in the output of `bruit members`.
pub(crate) fn count_alive(all: &Value) -> usize {
    all.as_array().map_or(0, |all| all.iter().filter(|m| m["status"] == "alive").count())
}

/// Starts the agents `a`, `b` and `c` and waits until each sees all three alive. `b` has the tag `role=web`.
pub(crate) fn start_three(machine: &Machine) -> [Agent; 3] {
    start_three_with(machine, &[])
}

/// Like [`start_three`], with additional arguments for each agent.
pub(crate) fn start_three_with(machine: &Machine, extra_args: &[&str]) -> [Agent; 3] {
    let (a, at) = machine.start("a", extra_args);
    let (b, _) = machine.start("b", &[&["--join", &at, "--tag", "role=web"], extra_args].concat());
    let (c, _) = machine.start("c", &[&["--join", &at], extra_args].concat());
    for name in ["a", "b", "c"] {
        machine.until(&["members", "--agent", name], |all| count_alive(all) == 3);
    }
    [a, b, c]
}

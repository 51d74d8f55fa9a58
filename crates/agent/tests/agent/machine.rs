//! Test harness that runs agents and commands in an isolated runtime directory.

use crate::http::{get_from, try_http};
use crate::share;
use crate::wait::{Deadline, poll};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use std::fmt::Display;
use std::fs;
use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;

/// A temporary runtime directory, removed on drop. Commands find only the agents that were started
/// in it.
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
        let folder =
            format!("bruit-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(folder);
        fs::create_dir_all(&folder).expect("a directory");
        Machine(folder)
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bruit"));
        command
            .args(args)
            .env("XDG_RUNTIME_DIR", &self.0)
            .env_remove("BRUIT_AGENT")
            .stdin(Stdio::null());
        command
    }

    pub(crate) fn bruit(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("the command runs")
    }

    /// Runs a command and returns its standard output, whatever the exit code.
    pub(crate) fn stdout(&self, args: &[&str]) -> String {
        text(&self.bruit(args).stdout)
    }

    /// Runs a command line whose arguments are separated by spaces.
    pub(crate) fn run(&self, line: &str) -> Output {
        self.bruit(&line.split(' ').collect::<Vec<_>>())
    }

    /// Starts a command that keeps printing.
    pub(crate) fn follow(&self, args: &[&str]) -> Follower {
        Follower::spawn(&mut self.command(args))
    }

    /// Runs a command with `-o json`, asserts that it succeeds, and returns its parsed output.
    #[track_caller]
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        parse_success(&self.bruit(&[args, &["-o", "json"]].concat()))
    }

    /// Generates a key file with this name and returns its path.
    pub(crate) fn key(&self, name: &str) -> String {
        let path = self.path(name);
        assert_exit(&self.bruit(&["keys", "generate", "--out", &path]), 0);
        path
    }

    /// Returns an agent's health report and ignores the exit code, because the check `responsive`
    /// can fail on a busy machine.
    pub(crate) fn health(&self, extra_args: &[&str]) -> Value {
        serde_json::from_slice(
            &self.bruit(&[&["health", "-o", "json"], extra_args].concat()).stdout,
        )
        .unwrap_or_default()
    }

    /// Returns the path of `name` in the runtime directory.
    pub(crate) fn path(&self, name: &str) -> String {
        self.0.join(name).to_str().expect("UTF-8").to_owned()
    }

    /// Writes a file in the runtime directory and returns its path.
    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        fs::write(self.path(name), contents).expect(name);
        self.path(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    /// Starts an agent and waits until it is running.
    pub(crate) fn agent(&self, args: &[&str]) -> Agent {
        Agent::spawn(&mut self.command(&[&["agent"], args].concat()))
    }

    /// Starts an agent on a free port and returns it with its address. The profile is `local`
    /// unless `extra_args` sets one.
    pub(crate) fn start(&self, name: &str, extra_args: &[&str]) -> (Agent, String) {
        self.start_at(name, &share::address(), extra_args)
    }

    pub(crate) fn start_at(&self, name: &str, bind: &str, extra_args: &[&str]) -> (Agent, String) {
        let profile: &[&str] =
            if extra_args.contains(&"--profile") { &[] } else { &["--profile", "local"] };
        let agent = self.agent(&[&["--node", name, "--bind", bind], profile, extra_args].concat());
        (agent, self.address_of(name))
    }

    /// Returns the address to which an agent is bound.
    pub(crate) fn address_of(&self, name: &str) -> String {
        self.until_route(name, "/v1/info", |_| true)["bound"]
            .as_str()
            .expect("an address")
            .to_owned()
    }

    /// Runs a command until its JSON output satisfies `predicate`, and returns that output.
    #[track_caller]
    pub(crate) fn until(&self, args: &[&str], predicate: impl Fn(&Value) -> bool) -> Value {
        // The command times out if the agent stalls on a busy machine.
        let probe = || {
            Some(self.bruit(&[args, &["-o", "json"]].concat()))
                .filter(|out| out.status.code() != Some(8))
        };
        let is_met = |value: &Option<Value>| value.as_ref().is_some_and(&predicate);
        poll(format_args!("{args:?}"), || probe().as_ref().map(parse_success), is_met)
            .expect("the condition holds")
    }

    /// Like [`until`](Machine::until), but reads a route of the agent, which saves starting a process.
    #[track_caller]
    fn until_route(&self, name: &str, path: &str, predicate: impl Fn(&Value) -> bool) -> Value {
        let request = format!("GET {path} HTTP/1.0\r\nHost: x\r\n\r\n");
        let probe = || {
            let (status, body) = try_http(self, name, &request).expect("a response");
            assert_eq!(status, 200, "{path} of {name}: {body}");
            serde_json::from_str(&body).expect("JSON")
        };
        poll(format_args!("{path} of {name}"), probe, predicate)
    }

    /// Waits until each of these agents sees `count` alive members.
    #[track_caller]
    pub(crate) fn wait_for_members(&self, names: &[&str], count: usize) {
        for name in names {
            self.until_route(name, "/v1/members", |all| count_alive(all) == count);
        }
    }

    /// Waits until each of these agents is ready.
    #[track_caller]
    pub(crate) fn wait_until_ready(&self, names: &[&str]) {
        for name in names {
            let probe = || get_from(self, name, "/readyz");
            poll(format_args!("{name} is ready"), probe, |(status, _)| *status == 200);
        }
    }

    /// Waits until the agent `name` reports `status` for the member `other`.
    #[track_caller]
    pub(crate) fn wait_for_status(&self, name: &str, other: &str, status: &str) {
        let matches = |m: &Value| m["name"] == other && m["status"] == status;
        self.until_route(name, "/v1/members", |all| {
            all.as_array().is_some_and(|all| all.iter().any(matches))
        });
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Agent {
    /// Spawns the command and waits for the log line that the agent is running.
    pub(crate) fn spawn(command: &mut Command) -> Agent {
        Agent::spawn_until(command, "agent started")
    }

    /// Spawns the command and waits until it has logged this message.
    pub(crate) fn spawn_until(command: &mut Command, message: &str) -> Agent {
        let mut child = command.stderr(Stdio::piped()).spawn().expect("the process starts");
        let mut log = BufReader::new(child.stderr.take().expect("piped"));
        let mut logged = String::new();
        while !logged.contains(message) {
            assert_ne!(
                log.read_line(&mut logged).expect("UTF-8 text"),
                0,
                "the agent exited: {logged}"
            );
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

    /// Sends a signal, such as `-TERM`. After `-STOP` it waits until all threads have stopped,
    /// which they do only once one of them is scheduled.
    pub(crate) fn signal(&self, signal: &str) {
        assert!(kill(signal, self.child.id()));
        if signal == "-STOP" {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(Pid::from_child(&self.child)), options)
                .expect("the process is a child");
        }
    }

    /// Sends a signal, then [waits](Agent::wait).
    pub(crate) fn stop(self, signal: &str) -> (ExitStatus, String) {
        self.signal(signal);
        self.wait()
    }

    /// Sends SIGTERM, asserts a clean exit, and returns the log.
    #[track_caller]
    pub(crate) fn terminate(self) -> String {
        let (status, log) = self.stop("-TERM");
        assert_eq!(status.code(), Some(0), "{log}");
        log
    }

    /// Returns a field of `/proc/PID/status`, such as `VmRSS`.
    pub(crate) fn memory_kib(&self, field: &str) -> u64 {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("procfs");
        status
            .lines()
            .find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1)?.parse().ok())
            .expect(field)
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

/// A running command, and an iterator over the lines of its standard output. It is killed on drop.
pub(crate) struct Follower {
    _process: Agent,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Follower {
    pub(crate) fn spawn(command: &mut Command) -> Follower {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the command runs");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        Follower { _process: Agent::of(child), lines }
    }

    /// Reads up to and including the line `expected`.
    #[track_caller]
    pub(crate) fn wait_for_line(&mut self, expected: &str) {
        let deadline = Deadline::new();
        while let line = self.next().expect("the command is running")
            && line != expected
        {
            deadline.check(line);
        }
    }

    /// Reads lines of JSON until one satisfies `predicate`, and returns it.
    #[track_caller]
    pub(crate) fn until_json(&mut self, predicate: impl Fn(&Value) -> bool) -> Value {
        let deadline = Deadline::new();
        let values = self.map(|line| serde_json::from_str::<Value>(&line).expect(&line));
        values
            .inspect(|value| deadline.check(value))
            .find(predicate)
            .expect("the command is running")
    }
}

impl Iterator for Follower {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        Some(self.lines.next()?.expect("UTF-8 text"))
    }
}

/// Sends a signal to a process, or to a process group if `target` is negative, and returns whether
/// it exists. This uses the shell's `kill`, because a minimal system has no program of that name.
pub(crate) fn kill(signal: &str, target: impl Display) -> bool {
    Command::new("sh")
        .args(["-c", &format!("kill {signal} {target}")])
        .output()
        .expect("sh runs")
        .status
        .success()
}

/// Runs a command with `input` on standard input. The command need not read all of it.
pub(crate) fn run_with_input(command: &mut Command, input: &[u8]) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("a process");
    let mut stdin = child.stdin.take().expect("piped");
    std::thread::scope(|scope| {
        scope.spawn(move || _ = stdin.write_all(input));
        child.wait_with_output().expect("the process exits")
    })
}

/// Copies the files of a directory into a new one.
pub(crate) fn copy_dir(from: &str, to: &str) {
    fs::create_dir(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        fs::copy(entry.path(), Path::new(to).join(entry.file_name())).expect("a copy");
    }
}

/// Asserts that a command has succeeded, and parses its output.
#[track_caller]
fn parse_success(out: &Output) -> Value {
    assert_exit(out, 0);
    serde_json::from_slice(&out.stdout).unwrap_or_else(|e| panic!("{e}: {}", text(&out.stdout)))
}

/// Parses each line of standard output.
pub(crate) fn json_lines(out: &Output) -> Vec<Value> {
    text(&out.stdout).lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[track_caller]
pub(crate) fn assert_contains_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert_contains(text, part);
    }
}

/// Asserts that a single line contains all `parts`.
#[track_caller]
pub(crate) fn assert_has_line(text: &str, parts: &[&str]) {
    let matches = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(text.lines().any(matches), "no line has {parts:?}:\n{text}");
}

#[track_caller]
pub(crate) fn assert_exit(out: &Output, code: i32) {
    assert_eq!(out.status.code(), Some(code), "{}{}", text(&out.stdout), text(&out.stderr));
}

/// Asserts the exit code, and that standard error contains all `parts`.
#[track_caller]
pub(crate) fn assert_stderr(out: &Output, code: i32, parts: &[&str]) {
    assert_exit(out, code);
    let error = text(&out.stderr);
    assert!(parts.iter().all(|part| error.contains(part)), "{parts:?}: {error}");
}

/// Returns the values of a node in `state ls`, without the keys by which it advertises its
/// protocols.
pub(crate) fn user_values(node: &Value) -> Vec<&Value> {
    let values = node["values"].as_array().into_iter().flatten();
    values
        .filter(|value| {
            ["aggregate", "bruit.keys", "bruit.wire", "kv"].iter().all(|key| value["key"] != *key)
        })
        .collect()
}

/// Returns the number of alive members in the output of `bruit members`.
pub(crate) fn count_alive(all: &Value) -> usize {
    all.as_array().map_or(0, |all| all.iter().filter(|m| m["status"] == "alive").count())
}

/// Creates a machine and starts the agent `a` on it.
pub(crate) fn start_one(extra_args: &[&str]) -> (Machine, Agent) {
    let machine = Machine::new();
    let (agent, _) = machine.start("a", extra_args);
    (machine, agent)
}

/// Creates a machine and calls [`start_three_on`].
pub(crate) fn start_three(extra_args: &[&str]) -> (Machine, [Agent; 3]) {
    let machine = Machine::new();
    let agents = start_three_on(&machine, extra_args);
    (machine, agents)
}

/// Starts the agents `a`, `b` and `c` and waits until each sees all three alive and is ready. A
/// member that failed any earlier could hold the cluster's data, so the others would wait for it.
/// `b` has the tag `role=web`.
pub(crate) fn start_three_on(machine: &Machine, extra_args: &[&str]) -> [Agent; 3] {
    let (a, at) = machine.start("a", extra_args);
    let (b, _) = machine.start("b", &[&["--join", &at, "--tag", "role=web"], extra_args].concat());
    let (c, _) = machine.start("c", &[&["--join", &at], extra_args].concat());
    machine.wait_for_members(&["a", "b", "c"], 3);
    machine.wait_until_ready(&["a", "b", "c"]);
    [a, b, c]
}

//! The `bruit handle` process of one node, which is stopped and started as by a service manager.

use crate::cluster::{deploy_cursor, deploy_log, deploy_output};
use crate::history;
use crate::history::handlers::{Event, Run};
use crate::node::Node;
use crate::process::{DEADLINE, poll};
use crate::workload::Context;
use crate::workload::events::VERSION_EVENT;
use anyhow::Result;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::Child;
use std::time::Duration;

/// The handler's command. `$0` is its output file. It takes some time, so that a backlog waits in
/// the handler's queue.
const SCRIPT: &str =
    r#"read -r version; echo "$version $SERF_USER_LTIME" >> "$0"; exec sleep 0.03"#;
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Service {
    node: Node,
    process: Option<Child>,
    /// Whether the node's machine is down, so that the handler cannot start.
    is_shut_down: bool,
    output: BufReader<File>,
    /// The part of the output's next line that has been read.
    line: String,
}

impl Service {
    pub(super) fn new(node: Node) -> Result<Service> {
        File::create(deploy_output(node))?;
        let output = BufReader::new(File::open(deploy_output(node))?);
        Ok(Service { node, process: None, is_shut_down: false, output, line: String::new() })
    }

    /// Starts the handler, unless it runs or its machine is down.
    pub(super) fn start(&mut self, cx: &Context) {
        if self.process.is_some() || self.is_shut_down {
            return;
        }
        let filter = format!("user:{VERSION_EVENT}");
        let cursor = deploy_cursor(self.node).display().to_string();
        let output = deploy_output(self.node).display().to_string();
        let options =
            ["handle", &filter, "--cursor", &cursor, "--skip-late", "--allow-unauthenticated"];
        let args = [&options[..], &["--", "sh", "-c", SCRIPT, &output]].concat();
        self.process = Some(
            cx.client
                .spawn(self.node, &args, &deploy_log(self.node))
                .expect("the binary has already run"),
        );
    }

    /// Signals the handler, if it runs, and waits for its exit.
    pub(super) fn stop(&mut self, cx: &Context, signal: Signal) {
        self.observe(cx);
        let Some(mut process) = self.process.take() else { return };
        let start = cx.history.now();
        let _ = kill_process(Pid::from_child(&process), signal);
        let event = if poll(DEADLINE, EXIT_CHECK_INTERVAL, || process.try_wait().ok()?).is_some() {
            Event::Stop { node: self.node, is_kill: signal == Signal::KILL }
        } else {
            let _ = process.kill();
            let _ = process.wait();
            Event::Failure { node: self.node, what: "did not exit".into() }
        };
        cx.history.record(start, history::Event::Handlers(event));
    }

    /// Stops the handler until the next [`boot`](Service::boot).
    pub(super) fn shut_down(&mut self, cx: &Context, signal: Signal) {
        self.is_shut_down = true;
        self.stop(cx, signal);
    }

    pub(super) fn boot(&mut self, cx: &Context) {
        self.is_shut_down = false;
        self.start(cx);
    }

    pub(super) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Records the runs since the last call, and an exit that was not requested.
    pub(super) fn observe(&mut self, cx: &Context) {
        let record = |event| cx.history.record(cx.history.now(), history::Event::Handlers(event));
        let node = self.node;
        while self.output.read_line(&mut self.line).is_ok() && self.line.ends_with('\n') {
            let line = std::mem::take(&mut self.line);
            let failure = || Event::Failure {
                node,
                what: format!("ran its command with the input {line:?}"),
            };
            // A command finds no input if its handler is killed just after starting it.
            if !line.starts_with(' ') {
                record(parse_run(node, &line).map_or_else(failure, Event::Run));
            }
        }
        if let Some(status) = self.process.as_mut().and_then(|process| process.try_wait().ok()?) {
            self.process = None;
            record(Event::Failure { node, what: format!("ended with {status}") });
        }
    }
}

fn parse_run(node: Node, line: &str) -> Option<Run> {
    let (version, ltime) = line.trim_end().split_once(' ')?;
    Some(Run { node, version: version.parse().ok()?, ltime: ltime.parse().ok()? })
}

//! The launcher of the servers that a benchmark measures.

use super::child::{Child, Workspace};
use anyhow::{Result, bail};
use bruit_daemon::process;
use rustix::process::Signal;
use std::io::{BufRead, BufReader};
use std::process::Command;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

struct Process {
    name: String,
    child: Child,
    /// The thread that reads the log and returns its last line. It is `None` once the process is
    /// expected to end.
    log: Option<JoinHandle<String>>,
}

/// A group of processes and their directory. All are removed on drop.
pub(super) struct Processes {
    all: Vec<Process>,
    pub(super) workspace: Workspace,
}

impl Processes {
    pub(super) fn new() -> Result<Processes> {
        bruit_http::raise_descriptors();
        Ok(Processes { all: Vec::new(), workspace: Workspace::new()? })
    }

    pub(super) fn spawn(&mut self, name: &str, command: Command) -> Result<()> {
        self.spawn_observed(name, command, |_| {})
    }

    /// Starts a process, and passes each line of its output to `on_line` on another thread.
    pub(super) fn spawn_observed(
        &mut self,
        name: &str,
        mut command: Command,
        on_line: impl Fn(&str) + Send + 'static,
    ) -> Result<()> {
        let (reader, writer) = std::io::pipe()?;
        let child = Child::start(command.stdout(writer.try_clone()?).stderr(writer))?;
        let log = std::thread::Builder::new().spawn(move || {
            let lines = BufReader::new(reader).lines().map_while(Result::ok);
            lines
                .filter(|line| !line.is_empty())
                .inspect(|line| on_line(line))
                .last()
                .unwrap_or_default()
        })?;
        self.all.push(Process { name: name.into(), child, log: Some(log) });
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the process id of the process at `index`, in the order in which they were started.
    pub(super) fn id(&self, index: usize) -> u32 {
        self.all[index].child.id()
    }

    /// Sends a signal to a process. From then on, its end is not an error.
    pub(super) fn crash(&mut self, index: usize, signal: Signal) -> Result<()> {
        self.all[index].log = None;
        self.all[index].child.signal(signal)
    }

    /// Returns the mean resident set size of the processes, in MiB.
    pub(super) fn mean_resident_mib(&self) -> Result<f64> {
        let total = self
            .all
            .iter()
            .map(|each| Ok(process::memory_mib(each.child.id())?.0))
            .sum::<Result<f64>>()?;
        Ok(total / self.len() as f64)
    }

    /// Returns the total CPU time of the processes.
    pub(super) fn cpu(&self) -> Result<Duration> {
        self.all.iter().map(|each| process::cpu_of(each.child.id())).sum()
    }

    /// Returns the mean proportional set size of the processes, in MiB.
    pub(super) fn mean_memory_mib(&self) -> Result<f64> {
        let total = self
            .all
            .iter()
            .map(|each| process::proportional_mib(each.child.id()))
            .sum::<Result<f64>>()?;
        Ok(total / self.len() as f64)
    }

    /// Repeats `attempt` until it returns a value, or returns `None` after `limit`. `pause` maps
    /// the time that has passed to the delay of the next attempt. Fails with the last log line if a
    /// process ends.
    pub(super) async fn until<T>(
        &mut self,
        limit: Duration,
        pause: fn(Duration) -> Duration,
        mut attempt: impl AsyncFnMut(&Workspace) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let start = Instant::now();
        let attempts = async {
            loop {
                if let Some(value) = attempt(&self.workspace).await? {
                    return Ok(Some(value));
                }
                for Process { name, child, log } in &mut self.all {
                    if let Some(status) = child.exit_status()
                        && let Some(log) = log.take()
                    {
                        bail!(
                            "{name} ended with {status}; its last log line was: {}",
                            log.join().unwrap_or_default()
                        );
                    }
                }
                sleep(pause(start.elapsed())).await;
            }
        };
        timeout(limit, attempts).await.unwrap_or(Ok(None))
    }
}

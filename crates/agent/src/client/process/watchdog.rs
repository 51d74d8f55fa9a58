//! Ends the running commands when this process ends, even by SIGKILL.
//!
//! A shell in a process group of its own reads the list of running process groups from a pipe. When
//! the pipe closes, it kills those of the last list at once: with a grace period, they could
//! overlap with the runs of the next process.

use rustix::process::Pid;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

const SCRIPT: &str = "trap '' HUP INT TERM; last=; while read -r line; do last=$line; done; for \
                      group in $last; do kill -s KILL -- -$group; done";

static WATCHDOG: Mutex<Watchdog> = Mutex::new(Watchdog { shell: None, groups: Vec::new() });

struct Watchdog {
    shell: Option<Child>,
    groups: Vec<Pid>,
}

impl Watchdog {
    fn lock() -> MutexGuard<'static, Watchdog> {
        WATCHDOG.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the shell unless it is running.
    fn start(&mut self) -> io::Result<&mut Child> {
        self.shell.take_if(|shell| !matches!(shell.try_wait(), Ok(None)));
        if let Some(shell) = self.shell.take() {
            return Ok(self.shell.insert(shell));
        }
        let mut command = Command::new(super::SHELL);
        command
            .args(["-c", SCRIPT, "command-watchdog"])
            .env_clear()
            .current_dir("/")
            .process_group(0);
        Ok(self.shell.insert(
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?,
        ))
    }

    fn send_groups(&mut self) {
        let line: String = self
            .groups
            .iter()
            .map(|group| format!("{} ", group.as_raw_nonzero()))
            .chain(["\n".into()])
            .collect();
        if let Ok(Child { stdin: Some(pipe), .. }) = self.start() {
            _ = pipe.write_all(line.as_bytes());
        }
    }
}

/// Starts the watchdog, so that it is ready for the first command. Warns if the system has no
/// shell.
pub(in crate::client) fn start() {
    if let Err(error) = Watchdog::lock().start() {
        eprintln!(
            "bruit: warning: cannot run {}: {error}; a command will keep running if this process \
             is killed",
            super::SHELL
        );
    }
}

/// Kills a process group if this process ends before [`release`] is called.
pub(super) fn guard(group: Pid) {
    let mut watchdog = Watchdog::lock();
    watchdog.groups.push(group);
    watchdog.send_groups();
}

pub(super) fn release(group: Pid) {
    let mut watchdog = Watchdog::lock();
    watchdog.groups.retain(|other| *other != group);
    watchdog.send_groups();
}

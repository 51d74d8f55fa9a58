//! Runs the commands of `bruit watch`, `bruit handle` and `bruit service check`.
//!
//! A command runs in a process group of its own, and without a shell unless it is a script without
//! `#!`. A run is over when that process exits. Processes that it leaves behind keep running,
//! because starting a service is a common thing to do, but nothing waits for them.

mod descendants;
pub(super) mod program;
pub(super) mod watchdog;

use super::{Failure, credentials};
use crate::exit;
use descendants::{Descendants, MARK, new_mark};
use rustix::io::Errno;
use rustix::process::{Pid, Signal};
use std::ffi::OsString;
use std::fmt;
use std::future::pending;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const SHELL: &str = "/bin/sh";
/// How long a run has between SIGTERM and SIGKILL.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// How long killed processes are awaited. One of another user, or on a stalled disk, does not end.
const KILL_PERIOD: Duration = Duration::from_millis(500);
/// The interval at which a terminated run is checked for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The output pipes that are kept open for processes that outlive their command: a quarter of the
/// usual 1,024 file descriptors. Beyond that, a pipe is closed, and such a process gets SIGPIPE if
/// it writes.
static LEFTOVER_PIPES: Semaphore = Semaphore::const_new(256);

/// One run of a command.
pub(super) struct Invocation<'a> {
    /// The program and its arguments. It must not be empty.
    pub(super) command: &'a [OsString],
    /// Variables that are added to the inherited environment.
    pub(super) environment: &'a [(OsString, OsString)],
    /// The contents of standard input.
    pub(super) input: &'a [u8],
    pub(super) timeout: Duration,
    /// How many bytes of standard output and standard error to capture. With `None`, both are
    /// inherited.
    pub(super) capture: Option<usize>,
}

/// How a run ended.
#[derive(Debug)]
pub(super) enum Outcome {
    Exited(ExitStatus),
    TimedOut(Duration),
    Cancelled,
    /// The command could not be started or awaited.
    Error(io::Error),
}

/// The captured output of a run.
#[derive(Debug, Default)]
pub(super) struct Captured {
    pub(super) bytes: Vec<u8>,
    pub(super) is_truncated: bool,
}

impl Invocation<'_> {
    /// Runs the command. It is terminated with its descendants when the timeout expires or `cancel`
    /// completes.
    pub(super) async fn run(&self, cancel: impl Future<Output = ()>) -> (Outcome, Captured) {
        let mark = new_mark();
        let (mut child, mut capture) = match self.spawn(&mark) {
            Ok(spawned) => spawned,
            Err(error) => return (Outcome::Error(error), Captured::default()),
        };
        let group = group_of(&child);
        if let Some(group) = group {
            watchdog::guard(group);
        }
        let stdin = child.stdin.take();
        let feed = async {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                _ = stdin.write_all(self.input).await;
            }
        };
        let read = async {
            if let Some(capture) = &mut capture {
                capture.read_to_end().await;
            }
        };
        let outcome = tokio::select! {
            outcome = self.supervise(&mut child, &mark, cancel) => outcome,
            never = async { tokio::join!(feed, read); pending().await } => never,
        };
        if let Some(group) = group {
            watchdog::release(group);
        }
        (outcome, capture.map(Capture::finish).unwrap_or_default())
    }

    fn spawn(&self, mark: &str) -> io::Result<(Child, Option<Capture>)> {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        match self.spawn_as(command, mark) {
            Err(error) if error.raw_os_error() == Some(Errno::NOEXEC.raw_os_error()) => {
                // The shell reads such a file itself. The arguments remain data.
                let mut shell = Command::new(SHELL);
                shell.args(["-c", r#"exec "$0" "$@""#]).args(self.command);
                self.spawn_as(shell, mark)
            }
            spawned => spawned,
        }
    }

    fn spawn_as(&self, mut command: Command, mark: &str) -> io::Result<(Child, Option<Capture>)> {
        command.envs(self.environment.iter().cloned()).env(MARK, mark);
        // Both lead to the agent's key.
        command.env_remove("BRUIT_KEY_FILE").env_remove("BRUIT_CONFIG");
        // A command that prints its environment must not reveal the token.
        command.env_remove(credentials::TOKEN).envs(credentials::environment());
        command.stdin(Stdio::piped()).process_group(0);
        let Some(limit) = self.capture else { return Ok((command.spawn()?, None)) };
        // One pipe for both streams preserves their order.
        let (reader, writer) = io::pipe()?;
        command.stdout(writer.try_clone()?).stderr(writer);
        let pipe = pipe::Receiver::from_owned_fd(reader.into())?;
        Ok((command.spawn()?, Some(Capture { pipe, limit, captured: Captured::default() })))
    }

    async fn supervise(
        &self,
        child: &mut Child,
        mark: &str,
        cancel: impl Future<Output = ()>,
    ) -> Outcome {
        let outcome = tokio::select! {
            biased;
            status = child.wait() => return status.map_or_else(Outcome::Error, Outcome::Exited),
            () = cancel => Outcome::Cancelled,
            () = sleep(self.timeout) => Outcome::TimedOut(self.timeout),
        };
        terminate(child, mark).await;
        outcome
    }
}

/// Returns the process group of a child that has not been awaited.
fn group_of(child: &Child) -> Option<Pid> {
    child.id().and_then(|id| Pid::from_raw(id as i32))
}

/// Sends SIGTERM to the child and its descendants, and SIGKILL to those that remain after
/// [`GRACE_PERIOD`].
async fn terminate(child: &mut Child, mark: &str) {
    let Some(group) = group_of(child) else { return };
    let mut descendants = Descendants::new(group, mark);
    descendants.signal(Signal::TERM);
    // A process that is stopped, for example because it read from the terminal, handles the signal
    // only when it continues.
    descendants.signal(Signal::CONT);
    let exited = async {
        _ = child.wait().await;
        while descendants.are_running() {
            sleep(POLL_INTERVAL).await;
        }
    };
    _ = timeout(GRACE_PERIOD, exited).await;
    descendants.signal(Signal::KILL);
    // This waits for the child, so that the next run cannot overlap with it.
    _ = child.kill().await;
    // A process outside the group may have forked after it was found.
    let killed = async {
        while descendants.are_running() {
            descendants.signal(Signal::KILL);
            sleep(POLL_INTERVAL).await;
        }
    };
    _ = timeout(KILL_PERIOD, killed).await;
}

/// Collects the beginning of a command's output and discards the rest, so that the command never
/// blocks on a full pipe.
struct Capture {
    pipe: pipe::Receiver,
    limit: usize,
    captured: Captured,
}

impl Capture {
    const CHUNK_SIZE: usize = 16 << 10;

    async fn read_to_end(&mut self) {
        let mut chunk = vec![0; Self::CHUNK_SIZE];
        while let Ok(length @ 1..) = self.pipe.read(&mut chunk).await {
            self.append(&chunk[..length]);
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        let space = self.limit - self.captured.bytes.len();
        self.captured.is_truncated |= bytes.len() > space;
        self.captured.bytes.extend(bytes.iter().take(space));
    }

    /// Reads what is left in the pipe, without waiting for processes that still hold it open.
    fn finish(mut self) -> Captured {
        let mut chunk = vec![0; Self::CHUNK_SIZE];
        // The pipe is read directly, because the runtime may not have noticed yet that it is
        // readable.
        while !self.captured.is_truncated
            && let Ok(length @ 1..) = rustix::io::read(&self.pipe, &mut chunk[..])
        {
            self.append(&chunk[..length]);
        }
        let Capture { mut pipe, captured, .. } = self;
        if let Ok(permit) = LEFTOVER_PIPES.try_acquire() {
            tokio::spawn(async move {
                _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
                drop(permit);
            });
        }
        captured
    }
}

impl Outcome {
    pub(super) fn is_success(&self) -> bool {
        matches!(self, Outcome::Exited(status) if status.success())
    }

    /// Returns the exit code, or else the reason that there is none.
    pub(super) fn code_or_error(&self) -> (Option<i32>, Option<String>) {
        match self {
            Outcome::Exited(status) if status.code().is_some() => (status.code(), None),
            _ => (None, Some(format!("the command {self}"))),
        }
    }
}

/// Completes the sentence "the command ...".
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Exited(status) => match status.code() {
                Some(code) => write!(f, "exited with code {code}"),
                None => write!(f, "was killed by signal {}", status.signal().unwrap_or_default()),
            },
            Outcome::TimedOut(limit) => {
                write!(f, "timed out after {}", humantime::format_duration(*limit))
            }
            Outcome::Cancelled => f.write_str("was cancelled"),
            Outcome::Error(error) => write!(f, "could not be run: {error}"),
        }
    }
}

/// Installs handlers for SIGINT, SIGTERM and SIGHUP, and returns a future that completes on the
/// first of them.
///
/// A signal from the terminal does not reach a command's process group, so the caller has to cancel
/// its runs.
pub(super) fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| {
        unix::signal(kind)
            .map_err(|e| Failure::new(exit::FAILED, format!("cannot handle signals: {e}")))
    };
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let hangup = (!is_hangup_ignored()).then(|| listen(SignalKind::hangup())).transpose()?;
    Ok(async move {
        let hangup = async { hangup?.recv().await };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Some(()) = hangup => {}
        }
    })
}

/// Returns whether this process was started with SIGHUP ignored, as by `nohup`. Only Linux reports
/// that without unsafe code.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(120);

    async fn run(
        script: &str,
        input: &[u8],
        cancel: impl Future<Output = ()>,
    ) -> (Outcome, Captured) {
        let command = ["sh".into(), "-c".into(), script.into()];
        let environment = [("GREETING".into(), "$(hello)".into())];
        Invocation {
            command: &command,
            environment: &environment,
            input,
            timeout: LONG,
            capture: Some(16),
        }
        .run(cancel)
        .await
    }

    #[tokio::test]
    async fn input_and_environment_reach_the_command_and_both_outputs_are_captured_in_order() {
        let (outcome, output) =
            run(r#"cat >&2; printf %s "$GREETING"; exit 3"#, b"input ", pending()).await;
        assert_eq!(outcome.to_string(), "exited with code 3");
        assert_eq!((&output.bytes[..], output.is_truncated), (&b"input $(hello)"[..], false));
    }

    #[tokio::test]
    async fn a_command_that_ignores_large_input_and_floods_its_output_still_ends() {
        let (outcome, output) = run("head -c 1000000 /dev/zero", &[0; 1 << 20], pending()).await;
        assert!(outcome.is_success());
        assert_eq!((output.bytes.len(), output.is_truncated), (16, true));
    }

    #[tokio::test]
    async fn a_process_that_is_left_behind_is_neither_awaited_nor_killed() {
        let (outcome, output) = run("sleep 600 & echo $!", b"", pending()).await;
        assert!(outcome.is_success());
        let pid = Pid::from_raw(String::from_utf8(output.bytes).unwrap().trim().parse().unwrap())
            .unwrap();
        rustix::process::kill_process(pid, Signal::KILL).expect("it was still running");
    }

    #[tokio::test]
    async fn cancelling_kills_a_process_group_that_ignores_sigterm() {
        assert_cancelling_ends("trap '' TERM; sleep 600 & echo; wait").await;
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn cancelling_kills_descendants_that_have_left_the_group() {
        tokio::join!(
            assert_cancelling_ends("timeout 600 sh -c 'echo; sleep 600'; true"),
            assert_cancelling_ends("(setsid sh -c 'echo; sleep 600' &); sleep 600"),
            assert_cancelling_ends(r#"setsid env -i sh -c 'trap "" TERM; echo; sleep 600'; true"#),
        );
    }

    /// Cancels a script once it has written something, and waits for all its processes to end.
    async fn assert_cancelling_ends(script: &str) {
        let folder = tempfile::tempdir().unwrap();
        let fifo = folder.path().join("fifo");
        assert!(Command::new("mkfifo").arg(&fifo).status().await.unwrap().success());
        // The reader sees the end of the file when the last process has gone.
        let mut reader = Command::new("cat").arg(&fifo).stdout(Stdio::piped()).spawn().unwrap();
        let mut stdout = reader.stdout.take().unwrap();
        let started = async { _ = stdout.read_u8().await };
        let script = format!("exec >'{}'; {script}", fifo.display());
        assert!(matches!(run(&script, b"", started).await.0, Outcome::Cancelled));
        timeout(LONG, reader.wait()).await.expect("the processes have ended").unwrap();
    }
}

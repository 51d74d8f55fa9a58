//! Runs the commands of `bruit watch`, `bruit handle` and `bruit service check`.
//!
//! A command runs in a process group of its own, and without a shell unless it is a script without
//! `#!`. A run is over when that process exits. Processes that it leaves behind keep running,
//! because starting a service is a common thing to do, and only their output is awaited, briefly.
//! A run that is cut short ends with all its descendants, which is the job of its [supervisor].

mod descendants;
pub(super) mod program;
pub(crate) mod supervisor;

use super::{Failure, credentials};
use crate::exit;
use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsString;
use std::fmt;
use std::future::pending;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;
use supervisor::{Job, Report, to_line};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, pipe};
use tokio::signal::unix::SignalKind;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// How long a run has between SIGTERM and SIGKILL.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// How long output is awaited after the command has exited. A filter such as `tee` is about to
/// close the pipe, whereas a daemon never does.
const OUTPUT_PERIOD: Duration = Duration::from_millis(500);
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
        let started = Instant::now();
        let (supervisor, mut capture) = match self.spawn_supervisor() {
            Ok(spawned) => spawned,
            Err(error) => return (Outcome::Error(error), Captured::default()),
        };
        let read = async {
            if let Some(capture) = &mut capture {
                capture.read_to_end().await;
            }
            pending().await
        };
        let outcome = tokio::select! {
            outcome = self.control(supervisor, cancel) => outcome,
            never = read => never,
        };
        if let (Outcome::Exited(_), Some(capture)) = (&outcome, &mut capture) {
            // The other half is for the answer to a query, which has the same deadline.
            let available = self.timeout.saturating_sub(started.elapsed()) / 2;
            _ = timeout(OUTPUT_PERIOD.min(available), capture.read_to_end()).await;
        }
        (outcome, capture.map(Capture::finish).unwrap_or_default())
    }

    /// The command inherits the supervisor's environment and output. [`crate::reaper`] reaps the
    /// supervisor.
    fn spawn_supervisor(&self) -> io::Result<(UnixStream, Option<Capture>)> {
        let mut command = supervisor::command();
        command.envs(self.environment.iter().cloned());
        // Both lead to the agent's key.
        command.env_remove("BRUIT_KEY_FILE").env_remove("BRUIT_CONFIG");
        // A command that prints its environment must not reveal the token.
        command.env_remove(credentials::TOKEN).envs(credentials::environment());
        let (ours, theirs) = UnixStream::pair()?;
        command.stdin(OwnedFd::from(theirs.into_std()?));
        let mut capture = None;
        if let Some(limit) = self.capture {
            // One pipe for both streams preserves their order.
            let (reader, writer) = io::pipe()?;
            command.stdout(writer.try_clone()?).stderr(writer);
            let pipe = pipe::Receiver::from_owned_fd(reader.into())?;
            capture = Some(Capture { pipe, limit, captured: Captured::default() });
        }
        command.spawn()?;
        Ok((ours, capture))
    }

    async fn control(
        &self,
        mut supervisor: UnixStream,
        cancel: impl Future<Output = ()>,
    ) -> Outcome {
        let (reports, mut requests) = supervisor.split();
        let mut interrupted = pin!(async {
            tokio::select! {
                biased;
                () = cancel => Outcome::Cancelled,
                () = sleep(self.timeout) => Outcome::TimedOut(self.timeout),
            }
        });
        let job = Job {
            program: self.command[0].clone(),
            arguments: self.command[1..].to_vec(),
            input_bytes: self.input.len(),
            client: std::process::id(),
        };
        let send = async {
            requests.write_all(&to_line(&job)).await?;
            requests.write_all(self.input).await
        };
        tokio::select! {
            biased;
            // A supervisor does not start an incomplete job.
            outcome = &mut interrupted => return outcome,
            _ = send => {}
        }
        let mut ended = pin!(wait_for_end(reports));
        let interruption = tokio::select! {
            biased;
            outcome = &mut ended => return outcome,
            outcome = interrupted => outcome,
        };
        _ = requests.write_u8(0).await;
        match ended.await {
            exited @ Outcome::Exited(_) => exited,
            _ => interruption,
        }
    }
}

/// Reads the reports of a supervisor until its run is over.
async fn wait_for_end(reports: ReadHalf<'_>) -> Outcome {
    let mut lines = BufReader::new(reports).lines();
    let mut running = None;
    while let Ok(Some(line)) = lines.next_line().await
        && let Ok(report) = serde_json::from_str(&line)
    {
        match report {
            Report::Started { group } => running = Pid::from_raw(group),
            Report::Exited { wait_status } => {
                return Outcome::Exited(ExitStatus::from_raw(wait_status));
            }
            Report::Terminated => return Outcome::Cancelled,
            Report::Failed(why) => return Outcome::Error(io::Error::other(why)),
        }
    }
    if let Some(group) = running {
        _ = kill_process_group(group, Signal::KILL);
    }
    Outcome::Error(io::Error::other("its supervisor ended unexpectedly"))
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
        bruit_terminal::signals::signal(kind)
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

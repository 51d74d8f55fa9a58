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
use std::io::{self, ErrorKind, PipeWriter};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use supervisor::{Job, Report};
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
    /// The command had started when its supervisor ended.
    Interrupted,
    /// The command could not be started.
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
        let prepare = || Ok((take_supervisor()?, self.capture.map(Capture::new).transpose()?));
        let (supervisor, (mut capture, output)) = match prepare() {
            Ok((supervisor, pipe)) => (supervisor, pipe.unzip()),
            Err(error) => return (Outcome::Error(error), Captured::default()),
        };
        let read = async {
            if let Some(capture) = &mut capture {
                capture.read_to_end().await;
            }
            pending().await
        };
        let outcome = tokio::select! {
            outcome = self.control(supervisor, output, cancel) => outcome,
            never = read => never,
        };
        if let (Outcome::Exited(_), Some(capture)) = (&outcome, &mut capture) {
            // The other half is for the answer to a query, which has the same deadline.
            let available = self.timeout.saturating_sub(started.elapsed()) / 2;
            _ = timeout(OUTPUT_PERIOD.min(available), capture.read_to_end()).await;
        }
        (outcome, capture.map(Capture::finish).unwrap_or_default())
    }

    async fn control(
        &self,
        mut supervisor: UnixStream,
        output: Option<PipeWriter>,
        cancel: impl Future<Output = ()>,
    ) -> Outcome {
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
            environment: self.environment.to_vec(),
            input_bytes: self.input.len(),
            client: std::process::id(),
        };
        tokio::select! {
            biased;
            // A supervisor does not start an incomplete job.
            outcome = &mut interrupted => return outcome,
            sent = job.send(self.input, output, &mut supervisor) => {
                if let Err(error) = sent {
                    return Outcome::Error(error);
                }
            }
        }
        let (outcome, is_idle) = {
            let (reports, mut requests) = supervisor.split();
            let mut ended = pin!(wait_for_end(reports));
            tokio::select! {
                biased;
                ended = &mut ended => ended,
                interruption = interrupted => {
                    _ = requests.write_u8(0).await;
                    return match ended.await.0 {
                        exited @ Outcome::Exited(_) => exited,
                        _ => interruption,
                    };
                }
            }
        };
        if is_idle {
            idle_supervisors().push(supervisor);
        }
        outcome
    }
}

/// Returns the supervisors that wait for another job. Starting one costs more than a short command.
/// There are at most as many as there have been runs at a time.
fn idle_supervisors() -> MutexGuard<'static, Vec<UnixStream>> {
    static IDLE: Mutex<Vec<UnixStream>> = Mutex::new(Vec::new());
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns an idle supervisor, or starts one, which [`crate::reaper`] reaps. Its commands inherit
/// its environment.
fn take_supervisor() -> io::Result<UnixStream> {
    let is_running = |supervisor: &UnixStream| {
        supervisor.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    if let Some(supervisor) = idle_supervisors().pop().filter(is_running) {
        return Ok(supervisor);
    }
    let mut command = supervisor::command();
    // Both lead to the agent's key.
    command.env_remove("BRUIT_KEY_FILE").env_remove("BRUIT_CONFIG");
    // A command that prints its environment must not reveal the token.
    command.env_remove(credentials::TOKEN).envs(credentials::Credentials::own().environment());
    let (ours, theirs) = UnixStream::pair()?;
    command.stdin(OwnedFd::from(theirs.into_std()?)).spawn()?;
    Ok(ours)
}

/// Reads the reports of a supervisor until its run is over. Also returns whether it is idle then.
async fn wait_for_end(reports: ReadHalf<'_>) -> (Outcome, bool) {
    let mut lines = BufReader::new(reports).lines();
    let mut running = None;
    while let Ok(Some(line)) = lines.next_line().await
        && let Ok(report) = serde_json::from_str(&line)
    {
        match report {
            Report::Started { group } => running = Pid::from_raw(group),
            Report::Exited { wait_status, is_idle } => {
                return (Outcome::Exited(ExitStatus::from_raw(wait_status)), is_idle);
            }
            Report::Terminated => return (Outcome::Cancelled, false),
            Report::Failed(why) => return (Outcome::Error(io::Error::other(why)), false),
        }
    }
    if let Some(group) = running {
        _ = kill_process_group(group, Signal::KILL);
        return (Outcome::Interrupted, false);
    }
    (Outcome::Error(io::Error::other("its supervisor ended unexpectedly")), false)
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

    /// Also returns the command's end of the pipe. One pipe for both streams preserves their order.
    fn new(limit: usize) -> io::Result<(Capture, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let pipe = pipe::Receiver::from_owned_fd(reader.into())?;
        Ok((Capture { pipe, limit, captured: Captured::default() }, writer))
    }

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
            Outcome::Interrupted => f.write_str("was interrupted: its supervisor has ended"),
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
    // Like the agent, the command ignores these. A handler stays installed without its listener.
    _ = listen(SignalKind::user_defined1())?;
    _ = listen(SignalKind::user_defined2())?;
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

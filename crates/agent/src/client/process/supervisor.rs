//! The process between a client and the command of a run.
//!
//! It adopts the run's orphans, so the run consists of exactly its descendants, whatever group,
//! session or environment they take. If the command leaves some behind, the supervisor exits, which
//! releases them. Otherwise it waits for another job.
//!
//! Its standard input is a socket to the client, on which it answers with lines of [`Report`]:
//!
//! | the client sends | the supervisor |
//! |---|---|
//! | a byte with the output pipe, if any; a line of [`Job`]; the input | starts the command |
//! | one more byte | ends the run, with a grace period |
//! | the end of the stream, as when it is killed | kills the run before a new client starts one |

use super::{GRACE_PERIOD, descendants, stop_signal};
use crate::reaper;
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Pid, Signal, getppid, kill_process, test_kill_process_group};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut, PipeWriter};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Interest};
use tokio::net::UnixStream;
use tokio::process::ChildStdin;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout};

/// The only argument of a supervisor. Its command line names neither bruit nor the command, so that
/// `pkill` and `pgrep` do not take it for them.
const ARGUMENT: &str = "--supervise-run";
const NAME: &str = "run-supervisor";
const SHELL: &str = "/bin/sh";
/// How long killed processes are awaited. One of another user, or on a stalled disk, does not end.
const KILL_PERIOD: Duration = Duration::from_millis(500);
/// The interval at which a terminated run is checked for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Deserialize, Serialize)]
pub(super) struct Job {
    pub(super) program: OsString,
    pub(super) arguments: Vec<OsString>,
    /// Variables that are added to the supervisor's environment.
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) input_bytes: usize,
    /// The client's process id.
    pub(super) client: u32,
}

#[derive(Deserialize, Serialize)]
pub(super) enum Report {
    Started {
        group: i32,
    },
    Exited {
        wait_status: i32,
        /// Whether nothing is left behind, so that the supervisor takes another job.
        is_idle: bool,
    },
    /// The run was ended at the client's request.
    Terminated,
    Failed(String),
}

impl Job {
    /// Sends the job to a supervisor. Without `output`, the command inherits the supervisor's.
    pub(super) async fn send(
        &self,
        input: &[u8],
        output: Option<PipeWriter>,
        supervisor: &mut UnixStream,
    ) -> io::Result<()> {
        let bytes = [&[0], &to_line(self)[..], input].concat();
        let send = || {
            let pipe = output.as_ref().map(AsFd::as_fd);
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            if pipe.is_some() {
                control.push(SendAncillaryMessage::ScmRights(pipe.as_slice()));
            }
            Ok(sendmsg(&*supervisor, &[IoSlice::new(&bytes)], &mut control, SendFlags::empty())?)
        };
        let sent = supervisor.async_io(Interest::WRITABLE, send).await?;
        supervisor.write_all(&bytes[sent..]).await
    }
}

/// Reads the byte that precedes a job, and returns the pipe that it carries.
fn receive_output(client: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(client, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let Some(RecvAncillaryMessage::ScmRights(mut pipes)) = control.drain().next() else {
        return Ok(None);
    };
    // Unlike the original, the copy is closed when a command starts.
    pipes.next().map(|pipe| pipe.try_clone()).transpose()
}

fn to_line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("plain data serializes to JSON");
    line.push(b'\n');
    line
}

/// Returns the command that starts a supervisor, out of reach of the terminal's signals.
pub(super) fn command() -> Command {
    // This link still leads to the running program after an upgrade has replaced its file.
    let program = Some(PathBuf::from("/proc/self/exe"))
        .filter(|link| link.exists())
        .or_else(|| std::env::current_exe().ok())
        .unwrap_or_else(|| std::env::args_os().next().unwrap_or_default().into());
    let mut command = Command::new(program);
    command.arg0(NAME).arg(ARGUMENT).process_group(0);
    command
}

/// Returns whether this process was started as a supervisor.
pub(crate) fn is_requested() -> bool {
    std::env::args_os().skip(1).eq([ARGUMENT])
}

/// Supervises runs, one at a time.
pub(crate) fn run() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime
        .and_then(|runtime| runtime.block_on(serve()))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn serve() -> io::Result<()> {
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let mut client = BufReader::new(UnixStream::from_std(socket)?);
    descendants::adopt_orphans();
    let mut is_first = true;
    loop {
        let report = supervise(&mut client, std::mem::take(&mut is_first))
            .await
            .unwrap_or_else(|error| Report::Failed(error.to_string()));
        client.write_all(&to_line(&report)).await?;
        if !matches!(report, Report::Exited { is_idle: true, .. }) {
            return Ok(());
        }
    }
}

async fn supervise(client: &mut BufReader<UnixStream>, is_first: bool) -> io::Result<Report> {
    let socket = client.get_ref();
    let output = socket.async_io(Interest::READABLE, || receive_output(socket)).await?;
    let mut line = String::new();
    client.read_line(&mut line).await?;
    let job: Job = serde_json::from_str(&line)?;
    let mut input = vec![0; job.input_bytes];
    client.read_exact(&mut input).await?;
    if has_given_up(client) {
        return Ok(Report::Terminated);
    }
    if is_first {
        forward_signals(job.client)?;
    }
    let mut run = Run::start(&job, input, output)?;
    let started = Report::Started { group: run.group.as_raw_nonzero().get() };
    _ = client.write_all(&to_line(&started)).await;
    let is_graceful = tokio::select! {
        biased;
        wait_status = run.wait_for_command() => {
            return Ok(Report::Exited { wait_status, is_idle: !run.reap() });
        }
        request = client.read_u8() => request.is_ok(),
    };
    if is_graceful {
        tokio::select! {
            () = run.terminate() => {}
            () = sleep(GRACE_PERIOD) => {}
            _ = client.read_u8() => {}
        }
    }
    run.kill().await;
    Ok(Report::Terminated)
}

/// Returns whether the client has already ended the run, for example at a query's deadline.
fn has_given_up(client: &BufReader<UnixStream>) -> bool {
    !client.buffer().is_empty() || rustix::io::read(client.get_ref(), &mut [0_u8][..]).is_ok()
}

/// Passes a request to stop on to the client, so that a script can end it with `kill $PPID`.
fn forward_signals(client: u32) -> io::Result<()> {
    let stop = stop_signal().map_err(|failure| io::Error::other(failure.text))?;
    tokio::spawn(async move {
        stop.await;
        if let Some(parent) = getppid().filter(|id| id.as_raw_nonzero().get() as u32 == client) {
            _ = kill_process(parent, Signal::TERM);
        }
    });
    Ok(())
}

fn spawn(job: &Job, output: Option<OwnedFd>) -> io::Result<Child> {
    let start = |command: &mut Command| {
        if let Some(output) = &output {
            command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        }
        command.envs(job.environment.iter().cloned());
        command.args(&job.arguments).stdin(Stdio::piped()).process_group(0).spawn()
    };
    match start(&mut Command::new(&job.program)) {
        Err(error) if error.raw_os_error() == Some(Errno::NOEXEC.raw_os_error()) => {
            // The shell reads such a file itself. The arguments remain data.
            start(Command::new(SHELL).args(["-c", r#"exec "$0" "$@""#]).arg(&job.program))
        }
        spawned => spawned,
    }
}

/// The command and its descendants.
struct Run {
    /// The id of the command, and of its process group.
    group: Pid,
    wait_status: Option<i32>,
    exits: unix::Signal,
}

impl Run {
    fn start(job: &Job, input: Vec<u8>, output: Option<OwnedFd>) -> io::Result<Run> {
        let exits = unix::signal(SignalKind::child())?;
        let mut child = spawn(job, output)?;
        if let Some(stdin) = child.stdin.take() {
            // A command need not read its input.
            tokio::spawn(async move { ChildStdin::from_std(stdin)?.write_all(&input).await });
        }
        Ok(Run { group: Pid::from_child(&child), wait_status: None, exits })
    }

    /// Reaps the processes that have exited, and returns whether others remain.
    fn reap(&mut self) -> bool {
        let has_children = reaper::reap(|child, status| {
            if child == self.group {
                self.wait_status = Some(status.as_raw());
            }
        });
        has_children || test_kill_process_group(self.group).is_ok()
    }

    async fn wait_for_command(&mut self) -> i32 {
        loop {
            if let Some(status) = self.wait_status {
                return status;
            }
            self.exits.recv().await;
            self.reap();
        }
    }

    /// Sends SIGTERM to all processes, and waits for them.
    async fn terminate(&mut self) {
        // A process that is stopped, for example because it read from the terminal, handles the
        // signal only when it continues.
        descendants::signal(self.group, &[Signal::TERM, Signal::CONT]);
        while self.reap() {
            _ = timeout(POLL_INTERVAL, self.exits.recv()).await;
        }
    }

    async fn kill(&mut self) {
        let mut deadline = None;
        // A process outside the group may fork after it was found.
        while self.reap() {
            descendants::signal(self.group, &[Signal::KILL]);
            if Instant::now() >= *deadline.get_or_insert(Instant::now() + KILL_PERIOD) {
                break;
            }
            _ = timeout(POLL_INTERVAL, self.exits.recv()).await;
        }
        // The next run must not overlap with the command, even if that cannot be killed.
        if self.wait_status.is_none() {
            _ = kill_process(self.group, Signal::KILL);
            self.wait_for_command().await;
        }
    }
}

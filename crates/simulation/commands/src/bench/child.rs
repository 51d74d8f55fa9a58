//! Child processes and their files. Both are removed on drop, so also after an error or a signal.

use super::client::ApiClient;
use anyhow::{Context, Result, bail};
use bruit_terminal::signals::signal;
use rustix::process::{Pid, Signal, kill_process};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use tempfile::TempDir;
use tokio::signal::unix::SignalKind;

/// The ports for child processes. They are below the range from which the kernel picks, so no
/// connection takes one.
const PORTS: Range<u32> = 24_000..32_000;

/// Runs `work` on a new runtime. A signal that would end the process cancels it instead, which
/// drops its children.
pub(super) fn interruptible<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    crate::runtime()?.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
            outcome = work => return outcome,
        }
        bail!("the benchmark was interrupted")
    })
}

/// Looks for a program on the `PATH`, and in the directories that only root's `PATH` includes.
pub(super) fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    folders.map(|folder| folder.join(name)).find(|program| program.is_file())
}

/// Returns a loopback address whose port is free for TCP and UDP, and was not returned recently.
pub(super) fn free_address() -> Result<SocketAddr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Processes with similar ids start far apart.
    let first = std::process::id().wrapping_mul(3_079) % PORTS.len() as u32;
    let next =
        |_| PORTS.start + (first + NEXT.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32;
    let mut addresses =
        PORTS.map(next).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port as u16)));
    addresses
        .find(|at| TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok())
        .context("no loopback port is free")
}

/// A temporary directory for the files of child processes. Drop them before it.
pub(super) struct Workspace(TempDir);

impl Workspace {
    pub(super) fn new() -> Result<Workspace> {
        // Keep the name short: a Unix socket path is limited to 107 bytes.
        Ok(Workspace(tempfile::tempdir().context("cannot create a temporary directory")?))
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns a command that runs `program` in this directory, without the variables that could
    /// configure it.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        let is_setting = |name: &str| {
            ["BRUIT_", "SERF_", "ETCD_", "CONSUL_"].iter().any(|prefix| name.starts_with(prefix))
        };
        for (variable, _) in
            std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy()))
        {
            command.env_remove(variable);
        }
        command.current_dir(self.path()).stdin(Stdio::null());
        command
    }

    /// Returns a command that runs the current executable.
    pub(super) fn bruit(&self) -> Result<Command> {
        Ok(self.command(&std::env::current_exe().context("cannot locate the current executable")?))
    }

    /// Returns a command that runs the agent `name`.
    pub(super) fn agent(&self, name: &str) -> Result<Command> {
        let mut command = self.bruit()?;
        command.args(["agent", "--node", name]).env("XDG_RUNTIME_DIR", self.path());
        Ok(command)
    }

    /// Like [`agent`](Workspace::agent), with a data directory and this workspace's cluster key.
    pub(super) fn production_agent(
        &self,
        name: &str,
        bind: SocketAddr,
        seed: Option<SocketAddr>,
    ) -> Result<Command> {
        let key_file = self.key_file();
        if !key_file.exists() {
            crate::files::create_secret(
                &key_file,
                bruit::KeyRing::generate(random()?).print().as_bytes(),
            )?;
        }
        let mut command = self.agent(name)?;
        command
            .args(["--bind", &bind.to_string(), "--data-dir", name])
            .arg("--key-file")
            .arg(key_file);
        command.args(seed.map(|seed| format!("--join={seed}")));
        Ok(command)
    }

    /// Returns the path of the cluster key, which exists once an agent has been started with it.
    pub(super) fn key_file(&self) -> PathBuf {
        self.path().join("cluster.key")
    }

    /// Returns the control socket of the agent `name`.
    pub(super) fn socket(&self, name: &str) -> PathBuf {
        bruit_daemon::socket_path::socket(&self.path().join("bruit"), name)
    }

    /// Connects to the API of the agent `name`.
    pub(super) async fn api(&self, name: &str) -> Result<ApiClient> {
        ApiClient::connect(&self.socket(name)).await
    }
}

pub(super) fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).context("cannot get entropy from the operating system")?;
    Ok(bytes)
}

/// A child process, which is killed on drop.
pub(super) struct Child(std::process::Child);

impl Child {
    pub(super) fn start(command: &mut Command) -> Result<Child> {
        Ok(Child(
            command
                .spawn()
                .with_context(|| format!("cannot start {}", command.get_program().display()))?,
        ))
    }

    pub(super) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Returns the exit status if the process has ended.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

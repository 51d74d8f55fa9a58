use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// An agent that runs as a child process of the current binary, with a private runtime directory. Dropping it removes both.
pub(super) struct Child {
    process: std::process::Child,
    folder: PathBuf,
    socket: PathBuf,
}

impl Child {
    pub(super) fn start(name: &str, seed: &str) -> Result<Child> {
        // Keep this short: a Unix socket path is limited to 107 bytes.
        let folder = std::env::temp_dir().join(format!("bruit-bench-{}", std::process::id()));
        std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let mut command = Command::new(std::env::current_exe().context("cannot locate the current executable")?);
        command.args(["agent", "--node", name, "--bind", "127.0.0.1:0", "--join", seed, "--log", "warn"]);
        for (variable, _) in std::env::vars_os().filter(|x| x.0.to_string_lossy().starts_with("BRUIT_")) {
            command.env_remove(variable);
        }
        let process = command.env("XDG_RUNTIME_DIR", &folder).stdin(Stdio::null()).spawn().context("cannot start an agent")?;
        let socket = bruit_daemon::socket_path::socket(&folder.join("bruit"), name);
        Ok(Child { process, folder, socket })
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

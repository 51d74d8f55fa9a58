//! The agent's Unix sockets, which are accessible to their owner and group.

use anyhow::{Context, Result, bail};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};
use tracing::warn;

const LOG: &str = "bruit::agent::control";

/// The words with which errors describe a socket.
pub(crate) struct Kind {
    name: &'static str,
    /// The setting that chooses its directory.
    directory_setting: &'static str,
    /// Who is using its path, and the remedy for that.
    holder: &'static str,
    remedy: &'static str,
}

pub(crate) const CONTROL_SOCKET: Kind = Kind {
    name: "control socket",
    directory_setting: "XDG_RUNTIME_DIR",
    holder: "an agent with this name",
    remedy: "choose another name with --node",
};
pub(crate) const HANDLER_SOCKET: Kind = Kind {
    name: "handler socket",
    directory_setting: "handler_socket",
    holder: "another server",
    remedy: "give each agent its own handler_socket",
};

/// The file of a bound socket. It is removed when this is dropped.
pub(crate) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            warn!(target: LOG, %error, socket = %self.0.display(), "cannot remove the socket");
        }
    }
}

/// Binds `socket`, replacing a stale socket file left by a process that has exited.
pub(crate) async fn bind(socket: &Path, kind: &Kind) -> Result<(UnixListener, SocketFile)> {
    let Kind { name, directory_setting, holder, remedy } = kind;
    let dir = socket.parent().unwrap_or_else(|| Path::new("."));
    let path = socket.display();
    let size = socket.as_os_str().len();
    let limit = crate::socket_path::MAX_PATH;
    if size > limit {
        bail!(
            "the {name} path {path} is {size} bytes long, but the limit is {limit}: set \
             {directory_setting} to a shorter path"
        );
    }
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o750).create(dir);
    created.with_context(|| {
        format!("cannot create {}: set {directory_setting} to a writable directory", dir.display())
    })?;
    // The user's primary group may be one that all users share.
    if crate::socket_path::home().is_some_and(|home| home == dir) {
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700))
            .with_context(|| format!("cannot set the mode of {}", dir.display()))?;
    }
    if is_other_file(socket) {
        bail!("the {name} path {path} exists, and is not a socket");
    }
    match UnixStream::connect(socket).await {
        Ok(_) => bail!("{holder} is already running at {path}: {remedy}"),
        Err(e) if e.kind() == ErrorKind::ConnectionRefused => {
            warn!(target: LOG, socket = %path, "replacing a stale {name}");
            std::fs::remove_file(socket).with_context(|| format!("cannot remove {path}"))?;
        }
        Err(e) if [ErrorKind::PermissionDenied, ErrorKind::WouldBlock].contains(&e.kind()) => {
            bail!(
                "the {name} {path} belongs to another user's agent or an unresponsive one: {e}; \
                 {remedy}"
            )
        }
        Err(_) => {}
    }
    let listener = UnixListener::bind(socket).with_context(|| format!("cannot bind {path}"))?;
    let file = SocketFile(socket.into());
    std::fs::set_permissions(socket, std::fs::Permissions::from_mode(0o660))
        .with_context(|| format!("cannot set the mode of {path}"))?;
    Ok((listener, file))
}

/// Returns whether something other than a socket has this path. Such a file is never replaced.
pub(crate) fn is_other_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| !found.file_type().is_socket())
}

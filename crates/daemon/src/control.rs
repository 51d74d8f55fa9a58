//! The control socket: a Unix socket that is accessible to its owner and group.

use anyhow::{Context, Result, bail};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use tokio::net::{UnixListener, UnixStream};
use tracing::warn;

/// Binds `socket`, replacing a stale socket file left by a process that has exited.
pub(super) async fn bind(socket: &Path) -> Result<UnixListener> {
    let dir = socket.parent().unwrap_or_else(|| Path::new("."));
    let size = socket.as_os_str().len();
    let limit = crate::socket_path::MAX_PATH;
    if size > limit {
        bail!(
            "the control socket path {} is {size} bytes long, but the limit is {limit}: set XDG_RUNTIME_DIR to a shorter path",
            socket.display()
        );
    }
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o750).create(dir);
    created.with_context(|| format!("cannot create {}: set XDG_RUNTIME_DIR to a writable directory", dir.display()))?;
    match UnixStream::connect(socket).await {
        Ok(_) => bail!("an agent with this name is already running at {}: choose another name with --node", socket.display()),
        Err(e) if e.kind() == ErrorKind::ConnectionRefused => {
            warn!(target: "bruit::agent::control", socket = %socket.display(), "replacing a stale control socket");
            std::fs::remove_file(socket).with_context(|| format!("cannot remove {}", socket.display()))?;
        }
        Err(e) if [ErrorKind::PermissionDenied, ErrorKind::WouldBlock].contains(&e.kind()) => {
            bail!(
                "the control socket {} belongs to another user's agent or an unresponsive one: {e}; choose another name \
                 with --node",
                socket.display()
            )
        }
        Err(_) => {}
    }
    let listener = UnixListener::bind(socket).with_context(|| format!("cannot bind {}", socket.display()))?;
    std::fs::set_permissions(socket, std::fs::Permissions::from_mode(0o660))
        .with_context(|| format!("cannot set the mode of {}", socket.display()))?;
    Ok(listener)
}

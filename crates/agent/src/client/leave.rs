//! Waits for an agent that has left to exit, so that the next command can start another one in its
//! place.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// An agent gives its disk 2 s and its connections 1 s. The rest allows for a slow machine.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The control socket of a running agent, which removes it as its last action.
pub(super) struct ControlSocket {
    path: String,
    inode: u64,
}

impl ControlSocket {
    /// Returns `None` if the endpoint is a network address.
    pub(super) fn at(endpoint: &str) -> Option<ControlSocket> {
        let metadata =
            std::fs::metadata(endpoint).ok().filter(|metadata| metadata.file_type().is_socket())?;
        Some(ControlSocket { path: endpoint.into(), inode: metadata.ino() })
    }

    pub(super) async fn wait_for_removal(&self) {
        let removed = async {
            while ControlSocket::at(&self.path).is_some_and(|current| current.inode == self.inode) {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(EXIT_TIMEOUT, removed).await.is_err() {
            eprintln!(
                "bruit: warning: the agent has left, but its control socket {} still exists",
                self.path
            );
        }
    }
}

//! `bruit leave`.

use super::http::Socket;
use super::{Failure, Request, print};
use crate::cli::Output;
use crate::output;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// An agent gives its disk 2 s and its connections 1 s. The rest allows for a slow machine.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes the agent leave, and waits for it to exit, so that the next command can start another one
/// in its place.
pub(super) async fn run(
    socket: Socket,
    leave: &Request,
    format: Output,
) -> Result<ExitCode, Failure> {
    let control = ControlSocket::at(socket.endpoint());
    let mut connection = socket.into_checked_connection().await?;
    if format == Output::Text {
        let info = connection.request(&Request::get("/v1/info")).await?;
        print::left(info.value["name"].as_str(), &connection.request(leave).await?.decode()?);
    } else {
        output::json(&connection.request(leave).await?.into_body()?);
    }
    drop(connection);
    if let Some(control) = control {
        control.wait_for_removal().await;
    }
    Ok(ExitCode::SUCCESS)
}

/// The control socket of a running agent, which removes it as its last action.
struct ControlSocket {
    path: String,
    inode: u64,
}

impl ControlSocket {
    /// Returns `None` if the endpoint is a network address.
    fn at(endpoint: &str) -> Option<ControlSocket> {
        let metadata =
            std::fs::metadata(endpoint).ok().filter(|metadata| metadata.file_type().is_socket())?;
        Some(ControlSocket { path: endpoint.into(), inode: metadata.ino() })
    }

    async fn wait_for_removal(&self) {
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

//! Finds the agent and connects to it.
//!
//! A socket directory that the user cannot read may still contain an agent, so it is reported as
//! denied, not as empty.

use super::credentials::Credentials;
use super::http::{Authorization, LIVENESS_TIMEOUT, Socket, with_timeout};
use super::{Failure, proxy};
use crate::exit;
use bruit_daemon::socket_path;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream, lookup_host};

/// The remedy that is appended to permission errors.
const PERMISSION_REMEDY: &str =
    "run this as the agent's user, as a member of the group that owns it, or with sudo";
/// The remedy if no agent is running.
const START_REMEDY: &str =
    "start one with `bruit agent`, or see `systemctl status bruit` if it should run as a service";
/// The timeout of a connection to another cluster, and of its handshake. Its link may be congested.
const OTHER_CLUSTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the agent with the given name, socket path, address or URL, or with `None` to the
/// only running agent. The user's own agents take precedence over system-wide ones.
pub(super) async fn agent(which: Option<&str>) -> Result<Socket, Failure> {
    match which {
        Some(url) if url.contains("://") => {
            match parse_url(url)
                .map_err(|why| Failure::new(exit::USAGE, format!("--agent {url}: {why}")))?
            {
                Target::Tcp(address) => connect_tcp(&address).await,
                Target::Tls(address) => {
                    let stream = open_tcp(&address, LIVENESS_TIMEOUT);
                    connect_tls(&address, stream, Credentials::own(), LIVENESS_TIMEOUT).await
                }
                Target::Unix(path) => connect(path).await,
            }
        }
        Some(path) if path.contains('/') => connect(Path::new(path)).await,
        Some(name) => match socket_named(name) {
            Ok(Some(path)) => connect(&path).await,
            // No local agent has this name, but it has the form of an address.
            _ if is_address(name) => connect_tcp(name).await,
            Ok(None) => Err(Failure::new(
                exit::UNREACHABLE,
                format!("no agent named {name:?} is running; {}", describe_running().await),
            )),
            Err(denied) => Err(denied),
        },
        None => only_agent().await,
    }
}

/// Connects to an agent of another cluster. Plaintext stays on this host, also without a token.
pub(super) async fn other_cluster(
    url: &str,
    credentials: &'static Credentials,
) -> Result<Socket, Failure> {
    match parse_url(url).map_err(|why| Failure::new(exit::USAGE, why))? {
        Target::Tls(address) => {
            let stream = async {
                match proxy::tunnel(&address, OTHER_CLUSTER_TIMEOUT).await {
                    Some(tunnel) => tunnel.inspect(|stream| _ = bruit_http::tune(stream)),
                    None => open_tcp(&address, OTHER_CLUSTER_TIMEOUT).await,
                }
            };
            connect_tls(&address, stream, credentials, OTHER_CLUSTER_TIMEOUT).await
        }
        Target::Unix(path) => connect(path).await,
        Target::Tcp(address) => {
            let stream = open_tcp(&address, OTHER_CLUSTER_TIMEOUT).await?;
            if !is_loopback(&address, &stream)? {
                let text = format!("plaintext is refused beyond loopback: use https://{address}");
                return Err(Failure::new(exit::USAGE, text));
            }
            let authorization = Authorization::of(credentials)?;
            Ok(Socket::new(&address, &address, stream).with_authorization(authorization))
        }
    }
}

/// Checks the form of a URL for [`other_cluster`].
pub(super) fn check_url(url: &str) -> Result<(), Failure> {
    parse_url(url).map(drop).map_err(|why| Failure::new(exit::USAGE, format!("{url}: {why}")))
}

/// The endpoint that a URL refers to.
#[derive(Debug, PartialEq, Eq)]
enum Target<'a> {
    /// `host:port`.
    Tcp(String),
    /// `host:port`, with TLS.
    Tls(String),
    Unix(&'a Path),
}

fn parse_url(url: &str) -> Result<Target<'_>, &'static str> {
    const EXPECTED: &str = "expected http://HOST:PORT or https://HOST:PORT without a user, path \
                            or query, or unix://PATH";
    let (scheme, rest) = url.split_once("://").ok_or(EXPECTED)?;
    let authority = rest.trim_end_matches('/');
    let address = |default_port: u16| match authority {
        _ if authority.is_empty() || authority.contains(['/', '?', '#', '@']) => Err(EXPECTED),
        _ if is_address(authority) => Ok(authority.to_owned()),
        _ if !authority.contains(':') || authority.ends_with(']') => {
            Ok(format!("{authority}:{default_port}"))
        }
        _ => Err(EXPECTED),
    };
    match scheme.to_ascii_lowercase().as_str() {
        "unix" if !rest.is_empty() => Ok(Target::Unix(Path::new(rest))),
        "http" => address(80).map(Target::Tcp),
        "https" => address(443).map(Target::Tls),
        _ => Err(EXPECTED),
    }
}

fn socket_named(name: &str) -> Result<Option<PathBuf>, Failure> {
    let mut denied = None;
    for folder in socket_path::folders() {
        let path = socket_path::socket(&folder, name);
        match path.try_exists() {
            Ok(true) => return Ok(Some(path)),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                denied = denied.or(Some(unreadable_directory(&folder, &error)))
            }
            Ok(false) | Err(_) => {}
        }
    }
    denied.map_or(Ok(None), Err)
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

async fn only_agent() -> Result<Socket, Failure> {
    let mut denied = None;
    for folder in socket_path::folders() {
        let mut found = match live_sockets(&folder).await {
            Ok(found) => found,
            Err(error) => {
                denied = denied.or(Some(unreadable_directory(&folder, &error)));
                continue;
            }
        };
        match found.len() {
            0 => {}
            1 => return connect(&found.remove(0).1).await,
            _ => {
                let text = format!(
                    "several agents are running, so choose one with --agent; {}",
                    describe_running().await
                );
                return Err(Failure::new(exit::USAGE, text));
            }
        }
    }
    let none = || Failure::new(exit::UNREACHABLE, format!("no agent is running: {START_REMEDY}"));
    Err(denied.unwrap_or_else(none))
}

async fn describe_running() -> String {
    let mut names = Vec::new();
    for folder in socket_path::folders() {
        names.extend(live_sockets(&folder).await.unwrap_or_default().into_iter().map(|x| x.0));
    }
    if names.is_empty() {
        START_REMEDY.into()
    } else {
        format!("running agents: {}", names.join(", "))
    }
}

/// Returns the sockets in `folder` that may have a listener: those that accept a connection, deny
/// access, or have a full backlog.
async fn live_sockets(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for (name, path) in socket_path::sockets(folder)? {
        let connected = UnixStream::connect(&path).await;
        if connected.is_ok()
            || connected.is_err_and(|e| {
                [ErrorKind::PermissionDenied, ErrorKind::WouldBlock].contains(&e.kind())
            })
        {
            found.push((name, path));
        }
    }
    Ok(found)
}

async fn connect(path: &Path) -> Result<Socket, Failure> {
    let endpoint = path.display().to_string();
    UnixStream::connect(path)
        .await
        .map(|stream| Socket::new(&endpoint, "localhost", stream))
        .map_err(|e| connect_failure(&endpoint, &e))
}

async fn connect_tcp(address: &str) -> Result<Socket, Failure> {
    let authorization = Authorization::of(Credentials::own())?;
    let stream = open_tcp(address, LIVENESS_TIMEOUT).await?;
    if authorization.is_some() && !is_loopback(address, &stream)? {
        let text = format!(
            "refusing to send the token to {address} without TLS: use --agent https://{address}, \
             or unset the token"
        );
        return Err(Failure::permanent(exit::DENIED, text));
    }
    Ok(Socket::new(address, address, stream).with_authorization(authorization))
}

/// A name may resolve to any address, so the connection itself is checked.
fn is_loopback(address: &str, stream: &TcpStream) -> Result<bool, Failure> {
    let peer = stream.peer_addr().map_err(|e| connect_failure(address, &e))?;
    Ok(peer.ip().to_canonical().is_loopback())
}

async fn connect_tls(
    address: &str,
    stream: impl Future<Output = Result<TcpStream, Failure>>,
    credentials: &'static Credentials,
    limit: Duration,
) -> Result<Socket, Failure> {
    let authorization = Authorization::of(credentials)?;
    let endpoint = format!("https://{address}");
    let stream = stream.await?;
    // Otherwise the first request would wait for the delayed ACK of the handshake.
    stream.set_nodelay(true).map_err(|e| connect_failure(address, &e))?;
    let socket = Socket::new(&endpoint, address, stream).with_authorization(authorization);
    with_timeout(limit, &endpoint, "the request was not sent", socket.into_tls(credentials)).await
}

/// Connects to the first address of a name that answers.
async fn open_tcp(address: &str, limit: Duration) -> Result<TcpStream, Failure> {
    let stream = async {
        let failure = |error| connect_failure(address, &error);
        let addresses = Vec::from_iter(lookup_host(address).await.map_err(failure)?);
        bruit_http::connect_any(&addresses, limit).await.map_err(failure)
    };
    let stream = with_timeout(limit, address, "the request was not sent", stream).await?;
    let _ = bruit_http::tune(&stream);
    Ok(stream)
}

/// Returns the failure for a socket directory that cannot be read.
fn unreadable_directory(folder: &Path, error: &io::Error) -> Failure {
    let folder = folder.display();
    Failure::new(
        exit::DENIED,
        format!("cannot look for agents in {folder}: {error}; {PERMISSION_REMEDY}"),
    )
}

fn connect_failure(endpoint: &str, error: &io::Error) -> Failure {
    match error.kind() {
        ErrorKind::PermissionDenied => Failure::new(
            exit::DENIED,
            format!("cannot reach the agent at {endpoint}: {error}; {PERMISSION_REMEDY}"),
        ),
        // The listener's backlog is full.
        ErrorKind::WouldBlock => Failure::new(
            exit::TIMEOUT,
            format!("the agent at {endpoint} is not responding; the request was not sent"),
        ),
        _ => Failure::new(
            exit::UNREACHABLE,
            format!("cannot reach the agent at {endpoint}: {error}"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_an_address_or_a_socket() {
        for (url, address) in [
            ("http://a:1", "a:1"),
            ("HTTP://[::1]:2/", "[::1]:2"),
            ("http://a", "a:80"),
            ("http://[::1]", "[::1]:80"),
        ] {
            assert_eq!(parse_url(url), Ok(Target::Tcp(address.into())));
        }
        assert_eq!(parse_url("https://a"), Ok(Target::Tls("a:443".into())));
        assert_eq!(parse_url("unix:///run/a.sock"), Ok(Target::Unix(Path::new("/run/a.sock"))));
        for url in [
            "https://",
            "http://",
            "http://a:x",
            "http://a:1/v1",
            "http://u@a:1",
            "ftp://a:1",
            "unix://",
        ] {
            assert!(parse_url(url).is_err(), "{url}");
        }
    }
}

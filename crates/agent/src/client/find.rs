//! Which agent is meant. Where this user may not look somebody may run all the same.

use super::Failure;
use super::http::{ALIVE, Socket, within};
use bruit_daemon::socket_path;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use tokio::net::{TcpStream, UnixStream};

/// What helps against a want of permission.
const REMEDY: &str = "run this as the agent's user, as a member of the group that owns it, or with sudo";

/// The agent of this name or at this path; of none given, the only one that runs. One's own come before the machine's.
pub(super) async fn agent(which: Option<&str>) -> Result<Socket, Failure> {
    match which {
        Some(url) if url.contains("://") => {
            match parse_url(url).map_err(|why| Failure::new(Failure::USAGE, format!("--agent {url}: {why}")))? {
                Target::Tcp(address) => at(&address).await,
                Target::Unix(path) => connect(path).await,
            }
        }
        Some(path) if path.contains('/') => connect(Path::new(path)).await,
        Some(name) => match named(name) {
            Ok(Some(path)) => connect(&path).await,
            // No name of an agent that runs here, but it reads as the address of one.
            _ if is_address(name) => at(name).await,
            Ok(None) => {
                Err(Failure::new(Failure::UNREACHABLE, format!("no agent called {name:?} runs here; {}", running().await)))
            }
            Err(denied) => Err(denied),
        },
        None => only().await,
    }
}

/// Where a URL leads.
#[derive(Debug, PartialEq, Eq)]
enum Target<'a> {
    /// `host:port`.
    Tcp(String),
    Unix(&'a Path),
}

fn parse_url(url: &str) -> Result<Target<'_>, &'static str> {
    const EXPECTED: &str = "expected http://HOST:PORT without a user, path or query, or unix://PATH";
    let (scheme, rest) = url.split_once("://").ok_or(EXPECTED)?;
    let authority = rest.trim_end_matches('/');
    match scheme.to_ascii_lowercase().as_str() {
        "unix" if !rest.is_empty() => Ok(Target::Unix(Path::new(rest))),
        "https" => Err("an agent does not serve TLS: use http://HOST:PORT"),
        "http" if authority.is_empty() || authority.contains(['/', '?', '#', '@']) => Err(EXPECTED),
        "http" if is_address(authority) => Ok(Target::Tcp(authority.into())),
        "http" if !authority.contains(':') || authority.ends_with(']') => Ok(Target::Tcp(format!("{authority}:80"))),
        _ => Err(EXPECTED),
    }
}

fn named(name: &str) -> Result<Option<PathBuf>, Failure> {
    let mut denied = None;
    for folder in socket_path::folders() {
        let path = socket_path::socket(&folder, name);
        match path.try_exists() {
            Ok(true) => return Ok(Some(path)),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => denied = denied.or(Some(closed(&folder, &error))),
            Ok(false) | Err(_) => {}
        }
    }
    denied.map_or(Ok(None), Err)
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

async fn only() -> Result<Socket, Failure> {
    let mut denied = None;
    for folder in socket_path::folders() {
        let mut found = match alive(&folder).await {
            Ok(found) => found,
            Err(error) => {
                denied = denied.or(Some(closed(&folder, &error)));
                continue;
            }
        };
        match found.len() {
            0 => {}
            1 => return connect(&found.remove(0).1).await,
            _ => {
                let text = format!("several agents run here: say which with --agent; {}", running().await);
                return Err(Failure::new(Failure::USAGE, text));
            }
        }
    }
    let none = || Failure::new(Failure::UNREACHABLE, "no agent runs here: start one with `bruit agent`");
    Err(denied.unwrap_or_else(none))
}

async fn running() -> String {
    let mut names = Vec::new();
    for folder in socket_path::folders() {
        names.extend(alive(&folder).await.unwrap_or_default().into_iter().map(|x| x.0));
    }
    if names.is_empty() { "none does".into() } else { format!("there are {}", names.join(", ")) }
}

/// Sockets that somebody listens at, or that we may not ask, or whose queue is full.
async fn alive(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for (name, path) in socket_path::sockets(folder)? {
        let asked = UnixStream::connect(&path).await;
        if asked.is_ok() || asked.is_err_and(|e| [ErrorKind::PermissionDenied, ErrorKind::WouldBlock].contains(&e.kind())) {
            found.push((name, path));
        }
    }
    Ok(found)
}

async fn connect(path: &Path) -> Result<Socket, Failure> {
    let place = path.display().to_string();
    UnixStream::connect(path).await.map(|stream| Socket::new(&place, "localhost", stream)).map_err(|e| failed(&place, &e))
}

async fn at(address: &str) -> Result<Socket, Failure> {
    let stream = async { TcpStream::connect(address).await.map_err(|e| failed(address, &e)) };
    let stream = within(ALIVE, address, "nothing was asked of it", stream).await?;
    Ok(Socket::new(address, address, stream))
}

/// Of a folder of sockets that cannot be looked into.
fn closed(folder: &Path, error: &io::Error) -> Failure {
    let folder = folder.display();
    Failure::new(Failure::DENIED, format!("cannot look for agents in {folder}: {error}; {REMEDY}"))
}

fn failed(place: &str, error: &io::Error) -> Failure {
    match error.kind() {
        ErrorKind::PermissionDenied => {
            Failure::new(Failure::DENIED, format!("cannot reach the agent at {place}: {error}; {REMEDY}"))
        }
        // So many wait already.
        ErrorKind::WouldBlock => {
            Failure::new(Failure::TIMEOUT, format!("the agent at {place} does not answer; nothing was asked of it"))
        }
        _ => Failure::new(Failure::UNREACHABLE, format!("cannot reach the agent at {place}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_an_address_or_a_socket() {
        for (url, address) in
            [("http://a:1", "a:1"), ("HTTP://[::1]:2/", "[::1]:2"), ("http://a", "a:80"), ("http://[::1]", "[::1]:80")]
        {
            assert_eq!(parse_url(url), Ok(Target::Tcp(address.into())));
        }
        assert_eq!(parse_url("unix:///run/a.sock"), Ok(Target::Unix(Path::new("/run/a.sock"))));
        for url in ["https://a:1", "http://", "http://a:x", "http://a:1/v1", "http://u@a:1", "ftp://a:1", "unix://"] {
            assert!(parse_url(url).is_err(), "{url}");
        }
    }
}

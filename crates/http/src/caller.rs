//! Identifies the client of a connection and authorises its requests.

use super::problem::Problem;
use axum::http::{Method, StatusCode, header, request::Parts};
use std::fmt;
use std::fs::Metadata;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use tokio::net::unix::UCred;

/// The file mode bit that grants write permission to other users.
const OTHERS_WRITE: u32 = 0o002;

/// The client at the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Caller {
    /// A local process connected to the control socket.
    Process {
        /// The user id of the process.
        user: u32,
        /// The process id, if the operating system reports it.
        pid: Option<i32>,
        /// Whether the process is allowed to use the socket.
        trusted: bool,
    },
    /// A client connected over TCP.
    Network {
        /// The client's address.
        at: SocketAddr,
        /// Whether the listener is bound to a loopback address.
        loopback: bool,
    },
}

impl Caller {
    /// Identifies a local process. It is trusted if it runs as root, as the agent's user, or in the socket's group. The
    /// socket's file mode normally enforces the same rule; this check still applies if the mode has been loosened.
    pub(super) fn process(credentials: UCred, socket: &Metadata) -> Caller {
        let trusted =
            [0, rustix::process::geteuid().as_raw()].contains(&credentials.uid()) || is_in_socket_group(&credentials, socket);
        Caller::Process { user: credentials.uid(), pid: credentials.pid(), trusted }
    }

    /// Returns whether this caller may make changes. Each request is still subject to the checks of its origin.
    pub fn may_write(&self) -> bool {
        matches!(self, Caller::Process { trusted: true, .. } | Caller::Network { loopback: true, .. })
    }

    /// Checks that this caller is allowed to make `request`.
    pub(super) fn authorize(&self, request: &Parts) -> Result<(), Problem> {
        match self {
            Caller::Process { trusted: true, .. } => Ok(()),
            Caller::Process { user, .. } => {
                let detail = format!("user {user} is not allowed to use this agent's control socket");
                Err(Problem::new(StatusCode::FORBIDDEN, "denied", detail))
            }
            Caller::Network { loopback, .. } => {
                let is_read = [Method::GET, Method::HEAD].contains(&request.method);
                if !is_read && !self.may_write() {
                    let detail = "the API is read-only on a non-loopback address; use the control socket to make changes";
                    return Err(Problem::new(StatusCode::FORBIDDEN, "read-only", detail));
                }
                // A web page from another origin must not modify this agent (CSRF), or read from it through DNS rebinding.
                if *loopback && (!has_literal_host(request) || (!is_read && is_cross_origin(request))) {
                    let detail = "the Host header must be an IP address or localhost, and cross-origin writes are not allowed";
                    return Err(Problem::new(StatusCode::FORBIDDEN, "foreign-page", detail));
                }
                Ok(())
            }
        }
    }
}

/// Returns whether the request comes from a web page that this server did not serve.
fn is_cross_origin(request: &Parts) -> bool {
    let host = request.headers.get(header::HOST).map_or(&b""[..], |host| host.as_bytes());
    let is_host = |at: &[u8]| at.eq_ignore_ascii_case(host);
    request.headers.get(header::ORIGIN).is_some_and(|origin| !origin.as_bytes().strip_prefix(b"http://").is_some_and(is_host))
}

/// Returns whether the `Host` header is an IP address or `localhost`, neither of which DNS can rebind.
fn has_literal_host(request: &Parts) -> bool {
    let host = request.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').filter(|x| !x.1.ends_with(']')).map_or(host, |x| x.0);
    name.eq_ignore_ascii_case("localhost") || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

/// Returns whether a process is in the group that owns the socket file. Peer credentials include only the primary group.
fn is_in_socket_group(credentials: &UCred, socket: &Metadata) -> bool {
    let status = credentials.pid().and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/status")).ok());
    match status {
        _ if credentials.gid() == socket.gid() => true,
        Some(status) => {
            let listed = status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
            listed.split_whitespace().any(|id| id.parse() == Ok(socket.gid()))
        }
        // /proc is hidden (proc(5), `hidepid`). If the socket is not world-writable, the kernel has already checked the group:
        // connecting requires write permission (unix(7)).
        None => socket.mode() & OTHERS_WRITE == 0,
    }
}

impl Caller {
    /// Returns the name under which the membership history records this caller's commands.
    pub fn identity(&self) -> String {
        match self {
            Caller::Process { user, .. } => format!("user {user}"),
            Caller::Network { at, .. } => at.ip().to_string(),
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caller::Process { user, pid: Some(pid), .. } => write!(f, "user {user}, process {pid}"),
            Caller::Process { user, pid: None, .. } => write!(f, "user {user}"),
            Caller::Network { at, .. } => at.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    fn is_allowed(caller: Caller, method: &str, headers: &[(&str, &str)]) -> bool {
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        caller.authorize(&request.body(()).expect("a request").into_parts().0).is_ok()
    }

    #[test]
    fn only_loopback_listeners_accept_writes() {
        let at = "10.0.0.1:5".parse().expect("an address");
        let (remote, local) = (Caller::Network { at, loopback: false }, Caller::Network { at, loopback: true });
        let host = ("host", "127.0.0.1:8080");
        assert!(is_allowed(remote, "GET", &[("host", "web-1.example.org")]));
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            assert!(!is_allowed(remote, method, &[host]) && is_allowed(local, method, &[host]), "{method}");
        }
    }

    #[test]
    fn cross_origin_and_rebound_requests_are_rejected() {
        let local = Caller::Network { at: "127.0.0.1:5".parse().expect("an address"), loopback: true };
        for (origin, allowed) in [
            ("https://example.org", false),
            ("http://127.0.0.1:2", false),
            ("null", false),
            ("https://127.0.0.1:1", false),
            ("http://127.0.0.1:1", true),
        ] {
            assert_eq!(is_allowed(local, "POST", &[("host", "127.0.0.1:1"), ("origin", origin)]), allowed, "{origin}");
        }
        assert!(!is_allowed(local, "POST", &[("host", "rebound.example.org"), ("origin", "http://rebound.example.org")]));
        for (host, allowed) in
            [("[::1]:80", true), ("LocalHost:80", true), ("[::1]", true), ("rebound.example.org:80", false), ("", false)]
        {
            assert_eq!(is_allowed(local, "GET", &[("host", host)]), allowed, "{host}");
        }
    }

    #[test]
    fn untrusted_process_is_denied_on_the_socket() {
        assert!(!is_allowed(Caller::Process { user: 7, pid: None, trusted: false }, "GET", &[]));
        assert!(is_allowed(Caller::Process { user: 7, pid: None, trusted: true }, "POST", &[]));
    }
}

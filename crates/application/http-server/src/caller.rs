//! Identifies the client of a connection and authorises its requests.

use super::browser::{self, Connection};
use super::problem::{Problem, abridge};
use super::token::Token;
use axum::http::{StatusCode, request::Parts};
use bruit_api::access::Scope;
use bruit_api::problem::ProblemCode;
use std::fmt;
use std::fs::Metadata;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use tokio::net::unix::UCred;

/// The file mode bit that grants write permission to other users.
const OTHERS_WRITE: u32 = 0o002;

/// The client at the other end of a connection.
#[derive(Clone, Debug)]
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
    /// A local process connected to the socket for handlers.
    Handler {
        /// The user id of the process.
        user: u32,
        /// The process id, if the operating system reports it.
        pid: Option<i32>,
        /// What the socket allows.
        scopes: Arc<[Scope]>,
    },
    /// A client connected over TCP. [`AccessControl`](crate::AccessControl) turns it into one of
    /// the next two. Without that, it may do anything on loopback, and only read elsewhere.
    Network {
        /// The client's address.
        at: SocketAddr,
        /// Whether the listener is bound to a loopback address.
        loopback: bool,
        /// Whether the connection uses TLS.
        tls: bool,
    },
    /// A client without a valid token.
    Anonymous {
        /// The client's address.
        at: SocketAddr,
        /// What the listener's [policy](crate::Policy) allows it.
        scopes: &'static [Scope],
    },
    /// A client with a valid token.
    Token {
        /// The client's address.
        at: SocketAddr,
        /// The token.
        token: Arc<Token>,
    },
}

impl Caller {
    /// Identifies a local process. It is trusted if it runs as root, as the agent's user, or in the
    /// socket's group. The socket's file mode normally enforces the same rule; this check still
    /// applies if the mode has been loosened.
    pub(super) fn process(credentials: UCred, socket: &Metadata) -> Caller {
        let trusted = is_owner(credentials.uid()) || is_in_socket_group(&credentials, socket);
        Caller::Process { user: credentials.uid(), pid: credentials.pid(), trusted }
    }

    /// Returns the caller that the server has attached to a request.
    pub fn of(head: &Parts) -> Caller {
        head.extensions.get().cloned().expect("the server identifies the client of each request")
    }

    /// Returns whether this caller may make any changes. Each request is still subject to the
    /// checks of its origin and scope.
    pub fn may_write(&self) -> bool {
        match self.scopes() {
            Some(scopes) => scopes.iter().any(|scope| !Scope::Read.includes(scope)),
            None => matches!(
                self,
                Caller::Process { trusted: true, .. } | Caller::Network { loopback: true, .. }
            ),
        }
    }

    /// Returns the caller's scopes, or `None` if scopes do not apply to it.
    pub fn scopes(&self) -> Option<&[Scope]> {
        match self {
            Caller::Process { .. } | Caller::Network { .. } => None,
            Caller::Handler { scopes, .. } => Some(scopes),
            Caller::Anonymous { scopes, .. } => Some(scopes),
            Caller::Token { token, .. } => Some(&token.scopes),
        }
    }

    /// Returns whether the caller has `scope` or needs none.
    pub fn has(&self, scope: &Scope) -> bool {
        self.scopes().is_none_or(|scopes| scopes.iter().any(|held| held.includes(scope)))
    }

    /// Checks a scope that depends on the contents of a request.
    ///
    /// # Errors
    /// Returns a 403 problem that names the scope.
    pub fn require(&self, scope: &Scope) -> Result<(), Problem> {
        if self.has(scope) {
            return Ok(());
        }
        let held: Vec<String> =
            self.scopes().into_iter().flatten().map(|scope| format!("`{scope}`")).collect();
        let who = self.identity();
        let needed = scope.to_string();
        let held = held.join(", ");
        let detail = format!(
            "{who} lacks the scope `{}`; it has {}",
            abridge(&needed).escape_debug(),
            abridge(&held)
        );
        let problem =
            |detail| Problem::new(StatusCode::FORBIDDEN, ProblemCode::MissingScope, detail);
        Err(match self {
            Caller::Handler { .. } => problem(
                detail + " on the socket for handlers, from the agent's setting `handler_scopes`",
            ),
            _ => problem(detail).with_challenge("insufficient_scope", Some(&needed)),
        })
    }

    /// Checks that the caller may be given the cluster's key. A local process may only if it could
    /// read the agent's files.
    ///
    /// # Errors
    /// Returns a 403 problem.
    pub fn require_secrets(&self) -> Result<(), Problem> {
        match self {
            Caller::Process { user, .. } | Caller::Handler { user, .. } if !is_owner(*user) => {
                let detail = format!(
                    "user {user} may not obtain a key: run this as the agent's user, or with sudo"
                );
                Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::Denied, detail))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the caller may write the key `key`, or all keys that start with it.
    ///
    /// # Errors
    /// Returns a 403 problem that names the scope.
    pub fn require_key(&self, key: &str) -> Result<(), Problem> {
        self.require(&Scope::WriteKv(key.into()))
    }

    /// Checks that the caller may read the key `key`, or all keys that start with it.
    ///
    /// # Errors
    /// Returns a 403 problem that names the scope.
    pub fn require_readable(&self, key: &str) -> Result<(), Problem> {
        self.require(&Scope::ReadKv(key.into()))
    }

    /// Checks what the connection alone decides about `request`.
    pub(super) fn authorize(&self, request: &Parts) -> Result<(), Problem> {
        match *self {
            Caller::Process { trusted: false, user, .. } => {
                let detail =
                    format!("user {user} is not allowed to use this agent's control socket");
                Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::Denied, detail))
            }
            Caller::Network { loopback: true, tls, .. } => {
                browser::check_without_token(request, Connection { loopback: true, tls }, None)
            }
            Caller::Network { .. } if !request.method.is_safe() => {
                let detail = "the API is read-only on a non-loopback address";
                Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::ReadOnly, detail))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether a user is root or the one that runs this process.
fn is_owner(user: u32) -> bool {
    [0, rustix::process::geteuid().as_raw()].contains(&user)
}

/// Returns whether a process is in the group that owns the socket file. Peer credentials include
/// only the primary group.
fn is_in_socket_group(credentials: &UCred, socket: &Metadata) -> bool {
    let status = credentials
        .pid()
        .and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/status")).ok());
    match status {
        _ if credentials.gid() == socket.gid() => true,
        Some(status) => {
            let listed =
                status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
            listed.split_whitespace().any(|id| id.parse() == Ok(socket.gid()))
        }
        // /proc is hidden (proc(5), `hidepid`). If the socket is not world-writable, the kernel has
        // already checked the group: connecting requires write permission (unix(7)).
        None => socket.mode() & OTHERS_WRITE == 0,
    }
}

impl Caller {
    /// Returns the name under which the membership history records this caller's commands.
    pub fn identity(&self) -> String {
        match self {
            Caller::Process { user, .. } | Caller::Handler { user, .. } => format!("user {user}"),
            Caller::Network { at, .. } | Caller::Anonymous { at, .. } => at.ip().to_string(),
            Caller::Token { token, .. } => format!("token {}", token.name),
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caller::Process { user, pid, .. } | Caller::Handler { user, pid, .. } => {
                write!(f, "user {user}")?;
                pid.map_or(Ok(()), |pid| write!(f, ", process {pid}"))
            }
            Caller::Network { at, .. } | Caller::Anonymous { at, .. } => at.fmt(f),
            Caller::Token { at, token } => write!(f, "token {}, {at}", token.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    fn is_allowed(caller: &Caller, method: &str, headers: &[(&str, &str)]) -> bool {
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        caller.authorize(&request.body(()).expect("a request").into_parts().0).is_ok()
    }

    #[test]
    fn only_loopback_listeners_accept_writes() {
        let at = "10.0.0.1:5".parse().expect("an address");
        let (remote, local) = (
            &Caller::Network { at, loopback: false, tls: false },
            &Caller::Network { at, loopback: true, tls: false },
        );
        let host = ("host", "127.0.0.1:8080");
        assert!(is_allowed(remote, "GET", &[("host", "web-1.example.org")]));
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            assert!(
                !is_allowed(remote, method, &[host]) && is_allowed(local, method, &[host]),
                "{method}"
            );
        }
    }

    #[test]
    fn cross_origin_and_rebound_requests_are_rejected() {
        let local = &Caller::Network {
            at: "127.0.0.1:5".parse().expect("an address"),
            loopback: true,
            tls: false,
        };
        for (origin, allowed) in [
            ("https://example.org", false),
            ("http://127.0.0.1:2", false),
            ("null", false),
            ("https://127.0.0.1:1", false),
            ("http://127.0.0.1:1", true),
        ] {
            assert_eq!(
                is_allowed(local, "POST", &[("host", "127.0.0.1:1"), ("origin", origin)]),
                allowed,
                "{origin}"
            );
        }
        assert!(!is_allowed(
            local,
            "POST",
            &[("host", "rebound.example.org"), ("origin", "http://rebound.example.org")]
        ));
        for (host, allowed) in [
            ("[::1]:80", true),
            ("LocalHost:80", true),
            ("[::1]", true),
            ("rebound.example.org:80", false),
            ("", true),
        ] {
            assert_eq!(is_allowed(local, "GET", &[("host", host)]), allowed, "{host}");
        }
    }

    #[test]
    fn untrusted_process_is_denied_on_the_socket() {
        assert!(!is_allowed(&Caller::Process { user: 7, pid: None, trusted: false }, "GET", &[]));
        assert!(is_allowed(&Caller::Process { user: 7, pid: None, trusted: true }, "POST", &[]));
    }
}

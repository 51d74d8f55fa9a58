//! Keeps web pages of other origins from changing a server (CSRF), and from reading it through DNS
//! rebinding.

use super::problem::{Problem, abridge};
use axum::http::{StatusCode, header, request::Parts};
use bruit_api::problem::ProblemCode;
use std::net::IpAddr;

const HTTP: &str = "http://";
const HTTPS: &str = "https://";

/// The paths that monitoring and load balancers request under any name. They reveal no stored data.
const ANY_HOST: [&str; 4] = ["/livez", "/readyz", "/metrics", "/v1/status/leader"];

/// How a client without a token has reached the server.
#[derive(Clone, Copy)]
pub(super) struct Connection {
    /// Whether the listener is bound to a loopback address.
    pub(super) loopback: bool,
    pub(super) tls: bool,
}

/// Checks a request without a token. `names` are the listed host names, if the server has a list.
pub(super) fn check_without_token(
    request: &Parts,
    Connection { loopback, tls }: Connection,
    names: Option<&[String]>,
) -> Result<(), Problem> {
    let host = host_name(request);
    // A browser always sends the header, and refuses a certificate for another name.
    if let Some(host) = host
        && !tls
        && !ANY_HOST.contains(&request.uri.path())
    {
        check_host(host, names)?;
    }
    // Someone else may serve a page under a listed name, so that counts as foreign too.
    let is_own = loopback && host.is_some_and(is_literal);
    check_origin(request, is_own.then_some(if tls { HTTPS } else { HTTP }).as_slice())
}

/// Checks a request with a token. A rebound page has none, so any host name will do. A local proxy
/// may have terminated TLS.
pub(super) fn check_with_token(request: &Parts) -> Result<(), Problem> {
    check_origin(request, &[HTTP, HTTPS])
}

fn check_host(host: &str, names: Option<&[String]>) -> Result<(), Problem> {
    let name = host.strip_suffix('.').unwrap_or(host);
    if is_literal(host) || names.into_iter().flatten().any(|it| it.eq_ignore_ascii_case(name)) {
        return Ok(());
    }
    let detail = match names {
        None => "the Host header must be an IP address or localhost".into(),
        Some(_) => format!(
            "without a token or TLS, the Host header must be an IP address, localhost or the \
             node's name; to allow `{}`, add it to consul.host_names",
            abridge(host).escape_debug()
        ),
    };
    Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::ForeignPage, detail))
}

/// Refuses a change from a web page that this server did not serve with one of `schemes`.
fn check_origin(request: &Parts, schemes: &[&str]) -> Result<(), Problem> {
    let Some(origin) = request.headers.get(header::ORIGIN) else { return Ok(()) };
    let host = request.headers.get(header::HOST).map_or(&b""[..], |host| host.as_bytes());
    let is_own = |scheme: &&str| {
        let at = origin.as_bytes().strip_prefix(scheme.as_bytes());
        at.is_some_and(|at| at.eq_ignore_ascii_case(host))
    };
    if request.method.is_safe() || schemes.iter().any(is_own) {
        return Ok(());
    }
    let detail = "cross-origin writes are not allowed";
    Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::ForeignPage, detail))
}

/// Returns the `Host` header without its port, or `None` if it is absent or empty.
fn host_name(request: &Parts) -> Option<&str> {
    let host = request.headers.get(header::HOST).filter(|host| !host.is_empty())?;
    let host = host.to_str().unwrap_or("?");
    Some(host.rsplit_once(':').filter(|x| !x.1.ends_with(']')).map_or(host, |x| x.0))
}

/// Returns whether `name` is an IP address or `localhost`, neither of which DNS can rebind.
fn is_literal(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost")
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

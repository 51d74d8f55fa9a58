//! `--forward`: a reverse proxy that sends each request to the program of the member that owns its
//! key.

use super::RingSettings;
use super::upstream::Upstream;
use crate::LOG;
use crate::launch::Launch;
use axum::extract::Request;
use axum::http::Version;
use axum::http::header::{HOST, HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponse, Response};
use bruit::Node;
use bruit::ring::forward::Forward;
use bruit_http::{Caller, ConnectionLimit, Problem, Proxy, Server};
use std::io::Write;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tracing::warn;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// At most one failed request is logged in this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The socket at `forward`, until the node has started.
pub(crate) struct ForwardListener {
    pub(super) socket: TcpListener,
    pub(super) address: SocketAddr,
}

/// The agent's reverse proxy.
pub(crate) struct Forwarder {
    pub(super) forward: Forward,
    /// Monitors the program that serves this agent's keys.
    pub(super) upstream: Arc<Upstream>,
}

/// Starts accepting requests, if the settings enable the forwarder.
pub(crate) fn start(launch: &mut Launch, node: &Node) -> Option<Forwarder> {
    let ring = launch.settings.get::<RingSettings>();
    let socket = launch.state.forward.take()?.socket;
    let (Ok(forward), Some(key_header), Some(upstream)) =
        (Forward::new(node), &ring.key_header, &ring.upstream)
    else {
        return None;
    };
    let forward = forward
        .key_header(key_header.clone())
        .serve_while_draining()
        .upstream_keepalive(ring.upstream_keepalive);
    let forward = forward.timeout(ring.forward_timeout).stream_timeout(ring.forward_stream_timeout);
    let limit = ConnectionLimit::new(
        ring.forward_connections.min(bruit_http::raise_descriptors() / 3).max(1),
    );
    let relay = Relay {
        forward: forward.clone(),
        upstream: upstream.clone(),
        last_logged: Mutex::default(),
    };
    launch.servers.push(Server::proxy(
        socket,
        limit,
        relay.into_proxy(),
        launch.settings.leave_within,
        ring.forward_timeout,
    ));
    Some(Forwarder { upstream: Upstream::monitor(upstream.clone(), forward.clone()), forward })
}

/// What the requests of the proxy share.
struct Relay {
    forward: Forward,
    /// The program for the agent's own keys.
    upstream: String,
    last_logged: Mutex<Option<Instant>>,
}

impl Relay {
    fn into_proxy(self) -> Proxy {
        let relay = Arc::new(self);
        Arc::new(move |mut request, caller| {
            append_caller(request.headers_mut(), caller);
            Box::pin(Arc::clone(&relay).respond(request))
        })
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        // RFC 9112 section 3.2.
        if request.version() == Version::HTTP_11 && !request.headers().contains_key(HOST) {
            return Problem::bad_request("an HTTP/1.1 request must have a Host field")
                .into_response();
        }
        self.forward.proxy(&self.upstream, request).await.unwrap_or_else(|error| {
            let (status, code) = error.code();
            let mut last_logged = self.last_logged.lock().unwrap_or_else(PoisonError::into_inner);
            if status.is_server_error() && last_logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
            {
                *last_logged = Some(Instant::now());
                warn!(target: LOG, %error, "cannot forward a request");
            }
            Problem::new(status, code.into(), error.to_string()).into_response()
        })
    }
}

/// Joins all `X-Forwarded-For` lines and the caller's address into one line.
fn append_caller(headers: &mut HeaderMap, caller: &Caller) {
    let Caller::Network { at, .. } = caller else { return };
    let mut all = Vec::with_capacity(64);
    for line in headers.get_all(FORWARDED_FOR) {
        all.extend([line.as_bytes(), b", "].into_iter().flatten());
    }
    _ = write!(all, "{}", at.ip().to_canonical());
    if let Ok(all) = HeaderValue::try_from(all) {
        headers.insert(FORWARDED_FOR, all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_listed_in_order() {
        let mut headers = HeaderMap::new();
        for last in [7, 8] {
            append_caller(
                &mut headers,
                &Caller::Network { at: ([10, 0, 0, last], 5).into(), loopback: false, tls: false },
            );
        }
        assert_eq!(headers[FORWARDED_FOR], "10.0.0.7, 10.0.0.8");
    }
}

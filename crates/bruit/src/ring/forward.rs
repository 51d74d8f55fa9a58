//! Handle or forward: a layer for HTTP servers that brings each request to the member that owns its key.
//!
//! ```no_run
//! use bruit::ring::{Config, Standing, forward::Forward};
//! # async fn f() -> Result<(), Box<dyn std::error::Error>> {
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8000").await?;
//! let config = Config { serves: Some(listener.local_addr()?), ..Config::default() };
//! let node = bruit::Node::bind("127.0.0.1:7946").ring(config).start().await?;
//! let app = axum::Router::new().fallback(async || "one of my keys").layer(Forward::new(&node)?);
//! node.ring().stand(Standing::Ready).await?;
//! axum::serve(listener, app).await?;
//! # Ok(()) }
//! ```
//!
//! The key is in a header. Whom a node tries for it, [`Shares::hops`] says; the receiver decides by its own ring. Requests travel as
//! HTTP/1.1, in the open, and bodies are passed on as they come. Put the layer outside of whatever rewrites paths, as a nested router.

mod connections;
mod layer;

pub use layer::Forwarding;

use super::{Hop, Route, Shares, Unowned};
use crate::{CallError, Node};
use axum_core::body::Body;
use connections::{Connections, Failed};
use hyper::header::{CONNECTION, HeaderMap, HeaderName, TE, TRAILER, TRANSFER_ENCODING, UPGRADE};
use hyper::{Request, Response, StatusCode, Version};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// The header that names a request's key, unless another is set.
pub const KEY_HEADER: HeaderName = HeaderName::from_static("ring-key");
/// The header that says how often a request was forwarded.
const FORWARDS: HeaderName = HeaderName::from_static("ring-passed");
/// A node that starts has found the others within this.
const STARTS: Duration = Duration::from_secs(5);
/// Headers that are of one connection alone (RFC 9110, section 7.6.1).
const OF_CONNECTION: [HeaderName; 7] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// What forwards requests: a tower `Layer`, or a [proxy](Forward::proxy) before another program. Clones share connections and counts.
#[derive(Clone, Debug)]
pub struct Forward {
    key: HeaderName,
    patience: Duration,
    shared: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    name: String,
    shares: watch::Receiver<Arc<Shares>>,
    started: Instant,
    connections: Connections,
    counts: [AtomicU64; 4],
}

/// What became of a request, in the order of [`Forward::counts`].
#[derive(Clone, Copy)]
enum Outcome {
    Served,
    Forwarded,
    Skipped,
    Failed,
}

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForwardError {
    /// It lacks this header.
    #[error("name the key of this request in its header `{0}`")]
    NoKey(HeaderName),
    /// Nobody owns any key.
    #[error(transparent)]
    Unowned(#[from] Unowned),
    /// Nobody took it: who was tried, where, and what became of that.
    #[error("no owner of this key can be reached: {}", .0.join("; "))]
    Unreachable(Vec<String>),
    /// The connection to this owner broke; it may have acted on the request.
    #[error("{0} had the request and has not answered: {1}")]
    Broken(String, hyper::Error),
    /// This owner is too slow; it may act on the request.
    #[error("{0} has not answered within {1:?}")]
    Late(String, Duration),
}

impl ForwardError {
    /// What the client is answered, and a name for programs that never changes its meaning.
    pub fn code(&self) -> (StatusCode, &'static str) {
        match self {
            ForwardError::NoKey(_) => (StatusCode::BAD_REQUEST, "no-key"),
            ForwardError::Unowned(_) => (StatusCode::SERVICE_UNAVAILABLE, "no-owner"),
            ForwardError::Unreachable(_) => (StatusCode::BAD_GATEWAY, "owners-unreachable"),
            ForwardError::Broken(..) => (StatusCode::BAD_GATEWAY, "broken-off"),
            ForwardError::Late(..) => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        }
    }
}

/// What came of trying one owner.
enum Attempt {
    Answered(Response<Body>),
    /// The request, for the next owner, and why.
    Skipped(Request<Body>, String),
}

impl Forward {
    /// By this node's ring. It does not keep the node running.
    ///
    /// # Errors
    /// [`CallError::NoRing`].
    pub fn new(node: &Node) -> Result<Forward, CallError> {
        let (name, shares, started) = (node.name().into(), node.ring().watch()?.0, Instant::now());
        let shared = Inner { name, shares, started, connections: Connections::default(), counts: Default::default() };
        Ok(Forward { key: KEY_HEADER, patience: Duration::from_secs(60), shared: Arc::new(shared) })
    }

    /// The header that names a request's key, the same on all nodes; [`KEY_HEADER`] unless set.
    #[must_use]
    pub fn key_header(self, key: HeaderName) -> Forward {
        Forward { key, ..self }
    }

    /// An owner's answer begins within this, a minute unless set; its body may take any time.
    #[must_use]
    pub fn timeout(self, patience: Duration) -> Forward {
        Forward { patience, ..self }
    }

    /// How many requests were `served` here, `forwarded` to another member, or have `failed`; and how often an owner was `skipped`.
    pub fn counts(&self) -> [(&'static str, u64); 4] {
        let names = ["served", "forwarded", "skipped", "failed"];
        std::array::from_fn(|i| (names[i], self.shared.counts[i].load(Relaxed)))
    }

    /// Brings a request to its owner; this node's own go to the program at `upstream`, `host:port`.
    ///
    /// # Errors
    /// [`ForwardError`].
    ///
    /// Cancellation: the owner may have the request.
    pub async fn proxy(&self, upstream: &str, request: Request<Body>) -> Result<Response<Body>, ForwardError> {
        self.serve(request, |request| self.attempt(&self.shared.name, upstream, request)).await
    }

    /// Brings a request to `host:port`, whatever its key: to a further owner that keeps a copy, for example.
    ///
    /// # Errors
    /// [`ForwardError`].
    ///
    /// Cancellation: the server may have the request.
    pub async fn send(&self, to: &str, mut request: Request<Body>) -> Result<Response<Body>, ForwardError> {
        request.headers_mut().insert(FORWARDS, super::MAX_FORWARDS.into());
        match self.attempt("the server", to, request).await? {
            Attempt::Answered(response) => Ok(response),
            Attempt::Skipped(_, why) => Err(ForwardError::Unreachable(vec![why])),
        }
    }

    fn count(&self, done: Outcome) {
        self.shared.counts[done as usize].fetch_add(1, Relaxed);
    }

    async fn serve<F>(&self, request: Request<Body>, here: impl FnMut(Request<Body>) -> F) -> Result<Response<Body>, ForwardError>
    where
        F: Future<Output = Result<Attempt, ForwardError>>,
    {
        self.try_owners(request, here).await.inspect_err(|_| self.count(Outcome::Failed))
    }

    async fn try_owners<F>(
        &self,
        mut request: Request<Body>,
        mut here: impl FnMut(Request<Body>) -> F,
    ) -> Result<Response<Body>, ForwardError>
    where
        F: Future<Output = Result<Attempt, ForwardError>>,
    {
        let mut skipped = Vec::new();
        for Hop { route, forwards } in self.hops(request.headers_mut()).await? {
            let (attempt, done) = match route {
                Route::Here => {
                    request.headers_mut().remove(FORWARDS);
                    (here(request).await?, Outcome::Served)
                }
                Route::To(owner) => {
                    request.headers_mut().insert(FORWARDS, forwards.into());
                    let attempt = match owner.serves {
                        Some(at) => self.attempt(owner.record.name(), &at.to_string(), request).await?,
                        None => Attempt::Skipped(request, format!("{} takes no requests", owner.record.name())),
                    };
                    (attempt, Outcome::Forwarded)
                }
            };
            match attempt {
                Attempt::Answered(response) => {
                    self.count(done);
                    return Ok(response);
                }
                Attempt::Skipped(back, why) => {
                    self.count(Outcome::Skipped);
                    skipped.push(why);
                    request = back;
                }
            }
        }
        if skipped.is_empty() {
            skipped.push("all are down, and their slots are held".into());
        }
        Err(ForwardError::Unreachable(skipped))
    }

    /// Whom to try. A node that has only just started waits until it knows somebody.
    async fn hops(&self, headers: &HeaderMap) -> Result<Vec<Hop>, ForwardError> {
        let key = headers.get(&self.key).ok_or_else(|| ForwardError::NoKey(self.key.clone()))?;
        let forwards = headers.get(FORWARDS).and_then(|n| n.to_str().ok()?.parse().ok()).unwrap_or(0);
        let mut shares = self.shared.shares.clone();
        loop {
            let hops = shares.borrow_and_update().hops(key, forwards);
            let found = hops.as_ref().is_ok_and(|hops| !hops.is_empty());
            if found || !matches!(timeout_at(self.shared.started + STARTS, shares.changed()).await, Ok(Ok(()))) {
                return Ok(hops?);
            }
        }
    }

    async fn attempt(&self, name: &str, at: &str, mut request: Request<Body>) -> Result<Attempt, ForwardError> {
        strip(request.headers_mut());
        // A caller that speaks 1.0 is no reason to close the connections behind it, nor is such a program.
        *request.version_mut() = Version::HTTP_11;
        let who = || format!("{name} at {at}");
        match timeout(self.patience, self.shared.connections.send(at, request)).await {
            Ok(Ok(mut response)) => {
                strip(response.headers_mut());
                *response.version_mut() = Version::HTTP_11;
                Ok(Attempt::Answered(response.map(Body::new)))
            }
            Ok(Err(Failed::Unreached(request, why))) => Ok(Attempt::Skipped(*request, format!("{}: {why}", who()))),
            Ok(Err(Failed::Broken(why))) => Err(ForwardError::Broken(who(), why)),
            Err(_) => Err(ForwardError::Late(who(), self.patience)),
        }
    }
}

/// Removes what is of one connection alone. Its other end may name more such headers, but not those that proxies write.
fn strip(headers: &mut HeaderMap) {
    let named = headers.get_all(CONNECTION).iter().filter_map(|names| names.to_str().ok()).flat_map(|names| names.split(','));
    let named = named.filter_map(|name| name.trim().parse::<HeaderName>().ok());
    let named: Vec<HeaderName> = named.filter(|name| name != FORWARDS && name != "x-forwarded-for").collect();
    named.iter().chain(&OF_CONNECTION).for_each(|name| drop(headers.remove(name)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_of_a_connection_stays_with_it() {
        let all = [
            ("connection", "close, X-Mine, ring-passed"),
            ("x-mine", "1"),
            ("te", "trailers"),
            ("ring-passed", "1"),
            ("accept", "*/*"),
        ];
        let mut headers = all.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        strip(&mut headers);
        assert!(headers.len() == 2 && headers.contains_key("accept") && headers.contains_key(FORWARDS), "{headers:?}");
    }
}

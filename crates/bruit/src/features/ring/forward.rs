//! A layer for HTTP servers that forwards each request to the member that owns its key.
//!
//! ```no_run
//! use bruit::ring::{Config, RingStatus, forward::Forward};
//! # async fn f() -> Result<(), Box<dyn std::error::Error>> {
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8000").await?;
//! let config = Config { serves: Some(listener.local_addr()?), ..Config::default() };
//! let node = bruit::Node::bind("127.0.0.1:7946").ring(config).start().await?;
//! let app = axum::Router::new().fallback(async || "one of my keys").layer(Forward::new(&node)?);
//! node.ring().set_status(RingStatus::Ready).await?;
//! axum::serve(listener, app).await?;
//! # Ok(()) }
//! ```
//!
//! The key is in a header. [`RingSnapshot::hops`](super::RingSnapshot::hops) lists the owners that
//! are tried, and the receiver decides by its own ring. Requests travel as plaintext HTTP/1.1, and
//! bodies are streamed. Put the layer outside anything that rewrites paths, such as a nested
//! router. An upgraded request's extensions are kept until its tunnel closes.

mod error;
mod exchange;
mod layer;
mod message;
mod pool;
mod resolver;
mod stream;
mod upload;

pub use error::ForwardError;
pub use layer::Forwarding;

use super::{Hop, MAX_FORWARDS, RingMember, RingState, Route};
use crate::node::Node;
use crate::node::local_record::Own;
use crate::runtime::watch;
use crate::types::error::CallError;
use axum_core::body::Body;
use bruit_proto::PeerId;
use exchange::{Destination, Pools};
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode};
use message::{FORWARDS, REFUSED, TARGET};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use upload::Upload;

/// The default header that names a request's key.
pub const KEY_HEADER: HeaderName = HeaderName::from_static("ring-key");
/// The period after startup during which a request waits for the node to find an owner.
const STARTUP_GRACE: Duration = Duration::from_secs(5);
/// Longer timeouts are shortened to this, ten years, so that clocks do not overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Forwards requests, as a tower `Layer` or as a [proxy](Forward::proxy) in front of another
/// program. Clones share their connections and counts.
#[derive(Clone, Debug)]
pub struct Forward {
    key: HeaderName,
    timeout: Duration,
    stream_timeout: Duration,
    upstream_keepalive: Duration,
    serves_while_draining: bool,
    pools: Arc<OnceLock<Pools>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    name: String,
    /// The hash of the cluster's label.
    cluster: PeerId,
    own_target: HeaderValue,
    local: watch::Receiver<Own>,
    ring: RingState,
    started: Instant,
    counts: [AtomicU64; 4],
}

/// The value of the header `Ring-Target` for a member of a cluster.
fn target(cluster: PeerId, member: PeerId) -> HeaderValue {
    format!("{:016x}/{:016x}", cluster.0, member.0).try_into().expect("hexadecimal digits")
}

impl Shared {
    /// Whether a member accepts requests on loopback although it appears to run on another host.
    fn is_remote_loopback(&self, member: &RingMember) -> bool {
        let is_own = |ip| self.local.borrow().record.addresses().iter().any(|at| at.ip() == ip);
        let is_remote = |ip: IpAddr| !ip.to_canonical().is_loopback() && !is_own(ip);
        member.serves.is_some_and(|at| at.ip().to_canonical().is_loopback())
            && member.record.addresses().iter().all(|at| is_remote(at.ip()))
    }
}

/// The outcome of a request, in the order of [`Forward::counts`].
#[derive(Clone, Copy)]
enum Outcome {
    Served,
    Forwarded,
    Skipped,
    Failed,
}

/// The result of trying one owner.
enum Attempt {
    Answered(Response<Body>),
    /// The next owner may be tried. Holds the reason.
    Skipped(String),
}

impl Forward {
    /// Creates a forwarder that routes by this node's ring. It does not keep the node running.
    ///
    /// # Errors
    /// Returns [`CallError::NoRing`] if the ring is not enabled.
    pub fn new(node: &Node) -> Result<Forward, CallError> {
        let cluster = PeerId::named(node.handle().cluster_label());
        let shared = Shared {
            name: node.name().into(),
            cluster,
            own_target: target(cluster, PeerId::named(node.name())),
            local: node.local_record().subscribe(),
            ring: node.ring().watch()?.0,
            started: Instant::now(),
            counts: Default::default(),
        };
        Ok(Forward {
            key: KEY_HEADER,
            timeout: Duration::from_secs(60),
            stream_timeout: MAX_TIMEOUT,
            upstream_keepalive: Duration::from_secs(1),
            serves_while_draining: false,
            pools: Arc::default(),
            shared: Arc::new(shared),
        })
    }

    /// Sets the header that names a request's key, which must be the same on all nodes. The default
    /// is [`KEY_HEADER`].
    #[must_use]
    pub fn key_header(self, key: HeaderName) -> Forward {
        Forward { key, ..self }
    }

    /// Sets how long a request may make no progress before its response begins. The default is a
    /// minute.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Forward {
        Forward { timeout: timeout.min(MAX_TIMEOUT), pools: Arc::default(), ..self }
    }

    /// Sets how long a response body or an upgraded connection may be idle. By default there is no
    /// limit.
    #[must_use]
    pub fn stream_timeout(self, timeout: Duration) -> Forward {
        Forward { stream_timeout: timeout.min(MAX_TIMEOUT), ..self }
    }

    /// Sets how long an idle connection to the upstream program is reused; zero disables reuse. It
    /// must be shorter than the program's own keep-alive timeout. The default is a second.
    #[must_use]
    pub fn upstream_keepalive(self, keepalive: Duration) -> Forward {
        Forward { upstream_keepalive: keepalive.min(MAX_TIMEOUT), pools: Arc::default(), ..self }
    }

    /// Keeps serving this node's former keys after it has left, if no other member accepts the
    /// request. This is meant for a server that shuts down together with its node.
    #[must_use]
    pub fn serve_while_draining(self) -> Forward {
        Forward { serves_while_draining: true, ..self }
    }

    /// Returns how many requests were `served` here, `forwarded` or `failed`, and how often an
    /// owner was `skipped`.
    pub fn counts(&self) -> [(&'static str, u64); 4] {
        let names = ["served", "forwarded", "skipped", "failed"];
        std::array::from_fn(|i| (names[i], self.shared.counts[i].load(Relaxed)))
    }

    /// Forwards a request to its owner. Those for this node's keys go to the program at `upstream`,
    /// given as `host:port`.
    ///
    /// # Errors
    /// Returns a [`ForwardError`] if the request is invalid or no owner responds.
    ///
    /// # Cancel safety
    /// The connection is closed, and the owner may have received the request.
    pub async fn proxy(
        &self,
        upstream: &str,
        request: Request<Body>,
    ) -> Result<Response<Body>, ForwardError> {
        let here = |request: Arc<Parts>, upload: Upload| async move {
            let to = Destination {
                name: &self.shared.name,
                address: upstream,
                member: None,
                forwards: None,
            };
            self.exchange(to, &request, &upload).await
        };
        self.serve(request, here).await
    }

    /// Sends a request to `host:port` regardless of its key, for example to a further owner that
    /// keeps a copy.
    ///
    /// # Errors
    /// Returns a [`ForwardError`] if the request is invalid or the server does not respond.
    ///
    /// # Cancel safety
    /// The connection is closed, and the server may have received the request.
    pub async fn send(
        &self,
        to: &str,
        request: Request<Body>,
    ) -> Result<Response<Body>, ForwardError> {
        let (request, body) = request.into_parts();
        let to = Destination {
            name: "the server",
            address: to,
            member: None,
            forwards: Some(MAX_FORWARDS),
        };
        match self.exchange(to, &request, &Upload::new(body)).await? {
            Attempt::Answered(response) => Ok(response),
            Attempt::Skipped(reason) => Err(ForwardError::Unreachable(vec![reason])),
        }
    }

    fn count(&self, outcome: Outcome) {
        self.shared.counts[outcome as usize].fetch_add(1, Relaxed);
    }

    /// Routes a request. `here` serves it on this node.
    async fn serve<F>(
        &self,
        request: Request<Body>,
        here: impl FnMut(Arc<Parts>, Upload) -> F,
    ) -> Result<Response<Body>, ForwardError>
    where
        F: Future<Output = Result<Attempt, ForwardError>>,
    {
        let (mut request, body) = request.into_parts();
        let upload = Upload::new(body);
        let target = request.headers.remove(TARGET);
        let forwards = request
            .headers
            .remove(FORWARDS)
            .and_then(|count| count.to_str().ok()?.parse().ok())
            .unwrap_or(0);
        let request = Arc::new(request);
        let (status, reason) =
            if target.as_ref().is_some_and(|target| target != self.shared.own_target) {
                (
                    StatusCode::MISDIRECTED_REQUEST,
                    format!("the request reached {:?}, another node or cluster", self.shared.name),
                )
            } else {
                let error = match self.try_owners(&request, forwards, &upload, here).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                // The sending member continues with the next owner, unless this node has tried the
                // others itself.
                match error {
                    ForwardError::Unreachable(reasons)
                        if target.is_some() && forwards >= MAX_FORWARDS =>
                    {
                        (StatusCode::BAD_GATEWAY, reasons.join("; "))
                    }
                    ForwardError::Unowned(_) | ForwardError::Stopped if target.is_some() => {
                        (error.code().0, error.to_string())
                    }
                    error => {
                        self.count(Outcome::Failed);
                        return Err(error);
                    }
                }
            };
        self.count(Outcome::Failed);
        upload.discard().await;
        let mut refusal = Response::new(Body::empty());
        *refusal.status_mut() = status;
        let reason = HeaderValue::try_from(reason.replace(char::is_control, " "))
            .expect("it has no control characters");
        refusal.headers_mut().insert(REFUSED, reason);
        Ok(refusal)
    }

    async fn try_owners<F>(
        &self,
        request: &Arc<Parts>,
        forwards: u16,
        upload: &Upload,
        mut here: impl FnMut(Arc<Parts>, Upload) -> F,
    ) -> Result<Response<Body>, ForwardError>
    where
        F: Future<Output = Result<Attempt, ForwardError>>,
    {
        let key =
            request.headers.get(&self.key).ok_or_else(|| ForwardError::NoKey(self.key.clone()))?;
        let mut skipped = Vec::new();
        for Hop { route, forwards } in self.hops(key.as_bytes(), forwards).await? {
            let (attempt, outcome) = match route {
                Route::Here => (here(Arc::clone(request), upload.clone()).await?, Outcome::Served),
                Route::To(owner) => {
                    let name = owner.record.name();
                    let attempt = match owner.serves.map(|at| at.to_string()) {
                        Some(address) => {
                            let to = Destination {
                                name,
                                address: &address,
                                member: Some(&owner),
                                forwards: Some(forwards),
                            };
                            self.exchange(to, request, upload).await?
                        }
                        None => Attempt::Skipped(format!("{name} accepts no forwarded requests")),
                    };
                    (attempt, Outcome::Forwarded)
                }
            };
            match attempt {
                Attempt::Answered(response) => {
                    self.count(outcome);
                    return Ok(response);
                }
                Attempt::Skipped(reason) => skipped.push(reason),
            }
            self.count(Outcome::Skipped);
            if !upload.rewind() {
                break;
            }
        }
        if skipped.is_empty() {
            skipped.push("all are dead, and their slots are held".into());
        }
        Err(ForwardError::Unreachable(skipped))
    }

    /// The owners to try, in order. A node that has just started waits until it knows one.
    async fn hops(&self, key: &[u8], forwards: u16) -> Result<Vec<Hop>, ForwardError> {
        let ring = &self.shared.ring;
        let mut snapshot = self.shared.ring.snapshot.clone();
        loop {
            let hops = snapshot.borrow_and_update().hops(key, forwards);
            if ring.has_departed() {
                // The ring of another owner may still name this node, so that owner must not
                // forward the request again.
                let others = hops
                    .into_iter()
                    .flatten()
                    .map(|hop| hop.route)
                    .filter(|route| *route != Route::Here);
                let here = (self.serves_while_draining && ring.role.borrow().published.owns())
                    .then_some(Route::Here);
                let hops: Vec<Hop> =
                    others.chain(here).map(|route| Hop { route, forwards: MAX_FORWARDS }).collect();
                return if hops.is_empty() { Err(ForwardError::Stopped) } else { Ok(hops) };
            }
            let is_found = hops.as_ref().is_ok_and(|hops| !hops.is_empty());
            if is_found
                || !matches!(
                    timeout_at(self.shared.started + STARTUP_GRACE, snapshot.changed()).await,
                    Ok(Ok(()))
                )
            {
                return Ok(hops?);
            }
        }
    }
}

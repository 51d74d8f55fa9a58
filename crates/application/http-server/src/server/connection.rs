//! One connection of a server, from its handshake to its close.

use super::{App, Handler, HeaderCase, Io, Purpose, SHUTDOWN_GRACE_PERIOD};
use crate::caller::Caller;
use crate::connection_limit::{Permit, RequestGuard};
use crate::linger::linger;
use crate::throttle::Place;
use crate::tls::{Accepted, Certificate, plaintext_refusal};
use axum::body::Body;
use axum::http::header::{CONNECTION, HeaderValue};
use axum::http::{Request, Response, StatusCode};
use futures_util::future::FutureExt;
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutStream;
use tracing::debug;

/// The requests that do not queue behind others.
const PROBES: [&str; 2] = ["/livez", "/readyz"];
/// A connection is closed if the headers of its next request do not arrive within this time.
///
/// A request that crosses the close is lost, so the client must give up first: Go's does after
/// 90 s. This is also no common period of heartbeats. The [`ConnectionLimit`] evicts a connection
/// earlier if its place is needed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(125);
/// A connection is closed if its TLS handshake takes longer than this.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection is closed if the client reads nothing for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of hyper's read and write buffers for one connection, in bytes.
const BUFFER_SIZE: usize = 16 << 10;
/// The equivalent of [`BUFFER_SIZE`] for a proxy, whose socket buffers are left to the kernel's
/// autotuning.
const PROXY_BUFFER_SIZE: usize = 64 << 10;

/// Performs the handshake and serves the connection. It is idle until its first request, so a
/// stalled one can be evicted.
pub(super) async fn handle_tls(
    certificate: Certificate,
    stream: Box<dyn Io>,
    mut caller: Caller,
    permit: Arc<Permit>,
    place: Arc<Place>,
    app: App,
    shutdown: watch::Receiver<bool>,
) {
    let accepted = tokio::select! {
        accepted = timeout(HANDSHAKE_TIMEOUT, certificate.accept(stream, BUFFER_SIZE)) => accepted,
        () = permit.evicted() => return,
    };
    let (stream, app) = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(Accepted::Tls(stream)) => {
            if let Caller::Network { tls, .. } = &mut caller {
                *tls = true;
            }
            (stream, app)
        }
        Ok(Accepted::Plaintext(stream)) => {
            (stream, App { handler: plaintext_refusal().into(), ..app })
        }
        Err(error) => {
            return debug!(
                target: "bruit::agent::server",
                %error,
                by = %caller,
                "TLS handshake failed"
            );
        }
    };
    handle_connection(stream, caller, permit, place, app, shutdown, Purpose::Api).await;
}

/// Serves one connection until it closes, fails or is evicted.
pub(super) async fn handle_connection(
    stream: Box<dyn Io>,
    caller: Caller,
    permit: Arc<Permit>,
    place: Arc<Place>,
    app: App,
    shutdown: watch::Receiver<bool>,
    purpose: Purpose,
) {
    let (write_timeout, buffer) = match purpose {
        Purpose::Api => (WRITE_TIMEOUT, BUFFER_SIZE),
        Purpose::Proxy { write_timeout } => (write_timeout, PROXY_BUFFER_SIZE),
    };
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(write_timeout));
    let budget = &app.budget;
    let shutdown = &shutdown;
    let is_new = AtomicBool::new(true);
    let service = service_fn(|mut request: Request<Incoming>| {
        let guard = Arc::new(permit.begin_request());
        // A tunnel keeps its request's extensions, and so the connection's permit.
        if request.extensions().get::<OnUpgrade>().is_some() {
            request.extensions_mut().insert(Arc::clone(&guard));
        }
        is_new.store(false, Relaxed);
        let is_probe = purpose == Purpose::Api && PROBES.contains(&request.uri().path());
        let place = Arc::clone(&place);
        let response = match &app.handler {
            Handler::Router(router) => {
                request.extensions_mut().insert(caller.clone());
                let permit = Arc::clone(&permit);
                router.call(request.map(|body| AwaitedBody { body, permit })).left_future()
            }
            Handler::Proxy(proxy) => proxy(request.map(Body::new), &caller).map(Ok).right_future(),
        };
        async move {
            if !is_probe {
                place.leave_express().await;
            }
            response.await.map(|mut response: Response<Body>| {
                if let Some(budget) = budget {
                    response = budget.pace(response, &guard);
                }
                if *shutdown.borrow() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                response.map(|body| GuardedBody { body, _guard: guard })
            })
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(buffer);
    http.title_case_headers(app.header_case == HeaderCase::Title);
    let mut connection =
        http.serve_connection(TokioIo::new(Box::pin(stream)), service).with_upgrades();
    let stopping = || {
        let mut shutdown = shutdown.clone();
        async move { _ = shutdown.wait_for(|is_stopping| *is_stopping).await }
    };
    let end = async {
        stopping().await;
        // A request that crosses the close is lost. One is on its way if the connection is new, and
        // may be at any time if the client is a member that forwards it.
        if is_new.load(Relaxed) || purpose != Purpose::Api {
            sleep(SHUTDOWN_GRACE_PERIOD).await;
        }
    };
    let serve = async {
        let outcome = tokio::select! {
            biased;
            outcome = &mut connection => outcome,
            () = end => {
                Pin::new(&mut connection).graceful_shutdown();
                (&mut connection).await
            }
        };
        // hyper answers a malformed request. After any other error, no response is on its way.
        if outcome.err().is_none_or(|error| error.is_parse())
            && let Some(stream) = connection.into_parts().map(|parts| parts.io.into_inner())
        {
            linger(stream, stopping).await;
        }
    };
    tokio::select! {
        () = serve => {}
        () = permit.evicted() => {}
    }
}

/// A request body whose connection counts as idle while the client is slow to send it.
struct AwaitedBody {
    body: Incoming,
    permit: Arc<Permit>,
}

impl hyper::body::Body for AwaitedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_pending() {
            self.permit.mark_idle()
        } else {
            self.permit.mark_busy()
        }
        frame
    }
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A response body that keeps its connection marked as busy until the body has been sent.
struct GuardedBody {
    body: Body,
    _guard: Arc<RequestGuard>,
}

impl hyper::body::Body for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests;

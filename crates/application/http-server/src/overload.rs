//! Answers connections beyond a proxy's limit with 503.

use super::problem::Problem;
use super::server::Io;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use axum::response::IntoResponse;
use bruit_api::problem::ProblemCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The maximum number of connections that are being refused concurrently.
const MAX_REFUSALS: usize = 128;
/// How long a refused client has to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of bytes buffered for a refused request's head, and for its body.
const MAX_READ: usize = 64 << 10;

pub(super) struct Refusals(Arc<Semaphore>);

impl Refusals {
    pub(super) fn new() -> Refusals {
        Refusals(Arc::new(Semaphore::new(MAX_REFUSALS)))
    }

    pub(super) async fn refuse(&self, stream: Box<dyn Io>) {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let service = service_fn(|request: Request<Incoming>| async move {
            // Closing a connection with unread data would reset it, and could destroy the response.
            if !request.headers().contains_key(header::EXPECT) {
                _ = timeout(
                    REQUEST_TIMEOUT / 2,
                    to_bytes(Body::new(request.into_body()), MAX_READ),
                )
                .await;
            }
            let detail = "all connections of this forwarder are in use; retry later, or raise \
                          `forward_connections`";
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Busy, detail);
            Ok::<_, Infallible>(([(header::RETRY_AFTER, "1")], problem).into_response())
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(MAX_READ)
            .serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            _ = timeout(REQUEST_TIMEOUT, connection).await;
            drop(permit);
        });
    }
}

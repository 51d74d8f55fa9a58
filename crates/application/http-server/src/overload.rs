//! Answers connections beyond a proxy's limit with 503.

use super::linger::linger;
use super::problem::Problem;
use super::server::Io;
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
/// How long a refused client has to send its request, and to read the response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of bytes buffered for a refused request's head.
const MAX_READ: usize = 64 << 10;

pub(super) struct Refusals(Arc<Semaphore>);

impl Refusals {
    pub(super) fn new() -> Refusals {
        Refusals(Arc::new(Semaphore::new(MAX_REFUSALS)))
    }

    pub(super) async fn refuse(&self, stream: Box<dyn Io>) {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let service = service_fn(|_: Request<Incoming>| async move {
            let detail = "all connections of this forwarder are in use; retry later, or raise \
                          `forward_connections`";
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Busy, detail);
            Ok::<_, Infallible>(([(header::RETRY_AFTER, "1")], problem).into_response())
        });
        let mut connection = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(MAX_READ)
            .serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            let refuse = async {
                _ = (&mut connection).await;
                let stream = connection.into_parts().io.into_inner();
                linger(stream, std::future::pending::<()>).await;
            };
            _ = timeout(REQUEST_TIMEOUT, refuse).await;
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test(start_paused = true)]
    async fn a_client_can_finish_a_large_body_and_then_read_the_refusal() {
        let (mut client, stream) = tokio::io::duplex(1024);
        Refusals::new().refuse(Box::new(stream)).await;
        let body = "x".repeat(4 * MAX_READ);
        let request = format!("PUT / HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        client.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    }
}

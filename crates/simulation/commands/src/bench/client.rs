//! HTTP clients with persistent connections, and a server for them.

use anyhow::{Context, Result, bail};
use axum::Router;
use axum::serve::ListenerExt;
use bruit::ring::forward::KEY_HEADER;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::time::{Instant, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The method, path and body of a request.
pub(super) type Request = (&'static str, String, Bytes);

/// Serves `router` on a free loopback port until the runtime ends.
pub(super) async fn serve(router: Router) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(
        axum::serve(listener.tap_io(|stream| _ = stream.set_nodelay(true)), router).into_future(),
    );
    Ok(address)
}

/// Makes numbered calls until `end`, and at least one. Returns their latencies in microseconds.
pub(super) async fn time_calls(
    end: Instant,
    mut call: impl AsyncFnMut(u64) -> Result<()>,
) -> Result<Vec<f64>> {
    let mut latencies = Vec::new();
    while latencies.is_empty() || Instant::now() < end {
        let start = Instant::now();
        let call = call(latencies.len() as u64);
        timeout(REQUEST_TIMEOUT, call).await.context("a request timed out")??;
        latencies.push(start.elapsed().as_secs_f64() * 1e6);
    }
    Ok(latencies)
}

/// A client that sends successive requests on one connection.
pub(super) struct ApiClient(SendRequest<Full<Bytes>>);

impl ApiClient {
    pub(super) async fn connect(socket: &Path) -> Result<ApiClient> {
        let (sender, connection) =
            http1::handshake(TokioIo::new(UnixStream::connect(socket).await?)).await?;
        tokio::spawn(connection);
        Ok(ApiClient(sender))
    }

    pub(super) async fn connect_tcp(address: SocketAddr) -> Result<ApiClient> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(ApiClient(sender))
    }

    pub(super) async fn get(&mut self, path: &str) -> Result<Bytes> {
        self.send("GET", path, Bytes::new()).await
    }

    pub(super) async fn post(&mut self, path: &str, body: &Value) -> Result<Bytes> {
        self.send("POST", path, body.to_string().into()).await
    }

    /// Sends a request, and returns the body of its response. Any status but 200 is an error.
    pub(super) async fn send(&mut self, method: &str, path: &str, body: Bytes) -> Result<Bytes> {
        let response = self.open(method, path, body).await?;
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await?.to_bytes();
        if status != 200 {
            bail!("{method} {path}: {status} {}", String::from_utf8_lossy(&bytes));
        }
        Ok(bytes)
    }

    /// Reads a path of Consul's API, and returns the index of the answer.
    pub(super) async fn get_index(&mut self, path: &str) -> Result<u64> {
        let response = self.open("GET", path, Bytes::new()).await?;
        let index = response
            .headers()
            .get("x-consul-index")
            .and_then(|index| index.to_str().ok()?.parse().ok());
        let status = response.status();
        response.into_body().collect().await?;
        index.with_context(|| format!("GET {path}: {status} without an index"))
    }

    async fn open(
        &mut self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<hyper::Response<Incoming>> {
        let request =
            hyper::Request::builder().method(method).uri(path).header(header::HOST, "localhost");
        // Only a forwarder reads the ring key.
        let request = request.header(KEY_HEADER, "bench").body(Full::new(body))?;
        self.0.ready().await?;
        Ok(self.0.send_request(request).await?)
    }
}

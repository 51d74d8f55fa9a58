//! Runs one HTTP or TCP check.

use super::check_state::Verdict;
use super::definition::{HttpRequest, Probe};
use super::target::Target;
use super::tls;
use axum::body::Body;
use axum::http::{Request, header};
use futures_util::future::select_ok;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The most that a check reads of a response's head, and of its body.
const MAX_READ_BYTES: usize = 64 << 10;
/// How long a check reads the body. It does not affect the result, but servers log an error if a client does not read it.
const BODY_TIMEOUT: Duration = Duration::from_millis(50);
/// The number of a host's addresses that are tried, all at once. `localhost` has two, of which a server may use only one.
const MAX_ADDRESSES: usize = 4;

/// Checks the target once. No connection remains open afterwards.
pub(super) async fn run(probe: &Probe, target: &mut Target) -> Verdict {
    let mut connection = JoinSet::new();
    let attempt = async {
        let stream = connect(target).await?;
        let Some(request) = &probe.http else { return Ok(None) };
        match request.tls {
            Some(verification) => get(tls::connect(stream, &probe.host, verification).await?, request, &mut connection).await,
            None => get(stream, request, &mut connection).await,
        }
        .map(Some)
    };
    let timed_out = |_| format!("timed out after {}", humantime::format_duration(probe.timeout));
    let Some(response) = timeout(probe.timeout, attempt).await.map_err(timed_out)?? else { return Ok(()) };
    let status = response.status();
    _ = timeout(BODY_TIMEOUT, Limited::new(response.into_body(), MAX_READ_BYTES).collect()).await;
    match status.as_u16() {
        200..300 => Ok(()),
        code @ 300..400 => Err(format!("HTTP {code} (redirects are not followed)")),
        code => Err(format!("HTTP {code}")),
    }
}

async fn connect(target: &mut Target) -> Result<TcpStream, String> {
    let addresses = target.resolve().await.map_err(|error| error.reason())?;
    let attempts = addresses.into_iter().take(MAX_ADDRESSES).map(|address| Box::pin(TcpStream::connect(address)));
    select_ok(attempts).await.map(|(stream, _)| stream).map_err(|error| io_reason(&error))
}

/// Sends the request, and returns the response once its head has arrived. The connection closes when `tasks` is dropped.
async fn get(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: &HttpRequest,
    tasks: &mut JoinSet<hyper::Result<()>>,
) -> Result<hyper::Response<Incoming>, String> {
    let handshake = http1::Builder::new().max_buf_size(MAX_READ_BYTES).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(http_reason)?;
    tasks.spawn(connection);
    let request = Request::get(&request.path)
        .header(header::HOST, request.authority.as_str())
        .header(header::USER_AGENT, concat!("bruit/", env!("CARGO_PKG_VERSION")))
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close")
        .body(Body::empty())
        .map_err(|_| "invalid URL")?;
    sender.send_request(request).await.map_err(http_reason)
}

/// Describes an error without any text from the server.
fn http_reason(error: hyper::Error) -> String {
    if error.is_parse() { "invalid HTTP response" } else { "connection closed without a response" }.into()
}

fn io_reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string().to_lowercase(),
    }
}

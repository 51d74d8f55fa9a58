//! Runs one HTTP or TCP check.

use super::check::Probe;
use super::check_state::Verdict;
use super::exchange::{self, Response, Stream};
use super::target::Target;
use super::tls;
use futures_util::future::select_ok;
use std::io;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// The number of a host's addresses that are tried, all at once. `localhost` has two, of which a
/// server may use only one.
const MAX_ADDRESSES: usize = 4;

/// Checks the target once, and reports the verdict as soon as it is known. No connection remains
/// open afterwards.
pub(super) async fn run(probe: &Probe, target: &mut Target, report: impl FnOnce(Verdict)) {
    let deadline = Instant::now() + probe.timeout;
    match timeout_at(deadline, attempt(probe, target)).await {
        Err(_) => {
            report(Err(format!("timed out after {}", humantime::format_duration(probe.timeout))))
        }
        Ok(Err(reason)) => report(Err(reason)),
        Ok(Ok(None)) => report(Ok(())),
        Ok(Ok(Some(response))) => {
            report(match response.status {
                200..300 => Ok(()),
                code @ 300..400 => Err(format!("HTTP {code} (redirects are not followed)")),
                code => Err(format!("HTTP {code}")),
            });
            _ = timeout_at(deadline, response.finish()).await;
        }
    }
}

/// Connects, and for an HTTP check returns the response.
async fn attempt(probe: &Probe, target: &mut Target) -> Result<Option<Response>, String> {
    let stream = connect(target).await?;
    let Some(request) = &probe.http else { return Ok(None) };
    let stream: Box<dyn Stream> = match &request.tls {
        Some(tls) => Box::new(tls::connect(stream, tls).await?),
        None => Box::new(stream),
    };
    Ok(Some(exchange::send(stream, request).await?))
}

async fn connect(target: &mut Target) -> Result<TcpStream, String> {
    let addresses = target.resolve().await.map_err(|error| error.reason())?;
    let attempts = addresses
        .into_iter()
        .take(MAX_ADDRESSES)
        .map(|address| Box::pin(TcpStream::connect(address)));
    select_ok(attempts).await.map(|(stream, _)| stream).map_err(|error| io_reason(&error))
}

fn io_reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string().to_lowercase(),
    }
}

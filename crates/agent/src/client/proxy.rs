//! Reaches another cluster through the web proxy that `HTTPS_PROXY` and `NO_PROXY` select.

use super::Failure;
use crate::exit;
use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower_service::Service;

/// Opens a tunnel to `address`, which is `host:port`. Returns `None` if no proxy applies to it.
pub(super) async fn tunnel(address: &str, limit: Duration) -> Option<Result<TcpStream, Failure>> {
    let target = format!("https://{address}").parse().ok().filter(|uri| !is_loopback(uri))?;
    let proxy = Matcher::from_env().intercept(&target)?;
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(limit));
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let outcome = match timeout(2 * limit, tunnel.call(target)).await {
        Ok(outcome) => outcome.map_err(anyhow::Error::new),
        Err(elapsed) => Err(elapsed.into()),
    };
    Some(outcome.map(|stream| stream.into_inner()).map_err(|error| {
        let text = format!(
            "cannot reach {address} through the proxy {}: {error:#}; check HTTPS_PROXY, or add the \
             host to NO_PROXY",
            proxy.uri()
        );
        Failure::new(exit::UNREACHABLE, text)
    }))
}

/// A proxy would take such a host for its own. Go's clients make the same exception.
fn is_loopback(target: &Uri) -> bool {
    let host = target.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

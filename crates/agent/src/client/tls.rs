//! The client's side of TLS.

use super::Failure;
use super::credentials::{CA_OPTIONS, Credentials};
use super::http::Io;
use crate::exit;
use bruit_tls::{Refusal, Verifier};
use rustls::pki_types::ServerName;
use std::io;
use std::sync::Arc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Performs the handshake with the agent at `address`, which is `host:port`.
pub(super) async fn connect<S: Io>(
    address: &str,
    stream: S,
    credentials: &Credentials,
) -> Result<TlsStream<S>, Failure> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    // An IPv6 address may have a zone.
    let name =
        ServerName::try_from(host.split('%').next().unwrap_or(host).to_owned()).map_err(|_| {
            Failure::new(exit::USAGE, format!("{host} is not a valid name for a TLS server"))
        })?;
    let config = Verifier::with_system_roots(credentials.trusted_certificates()?)
        .client()
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(|error| handshake_failure(address, &error))
}

fn handshake_failure(address: &str, error: &io::Error) -> Failure {
    let cause = bruit_tls::cause(error);
    if let Some(refusal) = cause.and_then(Refusal::of) {
        let why = super::print::sanitize(&bruit_http::abridge(&refusal.to_string()));
        let remedy = match (refusal == &Refusal::UnknownIssuer).then(bruit_tls::load_system_roots) {
            Some(Ok(())) => format!(": give the CA's certificate with {CA_OPTIONS}"),
            Some(Err(error)) => format!("; {error}; mend that, or give {CA_OPTIONS}"),
            None => String::new(),
        };
        return Failure::permanent(
            exit::DENIED,
            format!("cannot trust the certificate of {address}: {why}{remedy}"),
        );
    }
    if let Some(rustls::Error::InvalidMessage(_)) = cause {
        return Failure::permanent(
            exit::USAGE,
            format!("{address} does not serve TLS: use http://, or set the agent's tls_cert"),
        );
    }
    let why = cause.map_or_else(|| error.to_string(), bruit_tls::describe);
    Failure::new(exit::UNREACHABLE, format!("the TLS handshake with {address} failed: {why}"))
}

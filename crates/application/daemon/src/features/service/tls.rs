//! The TLS handshake of checks.

use bruit_api::check as api;
use bruit_http::abridge;
use bruit_tls::{Refusal, Verifier};
use rustls::AlertDescription::NoApplicationProtocol;
use rustls::Error::AlertReceived;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Whether the system's root certificates have been read. The first check that needs them starts a
/// thread that does so.
static HAS_ROOTS: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, receiver) = watch::channel(false);
    tokio::task::spawn_blocking(move || {
        bruit_tls::load_system_roots();
        sender.send_replace(true);
    });
    receiver
});

/// How a check makes its TLS connections, if it has any.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tls {
    /// The name that replaces the host.
    server_name: Option<ServerName<'static>>,
    skips_verification: bool,
    is_http2: bool,
}

impl Tls {
    pub(super) fn new(given: &api::Check) -> Result<Tls, String> {
        let parse = |name: &str| {
            ServerName::try_from(name.trim().to_owned())
                .map_err(|_| format!("invalid TLS server name {:?}", abridge(name)))
        };
        Ok(Tls {
            server_name: given.tls_server_name.as_deref().map(parse).transpose()?,
            skips_verification: given.tls_skip_verify,
            is_http2: given.grpc.is_some(),
        })
    }

    /// Returns the name to send to a host, and to expect in its certificate.
    pub(super) fn server_name(&self, host: &str) -> Result<ServerName<'static>, &'static str> {
        let name = self.server_name.clone().or_else(|| host.to_owned().try_into().ok());
        name.ok_or("the host is an invalid TLS server name")
    }
}

/// Offers no client certificate, and records whether the server has asked for one. The alert of
/// TLS 1.2 does not tell.
#[derive(Debug, Default)]
struct NoCertificate {
    was_requested: AtomicBool,
}

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

/// Performs the handshake. The error is the reason for the failed check.
pub(super) async fn connect(
    stream: TcpStream,
    host: &str,
    tls: &Tls,
) -> Result<TlsStream<TcpStream>, String> {
    let verifier = if tls.skips_verification {
        Verifier::insecure()
    } else {
        HAS_ROOTS
            .clone()
            .wait_for(|is_loaded| *is_loaded)
            .await
            .map_err(|_| "cannot read the root certificates")?;
        Verifier::with_system_roots(Vec::new())
    };
    let certificate = Arc::new(NoCertificate::default());
    let mut config = verifier.client().with_client_cert_resolver(certificate.clone());
    if tls.is_http2 {
        config.alpn_protocols = vec![b"h2".into()];
    }
    let handshake = TlsConnector::from(Arc::new(config)).connect(tls.server_name(host)?, stream);
    handshake
        .await
        .map_err(|error| reason(&error, certificate.was_requested.load(Ordering::Relaxed)))
}

fn reason(error: &io::Error, wants_certificate: bool) -> String {
    let Some(cause) = bruit_tls::cause(error) else { return "TLS handshake failed".into() };
    match Refusal::of(cause) {
        Some(refusal) => format!("TLS certificate {}", refusal.summary()),
        None if *cause == AlertReceived(NoApplicationProtocol) => {
            "the server does not speak HTTP/2".into()
        }
        None if wants_certificate && matches!(cause, AlertReceived(_)) => {
            "TLS handshake failed: the server requires a client certificate".into()
        }
        None => format!("TLS handshake failed: {}", bruit_tls::describe(cause)),
    }
}

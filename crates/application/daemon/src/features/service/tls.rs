//! The TLS handshake of checks.

use super::LOG;
use super::connection::{CLOSED_FOR_CERTIFICATE, Connection, Failure};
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
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsConnector;
use tracing::warn;

/// How long a reload waits for the root certificates, which may be on a hung mount.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the system's root certificates have been read. The first check that needs them starts a
/// thread that does so.
static HAS_ROOTS: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, receiver) = watch::channel(false);
    tokio::task::spawn_blocking(move || {
        if let Err(error) = bruit_tls::load_system_roots() {
            warn!(target: LOG, %error, "checks lack root certificates until a reload");
        }
        sender.send_replace(true);
    });
    receiver
});

/// Reads the root certificates again, on at most one thread at a time.
pub(super) async fn reload_roots() {
    static READER: Semaphore = Semaphore::const_new(1);
    let read = async {
        let permit = READER.acquire().await;
        tokio::task::spawn_blocking(move || {
            if let Err(error) = bruit_tls::reload_system_roots() {
                warn!(target: LOG, %error, "cannot reload the root certificates");
            }
            drop(permit);
        })
        .await
    };
    if tokio::time::timeout(RELOAD_TIMEOUT, read).await.is_err() {
        warn!(target: LOG, "timed out reading the root certificates");
    }
}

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

    /// Returns the name that replaces the host, unless it is an IP address.
    pub(super) fn host_name(&self) -> Option<&str> {
        if let Some(ServerName::DnsName(name)) = &self.server_name {
            Some(name.as_ref())
        } else {
            None
        }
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

/// Performs the handshake.
pub(super) async fn connect(
    stream: TcpStream,
    host: &str,
    tls: &Tls,
) -> Result<Connection, Failure> {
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
    let result = handshake.await;
    let wants_certificate = certificate.was_requested.load(Ordering::Relaxed);
    let stream = result.map_err(|error| failure(&error, wants_certificate))?;
    Ok(Connection { stream: Box::new(stream), wants_certificate })
}

fn failure(error: &io::Error, wants_certificate: bool) -> Failure {
    match bruit_tls::cause(error) {
        None if wants_certificate => CLOSED_FOR_CERTIFICATE.into(),
        None => Failure { reason: "TLS handshake failed".into(), detail: Some(error.to_string()) },
        Some(AlertReceived(NoApplicationProtocol)) => "the server does not speak HTTP/2".into(),
        Some(AlertReceived(_)) if wants_certificate => {
            "TLS handshake failed: the server requires a client certificate".into()
        }
        Some(cause) => match Refusal::of(cause) {
            Some(refusal) => refused(refusal),
            None => format!("TLS handshake failed: {}", bruit_tls::describe(cause)).into(),
        },
    }
}

fn refused(refusal: &Refusal) -> Failure {
    let reason = format!("TLS certificate {}", refusal.summary());
    if *refusal == Refusal::UnknownIssuer
        && let Err(error) = bruit_tls::load_system_roots()
    {
        let reason = format!("{reason} (bad {})", error.variable);
        return Failure { reason, detail: Some(error.to_string()) };
    }
    Failure { reason, detail: Some(refusal.to_string()) }
}

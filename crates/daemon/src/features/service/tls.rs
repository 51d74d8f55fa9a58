//! The TLS handshake of https checks.

use super::definition::Verification;
use bruit_tls::{Refusal, Verifier};
use rustls::pki_types::ServerName;
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Whether the system's root certificates have been read. The first check that needs them starts a thread that does so.
static HAS_ROOTS: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, receiver) = watch::channel(false);
    tokio::task::spawn_blocking(move || {
        bruit_tls::load_system_roots();
        sender.send_replace(true);
    });
    receiver
});

/// Performs the handshake. The error is the reason for the failed check.
pub(super) async fn connect(stream: TcpStream, host: &str, verification: Verification) -> Result<TlsStream<TcpStream>, String> {
    let verifier = match verification {
        Verification::SystemRoots => {
            HAS_ROOTS.clone().wait_for(|is_loaded| *is_loaded).await.map_err(|_| "cannot read the root certificates")?;
            Verifier::with_system_roots(Vec::new())
        }
        Verification::Skip => Verifier::insecure(),
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|_| "invalid TLS server name")?;
    let connector = TlsConnector::from(Arc::new(verifier.client().with_no_client_auth()));
    connector.connect(name, stream).await.map_err(|error| reason(&error))
}

fn reason(error: &io::Error) -> String {
    let Some(cause) = bruit_tls::cause(error) else { return "TLS handshake failed".into() };
    match Refusal::of(cause) {
        Some(refusal) => format!("TLS certificate {}", refusal.summary()),
        None => format!("TLS handshake failed: {}", bruit_tls::describe(cause)),
    }
}

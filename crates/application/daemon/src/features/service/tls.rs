//! The TLS handshake of https checks.

use super::check::Tls;
use bruit_tls::{Refusal, Verifier};
use std::io;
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

/// Performs the handshake. The error is the reason for the failed check.
pub(super) async fn connect(stream: TcpStream, tls: &Tls) -> Result<TlsStream<TcpStream>, String> {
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
    let connector = TlsConnector::from(Arc::new(verifier.client().with_no_client_auth()));
    connector.connect(tls.server_name.clone(), stream).await.map_err(|error| reason(&error))
}

fn reason(error: &io::Error) -> String {
    let Some(cause) = bruit_tls::cause(error) else { return "TLS handshake failed".into() };
    match Refusal::of(cause) {
        Some(refusal) => format!("TLS certificate {}", refusal.summary()),
        None => format!("TLS handshake failed: {}", bruit_tls::describe(cause)),
    }
}

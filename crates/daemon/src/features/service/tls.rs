//! The TLS client of https checks.

use super::definition::Verification;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::{Arc, LazyLock};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The system's root certificates. The first check that needs them starts a thread that reads them once.
static ROOTS: LazyLock<watch::Receiver<Option<Arc<RootCertStore>>>> = LazyLock::new(|| {
    let (loaded, roots) = watch::channel(None);
    tokio::task::spawn_blocking(move || {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        loaded.send_replace(Some(Arc::new(store)));
    });
    roots
});

/// Performs the handshake. The error is the reason for the failed check.
pub(super) async fn connect(stream: TcpStream, host: &str, verification: Verification) -> Result<TlsStream<TcpStream>, String> {
    let provider = bruit_http::crypto_provider();
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider supports the default versions");
    let builder = match verification {
        Verification::SystemRoots => {
            let roots = ROOTS.clone().wait_for(Option::is_some).await.ok().and_then(|roots| roots.clone());
            builder.with_root_certificates(roots.ok_or("cannot read the root certificates")?)
        }
        Verification::Skip => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate(algorithms))),
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|_| "invalid TLS server name")?;
    let connected = TlsConnector::from(Arc::new(builder.with_no_client_auth())).connect(name, stream).await;
    connected.map_err(|error| reason(error.get_ref().and_then(|inner| inner.downcast_ref())).into())
}

fn reason(error: Option<&Error>) -> &'static str {
    use CertificateError::{Expired, ExpiredContext, NotValidForName, NotValidForNameContext};
    match error {
        Some(Error::InvalidCertificate(Expired | ExpiredContext { .. })) => "TLS certificate has expired",
        Some(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => "TLS certificate is for another name",
        Some(Error::InvalidCertificate(_)) => "TLS certificate is not trusted",
        _ => "TLS handshake failed",
    }
}

/// The verifier of `tls_skip_verify`.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

//! The client's side of TLS.

use super::{Failure, credentials};
use crate::exit;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Performs the handshake with the agent at `address`, which is `host:port`.
pub(super) async fn connect(address: &str, stream: TcpStream) -> Result<TlsStream<TcpStream>, Failure> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    // An IPv6 address may have a zone.
    let name = ServerName::try_from(host.split('%').next().unwrap_or(host).to_owned())
        .map_err(|_| Failure::new(exit::USAGE, format!("{host} is not a valid name for a TLS server")))?;
    connector()?.connect(name, stream).await.map_err(|error| handshake_failure(address, &error))
}

/// Returns a connector for the current CA file. It is reused while the file is unchanged, because it holds the system's roots.
fn connector() -> Result<TlsConnector, Failure> {
    static LAST: Mutex<Option<(Vec<CertificateDer<'static>>, TlsConnector)>> = Mutex::new(None);
    let trusted = credentials::trusted_certificates()?;
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    last.take_if(|(certificates, _)| *certificates != trusted);
    Ok(last.get_or_insert_with(|| (trusted.clone(), new_connector(trusted))).1.clone())
}

fn new_connector(trusted: Vec<CertificateDer<'static>>) -> TlsConnector {
    let provider = bruit_http::crypto_provider();
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { trusted, roots: OnceLock::new(), algorithms };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider supports the default versions");
    let config = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth();
    TlsConnector::from(Arc::new(config))
}

fn handshake_failure(address: &str, error: &io::Error) -> Failure {
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(Error::InvalidCertificate(why)) => {
            let why = super::print::sanitize(&describe(why));
            Failure::permanent(exit::DENIED, format!("cannot trust the certificate of {address}: {why}"))
        }
        Some(Error::InvalidMessage(_)) => {
            Failure::permanent(exit::USAGE, format!("{address} does not serve TLS: use http://, or set the agent's tls_cert"))
        }
        _ => Failure::new(exit::UNREACHABLE, format!("the TLS handshake with {address} failed: {error}")),
    }
}

fn describe(error: &CertificateError) -> String {
    let date = |time: &UnixTime| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.as_secs()));
    match error {
        // `Other` is what a self-signed certificate causes if it is marked as a CA.
        CertificateError::UnknownIssuer | CertificateError::BadSignature | CertificateError::Other(_) => {
            "no trusted CA has issued it for a server: give the CA's certificate with --ca-file or BRUIT_CA_FILE".into()
        }
        CertificateError::ExpiredContext { time, not_after } => {
            format!("it or an intermediate expired at {}, and this machine's time is {}", date(not_after), date(time))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            format!("it or an intermediate is not valid until {}, and this machine's time is {}", date(not_before), date(time))
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // rustls gives each name in a form such as `DnsName("example.org")`.
            let names = presented.iter().filter_map(|name| Some(name.split_once('(')?.1.trim_matches(['"', ')'])));
            match names.collect::<Vec<_>>().join(", ").as_str() {
                "" => format!("it has no subjectAltName, which must list {}", expected.to_str()),
                names => format!("it is valid for {names}, but not for {}", expected.to_str()),
            }
        }
        _ => error.to_string(),
    }
}

/// Verifies a chain as rustls does, but also accepts a certificate that is itself in the CA file, as curl does. rustls would
/// refuse the self-signed certificates of `openssl req -x509`, because they are marked as CAs.
#[derive(Debug)]
struct Verifier {
    /// The contents of the CA file.
    trusted: Vec<CertificateDer<'static>>,
    /// Those and the system's roots. They are loaded only if a chain has to be verified.
    roots: OnceLock<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn roots(&self) -> &RootCertStore {
        self.roots.get_or_init(|| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(self.trusted.iter().cloned().chain(rustls_native_certs::load_native_certs().certs));
            roots
        })
    }
}

fn check_dates(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let validity = bruit_http::validity(certificate).ok_or(CertificateError::BadEncoding)?;
    let [not_before, not_after] = [validity.start(), validity.end()]
        .map(|time| UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default()));
    match now {
        time if time < not_before => Err(CertificateError::NotValidYetContext { time, not_before }),
        time if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
        _ => Ok(()),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.trusted.iter().any(|trusted| trusted == certificate) {
            check_dates(certificate, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, self.roots(), intermediates, now, self.algorithms.all)?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_in_the_ca_file_must_still_be_current_and_name_the_server() {
        let mut params = rcgen::CertificateParams::new(["a.example.org".to_owned()]).unwrap();
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(1980, 1, 1), rcgen::date_time_ymd(1990, 1, 1));
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().clone();
        let algorithms = bruit_http::crypto_provider().signature_verification_algorithms;
        let verifier = Verifier { trusted: vec![certificate.clone()], roots: OnceLock::new(), algorithms };
        for (name, year, is_valid) in [
            ("a.example.org", 1985, true),
            ("b.example.org", 1985, false),
            ("a.example.org", 1975, false),
            ("a.example.org", 1995, false),
        ] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            let verified = verifier.verify_server_cert(&certificate, &[], &name.try_into().unwrap(), &[], now);
            assert_eq!(verified.is_ok(), is_valid, "{name} {year}");
        }
    }
}

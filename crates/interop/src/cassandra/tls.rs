//! Mutual TLS between the client and the nodes.

use super::BindError;
use bruit_kit::text::Text;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig, SignatureScheme};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The PEM files for a cluster with internode encryption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Our certificate chain, which the nodes must trust.
    pub cert: PathBuf,
    /// Its unencrypted private key.
    pub key: PathBuf,
    /// The certificates that the nodes' own are checked against.
    pub ca: PathBuf,
}

/// The TLS configuration for both directions.
#[derive(Clone)]
pub(super) struct Tls {
    pub(super) connector: TlsConnector,
    pub(super) acceptor: TlsAcceptor,
}

impl Tls {
    pub(super) fn load(files: &TlsFiles) -> Result<Tls, BindError> {
        let chain = certificates(&files.cert)?;
        let key = PrivateKeyDer::from_pem_slice(read(&files.key)?.as_bytes());
        let key = key.map_err(|e| pem_error(&files.key, "unencrypted private key", e))?;
        let mut roots = RootCertStore::empty();
        for certificate in certificates(&files.ca)? {
            roots.add(certificate).map_err(|e| file_error(&files.ca, e))?;
        }
        let roots = Arc::new(roots);
        #[allow(deprecated, reason = "it lacks only post-quantum key exchange, which the JDKs of Cassandra 5.0 lack as well")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = clients.map_err(|e| file_error(&files.ca, e))?;
        let verifier = Arc::new(NodeVerifier { roots, clients, algorithms: provider.signature_verification_algorithms });
        let configure = || -> Result<Tls, Error> {
            let client = ClientConfig::builder_with_provider(provider.clone())
                .with_safe_default_protocol_versions()?
                .dangerous()
                .with_custom_certificate_verifier(verifier.clone())
                .with_client_auth_cert(chain.clone(), key.clone_key())?;
            let server = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()?
                .with_client_cert_verifier(verifier)
                .with_single_cert(chain, key)?;
            Ok(Tls { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
        };
        configure().map_err(|error| match error {
            Error::InconsistentKeys(_) => file_error(&files.key, format!("it is not the key of {}", files.cert.display())),
            Error::InvalidCertificate(_) => file_error(&files.cert, format!("{error}; it must be X.509 version 3")),
            _ => file_error(&files.key, error),
        })
    }
}

/// Returns the TLS error that caused an I/O error.
pub(super) fn cause(error: &std::io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn read(path: &Path) -> Result<String, BindError> {
    Ok(Text::read(&std::fs::read(path).map_err(|error| file_error(path, error))?).text)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, BindError> {
    CertificateDer::pem_slice_iter(read(path)?.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .and_then(|all| if all.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(all) })
        .map_err(|error| pem_error(path, "certificate", error))
}

fn pem_error(path: &Path, what: &str, error: pem::Error) -> BindError {
    match error {
        pem::Error::NoItemsFound => file_error(path, format!("it has no {what} in PEM format; a keystore must be converted")),
        error => file_error(path, error),
    }
}

fn file_error(path: &Path, reason: impl Display) -> BindError {
    BindError::TlsFile { path: path.to_owned(), reason: reason.to_string() }
}

/// Accepts every certificate that leads to a trusted one, whatever its names.
///
/// So does Cassandra unless `require_endpoint_verification` is set, so nodes rarely have their addresses in certificates.
#[derive(Debug)]
struct NodeVerifier {
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl NodeVerifier {
    fn verify_as_server(&self, leaf: &CertificateDer, chain: &[CertificateDer], now: UnixTime) -> Result<(), Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(leaf)?,
            &self.roots,
            chain,
            now,
            self.algorithms.all,
        )
    }
}

type Verified = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer,
        chain: &[CertificateDer],
        _name: &ServerName,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_as_server(leaf, chain, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer, signature: &DigitallySignedStruct) -> Verified {
        verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer, signature: &DigitallySignedStruct) -> Verified {
        verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    /// A node without an `outbound_keystore` presents its server certificate, which may be restricted to that use.
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer,
        chain: &[CertificateDer],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let as_server = |_| self.verify_as_server(leaf, chain, now).map(|()| ClientCertVerified::assertion());
        self.clients.verify_client_cert(leaf, chain, now).or_else(as_server)
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer, signature: &DigitallySignedStruct) -> Verified {
        verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer, signature: &DigitallySignedStruct) -> Verified {
        verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

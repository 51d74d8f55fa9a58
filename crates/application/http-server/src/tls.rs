//! The server's side of TLS.

use super::problem::Problem;
use super::server::Io;
use super::{audit::Entry, caller::Caller};
use axum::Router;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use bruit_api::problem::ProblemCode;
use bruit_tls::{crypto_provider, pem_certificates, pem_private_key, validity};
use rustls::pki_types::CertificateDer;
use rustls::{InconsistentKeys, ServerConfig};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS connection: the content type of a handshake record (RFC 8446 section
/// 5.1).
const HANDSHAKE_RECORD: u8 = 22;

/// A certificate chain and its private key.
#[derive(Clone)]
pub struct Certificate {
    chain: Vec<CertificateDer<'static>>,
    validity: RangeInclusive<SystemTime>,
    intermediates: Vec<Intermediate>,
    acceptor: TlsAcceptor,
}

/// A certificate of a chain that links the server's own to a root.
#[derive(Clone, Debug)]
pub struct Intermediate {
    /// The distinguished name.
    pub subject: String,
    /// The period in which it is valid.
    pub validity: RangeInclusive<SystemTime>,
}

/// The reason that a certificate cannot be used, by the file that is at fault.
#[derive(Debug)]
pub enum BadCertificate {
    /// The chain is invalid.
    Chain(String),
    /// The key is invalid, or belongs to another certificate.
    Key(String),
}

/// The outcome of a handshake.
pub(super) enum Accepted {
    Tls(Box<dyn Io>),
    /// The client did not start a handshake. No byte has been consumed.
    Plaintext(Box<dyn Io>),
}

/// Follows the issuers' names from the first certificate, and prefers the issuer that expires last.
/// A self-signed root is left out, because clients use their own copy of it.
fn intermediates(chain: &[CertificateDer<'_>]) -> Vec<Intermediate> {
    let parse = |der| Some((x509_parser::parse_x509_certificate(der).ok()?.1, validity(der)?));
    let mut unused: Vec<_> = chain.iter().filter_map(|certificate| parse(certificate)).collect();
    let mut current = unused.remove(0).0;
    let mut path = Vec::new();
    loop {
        let (issuers, others): (Vec<_>, _) = unused
            .into_iter()
            .partition(|(candidate, _)| candidate.subject().as_raw() == current.issuer().as_raw());
        let latest = issuers.into_iter().max_by_key(|(_, validity)| *validity.end());
        let Some((issuer, validity)) =
            latest.filter(|(issuer, _)| issuer.subject().as_raw() != issuer.issuer().as_raw())
        else {
            return path;
        };
        path.push(Intermediate { subject: issuer.subject().to_string(), validity });
        current = issuer;
        unused = others;
    }
}

impl Certificate {
    /// Parses a chain, which starts with the server's own certificate, and its key. The dates are
    /// not checked.
    ///
    /// # Errors
    /// Fails if either is malformed, or if they do not belong together.
    pub fn from_pem(chain: &str, key: &str) -> Result<Certificate, BadCertificate> {
        let chain = pem_certificates(chain).map_err(|why| BadCertificate::Chain(why.into()))?;
        let validity = validity(&chain[0]).expect("the certificate has been parsed");
        let key = pem_private_key(key).map_err(|why| BadCertificate::Key(why.into()))?;
        let builder = ServerConfig::builder_with_provider(crypto_provider());
        let builder = builder
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions");
        let mut config = builder
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key)
            .map_err(|error| match error {
                rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                    BadCertificate::Key(
                        "the key does not match the first certificate in tls_cert".into(),
                    )
                }
                rustls::Error::InvalidCertificate(_) => BadCertificate::Chain(
                    "the certificate is not valid X.509 version 3 with a subjectAltName, or has \
                     an unsupported critical extension"
                        .into(),
                ),
                _ => BadCertificate::Key(
                    "the key is not RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519"
                        .into(),
                ),
            })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Certificate {
            intermediates: intermediates(&chain),
            chain,
            validity,
            acceptor: TlsAcceptor::from(Arc::new(config)),
        })
    }

    /// Returns the period in which the server's own certificate is valid.
    pub fn validity(&self) -> &RangeInclusive<SystemTime> {
        &self.validity
    }

    /// Returns the intermediates, starting with the issuer of the server's own certificate.
    pub fn intermediates(&self) -> &[Intermediate] {
        &self.intermediates
    }

    /// Returns when the server's own certificate or an intermediate expires, whichever is first.
    pub fn expiry(&self) -> SystemTime {
        self.intermediates
            .iter()
            .map(|intermediate| *intermediate.validity.end())
            .fold(*self.validity.end(), Ord::min)
    }

    /// Performs the handshake. The connection buffers at most `buffer_size` bytes for a slow
    /// reader.
    pub(super) async fn accept(
        &self,
        stream: Box<dyn Io>,
        buffer_size: usize,
    ) -> io::Result<Accepted> {
        // Reads that are larger than the buffer bypass it.
        let mut stream = BufReader::with_capacity(1, stream);
        if stream.fill_buf().await?.first() != Some(&HANDSHAKE_RECORD) {
            return Ok(Accepted::Plaintext(Box::new(stream)));
        }
        let stream = self
            .acceptor
            .accept_with(stream, |connection| connection.set_buffer_limit(Some(buffer_size)))
            .await?;
        Ok(Accepted::Tls(Box::new(stream)))
    }
}

/// The key is not compared, because it must match the chain.
impl PartialEq for Certificate {
    fn eq(&self, other: &Certificate) -> bool {
        self.chain == other.chain
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("validity", &self.validity).finish_non_exhaustive()
    }
}

/// Returns the router for a client that sends plain HTTP to a TLS port.
pub(super) fn plaintext_refusal() -> Router {
    Router::new().fallback(async |mut head: Parts| {
        let detail = "this port serves TLS: use https://";
        let mut response =
            Problem::new(StatusCode::BAD_REQUEST, ProblemCode::TlsRequired, detail).into_response();
        let caller = Caller::of(&head);
        Entry::new(&mut head, caller).finish(&mut response);
        response
    })
}

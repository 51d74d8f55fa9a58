//! The server's side of TLS.

use super::problem::Problem;
use super::server::Io;
use axum::Router;
use axum::http::StatusCode;
use bruit_api::problem::ProblemCode;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{InconsistentKeys, ServerConfig};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, io};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio_rustls::TlsAcceptor;
use x509_parser::certificate::X509Certificate;

/// The first byte of a TLS connection: the content type of a handshake record (RFC 8446 section 5.1).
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

/// Returns the cryptography for both sides of TLS.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but deny.toml rules out aws-lc, which has")]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Parses all certificates of a PEM file.
///
/// # Errors
/// Returns the reason if the file is malformed or has no certificate.
pub fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(normalize(text).as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err("it has no `BEGIN CERTIFICATE` section: give a PEM file".into()),
        Ok(all) if all.iter().any(|certificate| validity(certificate).is_none()) => {
            Err("a certificate in it is malformed".into())
        }
        Ok(all) => Ok(all),
        Err(error) => Err(describe(&error).into()),
    }
}

/// Returns the period in which a certificate is valid, or `None` if it is malformed.
pub fn validity(certificate: &[u8]) -> Option<RangeInclusive<SystemTime>> {
    Some(period(&parse(certificate)?))
}

fn parse(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, parsed)| parsed)
}

fn period(certificate: &X509Certificate<'_>) -> RangeInclusive<SystemTime> {
    let time = |time: x509_parser::time::ASN1Time| UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
    time(certificate.validity().not_before)..=time(certificate.validity().not_after)
}

/// Follows the issuers' names from the first certificate, and prefers the issuer that expires last. A self-signed root is left
/// out, because clients use their own copy of it.
fn intermediates(chain: &[CertificateDer<'_>]) -> Vec<Intermediate> {
    let mut unused: Vec<_> = chain.iter().filter_map(|certificate| parse(certificate)).collect();
    let (mut current, mut path) = (unused.remove(0), Vec::new());
    loop {
        let (issuers, others): (Vec<_>, _) = unused.into_iter().partition(|c| c.subject().as_raw() == current.issuer().as_raw());
        let issuer = issuers.into_iter().max_by_key(|issuer| *period(issuer).end());
        let Some(issuer) = issuer.filter(|issuer| issuer.subject().as_raw() != issuer.issuer().as_raw()) else { return path };
        path.push(Intermediate { subject: issuer.subject().to_string(), validity: period(&issuer) });
        (current, unused) = (issuer, others);
    }
}

/// Removes the indentation that a file keeps when it is copied out of YAML, and separates files that were concatenated with a
/// byte order mark or without a final newline. The parser would silently skip the second of them.
fn normalize(text: &str) -> String {
    let separated = text.replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    separated.lines().flat_map(|line| [line.trim(), "\n"]).collect()
}

/// Describes an error without quoting the file, which may hold a key.
fn describe(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "it has no `BEGIN PRIVATE KEY` section: give a PEM file",
        pem::Error::MissingSectionEnd { .. } => "a PEM section has no END line: the file may be truncated",
        _ => "it is not valid PEM",
    }
}

impl Certificate {
    /// Parses a chain, which starts with the server's own certificate, and its key. The dates are not checked.
    ///
    /// # Errors
    /// Fails if either is malformed, or if they do not belong together.
    pub fn from_pem(chain: &str, key: &str) -> Result<Certificate, BadCertificate> {
        let chain = pem_certificates(chain).map_err(BadCertificate::Chain)?;
        let validity = validity(&chain[0]).expect("the certificate has been parsed");
        let key = PrivateKeyDer::from_pem_slice(normalize(key).as_bytes()).map_err(|error| {
            let encrypted = "the key is protected by a passphrase: remove it with `openssl pkey`";
            BadCertificate::Key(if key.contains("ENCRYPTED") { encrypted } else { describe(&error) }.into())
        })?;
        let builder = ServerConfig::builder_with_provider(crypto_provider());
        let builder = builder.with_safe_default_protocol_versions().expect("the provider supports the default versions");
        let mut config = builder.with_no_client_auth().with_single_cert(chain.clone(), key).map_err(|error| match error {
            rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                BadCertificate::Key("the key does not match the first certificate in tls_cert".into())
            }
            rustls::Error::InvalidCertificate(why) => {
                BadCertificate::Chain(format!("the certificate is not valid X.509 version 3 with a subjectAltName: {why}"))
            }
            _ => BadCertificate::Key("the key is not RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519".into()),
        })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Certificate { intermediates: intermediates(&chain), chain, validity, acceptor: TlsAcceptor::from(Arc::new(config)) })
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
        self.intermediates.iter().map(|intermediate| *intermediate.validity.end()).fold(*self.validity.end(), Ord::min)
    }

    /// Performs the handshake. The connection buffers at most `buffer_size` bytes for a slow reader.
    pub(super) async fn accept(&self, stream: Box<dyn Io>, buffer_size: usize) -> io::Result<Accepted> {
        // Reads that are larger than the buffer bypass it.
        let mut stream = BufReader::with_capacity(1, stream);
        if stream.fill_buf().await?.first() != Some(&HANDSHAKE_RECORD) {
            return Ok(Accepted::Plaintext(Box::new(stream)));
        }
        let stream = self.acceptor.accept_with(stream, |connection| connection.set_buffer_limit(Some(buffer_size))).await?;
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
    Router::new()
        .fallback(async || Problem::new(StatusCode::BAD_REQUEST, ProblemCode::TlsRequired, "this port serves TLS: use https://"))
}

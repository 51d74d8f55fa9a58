//! Mutual TLS between the client and the nodes.

use super::BindError;
use bruit_tls::{Verifier, crypto_provider, pem_certificates, pem_private_key};
use rustls::{Error, ServerConfig};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The PEM files for a cluster with internode encryption.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// Our certificate chain, which the nodes must trust.
    pub cert: PathBuf,
    /// Its unencrypted private key.
    pub key: PathBuf,
    /// The certificates that the nodes' own are checked against.
    pub ca: PathBuf,
    /// Reads and decodes one of these files.
    pub read: fn(&Path) -> io::Result<String>,
}

impl TlsFiles {
    fn parse<T>(
        &self,
        path: &Path,
        parse: fn(&str) -> Result<T, &'static str>,
    ) -> Result<T, BindError> {
        let text = (self.read)(path).map_err(|error| file_error(path, error))?;
        parse(&text).map_err(|why| file_error(path, why))
    }
}

/// The TLS configuration for both directions.
#[derive(Clone)]
pub(super) struct Tls {
    pub(super) connector: TlsConnector,
    pub(super) acceptor: TlsAcceptor,
}

impl Tls {
    pub(super) fn load(files: &TlsFiles) -> Result<Tls, BindError> {
        let chain = files.parse(&files.cert, pem_certificates)?;
        let key = files.parse(&files.key, pem_private_key)?;
        // Cassandra checks names only with `require_endpoint_verification`, so nodes rarely have
        // their addresses in certificates.
        let verifier = Verifier::for_any_name(files.parse(&files.ca, pem_certificates)?);
        let configure = || -> Result<Tls, Error> {
            let client = Arc::clone(&verifier)
                .client()
                .with_client_auth_cert(chain.clone(), key.clone_key())?;
            let server = ServerConfig::builder_with_provider(crypto_provider())
                .with_safe_default_protocol_versions()?
                .with_client_cert_verifier(verifier)
                .with_single_cert(chain, key)?;
            Ok(Tls { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
        };
        configure().map_err(|error| match error {
            Error::InconsistentKeys(_) => {
                file_error(&files.key, format!("it is not the key of {}", files.cert.display()))
            }
            Error::InvalidCertificate(_) => {
                file_error(&files.cert, format!("{error}; it must be X.509 version 3"))
            }
            _ => file_error(&files.key, error),
        })
    }
}

fn file_error(path: &Path, reason: impl Display) -> BindError {
    BindError::TlsFile { path: path.to_owned(), reason: reason.to_string() }
}

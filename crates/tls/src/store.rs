//! A set of trusted certificates, and the search for a chain that leads to one.

use crate::certificate::{Certificate, Usage};
use crate::refusal::Refusal;
use crate::signature::ALGORITHMS;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::cell::Cell;
use std::sync::LazyLock;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

/// The longest chain whose dates are checked above a pinned certificate. It ends the search among issuers that name each other.
const MAX_ISSUERS: usize = 8;

/// The system's certificates. They are read once, when they are first needed.
pub(crate) static SYSTEM: LazyLock<Store> = LazyLock::new(|| Store::new(rustls_native_certs::load_native_certs().certs));

/// Reads the system's certificates, which blocks. Otherwise the first handshake that needs them does so.
pub fn load_system_roots() {
    LazyLock::force(&SYSTEM);
}

/// What a peer has presented, and for what.
#[derive(Clone, Copy)]
pub(crate) struct Chain<'a> {
    pub(crate) end_entity: &'a CertificateDer<'a>,
    pub(crate) intermediates: &'a [CertificateDer<'a>],
    pub(crate) usage: Usage,
    pub(crate) now: UnixTime,
}

/// How a certificate is trusted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The store has this very certificate.
    Pinned,
    /// A CA in the store has issued it.
    Issued,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    certificates: Vec<CertificateDer<'static>>,
    /// The subject, key and name constraints of each certificate, in the same order.
    anchors: Vec<TrustAnchor<'static>>,
}

impl Store {
    /// Leaves out malformed certificates.
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Store {
        let mut store = Store::default();
        for certificate in certificates {
            if let Ok(anchor) = webpki::anchor_from_trusted_cert(&certificate).map(|anchor| anchor.to_owned()) {
                store.anchors.push(anchor);
                store.certificates.push(certificate);
            }
        }
        store
    }

    pub(crate) fn verify(&self, chain: Chain<'_>) -> Result<Trust, Refusal> {
        let end_entity = Certificate::parse(chain.end_entity)?;
        let trust = if self.certificates.iter().any(|trusted| trusted == chain.end_entity) {
            self.check_issuers_dates(chain)?;
            Trust::Pinned
        } else if end_entity.is_self_issued() {
            return Err(if self.find_path(chain).is_ok() { Refusal::SameSubject } else { Refusal::UnknownIssuer });
        } else {
            self.find_path(chain)?;
            Trust::Issued
        };
        end_entity.check_end_entity(chain.usage, chain.now)?;
        Ok(trust)
    }

    /// A pinned certificate needs no issuer, but those that are present must be current.
    fn check_issuers_dates(&self, chain: Chain<'_>) -> Result<(), Refusal> {
        let mut current = Certificate::parse(chain.end_entity)?;
        for _ in 0..MAX_ISSUERS {
            if current.is_self_issued() {
                break;
            }
            let known = self.certificates.iter().chain(chain.intermediates).filter_map(|der| Certificate::parse(der).ok());
            let issuers = known.filter(|issuer| current.names_issuer(issuer));
            let Some(issuer) = issuers.min_by_key(|issuer| issuer.check_dates(chain.now).is_err()) else { break };
            issuer.check_dates(chain.now)?;
            current = issuer;
        }
        Ok(())
    }

    fn find_path(&self, chain: Chain<'_>) -> Result<(), Refusal> {
        // The reason for rejecting a complete path says more than webpki's error for any other.
        let rejected = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_path(path, chain).map_err(|refusal| {
                rejected.set(Some(refusal));
                webpki::Error::UnknownIssuer
            })
        };
        let usage = if chain.usage == Usage::Server { KeyUsage::server_auth() } else { KeyUsage::client_auth() };
        EndEntityCert::try_from(chain.end_entity)?
            .verify_for_usage(&ALGORITHMS, &self.anchors, chain.intermediates, chain.now, usage, None, Some(&check))
            .map(drop)
            .map_err(|error| rejected.take().unwrap_or_else(|| error.into()))
    }

    fn check_path(&self, path: &VerifiedPath<'_>, chain: Chain<'_>) -> Result<(), Refusal> {
        let index = self.anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor())).expect("one of the anchors");
        let root = CertificateDer::from(self.certificates[index].as_ref());
        for (below, issuer) in path.intermediate_certificates().map(|issuer| issuer.der()).chain([root]).enumerate() {
            Certificate::parse(&issuer)?.check_issuer(below, chain.usage, chain.now)?;
        }
        Ok(())
    }
}

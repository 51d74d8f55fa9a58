//! A set of trusted certificates, and the search for a chain that leads to one.

use crate::certificate::{Certificate, Usage};
use crate::refusal::Refusal;
use crate::signature::ALGORITHMS;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::sync::LazyLock;
use webpki::{EndEntityCert, KeyUsage};

/// The most intermediates in a chain, which is webpki's limit.
const MAX_INTERMEDIATES: usize = 6;

/// The system's certificates. They are read once, when they are first needed.
pub(crate) static SYSTEM: LazyLock<Store> =
    LazyLock::new(|| Store::new(rustls_native_certs::load_native_certs().certs));

/// Reads the system's certificates, which blocks. Otherwise the first handshake that needs them
/// does so.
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
            if let Ok(anchor) =
                webpki::anchor_from_trusted_cert(&certificate).map(|anchor| anchor.to_owned())
            {
                store.anchors.push(anchor);
                store.certificates.push(certificate);
            }
        }
        store
    }

    pub(crate) fn verify(&self, chain: Chain<'_>) -> Result<Trust, Refusal> {
        let end_entity = Certificate::parse(chain.end_entity)?;
        let is_pinned = self.certificates.iter().any(|trusted| trusted == chain.end_entity);
        let path = self.build_path(chain)?;
        match (is_pinned, end_entity.is_self_issued()) {
            (true, true) => {}
            // A pinned certificate needs no issuer, but those that are present must be current.
            (true, false) => {
                let root = path.root.as_ref().map(|(root, _)| root);
                path.intermediates
                    .iter()
                    .chain(root)
                    .try_for_each(|issuer| issuer.check_dates(chain.now))?;
            }
            (false, true) => {
                return Err(if path.verify(chain).is_ok() {
                    Refusal::SameSubject
                } else {
                    Refusal::UnknownIssuer
                });
            }
            (false, false) => path.verify(chain)?,
        }
        end_entity.check_end_entity(chain.usage, chain.now)?;
        Ok(if is_pinned { Trust::Pinned } else { Trust::Issued })
    }

    /// Follows the issuers as OpenSSL does, without backtracking: a trusted one ends the path, and
    /// otherwise one that the peer has sent continues it. Among several, the first that is current
    /// counts.
    fn build_path<'a>(&'a self, chain: Chain<'a>) -> Result<Path<'a>, Refusal> {
        let end_entity = Certificate::parse(chain.end_entity)?;
        let is_outdated =
            |certificate: &Certificate<'_>| certificate.check_dates(chain.now).is_err();
        let mut sent: Vec<_> =
            chain.intermediates.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        sent.sort_by_key(is_outdated);
        let mut intermediates = Vec::new();
        loop {
            let last = intermediates.last().unwrap_or(&end_entity);
            let root = self.issuers_of(last).into_iter().min_by_key(|(root, _)| is_outdated(root));
            let is_complete =
                root.is_some() || last.is_self_issued() || intermediates.len() == MAX_INTERMEDIATES;
            match sent.iter().position(|issuer| last.names_issuer(issuer)) {
                Some(next) if !is_complete => intermediates.push(sent.remove(next)),
                _ => return Ok(Path { intermediates, root }),
            }
        }
    }

    fn issuers_of(
        &self,
        certificate: &Certificate<'_>,
    ) -> Vec<(Certificate<'_>, &TrustAnchor<'static>)> {
        // An anchor's subject lacks its header. This spares parsing all of the system's
        // certificates.
        let all = self.certificates.iter().zip(&self.anchors);
        let similar =
            all.filter(|(_, anchor)| certificate.issuer_name().ends_with(&anchor.subject));
        let parsed =
            similar.filter_map(|(der, anchor)| Some((Certificate::parse(der).ok()?, anchor)));
        parsed.filter(|(issuer, _)| certificate.names_issuer(issuer)).collect()
    }
}

/// The issuers of a peer's certificate, by their names.
struct Path<'a> {
    intermediates: Vec<Certificate<'a>>,
    /// The trusted certificate that the last of them names.
    root: Option<(Certificate<'a>, &'a TrustAnchor<'static>)>,
}

impl Path<'_> {
    fn verify(&self, chain: Chain<'_>) -> Result<(), Refusal> {
        let Some((root, anchor)) = &self.root else {
            return Err(if self.intermediates.len() == MAX_INTERMEDIATES {
                Refusal::TooLong
            } else {
                Refusal::UnknownIssuer
            });
        };
        for (below, issuer) in self.intermediates.iter().chain([root]).enumerate() {
            issuer.check_issuer(below, chain.usage, chain.now)?;
        }
        let intermediates: Vec<_> = self.intermediates.iter().map(Certificate::der).collect();
        let usage = if chain.usage == Usage::Server {
            KeyUsage::server_auth()
        } else {
            KeyUsage::client_auth()
        };
        let end_entity = EndEntityCert::try_from(chain.end_entity)?;
        end_entity.verify_for_usage(
            &ALGORITHMS,
            std::slice::from_ref(*anchor),
            &intermediates,
            chain.now,
            usage,
            None,
            None,
        )?;
        Ok(())
    }
}

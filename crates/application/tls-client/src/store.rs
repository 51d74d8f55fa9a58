//! A set of trusted certificates, and the rules for a path that leads to one.

use crate::certificate::{Certificate, Usage};
use crate::refusal::Refusal;
use crate::signature::ALGORITHMS;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::cell::OnceCell;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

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
        let sent = in_likely_order(&end_entity, chain);
        let intermediates: Vec<_> = sent.iter().map(Certificate::der).collect();
        let chain = Chain { intermediates: &intermediates, ..chain };
        let roots = self.roots_for(&Vec::from_iter(sent.iter().chain([&end_entity])));
        let is_pinned = self.certificates.iter().any(|trusted| trusted == chain.end_entity);
        let locate = |refusal| {
            let issuers = roots.iter().map(|root| &root.certificate).chain(&sent);
            locate_dates(refusal, &end_entity, issuers, chain.now)
        };
        if is_pinned {
            check_issuer_dates(&end_entity, &sent, &roots, chain.now)
                .or_else(|outdated| find_path(chain, &roots).map_err(|_| locate(outdated)))?;
        } else {
            // webpki also reports the flaws of certificates that lead to no root, but to mend those
            // would not help.
            find_path(chain, &roots).map_err(|refusal| match refusal {
                _ if !roots.iter().any(|root| root.is_named) => Refusal::UnknownIssuer,
                Refusal::Expired { .. } | Refusal::NotYetValid { .. } => locate(refusal),
                _ if end_entity.names_itself() => Refusal::UnknownIssuer,
                _ => refusal,
            })?;
        }
        end_entity.check_end_entity(chain.usage, chain.now)?;
        Ok(if is_pinned { Trust::Pinned } else { Trust::Issued })
    }

    /// Returns all trusted certificates that have the name of an issuer, which spares parsing the
    /// others. The likely ones come first, because webpki verifies at most 100 signatures.
    fn roots_for(&self, presented: &[&Certificate<'_>]) -> Vec<Root<'_>> {
        let mut roots = Vec::new();
        for (der, anchor) in self.certificates.iter().zip(&self.anchors) {
            // An anchor's subject lacks its header.
            if presented.iter().any(|one| one.issuer_name().ends_with(&anchor.subject))
                && let Ok(certificate) = Certificate::parse(der)
            {
                let is_named = presented.iter().any(|one| one.names_key_of(&certificate));
                roots.push(Root { certificate, anchor, is_named });
            }
        }
        roots.sort_by_key(|root| !root.is_named);
        roots
    }
}

/// A trusted certificate at which a path may end.
struct Root<'a> {
    certificate: Certificate<'a>,
    anchor: &'a TrustAnchor<'static>,
    /// Whether a certificate of the peer names its key.
    is_named: bool,
}

/// Parses the intermediates, and puts each after the one that names its key. webpki goes by names
/// alone, and would exhaust its signatures on five unordered keys of one CA.
fn in_likely_order<'a>(end_entity: &Certificate<'a>, chain: Chain<'a>) -> Vec<Certificate<'a>> {
    let mut sent: Vec<_> =
        chain.intermediates.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
    sent.sort_by_key(|one| one.check_dates(chain.now).is_err());
    for index in 0..sent.len() {
        let last = sent[..index].last().unwrap_or(end_entity);
        let Some(next) = sent[index..].iter().position(|one| last.names_key_of(one)) else { break };
        sent[index..=index + next].rotate_right(1);
    }
    sent
}

/// Attributes a refusal of dates to the certificate that has them, which webpki does not tell.
fn locate_dates<'a>(
    refusal: Refusal,
    end_entity: &Certificate<'_>,
    mut issuers: impl Iterator<Item = &'a Certificate<'a>>,
    now: UnixTime,
) -> Refusal {
    if let Err(own) = end_entity.check_dates(now) {
        return own;
    }
    match issuers.find(|issuer| issuer.check_dates(now).as_ref() == Err(&refusal)) {
        Some(issuer) => Refusal::IssuerDates { name: issuer.subject(), cause: Box::new(refusal) },
        None => refusal,
    }
}

/// Lets webpki try each path, until one also satisfies [`check_issuers`].
fn find_path(chain: Chain<'_>, roots: &[Root<'_>]) -> Result<(), Refusal> {
    let anchors: Vec<_> = roots.iter().map(|root| root.anchor.clone()).collect();
    // The flaw of a path with valid signatures says more than webpki's errors on other paths.
    let flaw = OnceCell::new();
    let verify_path = |path: &VerifiedPath<'_>| {
        // A CA and its renewal have equal anchors, so only the address tells them apart.
        let index = anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
        let root = &roots[index.ok_or(webpki::Error::UnknownIssuer)?];
        check_issuers(path, &root.certificate, chain).map_err(|refusal| {
            _ = flaw.set(refusal);
            webpki::Error::UnknownIssuer
        })
    };
    let usage = match chain.usage {
        Usage::Server => KeyUsage::server_auth(),
        Usage::Client => KeyUsage::client_auth(),
    };
    EndEntityCert::try_from(chain.end_entity)?
        .verify_for_usage(
            &ALGORITHMS,
            &anchors,
            chain.intermediates,
            chain.now,
            usage,
            None,
            Some(&verify_path),
        )
        .map(drop)
        .map_err(|error| flaw.get().cloned().unwrap_or_else(|| error.into()))
}

/// Checks each issuer of a path. A self-issued one does not add to its length (RFC 5280 section
/// 6.1.4).
fn check_issuers(
    path: &VerifiedPath<'_>,
    root: &Certificate<'_>,
    chain: Chain<'_>,
) -> Result<(), Refusal> {
    let mut below = 0;
    for intermediate in path.intermediate_certificates() {
        Certificate::parse(&intermediate.der())?.check_issuer(below, chain.usage, chain.now)?;
        below += usize::from(intermediate.subject() != intermediate.issuer());
    }
    root.check_issuer(below, chain.usage, chain.now)
}

/// A pinned certificate needs no issuers, but those that are present must have a current version.
fn check_issuer_dates<'a>(
    pinned: &Certificate<'a>,
    sent: &[Certificate<'a>],
    roots: &[Root<'a>],
    now: UnixTime,
) -> Result<(), Refusal> {
    let trusted = roots.iter().map(|root| (&root.certificate, true));
    let present: Vec<_> = trusted.chain(sent.iter().map(|issuer| (issuer, false))).collect();
    let mut unvisited = present.clone();
    let mut current = vec![pinned];
    let mut outcome = Ok(());
    while let Some(last) = current.pop() {
        if last.names_itself() || !present.iter().any(|(issuer, _)| last.names_issuer(issuer)) {
            return Ok(());
        }
        for (issuer, is_trusted) in unvisited.extract_if(.., |(one, _)| last.names_issuer(one)) {
            match issuer.check_dates(now) {
                Ok(()) if is_trusted => return Ok(()),
                Ok(()) => current.push(issuer),
                outdated => outcome = outdated,
            }
        }
    }
    outcome
}

#[cfg(test)]
mod tests;

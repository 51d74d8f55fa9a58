//! The rules for a single certificate that webpki leaves out.

use crate::refusal::Refusal;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::time::ASN1Time;
use x509_parser::x509::{SubjectPublicKeyInfo, X509Version};

/// The side of a connection that a certificate must be allowed for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// A parsed certificate of any X.509 version.
pub(crate) struct Certificate<'a> {
    der: &'a [u8],
    parsed: X509Certificate<'a>,
}

/// Returns the period in which a certificate is valid, or `None` if it is malformed.
pub fn validity(certificate: &[u8]) -> Option<RangeInclusive<SystemTime>> {
    let certificate = Certificate::parse(certificate).ok()?;
    let period = certificate.parsed.validity();
    Some(UNIX_EPOCH + since_epoch(period.not_before)..=UNIX_EPOCH + since_epoch(period.not_after))
}

fn since_epoch(time: ASN1Time) -> Duration {
    Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Result<Certificate<'a>, Refusal> {
        let (_, parsed) =
            x509_parser::parse_x509_certificate(der).map_err(|_| Refusal::Malformed)?;
        Ok(Certificate { der, parsed })
    }

    pub(crate) fn public_key(&self) -> &SubjectPublicKeyInfo<'_> {
        self.parsed.public_key()
    }

    fn extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        self.parsed.extensions().iter().map(|extension| extension.parsed_extension())
    }

    pub(crate) fn subject(&self) -> String {
        self.parsed.subject().to_string()
    }

    /// Returns the encoded name of the issuer.
    pub(crate) fn issuer_name(&self) -> &[u8] {
        self.parsed.issuer().as_raw()
    }

    /// Returns whether this certificate names the subject and any key identifier of `issuer`. No
    /// signature is checked.
    pub(crate) fn names_key_of(&self, issuer: &Certificate<'_>) -> bool {
        let key_id = issuer.extensions().find_map(|extension| match extension {
            ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier),
            _ => None,
        });
        let has_same_id = self.extensions().all(|extension| {
            let ParsedExtension::AuthorityKeyIdentifier(named) = extension else { return true };
            named.key_identifier.as_ref().zip(key_id).is_none_or(|(named, actual)| named == actual)
        });
        has_same_id && self.issuer_name() == issuer.parsed.subject().as_raw()
    }

    /// Like [`names_key_of`](Self::names_key_of), but any serial number must match too.
    pub(crate) fn names_issuer(&self, issuer: &Certificate<'_>) -> bool {
        let has_same_serial = self.extensions().all(|extension| {
            let ParsedExtension::AuthorityKeyIdentifier(named) = extension else { return true };
            named.authority_cert_serial.is_none_or(|serial| serial == issuer.parsed.raw_serial())
        });
        has_same_serial && self.names_key_of(issuer)
    }

    pub(crate) fn der(&self) -> CertificateDer<'a> {
        self.der.into()
    }

    /// Returns whether the certificate appears to be self-signed.
    pub(crate) fn names_itself(&self) -> bool {
        self.names_issuer(self)
    }

    /// Checks the certificate with which a peer identifies itself.
    pub(crate) fn check_end_entity(&self, usage: Usage, now: UnixTime) -> Result<(), Refusal> {
        self.check_any(usage, now)?;
        let is_allowed = self.extensions().all(|extension| match extension {
            ParsedExtension::KeyUsage(key) => {
                key.digital_signature() || key.key_encipherment() || key.key_agreement()
            }
            ParsedExtension::NSCertType(kind) if usage == Usage::Server => kind.ssl_server(),
            _ => true,
        });
        if is_allowed { Ok(()) } else { Err(Refusal::WrongUsage) }
    }

    /// Checks a certificate that has signed another, and has `below` intermediates between itself
    /// and the peer's certificate.
    pub(crate) fn check_issuer(
        &self,
        below: usize,
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let may_sign = self
            .parsed
            .key_usage()
            .map_err(|_| Refusal::Malformed)?
            .map(|key| key.value.key_cert_sign());
        let constraints = self
            .parsed
            .basic_constraints()
            .map_err(|_| Refusal::Malformed)?
            .map(|extension| extension.value);
        let is_ca = match constraints {
            Some(constraints) => constraints.ca,
            // Roots that are older than basicConstraints. webpki refuses such an intermediate.
            None => {
                may_sign.is_some()
                    || (self.parsed.version() == X509Version::V1 && self.names_itself())
            }
        };
        if !is_ca || may_sign == Some(false) {
            return Err(Refusal::IssuerIsNotCa);
        }
        if constraints
            .and_then(|constraints| constraints.path_len_constraint)
            .is_some_and(|limit| below > limit as usize)
        {
            return Err(Refusal::Constraint);
        }
        self.check_any(usage, now)
    }

    /// Checks what holds for each certificate of a chain.
    fn check_any(&self, usage: Usage, now: UnixTime) -> Result<(), Refusal> {
        self.check_dates(now)?;
        for extension in self.parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::ExtendedKeyUsage(key) => {
                    let is_allowed =
                        if usage == Usage::Server { key.server_auth } else { key.client_auth };
                    if !is_allowed {
                        return Err(Refusal::WrongUsage);
                    }
                }
                ParsedExtension::UnsupportedExtension { .. } if extension.critical => {
                    return Err(Refusal::CriticalExtension);
                }
                ParsedExtension::ParseError { .. } if extension.critical => {
                    return Err(Refusal::Malformed);
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn check_dates(&self, now: UnixTime) -> Result<(), Refusal> {
        let not_before = UnixTime::since_unix_epoch(since_epoch(self.parsed.validity().not_before));
        let not_after = UnixTime::since_unix_epoch(since_epoch(self.parsed.validity().not_after));
        match now {
            _ if now < not_before => Err(Refusal::NotYetValid { not_before, now }),
            _ if now > not_after => Err(Refusal::Expired { not_after, now }),
            _ => Ok(()),
        }
    }

    /// Checks that the certificate names a server. The common name counts only if the certificate
    /// is itself trusted, because a CA's name constraints do not cover it.
    pub(crate) fn check_name(&self, name: &ServerName<'_>, is_pinned: bool) -> Result<(), Refusal> {
        let expected = name.to_str().into_owned();
        let presented = self.alternative_names();
        if presented.is_empty() {
            let common_name =
                self.parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
            let is_named =
                is_pinned && common_name.is_some_and(|pattern| matches_pattern(pattern, name));
            return if is_named { Ok(()) } else { Err(Refusal::NoName(expected)) };
        }
        if presented.iter().any(|alternative| alternative.covers(name)) {
            return Ok(());
        }
        let presented =
            presented.iter().map(AlternativeName::describe).collect::<Vec<_>>().join(", ");
        Err(Refusal::WrongName { expected, presented })
    }

    fn alternative_names(&self) -> Vec<AlternativeName<'a>> {
        let Ok(Some(extension)) = self.parsed.subject_alternative_name() else { return Vec::new() };
        let convert = |name: &GeneralName<'a>| match *name {
            GeneralName::DNSName(host) => Some(AlternativeName::Host(host)),
            GeneralName::IPAddress(bytes) => {
                let address = <[u8; 4]>::try_from(bytes)
                    .map(IpAddr::from)
                    .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                Some(AlternativeName::Address(address.ok()))
            }
            _ => None,
        };
        extension.value.general_names.iter().filter_map(convert).collect()
    }
}

/// An entry of the subjectAltName that names a server.
enum AlternativeName<'a> {
    Host(&'a str),
    /// `None` if it is malformed.
    Address(Option<IpAddr>),
}

impl AlternativeName<'_> {
    fn covers(&self, name: &ServerName<'_>) -> bool {
        match (self, name) {
            (AlternativeName::Host(pattern), ServerName::DnsName(_)) => {
                matches_pattern(pattern, name)
            }
            (AlternativeName::Address(address), ServerName::IpAddress(expected)) => {
                *address == Some(IpAddr::from(*expected))
            }
            _ => false,
        }
    }

    fn describe(&self) -> String {
        match self {
            AlternativeName::Host(host) if host.parse::<IpAddr>().is_ok() => {
                format!("DNS:{host} (which should be IP:{host})")
            }
            AlternativeName::Host(host) => (*host).into(),
            AlternativeName::Address(Some(address)) => address.to_string(),
            AlternativeName::Address(None) => "a malformed address".into(),
        }
    }
}

/// A wildcard stands for the first label of a host name, and needs two more. A final dot is
/// ignored.
fn matches_pattern(pattern: &str, name: &ServerName<'_>) -> bool {
    let text = name.to_str();
    let text = text.strip_suffix('.').unwrap_or(&text);
    let pattern = pattern.strip_suffix('.').unwrap_or(pattern);
    match (pattern.strip_prefix("*."), name) {
        (Some(domain), ServerName::DnsName(_)) => {
            domain.contains('.')
                && text.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => pattern.eq_ignore_ascii_case(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_covers_one_label_of_a_host_name() {
        for (pattern, name, expected) in [
            ("*.example.org", "a.EXAMPLE.org", true),
            ("*.example.org", "a.b.example.org", false),
            ("*.example.org", "example.org", false),
            ("a.example.org", "a.example.org.", true),
            ("*.org", "example.org", false),
            ("*.0.0.1", "127.0.0.1", false),
            ("127.0.0.1", "127.0.0.1", true),
        ] {
            assert_eq!(
                matches_pattern(pattern, &name.try_into().unwrap()),
                expected,
                "{pattern} {name}"
            );
        }
    }
}

//! The reasons for which a certificate is refused.

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, OtherError};
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;

/// Why a certificate was refused. The text refers to it as "it", and may quote names from it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No chain leads to a trusted certificate.
    #[error("no trusted CA has issued it")]
    UnknownIssuer,
    /// The chain is longer than can be verified.
    #[error("no trusted CA was found within the limits of six intermediates and 100 signatures")]
    TooLong,
    /// It has expired.
    #[error(
        "it expired at {}, and this machine's time is {}",
        date(.not_after),
        date(.now)
    )]
    Expired {
        /// The end of its validity.
        not_after: UnixTime,
        /// The time of the verification.
        now: UnixTime,
    },
    /// It is not valid yet.
    #[error(
        "it is not valid until {}, and this machine's time is {}",
        date(.not_before),
        date(.now)
    )]
    NotYetValid {
        /// The start of its validity.
        not_before: UnixTime,
        /// The time of the verification.
        now: UnixTime,
    },
    /// It is current, but one of its issuers is not.
    #[error("its issuer {name:?} is not current: {cause}")]
    IssuerDates {
        /// The subject of the issuer.
        name: String,
        /// [`Expired`](Self::Expired) or [`NotYetValid`](Self::NotYetValid).
        cause: Box<Refusal>,
    },
    /// It names other servers.
    #[error("it is valid for {presented}, but not for {expected}")]
    WrongName {
        /// The name that was asked for.
        expected: String,
        /// The names in the certificate.
        presented: String,
    },
    /// It names no server. Holds the name that was asked for.
    #[error("it has no subjectAltName, which must list {0}")]
    NoName(String),
    /// A certificate that may not issue others has signed it or one of its issuers.
    #[error("one of its issuers is not a CA, or its keyUsage does not allow signing certificates")]
    IssuerIsNotCa,
    /// A CA has issued it as the certificate of another CA.
    #[error(
        "it is marked as a CA: issue it with basicConstraints=CA:FALSE, or trust this very \
         certificate"
    )]
    MarkedAsCa,
    /// It has no extensions.
    #[error(
        "it or an intermediate is X.509 version 1: issue it with a subjectAltName, or trust this \
         very certificate"
    )]
    Version1,
    /// It is meant for another purpose.
    #[error("the keyUsage or extendedKeyUsage of it or an issuer does not allow a TLS server")]
    WrongUsage,
    /// An issuer was not allowed to issue it.
    #[error(
        "it violates the path length or name constraints of an issuer, or those concern more than \
         host names and addresses"
    )]
    Constraint,
    /// The algorithm of a signature in the chain is weak or rare.
    #[error(
        "its chain has a signature with a hash other than SHA-256, SHA-384 or SHA-512, or by an \
         unusual key"
    )]
    UnsupportedSignature,
    /// The parameters of an RSA-PSS signature in the chain are not the usual ones.
    #[error(
        "its chain has an RSA-PSS signature by a PSS-only key, or with a salt that is not as long \
         as the hash"
    )]
    UnsupportedPss,
    /// Its key is weak or rare.
    #[error("its key is not RSA of 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519")]
    UnsupportedKey,
    /// It has a restriction that cannot be checked.
    #[error("it or an issuer has an unsupported critical extension")]
    CriticalExtension,
    /// The peer's signature of the handshake is wrong.
    #[error("the server does not have its private key")]
    WrongKey,
    /// It cannot be parsed.
    #[error("it or an intermediate is malformed")]
    Malformed,
}

fn date(time: &UnixTime) -> impl Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.as_secs()))
}

impl Refusal {
    /// Returns the refusal that ended a handshake.
    pub fn of(error: &rustls::Error) -> Option<&Refusal> {
        let rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) = error
        else {
            return None;
        };
        cause.downcast_ref()
    }

    /// Returns a few words that follow "the certificate". They never change with time, and quote
    /// nothing from the peer.
    pub fn summary(&self) -> &'static str {
        match self {
            Refusal::UnknownIssuer => "is not trusted",
            Refusal::TooLong => "has too many intermediates",
            Refusal::Expired { .. } => "has expired",
            Refusal::NotYetValid { .. } => "is not valid yet",
            Refusal::IssuerDates { cause, .. } => match **cause {
                Refusal::Expired { .. } => "has an expired issuer",
                _ => "has an issuer that is not valid yet",
            },
            Refusal::WrongName { .. } => "is for another name",
            Refusal::NoName(_) => "has no subjectAltName",
            Refusal::IssuerIsNotCa => "has an issuer that is not a CA",
            Refusal::MarkedAsCa => "is marked as a CA",
            Refusal::Version1 => "is X.509 version 1",
            Refusal::WrongUsage => "is not meant for a server",
            Refusal::Constraint => "violates a constraint of its issuer",
            Refusal::UnsupportedSignature | Refusal::UnsupportedPss => {
                "has a weak or unsupported signature"
            }
            Refusal::UnsupportedKey => "has a weak or unsupported key",
            Refusal::CriticalExtension => "has an unsupported critical extension",
            Refusal::WrongKey => "does not match the server's key",
            Refusal::Malformed => "is malformed",
        }
    }
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> rustls::Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

impl From<webpki::Error> for Refusal {
    fn from(error: webpki::Error) -> Refusal {
        use webpki::Error;
        match error {
            Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => Refusal::UnknownIssuer,
            Error::MaximumPathBuildCallsExceeded
            | Error::MaximumPathDepthExceeded
            | Error::MaximumSignatureChecksExceeded => Refusal::TooLong,
            Error::CertExpired { time, not_after } => Refusal::Expired { not_after, now: time },
            Error::CertNotValidYet { time, not_before } => {
                Refusal::NotYetValid { not_before, now: time }
            }
            Error::CaUsedAsEndEntity => Refusal::MarkedAsCa,
            Error::EndEntityUsedAsCa => Refusal::IssuerIsNotCa,
            Error::UnsupportedCertVersion => Refusal::Version1,
            Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension => Refusal::WrongUsage,
            Error::NameConstraintViolation | Error::PathLenConstraintViolated => {
                Refusal::Constraint
            }
            Error::UnsupportedSignatureAlgorithmContext(context)
                if is_pss(&context.signature_algorithm_id) =>
            {
                Refusal::UnsupportedPss
            }
            Error::UnsupportedSignatureAlgorithmForPublicKeyContext(context)
                if is_pss(&context.signature_algorithm_id) =>
            {
                Refusal::UnsupportedPss
            }
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                Refusal::UnsupportedSignature
            }
            Error::UnsupportedCriticalExtension => Refusal::CriticalExtension,
            _ => Refusal::Malformed,
        }
    }
}

/// An encoded algorithm starts with the tag, the length and the bytes of its object identifier.
fn is_pss(algorithm: &[u8]) -> bool {
    algorithm.get(2..).is_some_and(|rest| rest.starts_with(OID_PKCS1_RSASSAPSS.as_bytes()))
}

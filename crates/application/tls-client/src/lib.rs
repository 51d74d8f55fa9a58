//! The TLS client of the commands, service checks and `observe`, and the PEM reader that the
//! servers share with it.
//!
//! A [`Verifier`] accepts a certificate that is itself trusted, or from which webpki finds a valid
//! path to a trusted CA. Otherwise its [`Refusal`] names the cause. rustls alone would trust every
//! certificate of a CA file as a CA, even an expired one, and refuse most self-signed certificates
//! that OpenSSL makes.

mod certificate;
mod key_exchange;
mod pem;
mod refusal;
mod signature;
mod store;
mod system;
mod verifier;

pub use certificate::validity;
pub use pem::{pem_certificates, pem_private_key};
pub use refusal::Refusal;
pub use system::{RootsError, load_system_roots, reload_system_roots};
pub use verifier::Verifier;

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// Returns the cryptography for both sides of TLS.
#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange, but deny.toml rules out aws-lc, which has"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the TLS error that caused an I/O error.
pub fn cause(error: &std::io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Describes a handshake that failed for another reason than a [`Refusal`].
pub fn describe(error: &rustls::Error) -> String {
    use rustls::AlertDescription::{
        CertificateRequired, HandshakeFailure, InsufficientSecurity, ProtocolVersion,
    };
    use rustls::Error::{AlertReceived, InvalidMessage, PeerIncompatible, PeerMisbehaved};
    use rustls::PeerMisbehaved::SignedKxWithWrongAlgorithm;
    match error {
        AlertReceived(ProtocolVersion) | PeerIncompatible(_) => {
            "the server's TLS is too old or unusual".into()
        }
        AlertReceived(CertificateRequired) => "the server requires a client certificate".into(),
        AlertReceived(HandshakeFailure | InsufficientSecurity) => {
            "the server rejected the ciphers or curves".into()
        }
        PeerMisbehaved(SignedKxWithWrongAlgorithm) => {
            "the server's type of key needs TLS 1.3".into()
        }
        InvalidMessage(_) => "the server does not speak TLS".into(),
        _ => error.to_string(),
    }
}

//! Connects the rules of this crate to rustls.

use crate::certificate::{Certificate, Usage};
use crate::refusal::Refusal;
use crate::store::{Chain, Store, Trust};
use crate::system::System;
use crate::{key_exchange, signature};
use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};
use std::sync::Arc;

/// Decides which certificates a peer may have. A trusted certificate vouches for itself, and for
/// others only if it is a CA.
#[derive(Debug)]
pub struct Verifier(Policy);

#[derive(Debug)]
enum Policy {
    Public(Store),
    Private(Store),
    Off,
}

impl Verifier {
    /// Trusts these certificates and the system's, and checks the server's name.
    pub fn with_system_roots(trusted: Vec<CertificateDer<'static>>) -> Arc<Verifier> {
        Arc::new(Verifier(Policy::Public(Store::new(trusted))))
    }

    /// Trusts only these certificates, and accepts any name.
    pub fn for_any_name(trusted: Vec<CertificateDer<'static>>) -> Arc<Verifier> {
        Arc::new(Verifier(Policy::Private(Store::new(trusted))))
    }

    /// Accepts any certificate and any signature, as `curl --insecure` does.
    pub fn insecure() -> Arc<Verifier> {
        Arc::new(Verifier(Policy::Off))
    }

    /// Begins the configuration of a client that uses this verifier.
    pub fn client(self: Arc<Self>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        let mut provider = crate::crypto_provider();
        Arc::make_mut(&mut provider).kx_groups.push(&key_exchange::P521);
        ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(self)
    }

    fn verify_chain(&self, chain: Chain<'_>) -> Result<Trust, Refusal> {
        match &self.0 {
            Policy::Public(store) => store.verify(chain).or_else(|refusal| {
                System::current().store.verify(chain).map_err(|other| {
                    if refusal == Refusal::UnknownIssuer { other } else { refusal }
                })
            }),
            Policy::Private(store) => store.verify(chain),
            Policy::Off => Ok(Trust::Pinned),
        }
    }

    fn verify_signature(
        &self,
        message: &[u8],
        certificate: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Verified {
        if !matches!(self.0, Policy::Off) {
            signature::verify_handshake(message, certificate, signed)?;
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    /// TLS 1.3 forbids PKCS #1 signatures in the handshake (RFC 8446 section 4.4.3).
    fn verify_modern_signature(
        &self,
        message: &[u8],
        certificate: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Verified {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        if matches!(signed.scheme, RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512) {
            return Err(rustls::PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
        }
        self.verify_signature(message, certificate, signed)
    }
}

type Verified = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trust =
            self.verify_chain(Chain { end_entity, intermediates, usage: Usage::Server, now })?;
        if matches!(self.0, Policy::Public(_)) {
            Certificate::parse(end_entity)?.check_name(name, trust == Trust::Pinned)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        self.verify_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        self.verify_modern_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}

/// For a server that connects back. It may present its server certificate, even if that is
/// restricted to this use.
impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = Chain { end_entity, intermediates, usage: Usage::Client, now };
        self.verify_chain(chain)
            .or_else(|_| self.verify_chain(Chain { usage: Usage::Server, ..chain }))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        self.verify_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        self.verify_modern_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn pinned_certificate_must_still_be_current_and_name_the_server() {
        let mut params = rcgen::CertificateParams::new(["a.example.org".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1980, 1, 1);
        params.not_after = rcgen::date_time_ymd(1990, 1, 1);
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let certificate =
            params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().clone();
        let verifier = Verifier::with_system_roots(vec![certificate.clone()]);
        for (name, year, expected) in [
            ("a.example.org", 1985, None),
            ("b.example.org", 1985, Some("is for another name")),
            ("a.example.org", 1975, Some("is not valid yet")),
            ("a.example.org", 1995, Some("has expired")),
        ] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            let error = verifier
                .verify_server_cert(&certificate, &[], &name.try_into().unwrap(), &[], now)
                .err();
            assert_eq!(
                error.map(|error| Refusal::of(&error).unwrap().summary()),
                expected,
                "{name} {year}"
            );
        }
    }
}

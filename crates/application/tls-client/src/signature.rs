//! The signature algorithms: those of ring, and the usual ones that it lacks.

use crate::certificate::Certificate;
use crate::refusal::Refusal;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, SHA256, SHA384, SHA512, SHA512_OUTPUT_LEN};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};
use rustls::{DigitallySignedStruct, SignatureScheme as Scheme};
use std::sync::LazyLock;
use webpki::RawPublicKeyEntity;
use webpki::ring as builtin;
use x509_parser::oid_registry::{OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The sizes of the encoded RSA keys that ring accepts: 2048 to 8192 bits, and a few bytes for the
/// exponent.
const RSA_KEY_BYTES: std::ops::RangeInclusive<usize> = 265..=1040;

/// The algorithms for the signatures of certificates.
pub(crate) static ALGORITHMS: LazyLock<Vec<Algorithm>> = LazyLock::new(|| {
    let added: [Algorithm; 5] =
        [&P256_SHA512, &P384_SHA512, &P521_SHA256, &P521_SHA384, &P521_SHA512];
    crate::crypto_provider()
        .signature_verification_algorithms
        .all
        .iter()
        .copied()
        .chain(added)
        .collect()
});

/// The schemes for the signature of a handshake, in order of preference. Before TLS 1.3, a scheme
/// does not fix the curve.
static SCHEMES: &[(Scheme, &[Algorithm])] = &[
    (
        Scheme::ECDSA_NISTP256_SHA256,
        &[builtin::ECDSA_P256_SHA256, builtin::ECDSA_P384_SHA256, &P521_SHA256],
    ),
    (
        Scheme::ECDSA_NISTP384_SHA384,
        &[builtin::ECDSA_P384_SHA384, builtin::ECDSA_P256_SHA384, &P521_SHA384],
    ),
    (Scheme::ECDSA_NISTP521_SHA512, &[&P521_SHA512, &P256_SHA512, &P384_SHA512]),
    (Scheme::ED25519, &[builtin::ED25519]),
    (Scheme::RSA_PSS_SHA256, &[builtin::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
    (Scheme::RSA_PSS_SHA384, &[builtin::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
    (Scheme::RSA_PSS_SHA512, &[builtin::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
    (Scheme::RSA_PKCS1_SHA256, &[builtin::RSA_PKCS1_2048_8192_SHA256]),
    (Scheme::RSA_PKCS1_SHA384, &[builtin::RSA_PKCS1_2048_8192_SHA384]),
    (Scheme::RSA_PKCS1_SHA512, &[builtin::RSA_PKCS1_2048_8192_SHA512]),
    // `rsa_pss_pss_sha256` to `rsa_pss_pss_sha512` of RFC 8446, for an RSA key that is restricted
    // to PSS.
    (Scheme::Unknown(0x0809), &[builtin::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
    (Scheme::Unknown(0x080a), &[builtin::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
    (Scheme::Unknown(0x080b), &[builtin::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
    // Enough without verification. With it, the refusal names the key, whereas the server would
    // only end the handshake.
    (Scheme::ED448, &[]),
];

pub(crate) fn schemes() -> Vec<Scheme> {
    SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
}

/// Checks that the owner of `certificate` has signed `message`.
pub(crate) fn verify_handshake(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<(), Refusal> {
    let certificate = Certificate::parse(certificate)?;
    let key = certificate.public_key();
    let is_pss_key = key.algorithm.algorithm == OID_PKCS1_RSASSAPSS;
    let is_rsa = is_pss_key || key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION;
    if is_rsa && !RSA_KEY_BYTES.contains(&key.subject_public_key.data.len()) {
        return Err(Refusal::UnsupportedKey);
    }
    let der = SubjectPublicKeyInfoDer::from(key.raw);
    let entity = RawPublicKeyEntity::try_from(&der)?;
    let algorithms = SCHEMES
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme)
        .flat_map(|(_, algorithms)| *algorithms);
    for algorithm in algorithms {
        // webpki does not know the identifier of such a key, but the key itself is encoded like any
        // other RSA key.
        if is_pss_key && matches!(signed.scheme, Scheme::Unknown(_)) {
            let verified = algorithm.verify_signature(
                &key.subject_public_key.data,
                message,
                signed.signature(),
            );
            return verified.map_err(|_| Refusal::WrongKey);
        }
        match entity.verify_signature(*algorithm, message, signed.signature()) {
            Err(webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {}
            verified => return verified.map_err(|_| Refusal::WrongKey),
        }
    }
    Err(Refusal::UnsupportedKey)
}

/// ECDSA with one curve and one hash function.
#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

static P256_SHA512: Ecdsa = Ecdsa { curve: Curve::P256, hash: &SHA512, id: alg_id::ECDSA_SHA512 };
static P384_SHA512: Ecdsa = Ecdsa { curve: Curve::P384, hash: &SHA512, id: alg_id::ECDSA_SHA512 };
static P521_SHA256: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA256, id: alg_id::ECDSA_SHA256 };
static P521_SHA384: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA384, id: alg_id::ECDSA_SHA384 };
static P521_SHA512: Ecdsa = Ecdsa { curve: Curve::P521, hash: &SHA512, id: alg_id::ECDSA_SHA512 };

impl Curve {
    fn verify(&self, key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), p521::ecdsa::Error> {
        match self {
            Curve::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(signature)?),
            Curve::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(signature)?),
            Curve::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p521::ecdsa::Signature::from_der(signature)?),
        }
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // The library refuses a hash that is much shorter than the curve. Leading zeros do not
        // change its value.
        let mut hash = [0; SHA512_OUTPUT_LEN];
        hash[SHA512_OUTPUT_LEN - self.hash.output_len()..]
            .copy_from_slice(digest::digest(self.hash, message).as_ref());
        self.curve.verify(key, &hash, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

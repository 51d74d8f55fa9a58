use crate::cipher::{Cipher, SivKey};
use crate::config::EntropySource;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, RingResolver};
use snow::types::{self, Dh, Hash, Random};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::Zeroizing;

/// Supplies snow's cryptographic primitives: the hash and GCM from ring, X25519 from dalek, and
/// the caller's entropy source. ring's X25519 is unsuitable because it only accepts private keys
/// that it generated itself.
pub(crate) struct NoiseResolver(pub(crate) EntropySource, pub(crate) Cipher);

impl CryptoResolver for NoiseResolver {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        Some(Box::new(EntropyRng(EntropySource::clone(&self.0))))
    }
    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        (*choice == DHChoice::Curve25519).then(|| Box::new(Ephemeral::blank()) as _)
    }
    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        RingResolver.resolve_hash(choice)
    }
    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn types::Cipher>> {
        match self.1 {
            Cipher::Gcm => RingResolver.resolve_cipher(choice),
            // snow sets the key before it uses the cipher.
            Cipher::Siv => Some(Box::new(SivKey::new(&[0; 32]))),
        }
    }
}

struct EntropyRng(EntropySource);

impl Random for EntropyRng {
    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), snow::Error> {
        for chunk in out.chunks_mut(8) {
            let drawn = Zeroizing::new((self.0)().to_be_bytes());
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
        Ok(())
    }
}

/// The ephemeral key pair of one stream, zeroed on drop.
struct Ephemeral {
    secret: StaticSecret,
    public: PublicKey,
}

impl Ephemeral {
    /// Returns a placeholder, which snow replaces by calling `generate` or `set`.
    fn blank() -> Ephemeral {
        Ephemeral { secret: StaticSecret::from([0; 32]), public: PublicKey::from([0; 32]) }
    }

    fn from_secret(bytes: &[u8; 32]) -> Ephemeral {
        let secret = StaticSecret::from(*bytes);
        Ephemeral { public: PublicKey::from(&secret), secret }
    }
}

impl Dh for Ephemeral {
    fn name(&self) -> &'static str {
        "25519"
    }
    fn pub_len(&self) -> usize {
        32
    }
    fn priv_len(&self) -> usize {
        32
    }
    fn set(&mut self, privkey: &[u8]) {
        let mut bytes = Zeroizing::new([0; 32]);
        bytes.copy_from_slice(privkey);
        *self = Ephemeral::from_secret(&bytes);
    }
    fn generate(&mut self, rng: &mut dyn Random) -> Result<(), snow::Error> {
        let mut bytes = Zeroizing::new([0; 32]);
        rng.try_fill_bytes(&mut *bytes)?;
        *self = Ephemeral::from_secret(&bytes);
        Ok(())
    }
    fn pubkey(&self) -> &[u8] {
        self.public.as_bytes()
    }
    fn privkey(&self) -> &[u8] {
        self.secret.as_bytes()
    }
    fn dh(&self, pubkey: &[u8], out: &mut [u8]) -> Result<(), snow::Error> {
        let theirs: [u8; 32] =
            pubkey.get(..32).and_then(|key| key.try_into().ok()).ok_or(snow::Error::Dh)?;
        let shared = self.secret.diffie_hellman(&PublicKey::from(theirs));
        // A low-order point would yield a publicly known secret.
        if !shared.was_contributory() {
            return Err(snow::Error::Dh);
        }
        out.get_mut(..32).ok_or(snow::Error::Dh)?.copy_from_slice(shared.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> [u8; 32] {
        std::array::from_fn(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).unwrap())
    }

    /// Uses the test vector of RFC 7748, section 6.1.
    #[test]
    fn key_exchange_matches_rfc_7748() {
        let alice = bytes("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
        let bob = Ephemeral::from_secret(&bytes(
            "5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb",
        ));
        assert_eq!(
            bob.pubkey(),
            bytes("de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f")
        );
        let mut shared = [0; 32];
        bob.dh(&alice, &mut shared).unwrap();
        assert_eq!(
            shared,
            bytes("4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742")
        );
    }

    #[test]
    fn invalid_public_keys_are_rejected() {
        let alice = Ephemeral::from_secret(&[7; 32]);
        assert_eq!(alice.dh(&[0; 32], &mut [0; 32]), Err(snow::Error::Dh));
        assert_eq!(alice.dh(&[1; 31], &mut [0; 32]), Err(snow::Error::Dh));
    }
}

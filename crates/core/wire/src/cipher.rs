//! AES-256-GCM-SIV (RFC 8452), and the choice between it and AES-256-GCM.
//!
//! A machine that runs twice from one snapshot of its memory repeats its counters, and so its
//! nonces. With GCM, that exposes the plaintexts and allows forgery. With GCM-SIV, it shows only
//! whether two messages are equal.

use crate::header::TAG;
use aes_gcm_siv::{AeadInOut, Aes256GcmSiv, KeyInit};

/// The cipher of a datagram or a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cipher {
    /// For a receiver that may be of 0.8.0, which reads nothing else.
    #[default]
    Gcm,
    Siv,
}

pub(crate) type Nonce = [u8; 12];

/// A key for AES-256-GCM-SIV.
pub(crate) struct SivKey(Aes256GcmSiv);

impl SivKey {
    pub(crate) fn new(key: &[u8; 32]) -> SivKey {
        SivKey(Aes256GcmSiv::new(key.into()))
    }

    /// Encrypts `text` in place, and returns the tag.
    pub(crate) fn seal(&self, nonce: Nonce, associated: &[u8], text: &mut [u8]) -> [u8; TAG] {
        let tag = self.0.encrypt_inout_detached(&nonce.into(), associated, text.into());
        tag.expect("a message is shorter than 2^36 bytes").into()
    }

    /// Decrypts `sealed`, which ends with its tag, into the start of `text`. Returns the length of
    /// the plaintext, or `None` if it does not authenticate.
    pub(crate) fn open(
        &self,
        nonce: Nonce,
        associated: &[u8],
        sealed: &[u8],
        text: &mut [u8],
    ) -> Option<usize> {
        let (ciphertext, tag) = sealed.split_last_chunk::<TAG>()?;
        let text = text.get_mut(..ciphertext.len())?;
        text.copy_from_slice(ciphertext);
        self.0.decrypt_inout_detached(&nonce.into(), associated, text.into(), tag.into()).ok()?;
        Some(ciphertext.len())
    }
}

/// Returns the nonce of Noise's AESGCM: four zero bytes, and a big-endian counter.
fn counter_nonce(counter: u64) -> Nonce {
    let mut nonce = Nonce::default();
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    nonce
}

impl snow::types::Cipher for SivKey {
    fn name(&self) -> &'static str {
        "AESGCMSIV"
    }
    fn set(&mut self, key: &[u8; 32]) {
        *self = SivKey::new(key);
    }
    fn encrypt(&self, nonce: u64, associated: &[u8], text: &[u8], out: &mut [u8]) -> usize {
        let (ciphertext, rest) = out.split_at_mut(text.len());
        ciphertext.copy_from_slice(text);
        rest[..TAG].copy_from_slice(&self.seal(counter_nonce(nonce), associated, ciphertext));
        text.len() + TAG
    }
    fn decrypt(
        &self,
        nonce: u64,
        associated: &[u8],
        sealed: &[u8],
        out: &mut [u8],
    ) -> Result<usize, snow::Error> {
        self.open(counter_nonce(nonce), associated, sealed, out).ok_or(snow::Error::Decrypt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses test vectors of RFC 8452, appendix C.2.
    #[test]
    fn cipher_matches_rfc_8452() {
        let key = SivKey::new(&std::array::from_fn(|i| u8::from(i == 0)));
        let nonce = std::array::from_fn(|i| if i == 0 { 3 } else { 0 });
        let bytes = |hex: &str| -> Vec<u8> {
            let mut buffer = [0; 64];
            base16ct::lower::decode(hex, &mut buffer).unwrap().to_vec()
        };
        for vector in [
            ["", "", "07f5f4169bbf55a8400cd47ea6fd400f"],
            ["", "0100000000000000", "c2ef328e5c71c83b843122130f7364b761e0b97427e3df28"],
            ["01", "0200000000000000", "1de22967237a813291213f267e3b452f02d01ae33e4ec854"],
        ] {
            let [associated, plaintext, expected] = vector.map(bytes);
            let mut sealed = plaintext.clone();
            let tag = key.seal(nonce, &associated, &mut sealed);
            sealed.extend(tag);
            assert_eq!(sealed, expected);

            let mut text = vec![0; plaintext.len()];
            assert_eq!(key.open(nonce, &associated, &sealed, &mut text), Some(plaintext.len()));
            assert_eq!(text, plaintext);
            assert_eq!(key.open(nonce, b"other", &sealed, &mut text), None);
        }
    }
}

//! Gossip encryption keys, and the files that hold them.

use aes_gcm::aead::consts::U12;
use aes_gcm::aead::{Aead, Payload};
use aes_gcm::aes::Aes192;
use aes_gcm::{Aes128Gcm, Aes256Gcm, AesGcm, KeyInit};
use base64ct::{Base64Unpadded, Encoding};
use serde_json::Value;
use std::fmt;

pub(super) const NONCE_SIZE: usize = 12;
pub(super) const TAG_SIZE: usize = 16;

/// The largest number of keys. A cluster has two during a rotation, and each key may cost one pass
/// over a reply.
const MAX_KEYS: usize = 64;

/// The gossip encryption keys of a cluster. There is at least one.
#[derive(Clone)]
pub struct Keyring(Vec<Key>);

/// The reason why a key file is invalid. It never contains text from the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// The file has no key.
    #[error(
        "no key found; expected base64 keys, one per line, a JSON keyring, or a JSON \
         configuration with a key"
    )]
    Empty,
    /// The file has too many keys.
    #[error("found {0} keys, but at most {MAX_KEYS} are supported")]
    TooMany(usize),
    /// The file starts as JSON does, but is not valid JSON.
    #[error("invalid JSON at line {line}, column {column}")]
    Json {
        /// The line of the error, from 1.
        line: usize,
        /// Its column, from 1.
        column: usize,
    },
    /// The key at this position, from 1, is not base64.
    #[error("key {0} is not base64; expected a key as `serf keygen` or `consul keygen` prints it")]
    Base64(usize),
    /// A key has a size that AES does not support.
    #[error("key {position} has {size} bytes, but a key of Serf or Consul has 16, 24 or 32")]
    Size {
        /// The position of the key, from 1.
        position: usize,
        /// Its size after decoding.
        size: usize,
    },
}

impl Keyring {
    /// Parses base64 keys, one per line, or a keyring file, which is a JSON array of them.
    ///
    /// Also accepts an agent's JSON configuration, with the key in `encrypt` or `encrypt_key`.
    /// Blank lines, `#` comments, quotes and missing padding are ignored.
    ///
    /// # Errors
    /// Returns a [`KeyringError`] if there is no key, or if any key is invalid.
    pub fn parse(text: &str) -> Result<Keyring, KeyringError> {
        let encoded = if text.trim_start().starts_with(['[', '{']) {
            json_keys(text)?
        } else {
            line_keys(text)
        };
        match encoded.len() {
            0 => Err(KeyringError::Empty),
            1..=MAX_KEYS => (1..)
                .zip(&encoded)
                .map(|(at, key)| Key::parse(key, at))
                .collect::<Result<_, _>>()
                .map(Keyring),
            count => Err(KeyringError::TooMany(count)),
        }
    }

    pub(super) fn keys(&self) -> &[Key] {
        &self.0
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("keys", &self.0.len()).finish()
    }
}

fn line_keys(text: &str) -> Vec<String> {
    let lines = text
        .split(['\n', '\r'])
        .map(|line| line.split_once('#').map_or(line, |(key, _comment)| key).trim());
    lines
        .filter(|line| !line.is_empty())
        .map(|line| line.trim_matches(['"', '\'', ',']).to_owned())
        .collect()
}

fn json_keys(text: &str) -> Result<Vec<String>, KeyringError> {
    let json: Value = serde_json::from_str(text)
        .map_err(|e| KeyringError::Json { line: e.line(), column: e.column() })?;
    let keys: Vec<&Value> = match &json {
        Value::Array(keys) => keys.iter().collect(),
        config => {
            ["encrypt", "encrypt_key"].into_iter().filter_map(|name| config.get(name)).collect()
        }
    };
    (1..)
        .zip(keys)
        .map(|(at, key)| key.as_str().map(str::to_owned).ok_or(KeyringError::Base64(at)))
        .collect()
}

/// An AES-GCM key.
#[derive(Clone)]
pub(super) enum Key {
    Aes128(Box<Aes128Gcm>),
    Aes192(Box<AesGcm<Aes192, U12>>),
    Aes256(Box<Aes256Gcm>),
}

impl Key {
    fn parse(encoded: &str, position: usize) -> Result<Key, KeyringError> {
        let bytes = Base64Unpadded::decode_vec(encoded.trim().trim_end_matches('='))
            .map_err(|_| KeyringError::Base64(position))?;
        let key = match bytes.len() {
            16 => KeyInit::new_from_slice(&bytes).map(Box::new).map(Key::Aes128),
            24 => KeyInit::new_from_slice(&bytes).map(Box::new).map(Key::Aes192),
            _ => KeyInit::new_from_slice(&bytes).map(Box::new).map(Key::Aes256),
        };
        key.map_err(|_| KeyringError::Size { position, size: bytes.len() })
    }

    /// Returns the ciphertext, followed by the tag.
    pub(super) fn encrypt(
        &self,
        nonce: [u8; NONCE_SIZE],
        plaintext: &[u8],
        associated: &[u8],
    ) -> Vec<u8> {
        let nonce = nonce.into();
        let payload = Payload { msg: plaintext, aad: associated };
        let ciphertext = match self {
            Key::Aes128(cipher) => cipher.encrypt(&nonce, payload),
            Key::Aes192(cipher) => cipher.encrypt(&nonce, payload),
            Key::Aes256(cipher) => cipher.encrypt(&nonce, payload),
        };
        ciphertext.expect("a request is far below the size limit of AES-GCM")
    }

    /// Returns the plaintext, or `None` if authentication fails.
    pub(super) fn decrypt(
        &self,
        nonce: [u8; NONCE_SIZE],
        ciphertext: &[u8],
        associated: &[u8],
    ) -> Option<Vec<u8>> {
        let nonce = nonce.into();
        let payload = Payload { msg: ciphertext, aad: associated };
        match self {
            Key::Aes128(cipher) => cipher.decrypt(&nonce, payload).ok(),
            Key::Aes192(cipher) => cipher.decrypt(&nonce, payload).ok(),
            Key::Aes256(cipher) => cipher.decrypt(&nonce, payload).ok(),
        }
    }
}

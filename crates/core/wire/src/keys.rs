//! Cluster keys: the key file format, key ids and key derivation.

use crate::cipher::SivKey;
use base64ct::{Base64Unpadded, Encoding};
use ring::{aead, hkdf, hmac};
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The size of an AES-256 key in bytes.
const SIZE: usize = 32;

/// The key derivation labels for datagrams, streams and wrapped keys. Each use of the cluster key
/// has its own label.
const DATAGRAM: &[u8] = b"datagram 1";
const SIV_DATAGRAM: &[u8] = b"datagram 2";
const STREAM: &[u8] = b"stream 1";
const WRAP: &[u8] = b"key wrap 1";

/// A short identifier of a key, for display and comparison. It reveals nothing about the key's
/// bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u32);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A cluster key with its derived keys. The 32 key bytes are never displayed, and are zeroed on
/// drop.
struct Key {
    bytes: Zeroizing<[u8; SIZE]>,
    id: KeyId,
    datagram: hkdf::Prk,
    siv_datagram: SivKey,
    stream: Zeroizing<[u8; SIZE]>,
}

impl Key {
    fn new(bytes: Zeroizing<[u8; SIZE]>) -> Key {
        let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*bytes), b"key id 1");
        let id = mac.as_ref().iter().take(4).fold(0, |id, b| id << 8 | u32::from(*b));
        let prk = |label| hkdf::Salt::new(hkdf::HKDF_SHA256, label).extract(&*bytes);
        let derive = |label| {
            let mut key = Zeroizing::new([0; SIZE]);
            let filled =
                prk(label).expand(&[], hkdf::HKDF_SHA256).and_then(|okm| okm.fill(&mut *key));
            filled.expect("32 bytes are within HKDF's output limit");
            key
        };
        let (siv_datagram, stream) = (SivKey::new(&derive(SIV_DATAGRAM)), derive(STREAM));
        Key { id: KeyId(id), datagram: prk(DATAGRAM), siv_datagram, stream, bytes }
    }
}

/// The encryption keys of a cluster. The first (primary) key encrypts, and any key can decrypt.
/// Clones share the keys.
#[derive(Clone)]
pub struct KeyRing(Arc<[Arc<Key>]>);

/// The error for an invalid key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadKeys {
    /// The file contains no key.
    #[error("no key found; add a line with 32 bytes in hex or base64")]
    Empty,
    /// The file contains more than [`KeyRing::MAX`] keys.
    #[error("more than {} keys; remove the unused ones", KeyRing::MAX)]
    TooMany,
    /// This line, counted from 1, is not a key of 64 hex or 44 base64 characters.
    #[error("line {0} is not a valid key: expected 32 bytes as 64 hex or 44 base64 characters")]
    Line(usize),
    /// This line, counted from 1, repeats an earlier key.
    #[error("line {0} repeats an earlier key")]
    Twice(usize),
}

impl KeyRing {
    /// The maximum number of keys. A rotation needs two, and each key that matches a packet's five
    /// id bits costs a decryption attempt.
    pub const MAX: usize = 8;

    /// Creates a key ring with one new key. The caller must draw `entropy` from the operating
    /// system.
    pub fn generate(entropy: [u8; SIZE]) -> KeyRing {
        KeyRing([Arc::new(Key::new(Zeroizing::new(entropy)))].into())
    }

    /// Parses a key file, which has one key per line in hex or base64. Blank lines and `#` comments
    /// are ignored.
    ///
    /// # Errors
    /// [`BadKeys`], which identifies a line by its number and never includes its contents.
    pub fn parse(text: &str) -> Result<KeyRing, BadKeys> {
        let mut keys: Vec<Arc<Key>> = Vec::new();
        let text = text.trim_start_matches('\u{feff}');
        for (i, line) in text.lines().enumerate() {
            let encoded = line.split('#').next().unwrap_or_default().trim();
            if encoded.is_empty() {
                continue;
            }
            push(
                &mut keys,
                Arc::new(Key::new(decode(encoded).ok_or(BadKeys::Line(i + 1))?)),
                i + 1,
            )?;
        }
        if keys.is_empty() { Err(BadKeys::Empty) } else { Ok(KeyRing(keys.into())) }
    }

    /// [Parses](KeyRing::parse) the bytes of a key file in UTF-8, then zeroes them.
    ///
    /// # Errors
    /// [`BadKeys`], as for [`parse`](KeyRing::parse).
    pub fn read(file: Vec<u8>) -> Result<KeyRing, BadKeys> {
        let file = Zeroizing::new(file);
        KeyRing::parse(str::from_utf8(&file).map_err(|error| {
            BadKeys::Line(file[..error.valid_up_to()].split(|byte| *byte == b'\n').count())
        })?)
    }

    /// Formats the keys as a key file. This is the only way to get unencrypted key bytes, and the
    /// result is zeroed on drop.
    pub fn print(&self) -> Zeroizing<String> {
        // Allocate once, because reallocating would leave copies of the keys in memory.
        let mut text = Zeroizing::new(String::with_capacity(self.0.len() * (2 * SIZE + 16)));
        for key in self.0.iter() {
            text.push_str(&format!("# {}\n", key.id));
            let mut buffer = Zeroizing::new([0; 2 * SIZE]);
            let hex = base16ct::lower::encode_str(&*key.bytes, &mut *buffer);
            text.push_str(hex.expect("the buffer holds two digits for each byte"));
            text.push('\n');
        }
        text
    }

    /// Iterates over the key ids, primary key first.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.0.iter().map(|k| k.id)
    }

    /// Returns the id of the key that encrypts.
    pub fn primary_id(&self) -> KeyId {
        self.0[0].id
    }

    /// Iterates over the keys, each as a ring of its own.
    pub fn split(&self) -> impl Iterator<Item = KeyRing> {
        self.0.iter().map(|key| KeyRing([Arc::clone(key)].into()))
    }

    /// Creates a ring with the keys of `rings`, in order.
    ///
    /// # Errors
    /// [`BadKeys`] if there is no key, a key is repeated, or there are too many.
    pub fn join<'a>(rings: impl IntoIterator<Item = &'a KeyRing>) -> Result<KeyRing, BadKeys> {
        let mut keys = Vec::new();
        for (i, key) in rings.into_iter().flat_map(|ring| ring.0.iter()).enumerate() {
            push(&mut keys, Arc::clone(key), i + 1)?;
        }
        if keys.is_empty() { Err(BadKeys::Empty) } else { Ok(KeyRing(keys.into())) }
    }

    /// Encrypts the primary key of `key` with this ring's, for buffers that are not zeroed. `nonce`
    /// must be random.
    pub fn wrap_key(&self, key: &KeyRing, nonce: [u8; aead::NONCE_LEN]) -> Vec<u8> {
        let mut text = key.0[0].bytes.clone();
        let unique = aead::Nonce::assume_unique_for_key(nonce);
        let tag =
            self.0[0].wrapping().seal_in_place_separate_tag(unique, aead::Aad::empty(), &mut *text);
        [&nonce[..], &text[..], tag.expect("32 bytes are within the limit of AES-GCM").as_ref()]
            .concat()
    }

    /// Decrypts the result of [`wrap_key`](KeyRing::wrap_key). Returns `None` unless a key of this
    /// ring encrypted it.
    pub fn unwrap_key(&self, wrapped: &[u8]) -> Option<KeyRing> {
        let (nonce, ciphertext) = wrapped.split_first_chunk::<{ aead::NONCE_LEN }>()?;
        self.0.iter().find_map(|key| {
            let mut text = Zeroizing::new(ciphertext.to_vec());
            let nonce = aead::Nonce::assume_unique_for_key(*nonce);
            let bytes = key.wrapping().open_in_place(nonce, aead::Aad::empty(), &mut text).ok()?;
            Some(KeyRing::generate(<[u8; SIZE]>::try_from(&*bytes).ok()?))
        })
    }

    /// Returns the primary key's id bits, and the GCM key derived from it for the datagrams of
    /// `session`.
    pub(crate) fn datagram_encryption_key(&self, session: u64) -> (u8, aead::LessSafeKey) {
        (id_bits(self.0[0].id), self.0[0].datagram(session))
    }

    /// Returns the candidate GCM keys for a datagram of `session` that carries these key id
    /// bits.
    pub(crate) fn datagram_decryption_keys(
        &self,
        bits: u8,
        session: u64,
    ) -> impl Iterator<Item = aead::LessSafeKey> {
        self.0.iter().filter(move |k| id_bits(k.id) == bits).map(move |k| k.datagram(session))
    }

    /// Returns the key that encrypts datagrams with GCM-SIV. That cipher derives another for each
    /// nonce, so all sessions share it.
    pub(crate) fn siv_encryption_key(&self) -> &SivKey {
        &self.0[0].siv_datagram
    }

    /// Returns the candidate GCM-SIV keys for a datagram that carries these key id bits.
    pub(crate) fn siv_decryption_keys(&self, bits: u8) -> impl Iterator<Item = &SivKey> {
        self.0.iter().filter(move |k| id_bits(k.id) == bits).map(|k| &k.siv_datagram)
    }

    /// Returns whether any key has these key id bits.
    pub(crate) fn has_key(&self, bits: u8) -> bool {
        self.0.iter().any(|k| id_bits(k.id) == bits)
    }

    /// Returns the primary key's id bits, and the Noise pre-shared key for outbound streams.
    pub(crate) fn initiator_psk(&self) -> (u8, &[u8; SIZE]) {
        (id_bits(self.0[0].id), &self.0[0].stream)
    }

    /// Returns the candidate pre-shared keys, with their ids, for an inbound stream that carries
    /// these key id bits.
    pub(crate) fn responder_psks(&self, bits: u8) -> impl Iterator<Item = (KeyId, &[u8; SIZE])> {
        self.0.iter().filter(move |k| id_bits(k.id) == bits).map(|k| (k.id, &*k.stream))
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}

impl Key {
    /// Derives a session's datagram key with HKDF-SHA256 (RFC 5869): salt "datagram 1", the cluster
    /// key, and the session as info.
    fn datagram(&self, session: u64) -> aead::LessSafeKey {
        let info = session.to_be_bytes();
        let info = [&info[..]];
        let okm = self
            .datagram
            .expand(&info, &aead::AES_256_GCM)
            .expect("32 bytes are within HKDF's output limit");
        aead::LessSafeKey::new(aead::UnboundKey::from(okm))
    }

    /// Derives the key that wraps other keys with HKDF-SHA256: salt "key wrap 1", the cluster key,
    /// and no info.
    fn wrapping(&self) -> aead::LessSafeKey {
        let prk = hkdf::Salt::new(hkdf::HKDF_SHA256, WRAP).extract(&*self.bytes);
        let okm =
            prk.expand(&[], &aead::AES_256_GCM).expect("32 bytes are within HKDF's output limit");
        aead::LessSafeKey::new(aead::UnboundKey::from(okm))
    }
}

/// Appends a key that was found on `line`.
fn push(keys: &mut Vec<Arc<Key>>, key: Arc<Key>, line: usize) -> Result<(), BadKeys> {
    if keys.iter().any(|k| k.id == key.id) {
        return Err(BadKeys::Twice(line));
    }
    if keys.len() == KeyRing::MAX {
        return Err(BadKeys::TooMany);
    }
    keys.push(key);
    Ok(())
}

/// Returns the five bits of a key id that are sent on the wire.
fn id_bits(id: KeyId) -> u8 {
    (id.0 & 0x1F) as u8
}

/// Decodes a key in hex or base64. The decoders do not branch on the digits, which are secret.
fn decode(encoded: &str) -> Option<Zeroizing<[u8; SIZE]>> {
    let mut key = Zeroizing::new([0; SIZE]);
    let decoded = if encoded.len() == 2 * SIZE {
        base16ct::mixed::decode(encoded, &mut *key).ok()?
    } else {
        // The last base64 character is padding, which some programs omit.
        let digits = encoded.strip_suffix('=').unwrap_or(encoded);
        Base64Unpadded::decode(digits, &mut *key).ok()?
    };
    (decoded.len() == SIZE).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX_KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
    const BASE64_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    #[test]
    fn hex_and_base64_decode_to_the_same_key() {
        let ids = |text: &str| KeyRing::parse(text).unwrap().ids().collect::<Vec<_>>();
        assert_eq!(ids(HEX_KEY), ids(BASE64_KEY));
        assert_eq!(ids(&HEX_KEY.to_uppercase()), ids(HEX_KEY));
        let mut bytes = [0; SIZE];
        bytes.iter_mut().enumerate().for_each(|(i, b)| *b = i as u8);
        assert_eq!(KeyRing::generate(bytes).ids().collect::<Vec<_>>(), ids(HEX_KEY));
    }

    #[test]
    fn key_file_allows_comments_and_round_trips() {
        let other = "ff".repeat(32);
        let ring =
            KeyRing::parse(&format!("# the cluster's\n\n  {BASE64_KEY}  # new\r\n{other}\n"))
                .unwrap();
        assert_eq!(ring.ids().count(), 2);
        let reparsed = KeyRing::parse(&ring.print()).unwrap();
        assert_eq!(reparsed.ids().collect::<Vec<_>>(), ring.ids().collect::<Vec<_>>());
        assert_eq!(*reparsed.print(), *ring.print());
        let read = KeyRing::read(reparsed.print().as_bytes().to_vec()).unwrap();
        assert_eq!(read.ids().collect::<Vec<_>>(), ring.ids().collect::<Vec<_>>());
        assert_eq!(KeyRing::read(b"# a\n\xFF".to_vec()).unwrap_err(), BadKeys::Line(2));
    }

    #[test]
    fn key_file_accepts_a_byte_order_mark_and_cr_lf() {
        let text = format!("# caf\u{e9}\n{HEX_KEY}\n{}\n", "ff".repeat(32));
        let ids =
            |file: &[u8]| KeyRing::read(file.to_vec()).map(|ring| ring.ids().collect::<Vec<_>>());
        for file in [format!("\u{feff}{text}"), text.replace('\n', "\r\n")] {
            assert_eq!(ids(file.as_bytes()), ids(text.as_bytes()), "{file:?}");
        }
        assert_eq!(ids(BASE64_KEY.trim_end_matches('=').as_bytes()), ids(HEX_KEY.as_bytes()));
        assert_eq!(ids(format!("{HEX_KEY}\r\n# old\r\nno key").as_bytes()), Err(BadKeys::Line(3)));
    }

    #[test]
    fn errors_identify_only_the_line_number() {
        let bad = |text: &str| KeyRing::parse(text).unwrap_err();
        assert_eq!(bad("# nothing\n"), BadKeys::Empty);
        for encoded in [
            &HEX_KEY[1..],
            &BASE64_KEY[1..],
            &BASE64_KEY.replace('=', "A"),
            &BASE64_KEY.replace("h8=", "h9="),
            &BASE64_KEY[4..],
            &BASE64_KEY.replace('=', "=="),
            &BASE64_KEY.replace('A', "-"),
            &HEX_KEY.replace('f', "g"),
            "=",
            "é",
        ] {
            assert_eq!(bad(&format!("\n{encoded}")), BadKeys::Line(2), "{encoded}");
        }
        assert_eq!(bad(&format!("{HEX_KEY}\n{BASE64_KEY}")), BadKeys::Twice(2));
        let many: String = (0..9).map(|i| format!("{i}{}\n", "0".repeat(63))).collect();
        assert_eq!(bad(&many), BadKeys::TooMany);
    }

    #[test]
    fn debug_output_shows_only_key_ids() {
        let ring = KeyRing::parse(HEX_KEY).unwrap();
        let shown = format!("{ring:?}");
        assert_eq!(shown, format!("[{}]", ring.ids().next().unwrap()));
        assert_eq!(shown.len(), 10);
    }
}

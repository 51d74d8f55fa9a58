//! The layers of a memberlist stream: label, encryption and compression.

use super::DecodeError;
use super::keyring::{Keyring, NONCE_SIZE, TAG_SIZE};
use super::msgpack::{Reader, text};
use crate::{MAX_INFLATED, MAX_MESSAGE};
use std::sync::Arc;
use weezl::{BitOrder, LzwStatus};

// Message types.
const PUSH_PULL: u8 = 6;
const COMPRESSED: u8 = 9;
const ENCRYPTED: u8 = 10;
const ERROR: u8 = 13;
const LABEL: u8 = 244;

/// A push/pull with the header `{Join: false, Nodes: 0, UserStateLen: 0}` and nothing else.
const REQUEST: &[u8] = b"\x06\x83\xa4Join\xc2\xa5Nodes\x00\xacUserStateLen\x00";
/// The type and length of an encrypted frame.
const ENCRYPTED_HEADER: usize = 5;
/// Part of the error with which a node without a key answers an encrypted request.
const NO_ENCRYPTION: &str = "encryption is not configured";
/// The most bytes of a node's error message that are shown.
const MAX_ERROR_TEXT: usize = 200;

/// A label that does not fit in the label header. Holds its length.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the label has {0} bytes, but memberlist allows at most 255")]
pub struct LabelError(usize);

/// Encodes the requests to one node and unwraps its replies.
#[derive(Clone, Debug)]
pub struct Codec {
    label: Arc<str>,
    keys: Option<Arc<Keyring>>,
    /// The index of the key that encrypts requests: the one that the node last used, which is its
    /// primary key.
    key_index: usize,
}

impl Codec {
    /// Creates a codec. An empty label means none.
    ///
    /// # Errors
    /// Returns a [`LabelError`] if the label is too long.
    pub fn new(label: &str, keys: Option<Keyring>) -> Result<Codec, LabelError> {
        u8::try_from(label.len()).map_err(|_| LabelError(label.len()))?;
        Ok(Codec { label: label.into(), keys: keys.map(Arc::new), key_index: 0 })
    }

    /// Returns the position in the keyring, from 0, of the key that encrypts the next request.
    pub fn key_index(&self) -> usize {
        self.key_index
    }

    /// Returns the bytes to send on a new connection. The nonce must be random.
    pub fn request(&self, nonce: [u8; NONCE_SIZE]) -> Vec<u8> {
        let label = self.label.as_bytes();
        let mut out = if label.is_empty() {
            Vec::new()
        } else {
            [&[LABEL, label.len() as u8], label].concat()
        };
        let Some(keyring) = &self.keys else { return [&out, REQUEST].concat() };
        let length = (1 + NONCE_SIZE + REQUEST.len() + TAG_SIZE) as u32;
        let header = [&[ENCRYPTED][..], &length.to_be_bytes()].concat();
        out.extend(&header);
        // Nodes accept encryption version 1 even if they send version 0.
        out.push(1);
        out.extend(nonce);
        out.extend(keyring.keys()[self.key_index].encrypt(
            nonce,
            REQUEST,
            &[&header, label].concat(),
        ));
        out
    }

    /// Checks the part of a reply that has arrived. Most replies state no length, and end when the
    /// node closes the connection.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if the reply belongs to another protocol or is too large, so that
    /// reading can stop.
    pub fn check_prefix(prefix: &[u8]) -> Result<(), DecodeError> {
        let length = match *prefix {
            // The type is followed by a map with a few fields, or by a length and an encryption
            // version.
            []
            | [PUSH_PULL | COMPRESSED | ERROR]
            | [PUSH_PULL | COMPRESSED | ERROR, 0x80..=0x8f, ..] => prefix.len() as u64,
            [ENCRYPTED, a, b, c, d, 0 | 1, ..] => u64::from(u32::from_be_bytes([a, b, c, d]))
                .max((prefix.len() - ENCRYPTED_HEADER) as u64),
            [ENCRYPTED, ..] if prefix.len() <= ENCRYPTED_HEADER => 0,
            _ => {
                return Err(DecodeError::OtherProtocol(
                    prefix[..prefix.len().min(16)].escape_ascii().to_string(),
                ));
            }
        };
        DecodeError::check_limit(length, MAX_MESSAGE, "bytes").map(drop)
    }

    /// Decrypts and decompresses a complete reply, and returns the push/pull in it, without its
    /// type byte.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if the reply is anything else. After [`DecodeError::Rejected`], a
    /// changed [`key_index`](Codec::key_index) means that the node lacks the key of the request,
    /// but will accept the next one.
    pub fn open(&mut self, reply: &[u8]) -> Result<Vec<u8>, DecodeError> {
        Codec::check_prefix(reply)?;
        let mut frame = match reply.first().ok_or(DecodeError::Truncated)? {
            &ENCRYPTED => self.decrypt(reply)?,
            _ => reply.to_vec(),
        };
        if let [COMPRESSED, body @ ..] = &frame[..] {
            frame = decompress(body)?;
        }
        match &frame[..] {
            [PUSH_PULL, ..] => {
                frame.remove(0);
                Ok(frame)
            }
            [ERROR, body @ ..] => match error_text(body)? {
                text if self.keys.is_some() && text.contains(NO_ENCRYPTION) => {
                    Err(DecodeError::KeyUnexpected)
                }
                text => Err(DecodeError::Rejected(text)),
            },
            _ => Err(DecodeError::Expected("a push/pull")),
        }
    }

    /// Returns whether a reply to an encrypted request is plaintext, as from a Consul agent with
    /// `encrypt_verify_outgoing = false`.
    pub fn is_unauthenticated(&self, reply: &[u8]) -> bool {
        self.keys.is_some() && reply.first() != Some(&ENCRYPTED)
    }

    fn decrypt(&mut self, frame: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let (header, rest) =
            frame.split_first_chunk::<ENCRYPTED_HEADER>().ok_or(DecodeError::Truncated)?;
        let [_, length @ ..] = *header;
        let body = rest.get(..u32::from_be_bytes(length) as usize).ok_or(DecodeError::Truncated)?;
        let (&[version, nonce @ ..], ciphertext) = (body.split_first_chunk::<{ 1 + NONCE_SIZE }>())
            .filter(|(_, ciphertext)| ciphertext.len() >= TAG_SIZE)
            .ok_or(DecodeError::Expected("a nonce and an authentication tag"))?;
        let keys = self.keys.as_ref().ok_or(DecodeError::KeyMissing)?.keys();
        let try_keys = |label: &str| {
            let associated = [header, label.as_bytes()].concat();
            let mut order = (self.key_index..keys.len()).chain(0..self.key_index);
            order.find_map(|index| {
                Some((index, keys[index].decrypt(nonce, ciphertext, &associated)?))
            })
        };
        let Some((index, plaintext)) = try_keys(&self.label) else {
            let ignores_label = !self.label.is_empty() && try_keys("").is_some();
            return Err(if ignores_label {
                DecodeError::LabelUnsupported
            } else {
                DecodeError::WrongKey
            });
        };
        self.key_index = index;
        if version == 0 { remove_padding(plaintext) } else { Ok(plaintext) }
    }
}

/// Removes the PKCS #7 padding of encryption version 0.
fn remove_padding(mut plaintext: Vec<u8>) -> Result<Vec<u8>, DecodeError> {
    let padding = plaintext.last().filter(|padding| (1..=16).contains(*padding));
    let length = padding.and_then(|padding| plaintext.len().checked_sub(usize::from(*padding)));
    plaintext.truncate(length.ok_or(DecodeError::Expected("PKCS #7 padding"))?);
    Ok(plaintext)
}

fn decompress(body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut algorithm = 0;
    let mut input = &[][..];
    Reader(body).map(|key, value| match key {
        b"Algo" => value.unsigned().map(|number| algorithm = number),
        b"Buf" => value.bytes().map(|bytes| input = bytes),
        _ => value.skip(),
    })?;
    if algorithm != 0 {
        return Err(DecodeError::Expected("LZW compression"));
    }
    let mut decoder = weezl::decode::Decoder::new(BitOrder::Lsb, 8);
    let mut out = Vec::new();
    let mut chunk = vec![0; 16 << 10];
    loop {
        let step = decoder.decode_bytes(input, &mut chunk);
        input = &input[step.consumed_in..];
        DecodeError::check_limit(
            (out.len() + step.consumed_out) as u64,
            MAX_INFLATED,
            "bytes after decompression",
        )?;
        out.extend_from_slice(&chunk[..step.consumed_out]);
        match step.status {
            Ok(LzwStatus::Ok) => {}
            Ok(LzwStatus::Done) => return Ok(out),
            Ok(LzwStatus::NoProgress) | Err(_) => {
                return Err(DecodeError::Expected("a valid LZW code"));
            }
        }
    }
}

/// Returns the text of an error message, with control characters escaped.
fn error_text(body: &[u8]) -> Result<String, DecodeError> {
    let mut error = &[][..];
    Reader(body).map(|key, value| {
        if key == b"Error" { value.bytes().map(|bytes| error = bytes) } else { value.skip() }
    })?;
    Ok(text(&error[..error.len().min(MAX_ERROR_TEXT)]).escape_debug().to_string())
}

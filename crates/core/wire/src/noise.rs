//! Stream encryption: Noise NNpsk0 (revision 34) with X25519, SHA-256 and either
//! [cipher](crate::cipher).
//!
//! ```text
//! initiator: flags and key id 1 | ephemeral 32 | [sender 8 | receiver 8] | tag 16
//! responder: ephemeral 32 | [sender 8 | receiver 8] | tag 16
//! records:   length 2 | [up to 16 KiB of frames] | tag 16; an empty record ends the stream
//! ```
//!
//! An attacker can replay the initiator's message. That yields only a response and a stream that
//! times out, because the attacker cannot encrypt a record for the responder's new ephemeral key.

use crate::cipher::Cipher;
use crate::config::EntropySource;
use crate::envelope::validate_sender;
use crate::frames::{Buffer, Hello, put_length};
use crate::header::{ENCRYPTED, KEY, TAG};
use crate::keys::KeyId;
use crate::local_session::LocalSession;
use crate::mismatch::{HANDSHAKE_FAILED, UNKNOWN_KEY};
use crate::noise_resolver::NoiseResolver;
use bruit_proto::{Malformed, PeerId, Reader};
use snow::params::NoiseParams;
use snow::{Builder, HandshakeState, TransportState};
use std::fmt;

const PATTERN: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";
/// The name from which the keys of a stream with GCM-SIV are derived. A stream whose flag was changed
/// therefore fails its handshake.
const SIV_PATTERN: &str = "Noise_NNpsk0_25519_AESGCMSIV_SHA256";

/// Flag in the first byte: the stream uses GCM-SIV. 0.8.0 rejects it.
const SIV_STREAM: u8 = 0x20;

/// The size of a handshake message's payload in bytes: the ids of the sender and the receiver.
const IDS_SIZE: usize = 8 + 8;

/// The size of the responder's handshake message in bytes.
pub(crate) const RESPONSE_SIZE: usize = 32 + IDS_SIZE + TAG;

/// The size of the initiator's handshake message in bytes, including the leading flags and key id.
pub(crate) const INITIATION_SIZE: usize = 1 + RESPONSE_SIZE;

/// The maximum plaintext size of a record. At 16 KiB, headers and tags add 0.1%. It also bounds the
/// unauthenticated data buffered.
pub(crate) const MAX_RECORD: usize = 16 * 1024;

/// The size of a record's length prefix in bytes.
const LENGTH: usize = 2;

/// The state of the handshake.
enum Handshake {
    /// The initiator has produced its message and awaits the response.
    AwaitingResponse(Box<HandshakeState>),
    Ready(Box<TransportState>),
    /// The response was invalid, and the stream must be dropped.
    Broken,
}

/// One end of an encrypted stream.
pub(crate) struct Noise {
    state: Handshake,
    /// The cluster key that authenticated the stream.
    pub(crate) key: KeyId,
    /// The handshake message that has not been written yet.
    pending_handshake: Vec<u8>,
    /// Whether the peer's end-of-stream record has arrived.
    ended: bool,
}

impl Noise {
    /// Starts a handshake with `to`, which is [`PeerId::NONE`] if only the address is known.
    pub(crate) fn initiate(local: &LocalSession, to: PeerId, cipher: Cipher) -> Noise {
        let (bits, psk) = local.keys.initiator_psk();
        let mut handshake = builder(local, cipher, psk, |b| b.build_initiator());
        let mut pending_handshake = vec![0; INITIATION_SIZE];
        pending_handshake[0] =
            ENCRYPTED | bits | if cipher == Cipher::Siv { SIV_STREAM } else { 0 };
        write(&mut handshake, local.me, to, &mut pending_handshake[1..])
            .expect("the first handshake message cannot fail");
        Noise {
            state: Handshake::AwaitingResponse(Box::new(handshake)),
            key: local.keys.primary_id(),
            pending_handshake,
            ended: false,
        }
    }

    /// Responds to `opening`, the initiator's handshake message.
    pub(crate) fn respond(
        local: &LocalSession,
        opening: &[u8],
    ) -> Result<(Noise, Hello), Malformed> {
        let (cipher, bits) = read_flags(opening[0])?;
        let mut reason = UNKNOWN_KEY;
        for (key, psk) in local.keys.responder_psks(bits) {
            reason = HANDSHAKE_FAILED;
            let mut handshake = builder(local, cipher, psk, |b| b.build_responder());
            let Some(hello) = read(&mut handshake, local.me, &opening[1..])? else { continue };
            let mut pending_handshake = vec![0; RESPONSE_SIZE];
            write(&mut handshake, local.me, hello.sender, &mut pending_handshake)?;
            return Ok((
                Noise { state: ready(handshake), key, pending_handshake, ended: false },
                hello,
            ));
        }
        Err(reason)
    }

    /// Appends the pending handshake message, if any.
    pub(crate) fn write_handshake(&mut self, out: &mut Vec<u8>) {
        out.append(&mut self.pending_handshake);
    }

    /// Returns whether the handshake is complete, so that frames may be written.
    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, Handshake::Ready(_))
    }

    /// Returns whether the peer's end-of-stream record has arrived.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Appends a frame that contains `body`, split into encrypted records.
    pub(crate) fn frame(&mut self, body: &[u8], out: &mut Vec<u8>) {
        let mut text = Vec::with_capacity(4 + body.len());
        put_length(body, &mut text);
        text.extend_from_slice(body);
        for text in text.chunks(MAX_RECORD) {
            self.record(text, out);
        }
    }

    /// Appends the end-of-stream record, which lets the peer distinguish a normal end from
    /// truncation.
    pub(crate) fn end(&mut self, out: &mut Vec<u8>) {
        if self.is_ready() {
            self.record(&[], out);
        }
    }

    fn record(&mut self, text: &[u8], out: &mut Vec<u8>) {
        let Handshake::Ready(transport) = &mut self.state else {
            unreachable!("records are written only after the handshake")
        };
        let size = text.len() + TAG;
        out.extend_from_slice(&(size as u16).to_be_bytes());
        let start = out.len();
        out.resize(start + size, 0);
        let written = transport.write_message(text, &mut out[start..]);
        assert_eq!(
            written,
            Ok(size),
            "a record is within Noise's size limit, and a stream has fewer than 2^64 records"
        );
    }

    /// Reads the responder's handshake message. Returns `None` until it has fully arrived.
    pub(crate) fn read_response(
        &mut self,
        local: &LocalSession,
        received: &mut Buffer,
    ) -> Result<Option<Hello>, Malformed> {
        if !matches!(self.state, Handshake::AwaitingResponse(_))
            || received.buffered() < RESPONSE_SIZE
        {
            return Ok(None);
        }
        let Handshake::AwaitingResponse(mut handshake) =
            std::mem::replace(&mut self.state, Handshake::Broken)
        else {
            return Ok(None);
        };
        let hello = read(&mut handshake, local.me, received.take(RESPONSE_SIZE))?
            .ok_or(Malformed("cannot decrypt the handshake response"))?;
        self.state = ready(*handshake);
        Ok(Some(hello))
    }

    /// Decrypts the next record into `text`. Returns `false` if no complete record has arrived.
    pub(crate) fn open(
        &mut self,
        received: &mut Buffer,
        text: &mut Buffer,
    ) -> Result<bool, Malformed> {
        let Handshake::Ready(transport) = &mut self.state else { return Ok(false) };
        if self.ended && received.buffered() > 0 {
            return Err(Malformed("data after the end of an encrypted stream"));
        }
        let Some(length) = received.rest().first_chunk::<LENGTH>() else { return Ok(false) };
        let size = usize::from(u16::from_be_bytes(*length));
        if !(TAG..=MAX_RECORD + TAG).contains(&size) {
            return Err(Malformed("invalid length of an encrypted record"));
        }
        if received.buffered() < LENGTH + size {
            return Ok(false);
        }
        let mut opened = vec![0; size];
        let n = transport.read_message(&received.take(LENGTH + size)[LENGTH..], &mut opened);
        let n = n.map_err(|_| Malformed("cannot decrypt a record of the stream"))?;
        self.ended = n == 0;
        text.push(&opened[..n]);
        Ok(true)
    }
}

impl fmt::Debug for Noise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Noise({})", if self.is_ready() { "ready" } else { "not ready" })
    }
}

/// Returns the cipher and the key id bits from the first byte of an encrypted stream.
pub(crate) fn read_flags(first: u8) -> Result<(Cipher, u8), Malformed> {
    match (first & !KEY) ^ ENCRYPTED {
        0 => Ok((Cipher::Gcm, first & KEY)),
        SIV_STREAM => Ok((Cipher::Siv, first & KEY)),
        _ => Err(Malformed("stream of an unknown kind or version")),
    }
}

fn builder(
    local: &LocalSession,
    cipher: Cipher,
    psk: &[u8; 32],
    build: impl FnOnce(Builder<'_>) -> Result<HandshakeState, snow::Error>,
) -> HandshakeState {
    let mut params: NoiseParams = PATTERN.parse().expect("snow supports this pattern");
    if cipher == Cipher::Siv {
        params.name = SIV_PATTERN.into();
    }
    let resolver = NoiseResolver(EntropySource::clone(&local.fresh), cipher);
    let builder = Builder::with_resolver(params, Box::new(resolver));
    let built = builder.psk(0, psk).and_then(|b| b.prologue(&local.label)).and_then(build);
    built.expect("all inputs of the pattern are set")
}

fn ready(handshake: HandshakeState) -> Handshake {
    Handshake::Ready(Box::new(
        handshake.into_transport_mode().expect("both handshake messages were exchanged"),
    ))
}

/// Writes a handshake message. Fails if the peer's ephemeral key is a low-order point, which yields
/// no usable secret.
fn write(
    handshake: &mut HandshakeState,
    me: PeerId,
    to: PeerId,
    message: &mut [u8],
) -> Result<(), Malformed> {
    let to = if to.is_contact() { PeerId::NONE } else { to };
    let ids = [me.0.to_be_bytes(), to.0.to_be_bytes()].concat();
    let written = handshake
        .write_message(&ids, message)
        .map_err(|_| Malformed("invalid public key in the handshake"))?;
    assert_eq!(written, message.len(), "unexpected size of a handshake message");
    Ok(())
}

/// Reads a handshake message. Returns `None` if it does not authenticate.
fn read(
    handshake: &mut HandshakeState,
    me: PeerId,
    message: &[u8],
) -> Result<Option<Hello>, Malformed> {
    let mut ids = [0; IDS_SIZE + TAG];
    if handshake.read_message(message, &mut ids) != Ok(IDS_SIZE) {
        return Ok(None);
    }
    let mut input = Reader::new(&ids);
    let sender = validate_sender(PeerId(input.u64()?))?;
    let to = PeerId(input.u64()?);
    if to != PeerId::NONE && to != me {
        return Err(Malformed("handshake addressed to another node"));
    }
    Ok(Some(Hello { sender, by_address: to == PeerId::NONE }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{EncryptionConfig, Mode};
    use crate::keys::KeyRing;
    use snow::params::{CipherChoice, DHChoice, HashChoice};
    use snow::resolvers::CryptoResolver;
    use snow::types::{self, Dh, Hash, Random};
    use std::sync::Arc;

    /// Behaves like [`NoiseResolver`], but uses a low-order public key.
    struct LowOrderResolver(NoiseResolver);

    impl CryptoResolver for LowOrderResolver {
        fn resolve_rng(&self) -> Option<Box<dyn Random>> {
            self.0.resolve_rng()
        }
        fn resolve_dh(&self, _: &DHChoice) -> Option<Box<dyn Dh>> {
            Some(Box::new(Zero))
        }
        fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
            self.0.resolve_hash(choice)
        }
        fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn types::Cipher>> {
            self.0.resolve_cipher(choice)
        }
    }

    struct Zero;

    impl Dh for Zero {
        fn name(&self) -> &'static str {
            "25519"
        }
        fn pub_len(&self) -> usize {
            32
        }
        fn priv_len(&self) -> usize {
            32
        }
        fn set(&mut self, _: &[u8]) {}
        fn generate(&mut self, _: &mut dyn Random) -> Result<(), snow::Error> {
            Ok(())
        }
        fn pubkey(&self) -> &[u8] {
            &[0; 32]
        }
        fn privkey(&self) -> &[u8] {
            &[0; 32]
        }
        fn dh(&self, _: &[u8], _: &mut [u8]) -> Result<(), snow::Error> {
            Ok(())
        }
    }

    #[test]
    fn low_order_ephemeral_key_is_rejected() {
        let fresh: EntropySource = Arc::new(|| 7);
        let config = EncryptionConfig {
            mode: Mode::Require,
            keys: KeyRing::generate([7; 32]),
            session: 1,
            fresh: Arc::clone(&fresh),
        };
        let local = LocalSession::new(config, "test", PeerId(2));
        let (bits, psk) = local.keys.initiator_psk();
        let builder = Builder::with_resolver(
            PATTERN.parse().unwrap(),
            Box::new(LowOrderResolver(NoiseResolver(fresh, Cipher::Gcm))),
        );
        let mut handshake =
            builder.psk(0, psk).unwrap().prologue(b"test").unwrap().build_initiator().unwrap();
        let mut opening = vec![ENCRYPTED | bits; INITIATION_SIZE];
        write(&mut handshake, PeerId(1), PeerId(2), &mut opening[1..]).unwrap();
        assert_eq!(
            Noise::respond(&local, &opening).err(),
            Some(Malformed("invalid public key in the handshake"))
        );
    }
}

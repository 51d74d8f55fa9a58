use crate::cipher::{self, Cipher};
use crate::config::{EncryptionConfig, EntropySource};
use crate::envelope::Envelope;
use crate::header::{
    ENCRYPTED, HAS_SENDER, HEADER, Header, IS_SIV, KEY, READS_SIV, SENDER_SIZE, TAG,
};
use crate::keys::KeyRing;
use crate::mismatch::UNKNOWN_KEY;
use bruit_proto::{Malformed, PeerId};
use ring::aead::{Aad, LessSafeKey, Nonce};
use std::collections::VecDeque;

/// The maximum number of bytes by which an encrypted datagram is larger than a plaintext one.
pub(crate) const ENCRYPTION_OVERHEAD: usize = HEADER + SENDER_SIZE + TAG - Envelope::HEADER;

/// The maximum number of packets in a session. It leaves the top byte of the counter to the marks,
/// and uses a nonce of GCM-SIV at most 256 times (RFC 8452, section 9).
pub(crate) const MAX_PACKETS: u64 = 1 << 40;

/// The number of earlier local sessions that are still recognised, so that peers that use them can
/// be sent the current one.
const MAX_EARLIER: usize = 4;

/// The local encryption session: its keys, and its packet counter.
pub(crate) struct LocalSession {
    pub(crate) me: PeerId,
    pub(crate) label: Box<[u8]>,
    pub(crate) keys: KeyRing,
    pub(crate) fresh: EntropySource,
    pub(crate) session: u64,
    pub(crate) counter: u64,
    /// The earlier local sessions, oldest first.
    pub(crate) earlier: VecDeque<u64>,
    bits: u8,
    key: LessSafeKey,
}

impl LocalSession {
    pub(crate) fn new(config: EncryptionConfig, label: &str, me: PeerId) -> LocalSession {
        assert!(config.session != 0, "session 0 is reserved");
        let (bits, key) = config.keys.datagram_encryption_key(config.session);
        let EncryptionConfig { keys, session, fresh, .. } = config;
        LocalSession {
            me,
            label: label.as_bytes().into(),
            keys,
            fresh,
            session,
            counter: 0,
            earlier: VecDeque::new(),
            bits,
            key,
        }
    }

    /// Replaces the keys. The session and its counter continue.
    pub(crate) fn rekey(&mut self, keys: KeyRing) {
        (self.bits, self.key) = keys.datagram_encryption_key(self.session);
        self.keys = keys;
    }

    /// Starts a new session.
    ///
    /// # Panics
    /// If the new session is zero or repeats an earlier one. The entropy source is then broken, and
    /// no nonce would be safe.
    pub(crate) fn renew(&mut self) {
        if self.earlier.len() == MAX_EARLIER {
            // Keep the first session: it is in the local node's record, so peers that learn of the
            // node by gossip encrypt for it.
            self.earlier.remove(1);
        }
        self.earlier.push_back(self.session);
        self.session = (self.fresh)();
        assert!(
            self.session != 0 && !self.earlier.contains(&self.session),
            "the entropy source returned zero or a used session"
        );
        self.counter = 0;
        (self.bits, self.key) = self.keys.datagram_encryption_key(self.session);
    }

    /// Returns whether the counter is exhausted, so that the next packet needs a new session.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.counter >= MAX_PACKETS
    }

    /// Encrypts the next packet, bound to the receiver's session.
    pub(crate) fn write(
        &mut self,
        kind: u8,
        receiver: u64,
        cipher: Cipher,
        body: &[u8],
    ) -> Vec<u8> {
        assert!(!self.is_exhausted(), "the session's packet counter is exhausted");
        let marked = self.counter | READS_SIV | if cipher == Cipher::Siv { IS_SIV } else { 0 };
        self.counter += 1;
        let mut packet = Vec::with_capacity(HEADER + SENDER_SIZE + body.len() + TAG);
        packet.push(ENCRYPTED | kind | self.bits);
        packet.extend_from_slice(&self.session.to_be_bytes());
        packet.extend_from_slice(&marked.to_be_bytes()[2..]);
        if kind & HAS_SENDER != 0 {
            packet.extend_from_slice(&self.me.0.to_be_bytes());
        }
        packet.extend_from_slice(body);
        let (nonce, associated) = inputs(cipher, &self.label, receiver, &packet);
        let text = &mut packet[HEADER..];
        if cipher == Cipher::Siv {
            let tag = self.keys.siv_encryption_key().seal(nonce, &associated, text);
            packet.extend_from_slice(&tag);
        } else {
            let nonce = Nonce::assume_unique_for_key(nonce);
            let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(associated), text);
            packet.extend_from_slice(tag.expect("a packet is shorter than 2^36 bytes").as_ref());
        }
        packet
    }

    /// Decrypts a packet. Returns `None` if it does not authenticate for the session `receiver`.
    pub(crate) fn read(
        &self,
        header: Header,
        receiver: u64,
        packet: &[u8],
    ) -> Result<Option<Vec<u8>>, Malformed> {
        open(&self.keys, &self.label, header, receiver, packet)
    }
}

/// Decrypts a packet. Returns `None` if it does not authenticate for the session `receiver`.
pub(crate) fn open(
    keys: &KeyRing,
    label: &[u8],
    header: Header,
    receiver: u64,
    packet: &[u8],
) -> Result<Option<Vec<u8>>, Malformed> {
    let bits = header.flags & KEY;
    if !keys.has_key(bits) {
        return Err(UNKNOWN_KEY);
    }
    let (nonce, associated) = inputs(header.cipher, label, receiver, packet);
    let sealed = &packet[HEADER..];
    let mut text = vec![0; sealed.len()];
    let size = match header.cipher {
        Cipher::Siv => keys
            .siv_decryption_keys(bits)
            .find_map(|key| key.open(nonce, &associated, sealed, &mut text)),
        Cipher::Gcm => keys.datagram_decryption_keys(bits, header.session).find_map(|key| {
            text.copy_from_slice(sealed);
            let nonce = Nonce::assume_unique_for_key(nonce);
            Some(key.open_in_place(nonce, Aad::from(&associated), &mut text).ok()?.len())
        }),
    };
    Ok(size.map(|size| {
        text.truncate(size);
        text
    }))
}

/// Returns the nonce and the associated data of a packet. With the key, they cover its whole header.
/// Only the label has a variable length, so the concatenation is unambiguous.
fn inputs(cipher: Cipher, label: &[u8], receiver: u64, packet: &[u8]) -> (cipher::Nonce, Vec<u8>) {
    let (session, counter) = packet[1..HEADER].split_at(8);
    let mut nonce = cipher::Nonce::default();
    let header = if cipher == Cipher::Siv {
        nonce[..8].copy_from_slice(session);
        nonce[8..].copy_from_slice(&counter[2..]);
        &packet[..HEADER]
    } else {
        nonce[6..].copy_from_slice(counter);
        &packet[..1]
    };
    (nonce, [label, &receiver.to_be_bytes(), header].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Mode;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    fn local(session: u64) -> LocalSession {
        let next = AtomicU64::new(session + 1);
        let fresh = Arc::new(move || next.fetch_add(1, Ordering::Relaxed));
        LocalSession::new(
            EncryptionConfig {
                mode: Mode::Require,
                keys: KeyRing::generate([7; 32]),
                session,
                fresh,
            },
            "test",
            PeerId(1),
        )
    }

    #[test]
    fn rekey_does_not_reset_the_counter() {
        let mut local = local(100);
        let mut headers = Vec::new();
        for key in [7, 8, 7] {
            local.rekey(KeyRing::generate([key; 32]));
            headers.push(local.write(0, 9, Cipher::Gcm, &[])[1..15].to_vec());
        }
        headers.dedup();
        assert_eq!(headers.len(), 3, "each combination of key, session and counter is used once");
    }

    #[test]
    #[should_panic(expected = "a used session")]
    fn repeated_entropy_panics() {
        let mut local = local(100);
        local.fresh = Arc::new(|| 100);
        local.renew();
    }

    #[test]
    fn first_and_latest_earlier_sessions_are_kept() {
        let mut local = local(100);
        (0..9).for_each(|_| local.renew());
        assert_eq!(local.earlier, [100, 106, 107, 108]);
    }
}

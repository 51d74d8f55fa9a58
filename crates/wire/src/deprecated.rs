//! Deprecated aliases of renamed items.

// Temporary

use crate::{
    Channel, EncryptionConfig, EntropySource, Envelope, FIRST_LENGTH_PREFIXED_TAG, MAX_NON_MEMBERS, Opened, Packer, Tally,
    is_encrypted,
};
use bruit_proto::{Malformed, PeerId, Time, Wall};
use std::net::SocketAddr;

/// Former name of [`EncryptionConfig`].
#[deprecated(since = "0.2.0", note = "renamed to `EncryptionConfig`")]
pub type Seal = EncryptionConfig;

/// Former name of [`EntropySource`].
#[deprecated(since = "0.2.0", note = "renamed to `EntropySource`")]
pub type Fresh = EntropySource;

/// Former name of [`StreamItem`](crate::StreamItem).
#[deprecated(since = "0.2.0", note = "renamed to `StreamItem`")]
pub use crate::StreamItem as Piece;

/// Former name of [`FIRST_LENGTH_PREFIXED_TAG`].
#[deprecated(since = "0.2.0", note = "renamed to `FIRST_LENGTH_PREFIXED_TAG`")]
pub const FIRST_ENCLOSED: u8 = FIRST_LENGTH_PREFIXED_TAG;

/// Former name of [`MAX_NON_MEMBERS`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_NON_MEMBERS`")]
pub const MAX_GUESTS: usize = MAX_NON_MEMBERS;

/// Former name of [`is_encrypted`].
#[deprecated(since = "0.2.0", note = "renamed to `is_encrypted`")]
pub fn is_sealed(bytes: &[u8]) -> bool {
    is_encrypted(bytes)
}

impl Envelope {
    /// Former name of [`plaintext`](Self::plaintext).
    #[deprecated(since = "0.2.0", note = "renamed to `plaintext`")]
    pub fn clear(label: &str, me: PeerId) -> Envelope {
        Self::plaintext(label, me)
    }

    /// Former name of [`encrypted`](Self::encrypted).
    #[deprecated(since = "0.2.0", note = "renamed to `encrypted`")]
    pub fn sealed(label: &str, me: PeerId, config: EncryptionConfig) -> Envelope {
        Self::encrypted(label, me, config)
    }

    /// Former name of [`encryption_stats`](Self::encryption_stats).
    #[deprecated(since = "0.2.0", note = "renamed to `encryption_stats`")]
    pub fn tally(&self) -> Option<Tally> {
        self.encryption_stats()
    }

    /// Former name of [`set_encryption`](Self::set_encryption).
    #[deprecated(since = "0.2.0", note = "renamed to `set_encryption`")]
    pub fn reseal(&mut self, label: &str, config: Option<EncryptionConfig>) {
        self.set_encryption(label, config)
    }

    /// Former name of [`check_clocks`](Self::check_clocks).
    #[deprecated(since = "0.2.0", note = "renamed to `check_clocks`")]
    pub fn clocks(&mut self, now: Time, wall: Wall) -> bool {
        self.check_clocks(now, wall)
    }

    /// Former name of [`encrypts_to`](Self::encrypts_to).
    #[deprecated(since = "0.2.0", note = "renamed to `encrypts_to`")]
    pub fn seals(&self, now: Time, to: PeerId, at: Option<SocketAddr>) -> bool {
        self.encrypts_to(now, to, at)
    }

    /// Former name of [`discovery_hello`](Self::discovery_hello).
    #[deprecated(since = "0.2.0", note = "renamed to `discovery_hello`")]
    pub fn knock(&mut self, now: Time, to: PeerId, at: SocketAddr) -> Option<Vec<u8>> {
        self.discovery_hello(now, to, at)
    }

    /// Former name of [`set_peer_session`](Self::set_peer_session).
    #[deprecated(since = "0.2.0", note = "renamed to `set_peer_session`")]
    pub fn know(&mut self, peer: PeerId, session: Option<u64>, at: Option<SocketAddr>) {
        self.set_peer_session(peer, session, at)
    }

    /// Former name of [`finish`](Self::finish).
    #[deprecated(since = "0.2.0", note = "renamed to `finish`")]
    pub fn close(&mut self, now: Time, to: PeerId, at: SocketAddr, draft: Vec<u8>) -> [Option<Vec<u8>>; 2] {
        self.finish(now, to, at, draft)
    }

    /// Former name of [`finish_group`](Self::finish_group).
    #[deprecated(since = "0.2.0", note = "renamed to `finish_group`")]
    pub fn close_group(&mut self, draft: Vec<u8>) -> Vec<u8> {
        self.finish_group(draft)
    }

    /// Former name of [`finish_plaintext`](Self::finish_plaintext).
    #[deprecated(since = "0.2.0", note = "renamed to `finish_plaintext`")]
    pub fn seal(&self, to: PeerId, packet: &mut [u8]) {
        self.finish_plaintext(to, packet)
    }

    /// Former name of [`open_plaintext`](Self::open_plaintext).
    #[deprecated(since = "0.2.0", note = "renamed to `open_plaintext`")]
    pub fn unseal<'a>(&self, packet: &'a [u8]) -> Result<Opened<'a>, Malformed> {
        self.open_plaintext(packet)
    }
}

impl Packer {
    /// Former name of [`finish_plaintext`](Self::finish_plaintext).
    #[deprecated(since = "0.2.0", note = "renamed to `finish_plaintext`")]
    pub fn seal(self, envelope: &Envelope, to: PeerId) -> Vec<u8> {
        self.finish_plaintext(envelope, to)
    }
}

impl Channel {
    /// Former name of [`inbound`](Self::inbound).
    #[deprecated(since = "0.2.0", note = "renamed to `inbound`")]
    pub fn accepted() -> Channel {
        Self::inbound()
    }

    /// Former name of [`outbound`](Self::outbound).
    #[deprecated(since = "0.2.0", note = "renamed to `outbound`")]
    pub fn dialled(at: Option<SocketAddr>) -> Channel {
        Self::outbound(at)
    }

    /// Former name of [`write_hello`](Self::write_hello).
    #[deprecated(since = "0.2.0", note = "renamed to `write_hello`")]
    pub fn greet(&mut self, envelope: &Envelope, to: PeerId, out: &mut Vec<u8>) {
        self.write_hello(envelope, to, out)
    }

    /// Former name of [`is_plaintext`](Self::is_plaintext).
    #[deprecated(since = "0.2.0", note = "renamed to `is_plaintext`")]
    pub fn is_open(&self) -> bool {
        self.is_plaintext()
    }

    /// Former name of [`has_sent_hello`](Self::has_sent_hello).
    #[deprecated(since = "0.2.0", note = "renamed to `has_sent_hello`")]
    pub fn has_spoken(&self) -> bool {
        self.has_sent_hello()
    }

    /// Former name of [`is_incomplete`](Self::is_incomplete).
    #[deprecated(since = "0.2.0", note = "renamed to `is_incomplete`")]
    pub fn is_amid(&self) -> bool {
        self.is_incomplete()
    }

    /// Former name of [`buffered`](Self::buffered).
    #[deprecated(since = "0.2.0", note = "renamed to `buffered`")]
    pub fn held(&self) -> usize {
        self.buffered()
    }
}

use crate::cipher::Cipher;
use crate::config::{EncryptionConfig, Mode, Tally};
use crate::encryption::{Arrival, Encryption, is_encrypted};
use crate::frames::{Hello, MAGIC, put_length};
use crate::keys::KeyId;
use crate::local_session::{ENCRYPTION_OVERHEAD, LocalSession};
use crate::mismatch::WRONG_LABEL;
use bruit_proto::{Malformed, PeerId, Reader, Time, Wall};
use crc32c::{crc32c, crc32c_append};
use std::borrow::Cow;
use std::net::SocketAddr;

/// The format version, in the high four bits of the first byte.
const VERSION: u8 = 0x10;
/// Flag: the sender does not know the receiver's id, so the checksum is seeded with
/// [`PeerId::NONE`].
const ANY_RECEIVER: u8 = 0x01;
/// Flag: the datagram is multicast, and the checksum is seeded with [`PeerId::NONE`].
const GROUP: u8 = 0x02;

/// Protects a node's outgoing packets and frames and verifies incoming ones, either with a checksum
/// in plaintext or by encryption with the cluster key.
///
/// All packing and framing goes through this type, so it is the only place that chooses between the
/// two.
#[derive(Debug)]
pub struct Envelope {
    label: u32,
    me: PeerId,
    encryption: Option<Box<Encryption>>,
}

/// A verified datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened<'a> {
    /// The claimed sender. It is never [`PeerId::NONE`] or a contact.
    pub sender: PeerId,
    /// The concatenated messages.
    pub body: Cow<'a, [u8]>,
}

impl Envelope {
    /// The size of a plaintext datagram's header in bytes: version and flags, checksum, and sender.
    pub const HEADER: usize = 1 + 4 + 8;

    /// Creates an envelope without encryption, from the cluster label and the local node's id.
    pub fn plaintext(label: &str, me: PeerId) -> Envelope {
        Envelope { label: crc32c(label.as_bytes()), me, encryption: None }
    }

    /// Creates an envelope with encryption, from the cluster label, the local node's id and the
    /// encryption settings.
    ///
    /// # Panics
    /// If the session is zero.
    pub fn encrypted(label: &str, me: PeerId, config: EncryptionConfig) -> Envelope {
        Envelope {
            encryption: Some(Box::new(Encryption::new(config, label, me))),
            ..Envelope::plaintext(label, me)
        }
    }

    /// Returns the maximum overhead of encryption beyond [`HEADER`](Envelope::HEADER), in bytes. A
    /// packet must leave this free.
    pub fn reserve(&self) -> usize {
        if self.active().is_some() { ENCRYPTION_OVERHEAD } else { 0 }
    }

    /// Returns the encryption counters, or `None` if encryption has never been enabled.
    pub fn encryption_stats(&self) -> Option<Tally> {
        self.encryption.as_ref().map(|s| s.stats)
    }

    /// Returns the ids of the active keys, primary key first. It is empty if encryption is off.
    pub fn key_ids(&self) -> Vec<KeyId> {
        self.active().map_or(Vec::new(), |s| s.local.keys.ids().collect())
    }

    /// Changes the keys and mode, or disables encryption with `None`. An existing session
    /// continues. When encryption is enabled for the first time, the caller must register all
    /// members again with [`set_peer_session`](Envelope::set_peer_session).
    ///
    /// # Panics
    /// If `label` differs from the envelope's label.
    pub fn set_encryption(&mut self, label: &str, config: Option<EncryptionConfig>) {
        assert_eq!(crc32c(label.as_bytes()), self.label, "the cluster label cannot change");
        match (&mut self.encryption, config) {
            (Some(encryption), Some(config)) => {
                encryption.set_mode(Some(config.mode));
                encryption.rekey(config.keys);
            }
            (Some(encryption), None) => encryption.set_mode(None),
            (None, Some(config)) => {
                self.encryption = Some(Box::new(Encryption::new(config, label, self.me)))
            }
            (None, None) => {}
        }
    }

    /// Compares the monotonic and wall clocks. Call it before processing any packet.
    ///
    /// If the clocks have diverged by ten seconds, the machine may have been resumed from a
    /// snapshot, so a new session begins and the result is `true`. The caller must then close all
    /// streams, because a clone of the machine may continue them with the same keys.
    pub fn check_clocks(&mut self, now: Time, wall: Wall) -> bool {
        self.encryption.as_mut().is_some_and(|encryption| encryption.check_clocks(now, wall))
    }

    /// Leaves a suspend of the machine out of the monotonic time that
    /// [`check_clocks`](Self::check_clocks) compares.
    pub fn note_suspend(&mut self, span: std::time::Duration) {
        if let Some(encryption) = &mut self.encryption {
            encryption.note_suspend(span);
        }
    }

    fn active(&self) -> Option<&Encryption> {
        self.encryption.as_deref().filter(|s| s.mode().is_some())
    }

    /// Returns whether plaintext is accepted.
    pub fn accepts_plaintext(&self) -> bool {
        self.active().is_none_or(|s| s.mode() != Some(Mode::Require))
    }

    /// Returns the local session if encryption is enabled.
    pub(crate) fn local_session(&self) -> Option<&LocalSession> {
        self.active().map(|s| &s.local)
    }

    /// Returns whether a new stream to this peer would be encrypted.
    pub fn encrypts_to(&self, now: Time, to: PeerId, at: Option<SocketAddr>) -> bool {
        let Some(encryption) = self.active() else { return false };
        at.map_or(!self.accepts_plaintext(), |at| encryption.encrypts_to(now, to, at))
    }

    /// Returns the cipher for a new encrypted stream to this peer.
    pub(crate) fn stream_cipher(&self, now: Time, to: PeerId, at: Option<SocketAddr>) -> Cipher {
        let binding = || self.active()?.binding(now, to, at?);
        binding().map(|binding| binding.cipher).unwrap_or_default()
    }

    /// In permissive mode, returns a hello to send before opening a stream, if it is unknown
    /// whether the peer supports encryption.
    pub fn discovery_hello(&mut self, now: Time, to: PeerId, at: SocketAddr) -> Option<Vec<u8>> {
        let encryption = self.encryption.as_mut().filter(|s| s.mode() == Some(Mode::Permissive))?;
        if encryption.encrypts_to(now, to, at) { None } else { encryption.request_session(now, at) }
    }

    /// Registers the session and address from a member's record. A session of `None` means that the
    /// member was removed.
    pub fn set_peer_session(&mut self, peer: PeerId, session: Option<u64>, at: Option<SocketAddr>) {
        if peer != self.me
            && let Some(encryption) = &mut self.encryption
        {
            encryption.set_peer_session(peer, session, at);
        }
    }

    /// Completes a datagram started by [`begin`](Envelope::begin), and returns `[packet, hello]` to
    /// send to `at` in that order.
    ///
    /// The packet is encrypted or plaintext. A hello is returned if the peer's session must be
    /// discovered. If encryption is required, the packet is then held back until the peer replies.
    pub fn finish(
        &mut self,
        now: Time,
        to: PeerId,
        at: SocketAddr,
        mut draft: Vec<u8>,
    ) -> [Option<Vec<u8>>; 2] {
        let packets = match &mut self.encryption {
            Some(encryption) => encryption.finish(now, to, at, &mut draft),
            None => [None, None],
        };
        match packets {
            [None, hello] if !draft.is_empty() => {
                self.finish_plaintext(to, &mut draft);
                [Some(draft), hello]
            }
            packets => packets,
        }
    }

    /// Returns the next packet that was held back for `peer`, with its destination. After each
    /// [`Arrival::Packet`], call this until it returns `None`.
    pub fn release(
        &mut self,
        now: Time,
        peer: PeerId,
        from: SocketAddr,
    ) -> Option<(SocketAddr, Vec<u8>)> {
        self.encryption.as_mut()?.release(now, peer, from)
    }

    /// Verifies a datagram and decrypts it if necessary. The mode determines whether plaintext is
    /// accepted.
    ///
    /// # Errors
    /// [`Malformed`], with a distinct reason for each kind of rejection.
    pub fn open<'a>(
        &mut self,
        now: Time,
        from: SocketAddr,
        packet: &'a [u8],
    ) -> Result<Arrival<'a>, Malformed> {
        let accepts_plaintext = self.accepts_plaintext();
        match self.encryption.as_mut().filter(|s| s.mode().is_some()) {
            Some(encryption) if is_encrypted(packet) => encryption.open(now, from, packet),
            _ if !accepts_plaintext => {
                Err(Malformed("plaintext packet, but encryption is required"))
            }
            _ => self.open_plaintext(packet).map(Arrival::Packet),
        }
    }

    /// Completes a multicast datagram started by [`begin`](Envelope::begin). It is encrypted only
    /// in [`Mode::Require`], because otherwise some receivers may have no key. Receivers that
    /// reject plaintext obtain the contents through repair. The cipher is one that all `receivers`
    /// read.
    pub fn finish_group(
        &mut self,
        receivers: impl IntoIterator<Item = PeerId>,
        mut draft: Vec<u8>,
    ) -> Vec<u8> {
        match self.encryption.as_mut().filter(|s| s.mode() == Some(Mode::Require)) {
            Some(encryption) => encryption.encrypt_multicast(receivers, &draft[Envelope::HEADER..]),
            None => {
                self.write_checksum(GROUP, PeerId::NONE, &mut draft);
                draft
            }
        }
    }

    /// Verifies a multicast datagram and decrypts it if necessary. Returns `None` if the local node
    /// sent it.
    ///
    /// # Errors
    /// [`Malformed`] if it is rejected. An encrypted datagram must belong to a known session and
    /// must not be a replay.
    pub fn open_group<'a>(&mut self, packet: &'a [u8]) -> Result<Option<Opened<'a>>, Malformed> {
        let accepts_plaintext = self.accepts_plaintext();
        if let Some(encryption) =
            self.encryption.as_mut().filter(|s| s.mode().is_some() && is_encrypted(packet))
        {
            let opened = encryption.open_group(packet)?;
            return Ok(opened.map(|(sender, body)| Opened { sender, body: Cow::Owned(body) }));
        }
        if !accepts_plaintext {
            return Err(Malformed("plaintext packet, but encryption is required"));
        }
        let (flags, checksum, sender, body) = fields(packet)?;
        if flags & GROUP == 0 {
            return Err(Malformed("unicast packet received by multicast"));
        }
        if checksum != self.datagram_checksum(PeerId::NONE, packet) {
            return Err(Malformed("multicast packet corrupt, or for another cluster label"));
        }
        let opened = Opened { sender: validate_sender(sender)?, body: Cow::Borrowed(body) };
        Ok(Some(opened).filter(|opened| opened.sender != self.me))
    }

    /// Starts a datagram by appending the header with a blank checksum.
    pub fn begin(&self, packet: &mut Vec<u8>) {
        packet.push(VERSION);
        packet.extend_from_slice(&[0; 4]);
        packet.extend_from_slice(&self.me.0.to_be_bytes());
    }

    /// Completes a datagram started by [`begin`](Envelope::begin) as plaintext, with a checksum
    /// that only verifies at `to`. If `to` is a contact, the checksum verifies at any node of the
    /// cluster.
    pub fn finish_plaintext(&self, to: PeerId, packet: &mut [u8]) {
        let to = receiver(to);
        self.write_checksum(if to == PeerId::NONE { ANY_RECEIVER } else { 0 }, to, packet);
    }

    fn write_checksum(&self, flags: u8, to: PeerId, packet: &mut [u8]) {
        packet[0] = VERSION | flags;
        let checksum = self.datagram_checksum(to, packet);
        packet[1..5].copy_from_slice(&checksum.to_be_bytes());
    }

    /// Verifies a plaintext datagram.
    ///
    /// # Errors
    /// [`Malformed`] if it is corrupt, has another format version, or is for another cluster or
    /// node.
    pub fn open_plaintext<'a>(&self, packet: &'a [u8]) -> Result<Opened<'a>, Malformed> {
        let (flags, checksum, sender, body) = fields(packet)?;
        if flags & GROUP != 0 {
            return Err(Malformed("multicast packet received by unicast"));
        }
        let to = if flags & ANY_RECEIVER != 0 { PeerId::NONE } else { self.me };
        if checksum != self.datagram_checksum(to, packet) {
            return Err(Malformed("bad checksum: corrupt, or for another cluster label or node"));
        }
        Ok(Opened { sender: validate_sender(sender)?, body: Cow::Borrowed(body) })
    }

    /// Appends the hello that starts one direction of a plaintext stream to `to`.
    pub fn hello(&self, to: PeerId, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&self.me.0.to_be_bytes());
        out.extend_from_slice(&receiver(to).0.to_be_bytes());
        let checksum = crc32c_append(self.label, &out[start..]);
        out.extend_from_slice(&checksum.to_be_bytes());
    }

    /// Parses and verifies a plaintext hello. `bytes` must be exactly [`Hello::SIZE`] long.
    pub(crate) fn read_hello(&self, bytes: &[u8]) -> Result<Hello, Malformed> {
        let mut input = Reader::new(bytes);
        if input.array()? != MAGIC {
            return Err(Malformed("stream of an unknown kind or version"));
        }
        let sender = PeerId(input.u64()?);
        let to = PeerId(input.u64()?);
        if input.u32()? != crc32c_append(self.label, &bytes[..Hello::SIZE - 4]) {
            return Err(WRONG_LABEL);
        }
        if to != PeerId::NONE && to != self.me {
            return Err(Malformed("handshake addressed to another node"));
        }
        Ok(Hello { sender: validate_sender(sender)?, by_address: to == PeerId::NONE })
    }

    /// Appends a plaintext frame that contains `body`, a sequence of encoded messages.
    ///
    /// # Panics
    /// If `body` is longer than [`MAX_FRAME`](crate::MAX_FRAME), which no peer would accept.
    pub fn frame(&self, body: &[u8], out: &mut Vec<u8>) {
        put_length(body, out);
        out.extend_from_slice(&self.frame_checksum(body).to_be_bytes());
        out.extend_from_slice(body);
    }

    pub(crate) fn frame_checksum(&self, body: &[u8]) -> u32 {
        crc32c_append(self.label, body)
    }

    /// Returns the checksum of the label, the receiver's id, and the entire packet except its
    /// checksum field.
    fn datagram_checksum(&self, to: PeerId, packet: &[u8]) -> u32 {
        let seed = crc32c_append(self.label, &to.0.to_be_bytes());
        crc32c_append(crc32c_append(seed, &packet[..1]), &packet[5..])
    }
}

/// Splits a plaintext datagram into flags, checksum, sender and messages.
fn fields(packet: &[u8]) -> Result<(u8, u32, PeerId, &[u8]), Malformed> {
    let mut input = Reader::new(packet);
    let flags = input.u8()?;
    if ![0, ANY_RECEIVER, GROUP].contains(&(flags ^ VERSION)) {
        return Err(Malformed("packet of an unknown version"));
    }
    Ok((flags, input.u32()?, PeerId(input.u64()?), input.rest()))
}

/// Returns the multicast flag, sender and messages of a plaintext datagram, without verifying its
/// checksum.
pub(crate) fn parts(packet: &[u8]) -> Result<(bool, PeerId, &[u8]), Malformed> {
    let (flags, _, sender, body) = fields(packet)?;
    Ok((flags & GROUP != 0, validate_sender(sender)?, body))
}

/// Returns the receiver id to use on the wire. Contact ids are local to this node, so they become
/// [`PeerId::NONE`].
fn receiver(to: PeerId) -> PeerId {
    if to.is_contact() { PeerId::NONE } else { to }
}

pub(crate) fn validate_sender(sender: PeerId) -> Result<PeerId, Malformed> {
    if sender == PeerId::NONE || sender.is_contact() {
        Err(Malformed("invalid sender id"))
    } else {
        Ok(sender)
    }
}

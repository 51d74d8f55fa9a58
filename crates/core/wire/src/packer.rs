use crate::envelope::Envelope;
use crate::local_session::ENCRYPTION_OVERHEAD;
use crate::message::{length_size, put_message};
use bruit_proto::boundary::Mark;
use bruit_proto::{MAX_MESSAGE, Offer, PeerId, Wire};

/// The default packet size limit, in bytes of UDP payload: the IPv6 minimum MTU of 1,280 (RFC 8200,
/// section 5), minus 40 for IPv6, 8 for UDP and 32 for a tunnel.
pub const DEFAULT_PACKET: usize = 1_200;

const _: () = assert!(
    Envelope::HEADER + ENCRYPTION_OVERHEAD + Mark::SIZE + length_size(MAX_MESSAGE) + MAX_MESSAGE
        <= DEFAULT_PACKET
);

/// The smallest packet size limit: the 576 bytes that every IPv4 host accepts (RFC 791, section
/// 3.2), minus 60 for the longest IPv4 header and 8 for UDP.
pub const MIN_PACKET: usize = 508;

/// The largest packet size limit: an IPv4 packet of 65,535 bytes, minus 20 for IPv4 and 8 for UDP.
pub const MAX_PACKET: usize = 65_507;

/// The initial buffer capacity in bytes. A ping or ack with its digests takes 30, so most packets
/// never reallocate.
const INITIAL_CAPACITY: usize = 64;

/// The error for a message that does not fit even in an empty packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge;

/// Builds a datagram by encoding messages in place, up to a size limit.
#[derive(Debug)]
pub struct Packer {
    bytes: Vec<u8>,
    limit: usize,
}

impl Packer {
    /// Starts an empty packet of at most `limit` bytes, including the envelope.
    pub fn new(envelope: &Envelope, limit: usize) -> Packer {
        Packer::with_limit(envelope, limit.saturating_sub(envelope.reserve()))
    }

    fn with_limit(envelope: &Envelope, limit: usize) -> Packer {
        let mut bytes = Vec::with_capacity(INITIAL_CAPACITY.min(limit));
        envelope.begin(&mut bytes);
        Packer { bytes, limit }
    }

    /// Returns whether the packet has no messages.
    pub fn is_empty(&self) -> bool {
        self.bytes.len() <= Envelope::HEADER
    }

    /// Returns the remaining capacity in bytes.
    pub fn left(&self) -> usize {
        self.limit.saturating_sub(self.bytes.len())
    }

    /// Appends a message. Returns `false` and leaves the packet unchanged if the message does not
    /// fit.
    pub fn push<M: Wire>(&mut self, message: &M) -> bool {
        let start = self.bytes.len();
        put_message(&mut self.bytes, message);
        let fits = self.bytes.len() <= self.limit;
        if !fits {
            self.bytes.truncate(start);
        }
        fits
    }

    /// Appends a message. If it does not fit, returns the full packet and starts a new one with the
    /// message.
    ///
    /// # Errors
    /// [`TooLarge`] if the message does not fit even in an empty packet. The packer is then
    /// unchanged.
    pub fn append<M: Wire>(
        &mut self,
        envelope: &Envelope,
        message: &M,
    ) -> Result<Option<Packer>, TooLarge> {
        let start = self.bytes.len();
        put_message(&mut self.bytes, message);
        if self.bytes.len() <= self.limit {
            return Ok(None);
        }
        if self.bytes.len() - start > self.limit.saturating_sub(Envelope::HEADER) {
            self.bytes.truncate(start);
            return Err(TooLarge);
        }
        let mut next = Packer::with_limit(envelope, self.limit);
        next.bytes.extend_from_slice(&self.bytes[start..]);
        self.bytes.truncate(start);
        Ok(Some(std::mem::replace(self, next)))
    }

    /// Returns the unfinished datagram, to be passed to [`Envelope::finish`].
    pub fn into_draft(self) -> Vec<u8> {
        self.bytes
    }

    /// Completes the packet as a plaintext datagram for `to`.
    pub fn finish_plaintext(mut self, envelope: &Envelope, to: PeerId) -> Vec<u8> {
        envelope.finish_plaintext(to, &mut self.bytes);
        self.bytes
    }
}

impl<M: Wire> Offer<M> for Packer {
    fn offer(&mut self, message: M) -> Result<(), M> {
        if self.push(&message) { Ok(()) } else { Err(message) }
    }
    fn left(&self) -> usize {
        Packer::left(self)
    }
}

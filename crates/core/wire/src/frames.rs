use bruit_proto::{Malformed, PeerId, Reader, put_varint};

/// The maximum size of a frame body: 256 KiB. This is four stream buffers, so that a large message
/// fits in one frame.
pub const MAX_FRAME: usize = 256 * 1024;

/// The first bytes of a plaintext stream: `bru` and the format version.
pub(crate) const MAGIC: [u8; 4] = *b"bru\x01";

/// A buffer with a larger capacity, in bytes, is freed once it is empty.
const MAX_IDLE_CAPACITY: usize = 4 * 1024;

/// The first message from each side of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The claimed sender. It is never [`PeerId::NONE`] or a contact.
    pub sender: PeerId,
    /// Whether the sender knows the local node only by address.
    pub by_address: bool,
}

impl Hello {
    /// The size of a plaintext hello in bytes: magic, sender, receiver and checksum.
    pub const SIZE: usize = 4 + 8 + 8 + 4;
}

/// An item decoded from a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamItem<'a> {
    /// The peer's hello, which is always the first item and occurs once.
    Hello(Hello),
    /// The body of a frame: a sequence of encoded messages.
    Body(&'a [u8]),
}

/// A buffer of received bytes that have not been consumed yet.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    consumed: usize,
}

impl Buffer {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.consumed);
        self.consumed = 0;
        if self.bytes.is_empty() && self.bytes.capacity() > MAX_IDLE_CAPACITY {
            self.bytes = Vec::new();
        }
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn rest(&self) -> &[u8] {
        &self.bytes[self.consumed..]
    }

    pub(crate) fn buffered(&self) -> usize {
        self.bytes.len() - self.consumed
    }

    /// Consumes `n` bytes, which must be buffered.
    pub(crate) fn take(&mut self, n: usize) -> &[u8] {
        let start = self.consumed;
        self.consumed += n;
        &self.bytes[start..self.consumed]
    }
}

/// A parsed frame header: its own size, the length of the body, and the checksum of a plaintext
/// frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) header: usize,
    pub(crate) length: usize,
    pub(crate) checksum: Option<u32>,
}

impl Frame {
    /// Parses a frame header, or returns `None` if it is incomplete. The length is validated before
    /// the body has arrived.
    pub(crate) fn read(bytes: &[u8], has_checksum: bool) -> Result<Option<Frame>, Malformed> {
        // A three-byte varint holds up to 2^21 - 1, which already exceeds the maximum frame size.
        let head = &bytes[..bytes.len().min(3)];
        if head.iter().all(|b| b & 0x80 != 0) {
            return if head.len() < 3 { Ok(None) } else { Err(Malformed("frame too long")) };
        }
        let mut input = Reader::new(bytes);
        let length = input.varint()? as usize;
        if length == 0 || length > MAX_FRAME {
            return Err(Malformed("frame empty or too long"));
        }
        let checksum = if has_checksum { input.u32().ok() } else { None };
        let header = bytes.len() - input.rest().len();
        Ok((has_checksum == checksum.is_some()).then_some(Frame { header, length, checksum }))
    }

    /// Returns the size of the header and body in bytes.
    pub(crate) fn size(&self) -> usize {
        self.header + self.length
    }
}

/// Appends the length that begins a frame.
///
/// # Panics
/// If the body is longer than [`MAX_FRAME`], which no peer would accept.
pub(crate) fn put_length(body: &[u8], out: &mut Vec<u8>) {
    assert!(body.len() <= MAX_FRAME, "a frame of {} bytes exceeds the maximum size", body.len());
    put_varint(out, body.len() as u64);
}

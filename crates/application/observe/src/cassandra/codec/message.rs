//! Messages, and their reassembly from frames.

use super::primitives::{Reader, put_vint};
use super::{DecodeError, Framing, if_complete, within};
use crate::{MAX_INFLATED, MAX_MESSAGE};

/// The types of messages.
pub mod verb {
    /// `GOSSIP_DIGEST_SYN`.
    pub const SYN: u64 = 14;
    /// `GOSSIP_DIGEST_ACK`.
    pub const ACK: u64 = 15;
}

/// The time after which a node discards a gossip message.
const EXPIRY_MILLIS: u64 = 300_000;
/// Cassandra defines fewer than 20 types of header parameters, and gossip uses none.
const MAX_PARAMETERS: usize = 64;

/// A message without its routing fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its type; see [`verb`].
    pub verb: u64,
    /// Its payload.
    pub payload: Vec<u8>,
}

impl Message {
    /// Returns the encoded message. `created` is the low 32 bits of the Unix time in milliseconds.
    pub fn encode(&self, id: u64, created: u32) -> Vec<u8> {
        let mut out = Vec::new();
        put_vint(&mut out, id);
        out.extend(created.to_be_bytes());
        let flags = 0;
        let parameters = 0;
        for field in [EXPIRY_MILLIS, self.verb, flags, parameters, self.payload.len() as u64] {
            put_vint(&mut out, field);
        }
        out.extend_from_slice(&self.payload);
        out
    }
}

struct Header {
    verb: u64,
    len: usize,
    message_len: usize,
}

impl Header {
    /// Reads the header of a message, which must not be longer than `limit`.
    fn read(bytes: &[u8], limit: usize) -> Result<Header, DecodeError> {
        let mut reader = Reader(bytes);
        let _id = reader.vint()?;
        let _created = reader.u32()?;
        let _expiry = reader.vint()?;
        let verb = reader.vint()?;
        let _flags = reader.vint()?;
        // Reads a length, and returns it with the number of bytes before the field that it
        // describes.
        let length = |reader: &mut Reader| {
            let len = reader.vint()?;
            let offset = bytes.len() - reader.0.len();
            within("bytes in a message", len.saturating_add(offset as u64), limit)
                .map(|end| (end - offset, offset))
        };
        for _ in 0..within("header parameters", reader.vint()?, MAX_PARAMETERS)? {
            let _type = reader.vint()?;
            let (len, _) = length(&mut reader)?;
            reader.bytes(len)?;
        }
        let (payload_len, len) = length(&mut reader)?;
        Ok(Header { verb, len, message_len: len + payload_len })
    }
}

/// Extracts the messages from the bytes that follow a handshake.
///
/// A message states its own length, so the payloads of the frames are treated as one stream.
#[derive(Debug)]
pub struct Decoder {
    framing: Framing,
    frames: Buffer,
    messages: Buffer,
    /// The size of the frames that have been read since the last complete message.
    received: usize,
}

impl Decoder {
    /// Creates a decoder for a connection with the given framing.
    pub fn new(framing: Framing) -> Decoder {
        Decoder { framing, frames: Buffer::default(), messages: Buffer::default(), received: 0 }
    }

    /// Appends bytes from the connection. Take all complete messages before the next call, so that
    /// the buffers stay bounded.
    pub fn push(&mut self, bytes: &[u8]) {
        self.frames.append(bytes);
    }

    /// Returns the next message, or `None` if it needs more bytes. After an error, the connection
    /// must be closed.
    pub fn next_message(&mut self) -> Result<Option<Message>, DecodeError> {
        let limit = if self.framing == Framing::Lz4 { MAX_INFLATED } else { MAX_MESSAGE };
        loop {
            if let Some(header) = if_complete(Header::read(self.messages.unread(), limit))?
                && header.message_len <= self.messages.unread().len()
            {
                self.received = 0;
                self.messages.start += header.len;
                return Ok(Some(Message {
                    verb: header.verb,
                    payload: self.messages.take(header.message_len - header.len),
                }));
            }
            let mut reader = Reader(self.frames.unread());
            let Some(payload) = if_complete(self.framing.read(&mut reader))? else {
                return Ok(None);
            };
            let frame_len = self.frames.unread().len() - reader.0.len();
            self.received =
                within("bytes in a message", (self.received + frame_len) as u64, MAX_MESSAGE)?;
            self.messages.append(&payload);
            self.frames.start += frame_len;
        }
    }
}

/// A queue of bytes that are contiguous in memory.
#[derive(Debug, Default)]
struct Buffer {
    bytes: Vec<u8>,
    start: usize,
}

impl Buffer {
    fn unread(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    fn append(&mut self, bytes: &[u8]) {
        self.bytes.drain(..std::mem::take(&mut self.start));
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes `len` bytes. If nothing follows them, it returns the allocation itself, so that a
    /// large message is neither copied nor retained.
    fn take(&mut self, len: usize) -> Vec<u8> {
        if len == self.unread().len() {
            self.append(&[]);
            return std::mem::take(&mut self.bytes);
        }
        let taken = self.unread()[..len].to_vec();
        self.start += len;
        taken
    }
}

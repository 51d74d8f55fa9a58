//! The two messages that open a connection.

use super::primitives::{Reader, crc32, put_address};
use super::{DecodeError, Framing, if_complete};
use std::net::SocketAddr;

/// The messaging version of Cassandra 4.0 and 4.1, and of 5.0 in its default compatibility mode.
pub const MIN_VERSION: u8 = 12;
/// The messaging version of Cassandra 5.0. Its SYN and ACK are those of version 12.
pub const MAX_VERSION: u8 = 13;

const MAGIC: u32 = 0xca55_2dfa;

/// The purpose of a connection. A node opens at most one of each category to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// Gossip messages of up to 64 KiB.
    Urgent = 1,
    /// Other messages of up to 64 KiB.
    Small = 2,
    /// All larger messages.
    Large = 3,
}

/// The first message on a connection, from the side that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Initiate {
    /// The sender's broadcast address, which identifies it and receives the replies.
    pub from: SocketAddr,
    /// The purpose of the connection.
    pub category: Category,
    /// The format of the frames that follow.
    pub framing: Framing,
    /// The sender's lowest messaging version.
    pub min_version: u8,
    /// The sender's highest messaging version.
    pub max_version: u8,
}

impl Initiate {
    /// Returns the encoded message.
    pub fn encode(&self) -> Vec<u8> {
        let framing = match self.framing {
            Framing::Unprotected => 0,
            Framing::Lz4 => 0x04,
            Framing::Crc => 0x10,
        };
        let mut out = MAGIC.to_be_bytes().to_vec();
        out.extend([
            self.max_version,
            self.min_version,
            MIN_VERSION,
            framing | self.category as u8,
        ]);
        put_address(&mut out, self.from);
        with_checksum(out)
    }

    /// Decodes the message at the start of `bytes`, or returns `None` if it is incomplete.
    pub fn decode(bytes: &[u8]) -> Result<Option<Initiate>, DecodeError> {
        if_complete(Self::read(bytes))
    }

    fn read(bytes: &[u8]) -> Result<Initiate, DecodeError> {
        let mut reader = Reader(bytes);
        if reader.u32()? != MAGIC {
            return Err(DecodeError::Invalid("magic number"));
        }
        let [max_version, min_version, _requested, flags] = reader.array()?;
        // Bit 3 marks a connection for streaming.
        let category = match flags & 0x0b {
            1 => Category::Urgent,
            2 => Category::Small,
            3 => Category::Large,
            _ => return Err(DecodeError::Invalid("connection category")),
        };
        let framing = match flags & 0x14 {
            0 => Framing::Unprotected,
            0x04 => Framing::Lz4,
            0x10 => Framing::Crc,
            _ => return Err(DecodeError::Invalid("framing")),
        };
        let from = reader.address()?;
        verify_checksum(bytes, reader)?;
        Ok(Initiate { from, category, framing, min_version, max_version })
    }
}

/// The answer to an [`Initiate`], and the only message in that direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accept {
    /// The sender's highest messaging version.
    pub max_version: u32,
    /// The messaging version of the connection.
    pub version: u32,
}

impl Accept {
    /// Returns our answer to `initiate`. If there is no common version, the initiator closes the
    /// connection.
    pub fn answering(initiate: &Initiate) -> Accept {
        Accept {
            max_version: MAX_VERSION.into(),
            version: initiate.max_version.clamp(MIN_VERSION, MAX_VERSION).into(),
        }
    }

    /// Returns the encoded message.
    pub fn encode(&self) -> Vec<u8> {
        with_checksum([self.max_version.to_be_bytes(), self.version.to_be_bytes()].concat())
    }

    /// Decodes the message at the start of `bytes`, or returns `None` if it is incomplete.
    pub fn decode(bytes: &[u8]) -> Result<Option<Accept>, DecodeError> {
        if_complete(Self::read(bytes))
    }

    fn read(bytes: &[u8]) -> Result<Accept, DecodeError> {
        let mut reader = Reader(bytes);
        let max_version = reader.u32()?;
        if max_version > u8::MAX.into() {
            return Err(DecodeError::Invalid("messaging version"));
        }
        // Cassandra 3 answers with its version alone.
        if max_version < MIN_VERSION.into() {
            return Ok(Accept { max_version, version: max_version });
        }
        let version = reader.u32()?;
        verify_checksum(bytes, reader)?;
        Ok(Accept { max_version, version })
    }
}

fn with_checksum(mut message: Vec<u8>) -> Vec<u8> {
    message.extend(crc32(&message).to_be_bytes());
    message
}

/// Compares the next field of `reader` with the checksum of the part of `message` that it has read.
fn verify_checksum(message: &[u8], mut reader: Reader) -> Result<(), DecodeError> {
    let expected = crc32(&message[..message.len() - reader.0.len()]);
    if reader.u32()? == expected { Ok(()) } else { Err(DecodeError::Invalid("handshake checksum")) }
}

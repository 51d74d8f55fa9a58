//! Frames, whose headers and checksums are little-endian.

use super::DecodeError;
use super::primitives::{Reader, crc24, crc32};
use std::borrow::Cow;

/// The width of a length field.
const LENGTH_BITS: usize = 17;
const MAX_PAYLOAD: usize = (1 << LENGTH_BITS) - 1;

/// The format of the frames on a connection, which its initiator chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Only the header has a checksum. It is used within TLS.
    Unprotected,
    /// The payload is compressed and has a checksum. `internode_compression` selects it.
    Lz4,
    /// The payload has a checksum.
    Crc,
}

impl Framing {
    fn header_len(self) -> usize {
        if self == Framing::Lz4 { 5 } else { 3 }
    }

    /// Returns the frames that carry one encoded message.
    pub fn encode(self, message: &[u8]) -> Vec<u8> {
        let self_contained = u64::from(message.len() <= MAX_PAYLOAD);
        let mut out = Vec::new();
        for payload in message.chunks(MAX_PAYLOAD) {
            let compressed = (self == Framing::Lz4).then(|| lz4_flex::block::compress(payload));
            // An original length of zero means that the payload is not compressed.
            let (stored, original_len) = match &compressed {
                Some(compressed) if compressed.len() < payload.len() => {
                    (&compressed[..], payload.len() as u64)
                }
                _ => (payload, 0),
            };
            let upper = if self == Framing::Lz4 {
                original_len | (self_contained << LENGTH_BITS)
            } else {
                self_contained
            };
            let header = (stored.len() as u64 | (upper << LENGTH_BITS)).to_le_bytes();
            let header = &header[..self.header_len()];
            out.extend_from_slice(header);
            out.extend(crc24(header));
            out.extend_from_slice(stored);
            if self != Framing::Unprotected {
                out.extend(crc32(stored).to_le_bytes());
            }
        }
        out
    }

    /// Reads one frame and returns its payload, which the width of the length fields limits to
    /// 128 KiB.
    pub(super) fn read<'a>(self, reader: &mut Reader<'a>) -> Result<Cow<'a, [u8]>, DecodeError> {
        let header = reader.bytes(self.header_len())?;
        if reader.array()? != crc24(header) {
            return Err(DecodeError::Invalid("frame header checksum"));
        }
        let header = header.iter().rfold(0, |value, byte| (value << 8) | u64::from(*byte));
        let stored = reader.bytes(header as usize & MAX_PAYLOAD)?;
        if self != Framing::Unprotected && u32::from_le_bytes(reader.array()?) != crc32(stored) {
            return Err(DecodeError::Invalid("frame checksum"));
        }
        let original_len = (header >> LENGTH_BITS) as usize & MAX_PAYLOAD;
        if self != Framing::Lz4 || original_len == 0 {
            return Ok(Cow::Borrowed(stored));
        }
        let mut payload = vec![0; original_len];
        match lz4_flex::block::decompress_into(stored, &mut payload) {
            Ok(len) if len == original_len => Ok(Cow::Owned(payload)),
            _ => Err(DecodeError::Invalid("LZ4 block")),
        }
    }
}

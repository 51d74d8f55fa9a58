/// The binary encoding of a message. Implementations must be pure, and must not allocate based on
/// an unchecked length.
pub trait Wire: Sized {
    /// Appends the encoded message to `out`.
    fn encode(&self, out: &mut Vec<u8>);
    /// Decodes one message from the front of `input`.
    ///
    /// # Errors
    /// [`Malformed`] if the input is invalid. The position of `input` is then unspecified.
    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed>;
    /// Returns whether the message may be sent by [IP multicast](crate::Context::send_group). Nodes
    /// reject other multicast messages.
    ///
    /// An attacker can replay a multicast datagram, and all receivers would reply at once. Return
    /// `true` only for messages that are idempotent and need no reply.
    fn for_group(&self) -> bool {
        false
    }
    /// Returns whether the message is delivered even if its sender belongs to another cluster.
    #[doc(hidden)]
    fn crosses_boundary(&self) -> bool {
        false
    }
    /// Returns the number of bytes that [`encode`](Wire::encode) appends.
    fn size(&self) -> usize {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.len()
    }
}

/// The error for bytes from a peer that are not a valid message, with the reason. Such bytes change
/// no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

impl Malformed {
    /// The error for an unknown tag. Such a message is skipped instead of rejected.
    pub const UNKNOWN: Malformed = Malformed("unknown message");
}

/// A bounds-checked cursor over a byte slice.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader(bytes)
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Returns whether all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the next byte without consuming it.
    pub fn peek(&self) -> Option<u8> {
        self.0.first().copied()
    }

    /// Reads `n` bytes.
    pub fn take(&mut self, n: usize) -> Result<&'a [u8], Malformed> {
        let (head, tail) = self.0.split_at_checked(n).ok_or(Malformed("truncated"))?;
        self.0 = tail;
        Ok(head)
    }

    /// Reads `N` bytes into an array.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or(Malformed("truncated"))?;
        self.0 = tail;
        Ok(*head)
    }

    /// Reads one byte.
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads a big-endian `u16`.
    pub fn u16(&mut self) -> Result<u16, Malformed> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    /// Reads a big-endian `u32`.
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    /// Reads a big-endian `u64`.
    pub fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Reads a LEB128 varint of at most ten bytes. It must be in its shortest form.
    pub fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let part = u64::from(byte & 0x7F);
            if shift == 63 && part > 1 {
                return Err(Malformed("number too large"));
            }
            value |= part << shift;
            if byte & 0x80 == 0 {
                return if byte == 0 && shift > 0 {
                    Err(Malformed("number not in its shortest form"))
                } else {
                    Ok(value)
                };
            }
        }
        Err(Malformed("number too large"))
    }

    /// Reads a byte string of at most `max` bytes, prefixed by its length as a varint.
    pub fn bytes(&mut self, max: usize) -> Result<&'a [u8], Malformed> {
        let n = self.varint()?;
        if n > max as u64 {
            return Err(Malformed("field too long"));
        }
        self.take(n as usize)
    }

    /// Reads a UTF-8 string of at most `max` bytes, prefixed by its length as a varint.
    pub fn text(&mut self, max: usize) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.bytes(max)?).map_err(|_| Malformed("not UTF-8"))
    }
}

/// Appends a LEB128 varint.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Returns the number of bytes that [`put_varint`] appends: 1 to 10.
pub const fn varint_size(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Appends a byte string, prefixed by its length as a varint.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_in_their_size() {
        for value in [0, 1, 127, 128, 16_383, 16_384, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(out.len(), varint_size(value), "{value}");
            assert_eq!(Reader::new(&out).varint(), Ok(value));
        }
    }

    #[test]
    fn non_canonical_varints_are_rejected() {
        assert!(Reader::new(&[0x80, 0x00]).varint().is_err());
        assert!(Reader::new(&[0xFF; 10]).varint().is_err());
        assert!(Reader::new(&[0x80]).varint().is_err());
    }

    #[test]
    fn oversized_length_is_rejected_before_reading() {
        assert_eq!(
            Reader::new(&[0xFF, 0xFF, 0xFF, 0xFF, 0x0F]).bytes(16),
            Err(Malformed("field too long"))
        );
    }
}

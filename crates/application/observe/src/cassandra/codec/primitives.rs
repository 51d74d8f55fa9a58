//! Integers, addresses, strings and checksums. Integers are big-endian.

use super::{DecodeError, within};
use std::net::{IpAddr, SocketAddr};

/// The unread part of a buffer.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        self.0.split_off(..len).ok_or(DecodeError::Truncated)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads an unsigned integer whose first byte has a leading one bit for each further byte.
    pub(super) fn vint(&mut self) -> Result<u64, DecodeError> {
        let [first] = self.array()?;
        let extra = first.leading_ones();
        let high = u64::from(first) & (0xff >> extra);
        Ok(self
            .bytes(extra as usize)?
            .iter()
            .fold(high, |value, byte| (value << 8) | u64::from(*byte)))
    }

    /// Reads a count, and then that many items.
    pub(super) fn list<T>(
        &mut self,
        what: &'static str,
        limit: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = within(what, self.u32()?.into(), limit)?;
        (0..count).map(|_| item(self)).collect()
    }

    pub(super) fn address(&mut self) -> Result<SocketAddr, DecodeError> {
        let ip = match self.array()? {
            [6] => IpAddr::from(self.array::<4>()?),
            [18] => IpAddr::from(self.array::<16>()?),
            _ => return Err(DecodeError::Invalid("address length")),
        };
        Ok(SocketAddr::new(ip, u16::from_be_bytes(self.array()?)))
    }

    /// Reads a string without decoding it.
    pub(super) fn java_string(&mut self) -> Result<JavaString<'a>, DecodeError> {
        let len = u16::from_be_bytes(self.array()?);
        self.bytes(len.into()).map(JavaString)
    }
}

/// The UTF-16 code units of a string in Java's modified UTF-8. An invalid sequence yields the
/// replacement character.
pub(super) struct JavaString<'a>(&'a [u8]);

impl JavaString<'_> {
    pub(super) fn chars(self) -> impl Iterator<Item = char> {
        char::decode_utf16(self).map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER))
    }
}

impl Iterator for JavaString<'_> {
    type Item = u16;

    fn next(&mut self) -> Option<u16> {
        let (unit, rest) = match *self.0 {
            [] => return None,
            [a @ 0..0x80, ref rest @ ..] => (a as u16, rest),
            [a @ 0xc0..0xe0, b @ 0x80..0xc0, ref rest @ ..] => {
                (((a as u16 & 0x1f) << 6) | (b as u16 & 0x3f), rest)
            }
            [a @ 0xe0..0xf0, b @ 0x80..0xc0, c @ 0x80..0xc0, ref rest @ ..] => {
                (((a as u16) << 12) | ((b as u16 & 0x3f) << 6) | (c as u16 & 0x3f), rest)
            }
            [_, ref rest @ ..] => (0xfffd, rest),
        };
        self.0 = rest;
        Some(unit)
    }
}

/// # Panics
/// If the encoded string is longer than 65,535 bytes.
pub(super) fn put_string(out: &mut Vec<u8>, units: impl Iterator<Item = u16>) {
    let start = out.len();
    out.extend([0, 0]);
    for unit in units {
        let continuation = |shift: u16| 0x80 | ((unit >> shift) as u8 & 0x3f);
        match unit {
            1..0x80 => out.push(unit as u8),
            0 | 0x80..0x800 => out.extend_from_slice(&[0xc0 | (unit >> 6) as u8, continuation(0)]),
            _ => out.extend_from_slice(&[
                0xe0 | (unit >> 12) as u8,
                continuation(6),
                continuation(0),
            ]),
        }
    }
    let len = u16::try_from(out.len() - start - 2).expect("a string has at most 65,535 bytes");
    out[start..start + 2].copy_from_slice(&len.to_be_bytes());
}

pub(super) fn put_vint(out: &mut Vec<u8>, value: u64) {
    let extra = (0..8).find(|extra| value >> (7 * (extra + 1)) == 0).unwrap_or(8);
    let mut bytes = [0; 9];
    bytes[1..].copy_from_slice(&value.to_be_bytes());
    bytes[8 - extra] |= (0xff00_u16 >> extra) as u8;
    out.extend_from_slice(&bytes[8 - extra..]);
}

pub(super) fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    out.extend((items.len() as u32).to_be_bytes());
    for item in items.iter() {
        put(item, out);
    }
}

pub(super) fn put_address(out: &mut Vec<u8>, address: SocketAddr) {
    match address.ip() {
        IpAddr::V4(ip) => out.extend([6].into_iter().chain(ip.octets())),
        IpAddr::V6(ip) => out.extend([18].into_iter().chain(ip.octets())),
    }
    out.extend(address.port().to_be_bytes());
}

/// Returns the CRC-32 of Cassandra's four initial bytes followed by `bytes`.
pub(super) fn crc32(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[0xfa, 0x2d, 0x55, 0xca]);
    hasher.update(bytes);
    hasher.finalize()
}

/// Returns the checksum of a frame header, as it appears on the wire.
pub(super) fn crc24(bytes: &[u8]) -> [u8; 3] {
    let mut crc = 0x87_5060_u32;
    for byte in bytes {
        crc ^= u32::from(*byte) << 16;
        for _ in 0..8 {
            crc <<= 1;
            if crc & (1 << 24) != 0 {
                crc ^= 0x197_4f0b;
            }
        }
    }
    let [low, middle, high, _] = crc.to_le_bytes();
    [low, middle, high]
}

//! Helpers shared by the fuzz targets.

pub mod cluster;

use bruit_proto::{Reader, Wire};
use std::fmt::Debug;

/// Decodes messages until one is malformed. Each must encode to the size that it reports, and
/// decode again to the same message.
pub fn round_trip<M: Wire + Debug>(bytes: &[u8]) {
    let mut input = Reader::new(bytes);
    while !input.is_empty() {
        let Ok(message) = M::decode(&mut input) else { return };
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(out.len(), message.size(), "{message:?}");
        let decoded = M::decode(&mut Reader::new(&out)).expect("an encoded message decodes");
        assert_eq!(format!("{message:?}"), format!("{decoded:?}"));
    }
}

/// The fuzzer's input, read as a sequence of choices. It yields zeros once it is exhausted.
pub struct Choices<'a>(pub &'a [u8]);

impl<'a> Choices<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    /// An index below `length`, or 0.
    pub fn index(&mut self, length: usize) -> usize {
        usize::from(u16::from_le_bytes([self.byte(), self.byte()])) % length.max(1)
    }

    /// Up to 255 bytes.
    pub fn bytes(&mut self) -> &'a [u8] {
        let length = usize::from(self.byte()).min(self.0.len());
        self.0.split_off(..length).unwrap_or_default()
    }

    /// Flips bits in, overwrites, inserts into, cuts from or truncates `data`.
    pub fn mutate(&mut self, data: &mut Vec<u8>) {
        let kind = self.byte();
        let at = self.index(data.len());
        let rest = &mut data[at..];
        match kind % 6 {
            0 => {
                for byte in rest.iter_mut().take(1) {
                    *byte ^= self.byte();
                }
            }
            1 => {
                for (byte, new) in rest.iter_mut().zip(self.bytes()) {
                    *byte = *new;
                }
            }
            // Extreme numbers, both fixed-width and as varints.
            2 => {
                for byte in rest.iter_mut().take(usize::from(kind / 6 % 10)) {
                    *byte = if kind < 192 { 0xFF } else { 0 };
                }
            }
            3 => drop(data.splice(at..at, self.bytes().iter().copied())),
            4 => drop(data.drain(at..data.len().min(at + usize::from(self.byte())))),
            _ => data.truncate(at),
        }
    }
}

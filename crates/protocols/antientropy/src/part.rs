use bruit_data_structures::{Position, Span};
use bruit_proto::{Malformed, Reader, Wire};

/// The number of children of a Merkle tree node.
pub(crate) const FANOUT: usize = 16;
/// The depth at which a node covers a single key hash.
const MAX_DEPTH: u8 = 16;

/// A node of the Merkle tree: the range of key hashes that share a prefix of `4 * depth` bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    depth: u8,
    /// The first key hash in the range.
    first: u64,
}

impl Part {
    /// The root, which covers all key hashes.
    pub const ALL: Part = Part { depth: 0, first: 0 };

    /// Returns the sixteen children in order, or none if this node covers a single key hash.
    pub fn children(self) -> impl Iterator<Item = Part> {
        let depth = (self.depth + 1).min(MAX_DEPTH);
        let parts = if self.is_single() { 0 } else { FANOUT as u64 };
        (0..parts)
            .map(move |i| Part { depth, first: self.first | i << (64 - 4 * u32::from(depth)) })
    }

    /// Returns `true` if this node covers a single key hash and cannot be subdivided.
    pub fn is_single(self) -> bool {
        self.depth == MAX_DEPTH
    }

    /// Returns the range that this node covers in key hash order.
    pub fn span(self) -> Span {
        let width = 1u64.checked_shl(64 - 4 * u32::from(self.depth)).unwrap_or(0);
        // The end of the last range wraps to zero, which is `Position::EDGE` and stands for the end
        // of the order.
        Span { from: Position(self.first, 0), upto: Position(self.first.wrapping_add(width), 0) }
    }

    /// Returns the number of bytes needed to encode a prefix of this depth.
    fn bytes(depth: u8) -> usize {
        usize::from(depth).div_ceil(2)
    }
}

impl Wire for Part {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.depth);
        out.extend(&self.first.to_be_bytes()[..Part::bytes(self.depth)]);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let depth = input.u8()?;
        if depth > MAX_DEPTH {
            return Err(Malformed("hash range prefix too long"));
        }
        let mut first = [0; 8];
        let given = input.take(Part::bytes(depth))?;
        first[..given.len()].copy_from_slice(given);
        let first = u64::from_be_bytes(first);
        let part = Part { depth, first };
        let rest = u64::MAX.checked_shr(4 * u32::from(depth)).unwrap_or(0);
        if first & rest == 0 { Ok(part) } else { Err(Malformed("misaligned hash range")) }
    }

    fn size(&self) -> usize {
        1 + Part::bytes(self.depth)
    }
}

use crate::{Hlc, RatelessIblt, Set, Symbol};
use bruit_proto::{Malformed, PeerId, Reader, Wall, Wire, mix, put_varint, varint_size};
use std::fmt::Debug;

/// The key and version of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version<K> {
    /// The time of the write. Among versions of one key, the last write wins.
    pub at: Hlc,
    /// The activation timestamp (Demers et al. 1987, section 2.2). It equals `at`, except for a
    /// reactivated death certificate. Among versions with the same `at`, the later activation wins.
    pub active: Hlc,
    /// The writer, for data with several writers. If both timestamps tie, the greater id wins. It
    /// is [`PeerId::NONE`] for data whose timestamps are unique per key.
    pub by: PeerId,
    /// The item's key.
    pub key: K,
}

impl<K> Version<K> {
    /// Creates a version without a writer, activated at the time of the write.
    pub const fn new(key: K, at: Hlc) -> Self {
        Version { at, active: at, by: PeerId::NONE, key }
    }

    /// Returns this version with `by` as its writer.
    #[must_use]
    pub fn by(self, by: PeerId) -> Self {
        Version { by, ..self }
    }

    /// Returns whether this version makes `other`, a version of the same key, obsolete.
    pub fn supersedes(&self, other: &Self) -> bool {
        (self.at, self.active, self.by) > (other.at, other.active, other.by)
    }

    /// Returns the version's contribution to a [`Checksum`]: a 64-bit hash that is the same on all
    /// nodes.
    pub fn fingerprint(&self, key_hash: u64) -> u64 {
        // `mix` maps zero to zero. The negation keeps an all-zero version from hashing to zero and
        // vanishing from checksums.
        mix(key_hash ^ mix(self.at.0 ^ mix(!self.active.0 ^ mix(self.by.0))))
    }

    /// Returns the activation delay shifted left by one, with the lowest bit set if a writer is
    /// encoded. The remaining 63 bits cover 4,000 years.
    fn encoded_delay(&self) -> u64 {
        self.active.0.saturating_sub(self.at.0).min(u64::MAX >> 1) << 1
            | u64::from(self.by != PeerId::NONE)
    }
}

/// Encoded as `at` (8 bytes), the activation delay (a varint, usually 1 byte), the writer if any (8
/// bytes), and the key.
impl<K: Wire> Wire for Version<K> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.at.0.to_be_bytes());
        put_varint(out, self.encoded_delay());
        if self.by != PeerId::NONE {
            out.extend(self.by.0.to_be_bytes());
        }
        self.key.encode(out);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let at = input.u64()?;
        let encoded_delay = input.varint()?;
        let active = at
            .checked_add(encoded_delay >> 1)
            .ok_or(Malformed("activation timestamp out of range"))?;
        let by = if encoded_delay & 1 == 0 { PeerId::NONE } else { PeerId(input.u64()?) };
        if encoded_delay & 1 == 1 && by == PeerId::NONE {
            return Err(Malformed("invalid writer id"));
        }
        Ok(Version { at: Hlc(at), active: Hlc(active), by, key: K::decode(input)? })
    }

    fn size(&self) -> usize {
        8 + varint_size(self.encoded_delay())
            + if self.by == PeerId::NONE { 0 } else { 8 }
            + self.key.size()
    }
}

/// An ordering of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// By key hash. Hashes are uniform, so ranges of equal width hold about the same number of
    /// items.
    KeyHash,
    /// By activation timestamp.
    Time,
}

/// A position in an [`Order`]: (key hash, 0) in hash order, or (activation timestamp, key hash) in
/// time order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64, pub u64);

impl Position {
    /// The smallest position. As the end of a [`Span`], it means unbounded.
    pub const EDGE: Position = Position(0, 0);
}

/// A half-open range of positions. An end of [`Position::EDGE`] means unbounded. Otherwise, the
/// span is empty unless its end is after its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The start, inclusive.
    pub from: Position,
    /// The end, exclusive.
    pub upto: Position,
}

impl Span {
    /// The span of all positions.
    pub const ALL: Span = Span { from: Position::EDGE, upto: Position::EDGE };

    /// Returns the span in hash order that contains only this key hash.
    pub const fn of_key_hash(key_hash: u64) -> Span {
        Span { from: Position(key_hash, 0), upto: Position(key_hash.wrapping_add(1), 0) }
    }

    /// Returns whether `position` is before the end of the span.
    pub fn ends_after(&self, position: Position) -> bool {
        self.upto == Position::EDGE || position < self.upto
    }
}

/// The checksum of a set of versions. Different sets collide with a probability of 2^-64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checksum {
    /// The number of versions.
    pub count: u64,
    /// The sum of the versions' fingerprints, modulo 2^64.
    pub prints: u64,
}

/// The result of merging a received item into a [`Ledger`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeOutcome<Item> {
    /// The item was new and has been stored.
    New,
    /// The item, or a version that supersedes it, is already present.
    Known,
    /// The item was obsolete and reactivated this dormant death certificate, which must be
    /// disseminated again.
    Reactivated(Item),
}

/// A [`Set`] of versioned items that two nodes can reconcile by anti-entropy.
///
/// Items are indexed by key, by key hash and by time, and any range of the last two orders can be
/// summarised by a checksum. Checksums in hash order form a Merkle tree that is computed on demand,
/// and peel-back compares checksums in time order. [`Version`] identifies an item and resolves
/// conflicts. The implementation defines how deletions are represented.
pub trait Ledger: Set<Id = Version<Self::Key>> {
    /// Identifies an item independently of its version.
    type Key: Copy + Ord + Debug;

    /// Returns the key's hash, which must be uniformly distributed and the same on all nodes.
    fn key_hash(key: Self::Key) -> u64;

    /// Returns the checksum of the versions in `span`.
    fn checksum(&self, order: Order, span: Span) -> Checksum;

    /// Iterates over the versions in `span` in ascending order.
    fn versions(
        &self,
        order: Order,
        span: Span,
    ) -> impl DoubleEndedIterator<Item = Version<Self::Key>>;

    /// Returns the IBLT of the [symbols](Ledger::symbol) of all versions, which the implementation
    /// keeps up to date. The default is `None`, in which case reconciliation falls back to
    /// checksums.
    fn iblt(&self) -> Option<&RatelessIblt> {
        None
    }

    /// Returns the symbol that represents a version in the IBLT.
    fn symbol(version: &Version<Self::Key>) -> Symbol {
        let key_hash = Self::key_hash(version.key);
        Symbol::new(key_hash, version.fingerprint(key_hash))
    }

    /// Merges an item received from a peer.
    fn merge(&mut self, item: Self::Item, wall: Wall) -> MergeOutcome<Self::Item> {
        let _ = wall;
        if self.insert(item) { MergeOutcome::New } else { MergeOutcome::Known }
    }

    /// Removes expired items. Called once per anti-entropy cycle.
    fn expire(&mut self, wall: Wall) {
        let _ = wall;
    }

    /// Returns the position of a version in `order`.
    fn position(order: Order, version: &Version<Self::Key>) -> Position {
        let key_hash = Self::key_hash(version.key);
        match order {
            Order::KeyHash => Position(key_hash, 0),
            Order::Time => Position(version.active.0, key_hash),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_versions_have_distinct_fingerprints() {
        let version =
            |at, active, by| Version { at: Hlc(at), active: Hlc(active), by: PeerId(by), key: () };
        let all = (0..256)
            .map(|i| version(i / 16 % 4, i / 16 % 4 + i % 4, i / 64).fingerprint(i / 4 % 4));
        let mut fingerprints: Vec<u64> = all.chain([0]).collect();
        fingerprints.sort_unstable();
        fingerprints.dedup();
        assert_eq!(fingerprints.len(), 257, "all fingerprints are distinct and non-zero");
    }

    #[derive(Clone, Copy, Debug, PartialEq)]
    struct EmptyKey;

    impl Wire for EmptyKey {
        fn encode(&self, _: &mut Vec<u8>) {}
        fn decode(_: &mut Reader<'_>) -> Result<Self, Malformed> {
            Ok(EmptyKey)
        }
    }

    #[test]
    fn greater_writer_id_breaks_ties_and_is_encoded_only_if_set() {
        let version = |by| Version::new(EmptyKey, Hlc(7)).by(PeerId(by));
        assert!(
            version(2).supersedes(&version(1))
                && !version(1).supersedes(&version(2))
                && !version(1).supersedes(&version(1))
        );
        let later = Version { active: Hlc(8), ..version(1) };
        assert!(later.supersedes(&version(2)), "the later activation wins");
        assert_eq!([version(0).size(), version(9).size()], [9, 17]);
        bruit_proto::conformance::round_trips(&[version(0), version(9), later]);
    }
}

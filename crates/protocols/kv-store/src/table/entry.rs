//! The value or tombstone of one key: its on-disk form, its lifetime and its accounted size.

use crate::item::{Gone, Item};
use crate::key_hash::KeyHash;
use crate::row::{NEVER, Row};
use crate::version::Version;

/// The bytes accounted for a row besides its key and value: a 36-byte header and its entries in two
/// indexes.
const ROW_OVERHEAD: u64 = 160;
/// The bytes accounted for a tombstone.
pub(super) const TOMBSTONE_SIZE: u64 = 64;
/// How long the tombstone of an expired value is kept, in milliseconds. Without it, a node with a
/// slow clock would resurrect the value. Clocks whose rates differ by 100 ppm take ten weeks to
/// drift ten minutes apart.
const TOMBSTONE_GRACE_MS: u64 = 600_000;

/// The local state of one key.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Value(Row),
    Tombstone(Version),
    /// A tombstone that is dropped at the given node time.
    ExpiringTombstone(Box<(Version, u64)>),
}

impl Entry {
    pub(super) fn from_disk(item: Item) -> Entry {
        match item {
            Item::Value(row) => Entry::Value(row),
            Item::Gone(_, Gone { stamp: version, until: None, .. }) => Entry::Tombstone(version),
            Item::Gone(_, Gone { stamp: version, until: Some(until), .. }) => {
                Entry::ExpiringTombstone(Box::new((version, until)))
            }
        }
    }

    pub(super) fn to_disk(&self, hash: KeyHash) -> Item {
        match self {
            Entry::Value(row) => Item::Value(row.clone()),
            _ => Item::Gone(hash, Gone::new(self.version(), self.until())),
        }
    }

    pub(super) fn version(&self) -> Version {
        match self {
            Entry::Value(row) => row.version(),
            Entry::Tombstone(version) => *version,
            Entry::ExpiringTombstone(tombstone) => tombstone.0,
        }
    }

    pub(super) fn row(&self) -> Option<&Row> {
        match self {
            Entry::Value(row) => Some(row),
            _ => None,
        }
    }

    /// Returns the node time at which the value expires or the tombstone is dropped.
    pub(super) fn until(&self) -> Option<u64> {
        match self {
            Entry::Value(row) => row.lifetime().map(|lifetime| lifetime.until),
            Entry::Tombstone(_) => None,
            Entry::ExpiringTombstone(tombstone) => Some(tombstone.1),
        }
    }

    /// Returns the node time until which a stale replica could still resurrect this version or an
    /// older one. It excludes the grace period, which would otherwise accumulate as entries inherit
    /// each other's horizon.
    pub(super) fn horizon(&self) -> u64 {
        match self {
            Entry::Value(row) => {
                row.lifetime().map_or(NEVER, |lifetime| lifetime.until.max(lifetime.horizon))
            }
            Entry::Tombstone(_) => NEVER,
            Entry::ExpiringTombstone(tombstone) => tombstone.1.saturating_sub(TOMBSTONE_GRACE_MS),
        }
    }

    pub(super) fn cost(&self) -> u64 {
        Entry::cost_of(self.row().map(|row| (row.key_bytes(), row.value())))
    }

    /// Returns the accounted size of a key and its value, or of a tombstone.
    pub(super) fn cost_of(row: Option<(&[u8], &[u8])>) -> u64 {
        row.map_or(TOMBSTONE_SIZE, |(key, value)| ROW_OVERHEAD + (key.len() + value.len()) as u64)
    }
}

/// Creates a tombstone that outlasts `horizon` by the grace period, or a permanent one if `horizon`
/// is [`NEVER`].
pub(super) fn tombstone(version: Version, horizon: u64) -> Entry {
    if horizon == NEVER {
        Entry::Tombstone(version)
    } else {
        Entry::ExpiringTombstone(Box::new((version, horizon.saturating_add(TOMBSTONE_GRACE_MS))))
    }
}

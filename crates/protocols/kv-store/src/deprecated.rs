//! Deprecated aliases of renamed public items.

use crate::{
    Cursor, Durability, Kv, LastWrite, Mutation, Refused, Row, SHARED_PREFIX, Table, Version,
};
use bruit_proto::PeerId;

/// Former name of [`Table`].
#[deprecated(since = "0.2.0", note = "renamed to `Table`")]
pub type Base = Table;

/// Former name of [`LastWrite`].
#[deprecated(since = "0.2.0", note = "renamed to `LastWrite`")]
pub type Done = LastWrite;

/// Former name of [`Mutation`].
#[deprecated(since = "0.2.0", note = "renamed to `Mutation`")]
pub type Order = Mutation;

/// Former name of [`Cursor`].
#[deprecated(since = "0.2.0", note = "renamed to `Cursor`")]
pub type Place = Cursor;

/// Former name of [`Durability`].
#[deprecated(since = "0.2.0", note = "renamed to `Durability`")]
pub type Safe = Durability;

/// Former name of [`Version`].
#[deprecated(since = "0.2.0", note = "renamed to `Version`")]
pub type Stamp = Version;

/// Former name of [`ParseCursorError`](crate::ParseCursorError).
#[deprecated(since = "0.2.0", note = "renamed to `ParseCursorError`")]
pub use crate::ParseCursorError as BadPlace;

/// Former name of [`ParseVersionError`](crate::ParseVersionError).
#[deprecated(since = "0.2.0", note = "renamed to `ParseVersionError`")]
pub use crate::ParseVersionError as BadStamp;

/// Former name of [`KeyHash`](crate::KeyHash).
#[deprecated(since = "0.2.0", note = "renamed to `KeyHash`")]
pub use crate::KeyHash as Name;

/// Former name of [`SHARED_PREFIX`].
#[deprecated(since = "0.2.0", note = "renamed to `SHARED_PREFIX`")]
pub const SHARED: &str = "state/";

impl Kv {
    /// Former name of [`conflicting_peers`](Kv::conflicting_peers).
    #[deprecated(since = "0.2.0", note = "renamed to `conflicting_peers`")]
    pub fn apart(&self) -> impl Iterator<Item = PeerId> {
        self.conflicting_peers()
    }

    /// Returns no peer, because all databases can be merged.
    #[deprecated(since = "0.5.0", note = "see `diverged_peers`")]
    pub fn unmergeable_peers(&self) -> impl Iterator<Item = PeerId> {
        std::iter::empty()
    }

    /// Former name of [`table`](Kv::table).
    #[deprecated(since = "0.2.0", note = "renamed to `table`")]
    pub fn base(&self) -> &Table {
        self.table()
    }

    /// Former name of [`replicas`](Kv::replicas).
    #[deprecated(since = "0.2.0", note = "renamed to `replicas`")]
    pub fn friends(&self) -> &[PeerId] {
        self.replicas()
    }

    /// Former name of [`tracked_entries`](Kv::tracked_entries).
    #[deprecated(since = "0.2.0", note = "renamed to `tracked_entries`")]
    pub fn holds(&self) -> usize {
        self.tracked_entries()
    }

    /// Former name of [`check_readable`](Kv::check_readable).
    #[deprecated(since = "0.2.0", note = "renamed to `check_readable`")]
    pub fn must_be_whole(&self) -> Result<(), Refused> {
        self.check_readable()
    }
}

impl Row {
    /// Former name of [`version`](Row::version).
    #[deprecated(since = "0.2.0", note = "renamed to `version`")]
    pub fn stamp(&self) -> Version {
        self.version()
    }
}

impl Table {
    /// Former name of [`last_write`](Table::last_write).
    #[deprecated(since = "0.2.0", note = "renamed to `last_write`")]
    pub fn done(&self, key: &str) -> Option<LastWrite> {
        self.last_write(key)
    }

    /// Former name of [`tombstones`](Table::tombstones).
    #[deprecated(since = "0.2.0", note = "renamed to `tombstones`")]
    pub fn gone(&self) -> usize {
        self.tombstones()
    }

    /// Former name of [`remaining_ttl`](Table::remaining_ttl).
    #[deprecated(since = "0.2.0", note = "renamed to `remaining_ttl`")]
    pub fn left(&self, row: &Row) -> Option<u64> {
        self.remaining_ttl(row)
    }

    /// Former name of [`cursor`](Table::cursor).
    #[deprecated(since = "0.2.0", note = "renamed to `cursor`")]
    pub fn place(&self) -> Cursor {
        self.cursor()
    }

    /// Former name of [`checksum`](Table::checksum).
    #[deprecated(since = "0.2.0", note = "renamed to `checksum`")]
    pub fn sum(&self) -> u64 {
        self.checksum()
    }

    /// Former name of [`received_from`](Table::received_from).
    #[deprecated(since = "0.2.0", note = "renamed to `received_from`")]
    pub fn via(&self, row: &Row) -> Option<PeerId> {
        self.received_from(row)
    }
}

const _: () = assert!(matches!(SHARED_PREFIX.as_bytes(), b"state/"));

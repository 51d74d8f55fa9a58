//! Deprecated aliases of renamed items.

use crate::{Checksum, EntryId, EntryLog, History};

/// Former name of [`Operation`](crate::Operation).
#[deprecated(since = "0.2.0", note = "renamed to `Operation`")]
pub use crate::Operation as What;

/// Former name of [`RangeSummary`](crate::RangeSummary).
#[deprecated(since = "0.2.0", note = "renamed to `RangeSummary`")]
pub use crate::RangeSummary as Holds;

/// Former name of [`EntryLog`].
#[deprecated(since = "0.2.0", note = "renamed to `EntryLog`")]
pub type Book = EntryLog;

/// Former name of [`Checksum`].
#[deprecated(since = "0.2.0", note = "renamed to `Checksum`")]
pub type Sum = Checksum;

impl EntryId {
    /// Former name of [`fingerprint`](Self::fingerprint).
    #[deprecated(since = "0.2.0", note = "renamed to `fingerprint`")]
    pub fn print(&self) -> u64 {
        self.fingerprint()
    }
}

impl History {
    /// Former name of [`log`](Self::log).
    #[deprecated(since = "0.2.0", note = "renamed to `log`")]
    pub fn book(&self) -> &EntryLog {
        self.log()
    }
}

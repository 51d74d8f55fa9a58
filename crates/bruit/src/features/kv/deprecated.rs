//! Former names of public items, kept as deprecated aliases.

use super::{Cursor, Watch, Write};
use std::time::Duration;

/// Former name of [`WatchEvent`](crate::kv::WatchEvent).
#[deprecated(since = "0.2.0", note = "renamed to `WatchEvent`")]
pub use super::WatchEvent as Seen;

impl Watch {
    /// Former name of [`cursor`](Self::cursor).
    #[deprecated(since = "0.2.0", note = "renamed to `cursor`")]
    pub fn place(&self) -> Cursor {
        self.cursor()
    }
}

impl Write {
    /// Former name of [`ttl`](Self::ttl).
    #[deprecated(since = "0.2.0", note = "renamed to `ttl`")]
    pub fn for_only(self, ttl: Duration) -> Write {
        self.ttl(ttl)
    }

    /// Former name of [`wait_for_acks`](Self::wait_for_acks).
    #[deprecated(since = "0.2.0", note = "renamed to `wait_for_acks`")]
    pub fn at(self, nodes: u32, within: Duration) -> Write {
        self.wait_for_acks(nodes, within)
    }
}

//! Deprecated aliases of renamed items.

use crate::{Roster, Version};
use bruit_proto::PeerId;

impl<K> Version<K> {
    /// Former name of [`fingerprint`](Self::fingerprint).
    #[deprecated(since = "0.2.0", note = "renamed to `fingerprint`")]
    pub fn print(&self, key_hash: u64) -> u64 {
        self.fingerprint(key_hash)
    }
}

impl Roster {
    /// Former name of [`index_of`](Self::index_of).
    #[deprecated(since = "0.2.0", note = "renamed to `index_of`")]
    pub fn place(&self, id: PeerId) -> Option<usize> {
        self.index_of(id)
    }

    /// Former name of [`count_below`](Self::count_below).
    #[deprecated(since = "0.2.0", note = "renamed to `count_below`")]
    pub fn before(&self, id: PeerId) -> usize {
        self.count_below(id)
    }

    /// Former name of [`count_up_to`](Self::count_up_to).
    #[deprecated(since = "0.2.0", note = "renamed to `count_up_to`")]
    pub fn upto(&self, id: PeerId) -> usize {
        self.count_up_to(id)
    }
}

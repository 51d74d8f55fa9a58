//! Deprecated aliases of renamed items.

use crate::{Config, Plumtree};
use bruit_kit::Set;
use std::hash::Hash;

// Temporary

impl Config {
    /// Former name of [`MAX_LINKS`](Self::MAX_LINKS).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_LINKS`")]
    pub const LINKS: u32 = Self::MAX_LINKS;

    /// Former name of [`MAX_UNCONFIRMED`](Self::MAX_UNCONFIRMED).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_UNCONFIRMED`")]
    pub const ALONE: usize = Self::MAX_UNCONFIRMED;

    /// Former name of [`MAX_IDS`](Self::MAX_IDS).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_IDS`")]
    pub const NAMES: usize = Self::MAX_IDS;
}

impl<S: Set<Id: Hash>> Plumtree<S> {
    /// Former name of [`unannounced`](Self::unannounced).
    #[deprecated(since = "0.2.0", note = "renamed to `unannounced`")]
    pub fn telling(&self) -> impl Iterator<Item = S::Id> {
        self.unannounced()
    }

    /// Former name of [`tracked_entries`](Self::tracked_entries).
    #[deprecated(since = "0.2.0", note = "renamed to `tracked_entries`")]
    pub fn holds(&self) -> usize {
        self.tracked_entries()
    }
}

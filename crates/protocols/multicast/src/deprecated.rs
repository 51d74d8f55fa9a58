//! Deprecated aliases of renamed items.

use crate::Tree;
use bruit_kit::Set;

impl<S: Set> Tree<S> {
    /// Former name of [`tracked_entries`](Self::tracked_entries).
    #[deprecated(since = "0.2.0", note = "renamed to `tracked_entries`")]
    pub fn holds(&self) -> usize {
        self.tracked_entries()
    }
}

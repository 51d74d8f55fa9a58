//! Deprecated aliases of renamed items.

use crate::Rumor;
use bruit_kit::Set;

impl<S: Set> Rumor<S> {
    /// Former name of [`hot_ids`](Self::hot_ids).
    #[deprecated(since = "0.2.0", note = "renamed to `hot_ids`")]
    pub fn telling(&self) -> impl Iterator<Item = S::Id> {
        self.hot_ids()
    }
}

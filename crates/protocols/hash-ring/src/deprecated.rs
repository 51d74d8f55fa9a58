//! Deprecated aliases of renamed items.

use crate::agreement::Agreement;
use crate::{BALANCED_OWNERS, Ring};
use bruit_proto::{Context, PeerId};
use std::collections::BTreeMap;

/// Former name of [`RingStatus`](crate::RingStatus).
#[deprecated(since = "0.2.0", note = "renamed to `RingStatus`")]
pub use crate::RingStatus as Standing;

/// Former name of [`UnknownStatus`](crate::UnknownStatus).
#[deprecated(since = "0.2.0", note = "renamed to `UnknownStatus`")]
pub use crate::UnknownStatus as Unknown;

/// Former name of [`BALANCED_OWNERS`].
#[deprecated(since = "0.2.0", note = "renamed to `BALANCED_OWNERS`")]
pub const EVEN: usize = 3;

impl Ring {
    /// Former name of [`slot_counts`](Self::slot_counts).
    #[deprecated(since = "0.2.0", note = "renamed to `slot_counts`")]
    pub fn shares(&self) -> BTreeMap<PeerId, (u32, u32)> {
        self.slot_counts()
    }
}

impl Agreement {
    /// Former name of [`request_version`](Self::request_version).
    #[deprecated(since = "0.2.0", note = "renamed to `request_version`")]
    pub fn ask(&self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.request_version(cx, peer)
    }
}

const _: () = assert!(BALANCED_OWNERS == 3, "`EVEN` must keep the same value");

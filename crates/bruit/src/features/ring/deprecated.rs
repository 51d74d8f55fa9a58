//! Former names of public items, kept as deprecated aliases.

use super::{RingHandle, RingSnapshot, RingStatus};
use crate::types::error::CallError;
use std::sync::Arc;

/// Former name of [`RingHandle`].
#[deprecated(since = "0.2.0", note = "renamed to `RingHandle`")]
pub type Sharing<'a> = RingHandle<'a>;

impl RingHandle<'_> {
    /// Former name of [`snapshot`](Self::snapshot).
    #[deprecated(since = "0.2.0", note = "renamed to `snapshot`")]
    pub fn shares(&self) -> Result<Arc<RingSnapshot>, CallError> {
        self.snapshot()
    }

    /// Former name of [`set_status`](Self::set_status).
    #[deprecated(since = "0.2.0", note = "renamed to `set_status`")]
    pub async fn stand(&self, status: RingStatus) -> Result<(), CallError> {
        self.set_status(status).await
    }
}

//! Former names of public items, kept as deprecated aliases.

use super::{SharedValue, State};
use crate::types::error::Stopped;
use bruit_stacks::state::Endpoint;

/// Former name of [`SharedValue`].
#[deprecated(since = "0.2.0", note = "renamed to `SharedValue`")]
pub type Shared = SharedValue;

impl State<'_> {
    /// Former name of [`endpoint`](Self::endpoint).
    #[deprecated(since = "0.2.0", note = "renamed to `endpoint`")]
    pub async fn of(&self, node: &str) -> Result<Option<Endpoint>, Stopped> {
        self.endpoint(node).await
    }
}

//! Deprecated aliases of renamed items.

use crate::{ACK_TIMEOUT, DirectMessage, Unicast};
use bruit_proto::{Context, Duration, StreamId};

/// Former name of [`DirectMessage`].
#[deprecated(since = "0.2.0", note = "renamed to `DirectMessage`")]
pub type Letter = DirectMessage;

/// Former name of [`ACK_TIMEOUT`].
#[deprecated(since = "0.2.0", note = "renamed to `ACK_TIMEOUT`")]
pub const DEADLINE: Duration = ACK_TIMEOUT;

impl Unicast {
    /// Former name of [`acknowledge`](Self::acknowledge).
    #[deprecated(since = "0.2.0", note = "renamed to `acknowledge`")]
    pub fn answer(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, taken: bool) {
        self.acknowledge(cx, stream, taken)
    }
}

//! Former names of public items, kept as deprecated aliases.

use super::{Aggregates, NodeValue, StandingResult, Summary};
use crate::types::error::{CallError, Stopped};
use bruit_stacks::aggregate::Query;
use std::time::Duration;

/// Former name of [`StandingResult`].
#[deprecated(since = "0.2.0", note = "renamed to `StandingResult`")]
pub type Known = StandingResult;

/// Former name of [`NodeValue`].
#[deprecated(since = "0.2.0", note = "renamed to `NodeValue`")]
pub type Owned = NodeValue;

impl Summary {
    /// Former name of [`expected`](Self::expected).
    #[deprecated(since = "0.2.0", note = "renamed to `expected`")]
    pub fn of(&self) -> u32 {
        self.expected()
    }
}

impl Aggregates<'_> {
    /// Former name of [`query`](Self::query).
    #[deprecated(since = "0.2.0", note = "renamed to `query`")]
    pub async fn ask(&self, query: Query, wait: Duration) -> Result<Summary, CallError> {
        self.query(query, wait).await
    }

    /// Former name of [`set_with`](Self::set_with).
    #[deprecated(since = "0.2.0", note = "renamed to `set_with`")]
    pub async fn offer(
        &self,
        name: &str,
        read: impl FnMut() -> f64 + Send + 'static,
    ) -> Result<(), CallError> {
        self.set_with(name, read).await
    }

    /// Former name of [`standing_results`](Self::standing_results).
    #[deprecated(since = "0.2.0", note = "renamed to `standing_results`")]
    pub async fn kept(&self) -> Result<Vec<StandingResult>, Stopped> {
        self.standing_results().await
    }
}

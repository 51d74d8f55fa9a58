//! The errors of counters.

use std::time::Duration;

/// The reason why a counter has given no answer. A refusal is an answer, not an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node has not found its cluster, or is still copying the counts.
    #[error("the node has not copied the counts of its cluster yet; wait until it is ready")]
    NotSynced,
    /// The memory for counts is used up. Nothing was counted.
    #[error(
        "the memory for counts is full; raise its limit on all nodes, or use fewer keys or \
         shorter windows"
    )]
    Full,
    /// The amount is greater than the limit, so waiting would not help.
    #[error("the amount {amount} exceeds the limit of {limit}, so it can never be admitted")]
    ExceedsLimit {
        /// The amount.
        amount: u64,
        /// The limit.
        limit: u64,
    },
    /// The limit is zero.
    #[error("invalid limit 0: it must be at least 1")]
    InvalidLimit,
    /// The window is not a whole number of seconds, or is out of range.
    #[error("invalid window {0:?}: it must be a whole number of seconds, from 1 second to 1 day")]
    InvalidWindow(Duration),
    /// The node does not run counters.
    #[error("counters are not enabled on this node")]
    Disabled,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}
